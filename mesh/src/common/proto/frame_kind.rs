//! The kinds of [link](crate::proto::link) frames. Each feature defines the body of its own frames.

use aether_core::wire::WireError;

pub(crate) const TIPS: u64 = 0;
pub(crate) const WANT: u64 = 1;
pub(crate) const HAVE: u64 = 2;
pub(crate) const ROSTER: u64 = 3;
pub(crate) const SERVICES: u64 = 4;
pub(crate) const ACCESS: u64 = 5;
pub(crate) const BLOBS: u64 = 6;
pub(crate) const EXCHANGE: u64 = 7;
#[cfg(feature = "net")]
pub(crate) const CARRY: u64 = 8;

/// Encodes a frame from its kind and body.
pub(crate) fn encode(kind: u64, body: &impl minicbor::Encode<()>) -> Vec<u8> {
    aether_core::wire::to_cbor(&(kind, body))
}

/// Splits a frame into its kind and its encoded body.
pub(crate) fn split(frame: &[u8]) -> Result<(u64, &[u8]), WireError> {
    let mut decoder = minicbor::Decoder::new(frame);
    if decoder.array().ok() != Some(Some(2)) {
        return Err(WireError::Cbor);
    }
    let kind = decoder.u64().map_err(|_| WireError::Cbor)?;
    Ok((kind, &frame[decoder.position()..]))
}
