//! How a member learns that its state is current, without a block.

pub mod proto;
