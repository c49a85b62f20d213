//! When a member of a group may vote, and when it must stop.

pub mod proto;
