//! Building blocks that every feature uses.

pub(crate) mod proto;

#[cfg(feature = "net")]
pub(crate) mod cbor;
#[cfg(feature = "net")]
pub(crate) mod clock;
#[cfg(feature = "net")]
pub(crate) mod handle;
#[cfg(feature = "net")]
pub(crate) mod handshake;
