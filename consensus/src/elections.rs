//! Changes of the validator set.

pub(crate) mod proto;
