//! The bitmap file, which records the chunk groups held of a partial blob.
//!
//! | bytes | field |
//! |---|---|
//! | 12 | `aether held\n` |
//! | 1 | version, 1 |
//! | 3 | zero |
//! | 8 | claimed size of the blob, big endian |
//! | 16 | boot id of the machine when the bits were last known to be valid; zeros if never |
//! | 8 | the first 8 bytes of BLAKE3 of the above |
//! | n | a bit for each chunk group, the lowest bit of the first byte first; may end early |
//!
//! **Sync rule.** A group's bit is written after its hashes and content. Each is a separate write,
//! and none is synced. If the process is killed, the OS retains the writes in order, so at most the
//! groups being written are lost. If the machine crashes, writes may reach the disk out of order. A
//! changed boot id reveals the reboot, and every group marked as held is then verified before the
//! download resumes. On machines without a boot id, the groups are verified on every resume.

use std::{fs::File, io, sync::OnceLock};

use aether_core::wire::{Reader, Writer};
use aether_store::files::FileExt as _;

use super::tree;
use crate::blobs::proto::Ranges;

const MAGIC: &[u8; 12] = b"aether held\n";
const VERSION: u8 = 1;
/// Length of the header, in bytes.
pub(super) const HEADER: u64 = 48;
/// Bytes of the bitmap read or written at a time.
const BATCH: u64 = 64 * 1024;

/// The header of a bitmap file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The blob's size, as claimed by a provider.
    pub(super) size: u64,
    /// Whether the bitmap can be trusted without verification.
    pub(super) is_checked: bool,
}

/// Returns the id of the machine's current boot.
fn boot_id() -> [u8; 16] {
    static BOOT: OnceLock<[u8; 16]> = OnceLock::new();
    *BOOT.get_or_init(|| {
        let text = std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let digits: Vec<u8> = text.into_iter().filter(u8::is_ascii_hexdigit).collect();
        let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(&digits).unwrap_or_default();
        bytes.try_into().unwrap_or_default()
    })
}

impl Header {
    fn encode(self) -> [u8; HEADER as usize] {
        let mut writer = Writer::default();
        let boot = if self.is_checked { boot_id() } else { [0; 16] };
        writer.array(MAGIC).u8(VERSION).array(&[0; 3]).u64(self.size).array(&boot);
        let mut bytes = writer.finish();
        let checksum = blake3::hash(&bytes);
        bytes.extend_from_slice(&checksum.as_bytes()[..8]);
        bytes.try_into().expect("the encoding has a fixed length")
    }

    fn decode(bytes: &[u8; HEADER as usize]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let magic = reader.array::<12>().ok()?;
        let version = reader.u8().ok()?;
        let rest = reader.array::<3>().ok()?;
        let size = reader.u64().ok()?;
        let boot = reader.array::<16>().ok()?;
        let checksum = reader.array::<8>().ok()?;
        let right = blake3::hash(&bytes[..40]);
        let fits = magic == *MAGIC
            && (version, rest) == (VERSION, [0; 3])
            && right.as_bytes()[..8] == checksum
            && size <= tree::MAX_SIZE;
        fits.then(|| Self { size, is_checked: boot != [0; 16] && boot == boot_id() })
    }

    /// Writes the header.
    pub(super) fn write(self, file: &File) -> io::Result<()> {
        file.write_all_at(&self.encode(), 0)
    }
}

/// Reads a whole bitmap file. Returns `None` if the header is invalid.
pub(super) fn read(file: &File) -> io::Result<Option<(Header, Ranges)>> {
    let mut header = [0; HEADER as usize];
    match file.read_exact_at(&mut header, 0) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    let Some(header) = Header::decode(&header) else { return Ok(None) };
    let len = file.metadata()?.len().saturating_sub(HEADER);
    let groups = tree::groups(header.size);
    let mut held = Ranges::default();
    let mut bytes = vec![0; BATCH as usize];
    for start in (0..len.min(groups.div_ceil(8))).step_by(BATCH as usize) {
        let bytes = &mut bytes[..BATCH.min(len - start) as usize];
        file.read_exact_at(bytes, HEADER + start)?;
        insert_bits(&mut held, start * 8, bytes);
    }
    held.remove(groups..u64::MAX);
    Ok(Some((header, held)))
}

