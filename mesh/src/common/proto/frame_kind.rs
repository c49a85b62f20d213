//! The kinds of [link](crate::proto::link) frames. Each feature defines the body of its own frames.

pub(crate) const TIPS: u64 = 0;
pub(crate) const WANT: u64 = 1;
pub(crate) const HAVE: u64 = 2;
pub(crate) const ROSTER: u64 = 3;
pub(crate) const SERVICES: u64 = 4;
pub(crate) const ACCESS: u64 = 5;
pub(crate) const BLOBS: u64 = 6;

/// Encodes a frame from its kind and body.
pub(crate) fn encode(kind: u64, body: &impl minicbor::Encode<()>) -> Vec<u8> {
    aether_core::wire::to_cbor(&(kind, body))
}
