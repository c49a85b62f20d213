//! Changes of the validator set. A member casts its ballots through `group::elections`.

pub(crate) mod proto;
