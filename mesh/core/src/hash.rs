//! BLAKE3 hashes, always separated by domain.

use std::{cell::Cell, fmt, ptr, str::FromStr};

use blake3::hazmat::{ContextKey, HasherExt as _, hash_derive_key_context};
use data_encoding::HEXLOWER;

/// Number of slots in the cache of domain keys; somewhat more than there are domains.
const KEY_SLOTS: usize = 1024;

thread_local! {
    /// A per-thread cache of the keys derived from domain names. Deriving a key costs as much as
    /// hashing a typical short input.
    static DERIVED: [Cell<Option<(&'static str, ContextKey)>>; KEY_SLOTS] =
        const { [const { Cell::new(None) }; KEY_SLOTS] };
}

/// A domain separator, so that a hash made for one purpose can't be used for another.
///
/// The name is BLAKE3's key derivation context (BLAKE3 paper, section 2.3): a constant, globally
/// unique, with the application, a date and the purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Domain(&'static str);

impl Domain {
    /// Creates a domain. The name must be a constant of the program, never data.
    pub const fn new(name: &'static str) -> Self {
        Self(name)
    }

    /// Hashes `data` in this domain.
    pub fn hash(self, data: &[u8]) -> Hash {
        Hash(*blake3::Hasher::new_from_context_key(&self.key()).update(data).finalize().as_bytes())
    }

    /// Starts an incremental hash. Inputs aren't delimited, so include the length of any
    /// variable-length input.
    pub fn hasher(self) -> Hasher {
        Hasher(Box::new(blake3::Hasher::new_from_context_key(&self.key())))
    }

    fn key(self) -> ContextKey {
        DERIVED.with(|derived| {
            // Index by the name's address: the string constants are adjacent, and mostly 8 bytes or
            // longer.
            let slot = &derived[self.0.as_ptr().addr() / 8 % KEY_SLOTS];
            match slot.get() {
                Some((name, key)) if ptr::eq(name, self.0) => key,
                _ => {
                    let key = hash_derive_key_context(self.0);
                    slot.set(Some((self.0, key)));
                    key
                }
            }
        })
    }
}

/// An incremental hasher; see [`Domain::hasher`].
#[derive(Clone, Debug)]
pub struct Hasher(Box<blake3::Hasher>);

impl Hasher {
    /// Adds bytes.
    pub fn update(&mut self, data: &[u8]) -> &mut Self {
        self.0.update(data);
        self
    }

    /// Returns the hash of all bytes added so far.
    pub fn finish(&self) -> Hash {
        Hash(*self.0.finalize().as_bytes())
    }
}

/// A 32-byte BLAKE3 hash. Displayed as lower-case hexadecimal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hash([u8; 32]);

impl Hash {
    /// Length in bytes.
    pub const LEN: usize = 32;

    /// Creates a hash from its 32 bytes.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the hash's 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl AsRef<[u8]> for Hash {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0[..8]))
    }
}

/// The text isn't 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid hash: expected 64 lower-case hexadecimal digits")]
pub struct ParseHashError;

impl FromStr for Hash {
    type Err = ParseHashError;

    fn from_str(text: &str) -> Result<Self, ParseHashError> {
        let bytes = HEXLOWER.decode(text.as_bytes()).map_err(|_| ParseHashError)?;
        Ok(Self(bytes.try_into().map_err(|_| ParseHashError)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Domain = Domain::new("aether tests a");
    const B: Domain = Domain::new("aether tests b");

    #[test]
    fn domains_separate() {
        assert_ne!(A.hash(b"x"), B.hash(b"x"));
        assert_ne!(A.hash(b"x").as_bytes(), blake3::hash(b"x").as_bytes());
    }

    #[test]
    fn a_domain_is_the_context_of_a_derived_key() {
        for data in [&b""[..], b"x", &[7; 5000]] {
            // The second round uses the cached keys.
            for domain in [A, B, A, B] {
                assert_eq!(domain.hash(data).as_bytes(), &blake3::derive_key(domain.0, data));
            }
        }
    }

    #[test]
    fn pieces_hash_like_their_concatenation() {
        assert_eq!(A.hasher().update(b"ab").update(b"c").finish(), A.hash(b"abc"));
    }

    #[test]
    fn text_form_round_trips_and_is_strict() {
        let hash = A.hash(b"x");
        assert_eq!(hash.to_string().parse(), Ok(hash));
        assert_eq!(hash.to_string().to_uppercase().parse::<Hash>(), Err(ParseHashError));
        assert_eq!("00".parse::<Hash>(), Err(ParseHashError));
    }
}
