//! What time it is, when clocks may be wrong.

pub(crate) mod proto;
