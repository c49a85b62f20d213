//! App tickets.
//!
//! As text: `app-`, then lower-case base32 of the version (one byte), a [`Ticket`] in CBOR, and the
//! publisher's signature of both. The signature lets a later ticket replace the app's files, and
//! finds typos too.

use std::collections::BTreeMap;

use aether_core::{
    Domain, PublicKey, SecretKey, Signature,
    envelope::{Checksum, Envelope, EnvelopeError},
};
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

const ENVELOPE: Envelope = Envelope::new("app-", Checksum::None);
const VERSION: u8 = 1;
const SIGNED: Domain = Domain::new("aether 2026-12 app ticket v1");

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Ticket {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub publisher: [u8; 32],
    #[n(1)]
    pub name: String,
    /// The id of the collection of its files.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub files: [u8; 32],
    #[cbor(n(3), with = "minicbor::bytes")]
    pub mesh: [u8; 32],
    /// The publisher's addresses.
    #[n(4)]
    pub seeds: Vec<String>,
    /// What the publisher has granted the app, by `KIND:NAME`.
    #[n(5)]
    pub offers: BTreeMap<String, Offer>,
    /// Its place among the app's releases. A stored ticket may have none.
    #[n(6)]
    pub number: Option<u64>,
    /// The [id](super::link::Series::id) of the link that leads to it.
    #[n(7)]
    pub series: Option<String>,
    #[n(8)]
    pub mesh_name: Option<String>,
    /// The number of the latest release that has withdrawn those before it.
    #[n(9)]
    pub withdrawn_before: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
pub struct Offer {
    #[n(0)]
    pub write: bool,
    /// The ticket of the space, ledger or chain; empty for other kinds.
    #[n(1)]
    pub ticket: String,
    /// The id of the publisher's grant.
    #[n(2)]
    pub id: String,
}

impl Ticket {
    pub fn sign(&self, key: &SecretKey) -> String {
        let mut bytes = vec![VERSION];
        minicbor::encode(self, &mut bytes).expect("a vector takes all bytes");
        bytes.extend_from_slice(key.sign(&SIGNED.hash(&bytes)).as_bytes());
        ENVELOPE.encode(&bytes)
    }

    /// Parses and verifies a ticket.
    pub fn open(text: &str) -> Result<Self, &'static str> {
        const TORN: &str = "the ticket is truncated or changed; copy the whole ticket";
        let other = "invalid app ticket: expected the prefix \"app-\"; see `aether app publish`";
        let bytes = ENVELOPE.decode(text).map_err(|error| match error {
            EnvelopeError::OtherKind => other,
            EnvelopeError::Torn => TORN,
        })?;
        let (signed, signature) = bytes.split_last_chunk().ok_or(TORN)?;
        let (&version, body) = signed.split_first().ok_or(TORN)?;
        if version != VERSION {
            return Err("unsupported ticket version; upgrade to a newer release");
        }
        let ticket: Self = minicbor::decode(body).map_err(|_| TORN)?;
        let signature = Signature::from_bytes(*signature);
        let publisher = PublicKey::from_bytes(ticket.publisher);
        publisher.verify(&SIGNED.hash(signed), &signature).map_err(|_| TORN)?;
        Ok(ticket)
    }
}
