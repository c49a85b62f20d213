//! Agreement on the order of blocks. Start with [`proto::replica`], which has the rules.

pub(crate) mod proto;
