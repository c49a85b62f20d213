//! The cryptography of private spaces. `docs/reference/private-design.md` has the formats and the
//! reasons.
//!
//! Nothing here draws entropy, so a machine that is restored from a snapshot can't repeat any.

use std::{convert::Infallible, fmt};

use aether_core::{Domain, Hash, PublicKey, SecretKey, wire::Reader};
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305,
    aead::{self, Aead as _},
};
use ed25519_dalek::{SigningKey, VerifyingKey};
use hpke::{
    Deserializable, OpModeR, OpModeS, Serializable as _, aead::ChaCha20Poly1305, kdf::HkdfSha256,
    kem::X25519HkdfSha256,
};
use rand_chacha::rand_core::{TryCryptoRng, TryRng, utils};

use crate::log::proto::id::{FeedId, SpaceId};

const KEY: Domain = Domain::new("aether 2027-01 content key v1");
const KEY_ID: Domain = Domain::new("aether 2027-01 content key id v1");
const CIPHER_KEY: Domain = Domain::new("aether 2027-01 content cipher key v1");
const NONCE: Domain = Domain::new("aether 2027-01 content nonce v1");
const RECORD_INFO: Domain = Domain::new("aether 2027-01 key record info v1");
const RECORD_SEED: Domain = Domain::new("aether 2027-01 key record seed v1");

/// The first bytes of the two operations.
const CIPHERTEXT: u8 = 129;
const KEY_RECORD: u8 = 130;

const SECRET_LEN: usize = 32;
const NONCE_LEN: usize = 24;
const TAG_LEN: usize = 16;
const ENCAPSULATED_LEN: usize = 32;
const WRAPPED_LEN: usize = ENCAPSULATED_LEN + SECRET_LEN + TAG_LEN;

/// The bytes that a ciphertext has beyond its plaintext.
pub(super) const CIPHERTEXT_OVERHEAD: usize = 1 + Hash::LEN + NONCE_LEN + TAG_LEN;

/// The key under which one feed's payloads are encrypted, until the next removal: a secret,
/// followed by the hash of its [`Grounds`](super::Grounds).
#[derive(Clone, PartialEq, Eq)]
pub struct ContentKey([u8; Self::LEN]);

impl ContentKey {
    pub(crate) const LEN: usize = SECRET_LEN + Hash::LEN;

    /// Derives a feed's key. `removals` is a hash of all removals that its author has.
    pub fn derive(
        author: &SecretKey,
        space: &SpaceId,
        feed: &FeedId,
        removals: &Hash,
        grounds: &Hash,
    ) -> Self {
        let mut hasher = KEY.hasher();
        hasher.update(&author.to_bytes()).update(space.as_hash().as_ref());
        hasher.update(&feed.incarnation.to_be_bytes()).update(removals.as_ref());
        Self::from_parts(hasher.update(grounds.as_ref()).finish().as_bytes(), grounds)
    }

    fn from_parts(secret: &[u8; SECRET_LEN], grounds: &Hash) -> Self {
        Self([&secret[..], grounds.as_ref()].concat().try_into().expect("the lengths add up"))
    }

    pub(crate) fn grounds(&self) -> Hash {
        Hash::from_bytes(*self.0.last_chunk().expect("a key ends with a hash"))
    }

    pub(crate) const fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn as_bytes(&self) -> &[u8; Self::LEN] {
        &self.0
    }

    /// Returns the public name of the key.
    pub fn id(&self) -> Hash {
        KEY_ID.hash(&self.0)
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(CIPHER_KEY.hash(&self.0).as_bytes().into())
    }

    fn associated_data(&self, space: &SpaceId, feed: &FeedId, number: u64) -> Vec<u8> {
        let numbers = [feed.incarnation.to_be_bytes(), number.to_be_bytes()].concat();
        [space.as_hash().as_ref(), feed.author.as_bytes(), &numbers, self.id().as_ref()].concat()
    }

    /// Returns the operation that holds a plaintext in the entry with this number.
    pub fn encrypt(&self, space: &SpaceId, feed: &FeedId, number: u64, msg: &[u8]) -> Vec<u8> {
        let aad = &self.associated_data(space, feed, number);
        let hash = NONCE.hasher().update(&self.0).update(aad).update(msg).finish();
        let nonce: &[u8; NONCE_LEN] = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        let encrypted = self.cipher().encrypt(nonce.into(), aead::Payload { msg, aad });
        let encrypted = encrypted.expect("a payload is far below the cipher's limit");
        [&[CIPHERTEXT], self.id().as_ref(), nonce, &encrypted].concat()
    }

