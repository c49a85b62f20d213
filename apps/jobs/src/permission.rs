//! Signatures, and the keys that a machine's owner has allowed.

use std::collections::BTreeSet;

use aether_core::{Domain, PublicKey, SecretKey, Signature};
use minicbor::{Decode, Encode};

use crate::{
    error::Error,
    ids::{Key, decode, encode},
};

/// The keys whose jobs and pipelines a node runs. By default it runs none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Allowed {
    /// Keys that may run **any command** as the node's user, who can read the node's own key.
    #[n(0)] pub commands: BTreeSet<Key>,
    /// Keys that may run only built-in maps and folds, and registered functions.
    #[n(1)] pub jobs: BTreeSet<Key>,
}

impl Allowed {
    /// Whether no key is allowed.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.jobs.is_empty()
    }

    pub(crate) fn check(&self, key: Key, has_commands: bool) -> Result<(), Error> {
        if self.commands.contains(&key) || (!has_commands && self.jobs.contains(&key)) {
            return Ok(());
        }
        let what = if has_commands { "commands" } else { "jobs" };
        Err(Error::Forbidden(format!(
            "this key isn't allowed to run {what}: start the node with --allow-{what} {key}"
        )))
    }
}

/// An encoded value with a person's signature.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Signed {
    #[cbor(n(0), with = "minicbor::bytes")] body: Vec<u8>,
    #[n(1)] pub(crate) key: Key,
    #[cbor(n(2), with = "minicbor::bytes")] signature: [u8; Signature::LEN],
}

impl Signed {
    pub(crate) fn new(domain: Domain, value: &impl Encode<()>, key: &SecretKey) -> Self {
        let body = encode(value);
        let signature = *key.sign(&domain.hash(&body)).as_bytes();
        Self { body, key: key.public().into(), signature }
    }

    /// Verifies the signature, and returns the value. Whether the key is allowed isn't checked.
    pub(crate) fn open<T: for<'a> Decode<'a, ()>>(&self, domain: Domain) -> Result<T, Error> {
        let signature = Signature::from_bytes(self.signature);
        PublicKey::from(self.key).verify(&domain.hash(&self.body), &signature).map_err(|_| {
            Error::Forbidden(format!("invalid signature: key {} didn't sign this", self.key))
        })?;
        decode("signed request", &self.body)
    }
}
