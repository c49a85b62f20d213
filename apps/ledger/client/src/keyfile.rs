//! Password-encrypted key files.

use aether_core::{
    PublicKey, SecretKey,
    wire::{Reader, WireError, Writer},
};
use argon2::{Algorithm, Argon2, Params, Version};
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

const MAGIC: &[u8; 18] = b"aether ledger key\n";
const VERSION: u8 = 1;

/// The key derivation parameters, which set the cost of trying a password.
///
/// A key file records its parameters. Values above [`MOST`](Self::MOST) are rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KdfParams {
    /// Memory, in KiB.
    pub memory: u32,
    /// The number of passes over the memory.
    pub passes: u32,
}

impl Default for KdfParams {
    /// The second recommended option of RFC 9106, section 4, with one lane: 64 MiB and 3 passes.
    fn default() -> Self {
        Self { memory: 64 << 10, passes: 3 }
    }
}

impl KdfParams {
    /// The largest parameters that a file may specify: 1 GiB and 16 passes.
    pub const MOST: Self = Self { memory: 1 << 20, passes: 16 };
}

/// A secret key encrypted with a password, using Argon2id (RFC 9106) and XChaCha20-Poly1305.
///
/// | bytes | field |
/// |---|---|
/// | 18 | `aether ledger key` and a line feed |
/// | 1 | version, 1 |
/// | 4, 4 | memory in KiB, passes (always one lane) |
/// | 16 | salt |
/// | 24 | nonce |
/// | 32 | the public key |
/// | 48 | the encrypted secret key, with all preceding bytes as associated data |
///
/// Integers are big endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyFile {
    effort: KdfParams,
    salt: [u8; 16],
    nonce: [u8; 24],
    public: PublicKey,
    sealed: [u8; 48],
}

impl KeyFile {
    /// Encrypts a key with a password, whose accents are composed first (Unicode NFC).
    ///
    /// # Errors
    /// The system cannot provide randomness or enough memory.
    pub fn seal(key: &SecretKey, password: &str, effort: KdfParams) -> Result<Self, KeyFileError> {
        Self::encrypt(key, &ComposingNormalizerBorrowed::new_nfc().normalize(password), effort)
    }

    fn encrypt(key: &SecretKey, password: &str, effort: KdfParams) -> Result<Self, KeyFileError> {
        let (mut salt, mut nonce) = ([0; 16], [0; 24]);
        getrandom::fill(&mut salt).map_err(|_| KeyFileError::Entropy)?;
        getrandom::fill(&mut nonce).map_err(|_| KeyFileError::Entropy)?;
        let mut file = Self { effort, salt, nonce, public: key.public(), sealed: [0; 48] };
        let (header, secret) = (file.header(), key.to_bytes());
        let payload = Payload { msg: &secret, aad: &header };
        let sealed = file.cipher(password)?.encrypt(&XNonce::from(nonce), payload);
        let sealed = sealed.map_err(|_| KeyFileError::Effort)?;
        file.sealed = sealed.try_into().expect("the ciphertext is a 32-byte key and a 16-byte tag");
        Ok(file)
    }

    /// Decrypts the secret key, whether or not the accents of the password are composed.
    ///
    /// # Errors
    /// The password is wrong, or the file was modified.
    pub fn open(&self, password: &str) -> Result<SecretKey, KeyFileError> {
        let composed = ComposingNormalizerBorrowed::new_nfc().normalize(password);
        // A stored file may be sealed with the password as it was typed, in either form.
        let decomposed = DecomposingNormalizerBorrowed::new_nfd().normalize(password);
        let mut forms = vec![&*composed, password, &*decomposed];
        forms.dedup();
        let mut attempts = forms.into_iter().map(|form| self.decrypt(form));
        let outcome = attempts.find(|attempt| !matches!(attempt, Err(KeyFileError::Password)));
        outcome.unwrap_or(Err(KeyFileError::Password))
    }

    fn decrypt(&self, password: &str) -> Result<SecretKey, KeyFileError> {
        let payload = Payload { msg: &self.sealed, aad: &self.header() };
        let opened = self.cipher(password)?.decrypt(&XNonce::from(self.nonce), payload);
        let key = opened.map_err(|_| KeyFileError::Password)?;
        Ok(SecretKey::from_bytes(key.try_into().expect("the decrypted key has 32 bytes")))
    }

    /// Returns the public key, which needs no password.
    pub const fn public(&self) -> &PublicKey {
        &self.public
    }

