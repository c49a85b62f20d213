//! The data types of streams and task queues, shared by the state machine and the handles.
//!
//! Their public paths are in `streams` and `tasks`.

pub(crate) mod message;
pub(crate) mod queue;
pub(crate) mod schedule;
pub(crate) mod stream;
pub(crate) mod task;
