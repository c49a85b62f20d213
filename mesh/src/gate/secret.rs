//! The secret of a private mesh, and the values that show knowledge of it.

use std::{fmt, sync::Arc};

use aether_core::Domain;
use libp2p::PeerId;

const KEY: Domain = Domain::new("aether 2027-01 mesh secret v1");
const PROOF: Domain = Domain::new("aether 2027-01 mesh proof v1");
const TAG: Domain = Domain::new("aether 2027-01 mesh tag v1");

/// A text that all members know.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(Arc<str>);

impl Secret {
    pub(crate) fn new(text: &str) -> Self {
        Self(text.trim().into())
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Returns what `from` shows to `to`. The transport authenticates both, so no other node can
    /// use it, and `to` can't send it back.
    pub(super) fn proof(&self, from: &PeerId, to: &PeerId) -> u128 {
        u128::from_be_bytes(self.derive(PROOF, &[from, to]))
    }

    /// Returns a node's public tag. Without the secret, two tags of one mesh look unrelated.
    pub(super) fn tag(&self, node: &PeerId) -> u64 {
        u64::from_be_bytes(self.derive(TAG, &[node]))
    }

    fn derive<const N: usize>(&self, purpose: Domain, peers: &[&PeerId]) -> [u8; N] {
        let mut hasher = purpose.hasher();
        hasher.update(KEY.hash(self.0.as_bytes()).as_bytes());
        for peer in peers {
            hasher.update(&peer.to_bytes());
        }
        *hasher.finish().as_bytes().first_chunk().expect("a hash has 32 bytes")
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