    fn cipher(&self, password: &str) -> Result<XChaCha20Poly1305, KeyFileError> {
        let KdfParams { memory, passes } = self.effort;
        if memory > KdfParams::MOST.memory || passes > KdfParams::MOST.passes {
            return Err(KeyFileError::Effort);
        }
        let params = Params::new(memory, passes, 1, Some(32)).map_err(|_| KeyFileError::Effort)?;
        let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        let mut key = [0; 32];
        argon
            .hash_password_into(password.as_bytes(), &self.salt, &mut key)
            .map_err(|_| KeyFileError::Effort)?;
        Ok(XChaCha20Poly1305::new(&key.into()))
    }

    fn header(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(147);
        writer.array(MAGIC).u8(VERSION).u32(self.effort.memory).u32(self.effort.passes);
        writer.array(&self.salt).array(&self.nonce).array(self.public.as_bytes());
        writer.finish()
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        [&self.header()[..], &self.sealed].concat()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is not a key file, is truncated, or comes from a later release.
    pub fn decode(bytes: &[u8]) -> Result<Self, KeyFileError> {
        let mut reader = Reader::new(bytes);
        if reader.array().ok() != Some(*MAGIC) {
            return Err(KeyFileError::Other);
        }
        match reader.u8()? {
            VERSION => {}
            version => return Err(KeyFileError::Version { version }),
        }
        let effort = KdfParams { memory: reader.u32()?, passes: reader.u32()? };
        let (salt, nonce) = (reader.array()?, reader.array()?);
        let (public, sealed) = (PublicKey::from_bytes(reader.array()?), reader.array()?);
        reader.end()?;
        Ok(Self { effort, salt, nonce, public, sealed })
    }
}

/// An error encrypting, decoding or decrypting a key file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The input is not a key file.
    #[error("not a ledger key file")]
    Other,
    /// The file was written by a later release.
    #[error("unsupported key file format {version}, this release reads format 1: upgrade Aether")]
    Version {
        /// The file's format version.
        version: u8,
    },
    /// The file is truncated.
    #[error("the key file is truncated: restore it from a backup")]
    Torn(#[from] WireError),
    /// Decryption failed.
    #[error("wrong password, or the key file is corrupt")]
    Password,
    /// Key derivation needs more resources than are allowed or available.
    #[error(
        "deriving the key from the password needs more resources than are available or allowed"
    )]
    Effort,
    /// The system's random number generator failed.
    #[error("the system's random number generator failed")]
    Entropy,
}

#[cfg(test)]
mod tests {
    use super::*;

    const LITTLE: KdfParams = KdfParams { memory: 8, passes: 1 };

    #[test]
    fn accents_may_be_composed_or_not_also_in_files_of_earlier_releases() {
        let key = SecretKey::from_bytes([1; 32]);
        let effort = KdfParams { memory: 8, passes: 1 };
        let forms = ["caf\u{e9}", "cafe\u{301}"];
        for stored in forms {
            for seal in [KeyFile::seal, KeyFile::encrypt] {
                let file = seal(&key, stored, effort).unwrap();
                assert!(forms.iter().all(|typed| file.open(typed).is_ok()));
                assert!(matches!(file.open("cafe"), Err(KeyFileError::Password)));
            }
        }
    }

    #[test]
    fn only_the_password_opens_it_and_nothing_can_be_changed() {
        let key = SecretKey::from_bytes([7; 32]);
        let file = KeyFile::seal(&key, "tea", LITTLE).unwrap();
        let bytes = file.encode();
        assert_eq!(KeyFile::decode(&bytes), Ok(file));
        assert_eq!(file.public(), &key.public());
        assert_eq!(file.open("tea").unwrap().to_bytes(), key.to_bytes());
        assert_eq!(file.open("Tea").err(), Some(KeyFileError::Password));
        let other = KeyFile::seal(&key, "tea", LITTLE).unwrap();
        assert_ne!(other.sealed, file.sealed, "a salt is used once");
        for at in 0..bytes.len() {
            assert!(KeyFile::decode(&bytes[..at]).is_err(), "{at} bytes");
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(KeyFile::decode(&changed).and_then(|file| file.open("tea")).is_err(), "{at}");
        }
    }

    #[test]
    fn a_file_can_t_ask_for_all_memory() {
        let key = SecretKey::from_bytes([7; 32]);
        let mut file = KeyFile::seal(&key, "tea", LITTLE).unwrap();
        file.effort.memory = u32::MAX;
        assert_eq!(file.open("tea").err(), Some(KeyFileError::Effort));
    }
}
