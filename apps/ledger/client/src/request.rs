//! Request ids, which tell a retry from an identical request.

use std::{fmt, str::FromStr};

use aether_core::{Domain, Hash};

use crate::transaction::{FIRST_ID, Transaction};

const ID: Domain = Domain::new("aether 2026-12 ledger request id v1");

/// An idempotency key, which distinguishes identical requests and stays the same across retries: 1
/// to 64 ASCII letters, digits and punctuation marks, such as an invoice number. Ids are scoped to
/// an account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(String);

/// The error returned when text is not a valid request id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid request id {text:?}: use 1 to 64 ASCII letters, digits or punctuation marks, without \
     spaces"
)]
pub struct NoRequestId {
    /// The text.
    pub text: String,
}

impl FromStr for RequestId {
    type Err = NoRequestId;

    /// Rejects invisible differences, such as trailing spaces, which would cause double payments.
    fn from_str(text: &str) -> Result<Self, NoRequestId> {
        let is_one = (1..=64).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_graphic());
        if is_one { Ok(Self(text.to_owned())) } else { Err(NoRequestId { text: text.to_owned() }) }
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl RequestId {
    /// Generates a unique random id.
    #[expect(clippy::disallowed_methods, reason = "a new request id must be unique")]
    pub fn random() -> Self {
        let drawn = Hash::from_bytes(rand::random()).to_string();
        Self(drawn[..24].to_owned())
    }
}

impl Transaction {
    /// Sets the request id, which replaces the expiry.
    pub fn request(&mut self, id: &RequestId) {
        let hash = ID.hash(id.0.as_bytes());
        let first = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        self.expires = FIRST_ID | u64::from_be_bytes(*first);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_what_nobody_mistakes_for_another() {
        let id = |text: &str| text.parse::<RequestId>();
        assert_eq!(id("INVOICE-17/2026").unwrap().to_string(), "INVOICE-17/2026");
        for wrong in ["", "a b", "a ", "a\n", "caf\u{e9}", &"a".repeat(65)] {
            assert!(id(wrong).is_err(), "{wrong:?}");
        }
        assert_ne!(RequestId::random(), RequestId::random());
        assert!(id(&RequestId::random().to_string()).is_ok());
    }
}
