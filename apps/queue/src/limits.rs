//! Limits that apply to both streams and tasks.

/// The maximum size of a message with its headers, of a task's payload, and of its result.
pub const MAX_PAYLOAD: usize = 1 << 20;
