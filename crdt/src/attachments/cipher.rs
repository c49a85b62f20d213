//! The encryption of a private space's files, in chunks that can be read on their own.
//! `docs/reference/private-design.md` has the format.

use std::{fmt, ops::Range};

use aether_mesh::identity;
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305, XNonce, aead::Aead as _};
use data_encoding::HEXLOWER;

use super::error::{AttachmentError, Result};

/// Bytes of plaintext in each chunk but the last, which has fewer.
pub(super) const CHUNK: u64 = 64 << 10;
const TAG: u64 = 16;
const STORED_CHUNK: u64 = CHUNK + TAG;

/// Returns the size of the ciphertext of so many bytes.
pub(super) const fn stored_size(size: u64) -> u64 {
    size.saturating_add((size / CHUNK + 1) * TAG)
}

/// Returns where these chunks of a file of this size are stored.
pub(super) fn stored_range(chunks: Range<u64>, size: u64) -> Range<u64> {
    let offset = |chunk: u64| chunk.saturating_mul(STORED_CHUNK).min(stored_size(size));
    offset(chunks.start)..offset(chunks.end)
}

/// The key of one file. It encrypts no other content.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct FileKey([u8; 32]);

impl FileKey {
    pub(super) fn generate() -> Result<Self> {
        Ok(Self(identity::generate().map_err(AttachmentError::storage)?.to_bytes()))
    }

    pub(super) fn to_hex(&self) -> String {
        HEXLOWER.encode(&self.0)
    }

    pub(super) fn from_hex(text: &str) -> Option<Self> {
        Some(Self(HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()?))
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new(&self.0.into())
    }

    pub(super) fn encrypt(&self, index: u64, chunk: &[u8]) -> Vec<u8> {
        let nonce = nonce(index, (chunk.len() as u64) < CHUNK);
        self.cipher().encrypt(&nonce, chunk).expect("a chunk is far below the cipher's limit")
    }

    /// Decrypts consecutive chunks, from the one with the index `first` on.
    pub(super) fn decrypt(&self, first: u64, stored: &[u8]) -> Option<Vec<u8>> {
        let mut plain = Vec::with_capacity(stored.len());
        for (index, chunk) in (first..).zip(stored.chunks(STORED_CHUNK as usize)) {
            let nonce = nonce(index, (chunk.len() as u64) < STORED_CHUNK);
            plain.extend(self.cipher().decrypt(&nonce, chunk).ok()?);
        }
        Some(plain)
    }
}

impl fmt::Debug for FileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileKey")
    }
}

fn nonce(index: u64, is_last: bool) -> XNonce {
    let mut nonce = [0; 24];
    nonce[15..23].copy_from_slice(&index.to_be_bytes());
    nonce[23] = is_last.into();
    nonce.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_opens_only_whole_and_in_its_place() {
        let key = FileKey::generate().unwrap();
        let stored = key.encrypt(3, b"the end");
        assert_eq!(key.decrypt(3, &stored).unwrap(), b"the end");
        assert_eq!(key.decrypt(2, &stored), None);
        assert_eq!(key.decrypt(3, &stored[1..]), None);
        assert_eq!(FileKey::generate().unwrap().decrypt(3, &stored), None);
    }
}
