//! Checking the attachments in a backup against their names, which are hashes. The backup's own
//! checksum doesn't show what was already damaged on the node's disk.

use std::io::{self, Read};

use aether_mesh::blobs::GROUP;

/// Bytes of hashes that follow the content, for each chunk group after the first.
const PAIR: u64 = 64;

/// A file of a backup, which is hashed as it is read if it is an attachment.
pub(crate) struct Checked<R> {
    file: R,
    id: Option<blake3::Hash>,
    hasher: blake3::Hasher,
    /// Bytes of content that are still to be hashed.
    left: u64,
}

impl<R> Checked<R> {
    pub(crate) fn new(path: &str, len: u64, file: R) -> Self {
        let id = match path.split('/').collect::<Vec<_>>()[..] {
            ["attachments", _, "blobs", id] => blake3::Hash::from_hex(id).ok(),
            _ => None,
        };
        let size = len - len.saturating_sub(GROUP).div_ceil(GROUP + PAIR) * PAIR;
        Self { file, id, hasher: blake3::Hasher::new(), left: id.map_or(0, |_| size) }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.id.is_some_and(|id| id != self.hasher.finalize())
    }
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read(buffer)?;
        let content = self.left.min(len as u64);
        self.hasher.update(&buffer[..content as usize]);
        self.left -= content;
        Ok(len)
    }
}