    /// Reverses [`encrypt`](Self::encrypt). Returns `None` for any other operation.
    pub fn decrypt(
        &self,
        space: &SpaceId,
        feed: &FeedId,
        number: u64,
        op: &[u8],
    ) -> Option<Vec<u8>> {
        let rest = op.strip_prefix(&[CIPHERTEXT])?.strip_prefix(self.id().as_bytes())?;
        let (nonce, msg) = rest.split_first_chunk::<NONCE_LEN>()?;
        let aad = &self.associated_data(space, feed, number);
        self.cipher().decrypt(nonce.into(), aead::Payload { msg, aad }).ok()
    }

    /// Returns the record that gives this key to a recipient, unless that is an invalid public key.
    /// Every holder of the key gets the same bytes. Takes about 100 µs.
    pub fn record_for(&self, space: &SpaceId, recipient: PublicKey) -> Option<KeyRecord> {
        let point = VerifyingKey::from_bytes(recipient.as_bytes()).ok()?;
        let point = (!point.is_weak()).then(|| point.to_montgomery())?;
        let mut seed = RECORD_SEED.hasher();
        seed.update(&self.0).update(space.as_hash().as_ref()).update(recipient.as_bytes());
        let (encapsulated, encrypted) =
            hpke::single_shot_seal_with_rng::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
                &OpModeS::Base,
                &Deserializable::from_bytes(point.as_bytes()).ok()?,
                record_info(space, &recipient).as_ref(),
                &self.0[..SECRET_LEN],
                &[],
                &mut Seed(Some(seed.finish())),
            )
            .ok()?;
        let wrapped = [&encapsulated.to_bytes()[..], &encrypted].concat().try_into().ok()?;
        Some(KeyRecord { recipient, key: self.id(), grounds: self.grounds(), wrapped })
    }
}

impl fmt::Debug for ContentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ContentKey(with id {:?})", self.id())
    }
}

/// Returns the id of the key that a ciphertext names.
pub(super) fn key_of(op: &[u8]) -> Option<Hash> {
    let id = op.strip_prefix(&[CIPHERTEXT])?.first_chunk()?;
    (op.len() >= CIPHERTEXT_OVERHEAD).then_some(Hash::from_bytes(*id))
}

/// A [`ContentKey`], encrypted for one recipient. Only those who have the key or are the recipient
/// can tell whether the record is true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The member or owner that can open the record.
    pub recipient: PublicKey,
    /// The id of the key.
    pub key: Hash,
    /// The hash of the key's grounds, which must be in the same entry.
    pub grounds: Hash,
    wrapped: [u8; WRAPPED_LEN],
}

impl KeyRecord {
    /// Encodes the record as an operation.
    pub fn encode(&self) -> Vec<u8> {
        let Self { recipient, key, grounds, wrapped } = self;
        [&[KEY_RECORD], &recipient.as_bytes()[..], key.as_ref(), grounds.as_ref(), wrapped].concat()
    }

    /// Decodes the output of [`encode`](Self::encode). Returns `None` for anything else.
    pub fn decode(op: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(op.strip_prefix(&[KEY_RECORD])?);
        let recipient = PublicKey::from_bytes(reader.array().ok()?);
        let key = Hash::from_bytes(reader.array().ok()?);
        let grounds = Hash::from_bytes(reader.array().ok()?);
        Some(Self { recipient, key, grounds, wrapped: reader.rest().try_into().ok()? })
    }

    /// Returns the key, if the record is for this recipient and holds the key that it names.
    pub fn open(&self, space: &SpaceId, recipient: &SecretKey) -> Option<ContentKey> {
        let scalar = SigningKey::from_bytes(&recipient.to_bytes()).to_scalar_bytes();
        let (encapsulated, encrypted) = self.wrapped.split_at(ENCAPSULATED_LEN);
        let opened = hpke::single_shot_open::<ChaCha20Poly1305, HkdfSha256, X25519HkdfSha256>(
            &OpModeR::Base,
            &Deserializable::from_bytes(&scalar).ok()?,
            &Deserializable::from_bytes(encapsulated).ok()?,
            record_info(space, &self.recipient).as_ref(),
            encrypted,
            &[],
        );
        let key = ContentKey::from_parts(&opened.ok()?.try_into().ok()?, &self.grounds);
        (key.id() == self.key).then_some(key)
    }
}

fn record_info(space: &SpaceId, recipient: &PublicKey) -> Hash {
    RECORD_INFO.hasher().update(space.as_hash().as_ref()).update(recipient.as_bytes()).finish()
}

/// The input of HPKE's `DeriveKeyPair`, in the form in which the library takes it. It panics if it
/// is asked for anything but its 32 bytes, once.
struct Seed(Option<Hash>);

impl TryRng for Seed {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.copy_from_slice(self.0.take().expect("HPKE draws one seed").as_ref());
        Ok(())
    }
}

impl TryCryptoRng for Seed {}
