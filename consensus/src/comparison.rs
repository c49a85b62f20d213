//! How the members of a group compare themselves with each other.

pub mod proto;
