//! Limits that apply to both streams and tasks.

/// The maximum size in bytes of a message including its headers, of a task's payload, and of a
/// task's result.
pub const MAX_PAYLOAD: usize = 1 << 20;
