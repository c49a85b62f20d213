//! The Simplex protocol, with its messages, blocks and log records.

pub mod absences;
pub mod block;
pub mod compact;
pub mod item;
pub mod leaders;
pub mod message;
pub mod pace;
mod permit;
pub mod record;
pub mod replica;
mod round;
pub mod uncommitted;
