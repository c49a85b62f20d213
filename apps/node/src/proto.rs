//! Pure protocol logic. Nothing here does I/O, reads a clock or uses randomness.

pub(crate) mod founding;