/// Inserts the groups whose bits are set. The lowest bit of the first byte is group `first`.
fn insert_bits(held: &mut Ranges, mut first: u64, bytes: &[u8]) {
    for span in bytes.chunk_by(|a, b| a == b && matches!(a, 0 | 0xff)) {
        let end = first + 8 * span.len() as u64;
        match span[0] {
            0xff => held.insert(first..end),
            byte => (0..8)
                .filter(|bit| byte >> bit & 1 == 1)
                .for_each(|bit| held.insert(first + bit..first + bit + 1)),
        }
        first = end;
    }
}

/// Returns the bits of the eight groups starting at `8 * at`, lowest bit first.
fn byte(held: &Ranges, at: u64) -> u8 {
    (0..8).fold(0, |byte, bit| byte | u8::from(held.contains(at * 8 + bit)) << bit)
}

/// Writes the bits of a range of groups.
pub(super) fn write(file: &File, held: &Ranges, range: std::ops::Range<u64>) -> io::Result<()> {
    let (first, end) = (range.start / 8, range.end.div_ceil(8));
    for start in (first..end).step_by(BATCH as usize) {
        let batch = start..end.min(start + BATCH);
        let bytes: Vec<u8> = batch.map(|at| byte(held, at)).collect();
        file.write_all_at(&bytes, HEADER + start)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bits_round_trip(runs in prop::collection::vec((0u64..60, 0u64..30), 0..8)) {
            let held: Ranges = runs.into_iter().map(|(start, len)| start..start + len).collect();
            let bytes: Vec<u8> = (0..12).map(|at| byte(&held, at)).collect();
            let mut decoded = Ranges::new();
            insert_bits(&mut decoded, 0, &bytes);
            prop_assert_eq!(decoded, held);
        }
    }

    #[test]
    fn what_is_held_is_read_back() {
        let file = tempfile::tempfile().unwrap();
        let size = 2 * 8 * BATCH * tree::GROUP + 1;
        Header { size, is_checked: true }.write(&file).unwrap();
        let mut held = Ranges::default();
        let last = tree::groups(size) - 1;
        for range in [3..9, 8 * BATCH - 2..8 * BATCH + 5, last..last + 1] {
            held.insert(range.clone());
            write(&file, &held, range).unwrap();
        }
        let (header, read_back) = read(&file).unwrap().unwrap();
        assert_eq!(read_back, held);
        assert_eq!(header, Header { size, is_checked: boot_id() != [0; 16] });
        Header { size, is_checked: false }.write(&file).unwrap();
        assert!(!read(&file).unwrap().unwrap().0.is_checked);
        // Bits beyond the blob's size are ignored.
        Header { size: 5 * tree::GROUP, is_checked: true }.write(&file).unwrap();
        let held = read(&file).unwrap().unwrap().1;
        assert_eq!((held.count(), held.gaps(3..5).next()), (2, None));
    }

    #[test]
    fn another_boot_means_unchecked() {
        let mut bytes = Header { size: 7, is_checked: true }.encode();
        bytes[24] ^= 1;
        let checksum = blake3::hash(&bytes[..40]);
        bytes[40..].copy_from_slice(&checksum.as_bytes()[..8]);
        assert_eq!(Header::decode(&bytes), Some(Header { size: 7, is_checked: false }));
    }

    #[test]
    fn a_torn_header_is_none() {
        let bytes = Header { size: 7, is_checked: true }.encode();
        for at in 0..bytes.len() {
            let mut torn = bytes;
            torn[at] ^= 0x10;
            assert_eq!(Header::decode(&torn), None, "byte {at}");
        }
    }
}
