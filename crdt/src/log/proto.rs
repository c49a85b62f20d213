//! The formats and rules of the log. [`crate::proto`] lists them in reading order.

pub mod access;
pub mod archive;
pub mod change;
pub mod checkpoint;
pub mod compact;
pub mod directory;
pub mod entry;
pub mod feed;
pub mod frontier;
pub mod id;
pub mod map;
pub mod rows;
pub mod space;
pub mod store;
pub mod time;
