//! The card: a participant's signed addresses.

use aether_core::{Domain, Hash, PublicKey, SecretKey, Signature, wire::to_cbor};
use libp2p::{Multiaddr, PeerId};
use minicbor::{Decode, Encode, bytes::ByteArray};

use crate::identity::peer_id;

const CARD: Domain = Domain::new("aether 2027-01 contact card v1");

pub(super) const MAX_ADDRESSES: usize = 8;
/// Maximum length of an address, in bytes of text.
const MAX_ADDRESS: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Card {
    #[n(0)]
    key: ByteArray<32>,
    /// The node's incarnation, and the number of its changes of address since it started.
    #[n(1)]
    pub(super) version: (u64, u64),
    #[n(2)]
    pub(super) addresses: Vec<String>,
    #[n(3)]
    signature: ByteArray<64>,
}

impl Card {
    pub(super) fn sign(key: &SecretKey, version: (u64, u64), addresses: &[Multiaddr]) -> Self {
        let addresses = bounded(addresses);
        let signature = key.sign(&digest(version, &addresses));
        let key = (*key.public().as_bytes()).into();
        Self { key, version, addresses, signature: (*signature.as_bytes()).into() }
    }

    fn key(&self) -> PublicKey {
        PublicKey::from_bytes(self.key.into())
    }

    pub(super) fn peer(&self) -> PeerId {
        peer_id(&self.key())
    }

    pub(super) fn is_valid(&self) -> bool {
        let signature = Signature::from_bytes(self.signature.into());
        self.addresses.len() <= MAX_ADDRESSES
            && self.addresses.iter().all(|address| address.len() <= MAX_ADDRESS)
            && self.key().verify(&digest(self.version, &self.addresses), &signature).is_ok()
    }
}

/// Returns as many of the addresses as a card holds.
pub(super) fn bounded(addresses: &[Multiaddr]) -> Vec<String> {
    let texts = addresses.iter().map(ToString::to_string);
    texts.filter(|address| address.len() <= MAX_ADDRESS).take(MAX_ADDRESSES).collect()
}

fn digest(version: (u64, u64), addresses: &[String]) -> Hash {
    CARD.hash(&to_cbor(&(version, addresses)))
}
