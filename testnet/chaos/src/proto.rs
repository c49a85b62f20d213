//! All that is decided without a clock, a file or a socket.

pub(crate) mod advice;
pub(crate) mod books;
pub(crate) mod devices;
pub(crate) mod dice;
pub(crate) mod edges;
pub(crate) mod effects;
pub(crate) mod history;
pub(crate) mod laws;
pub(crate) mod lease;
pub(crate) mod plan;
pub(crate) mod privacy;
