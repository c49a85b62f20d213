//! Agreeing on the newest rules that a quorum can execute.

pub mod proto;
