//! Groups whose members may crash, but do not lie: Raft.

pub mod proto;
