//! The format of a backup, version 1: a tar archive of regular files, in this order.
//!
//! | name | content |
//! |---|---|
//! | `aether-backup.json` | the [`Manifest`] |
//! | `rows/KEYSPACE/NUMBER` | rows: the lengths of key and value (4 each, big endian), then both |
//! | `files/PATH` | a file of the data folder |
//! | `BLAKE3` | the hash of all bytes before this content, in hexadecimal |
//!
//! Exactly the zeros that end a tar archive follow, so that no byte is unchecked.
//!
//! The hash shows damage, but not forgery.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io::{self, BufReader, Read, Take, Write},
};

use aether_consensus::stored_height;
use aether_store::{MAX_KEY, MAX_VALUE, files};
use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::attachments::Checked;

pub(crate) const VERSION: u32 = 1;
const MANIFEST: &str = "aether-backup.json";
const CHECKSUM: &str = "BLAKE3";
const CHECKSUM_LEN: usize = 64;
/// The zeros after the checksum: the rest of its block, and two more blocks.
const END: [u8; 3 * 512 - CHECKSUM_LEN] = [0; 3 * 512 - CHECKSUM_LEN];

/// The size at which an entry of rows is full.
const ROWS_LEN: usize = 1 << 20;
/// The limits on what a reader holds in memory.
const MAX_ROWS_LEN: u64 = (ROWS_LEN + 8 + MAX_KEY + MAX_VALUE) as u64;
const MAX_GROUPS: usize = 1 << 16;
const MAX_HEADER_LEN: u64 = 16 << 10;

const TRUNCATED: &str = "it is truncated";

/// Where a backup comes from.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Manifest {
    /// The version of the format.
    pub format: u32,
    /// The release that wrote it.
    pub release: String,
    /// The id of the node.
    pub peer: String,
    /// When it began, in RFC 3339.
    pub time: String,
}

/// What a backup that has passed all checks contains.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Summary {
    /// Where it comes from.
    #[serde(flatten)]
    pub manifest: Manifest,
    /// The number of the store's rows.
    pub rows: u64,
    /// The number of files.
    pub files: u64,
    /// The size of the backup.
    pub bytes: u64,
    /// The last block of each group, ledger and chain, by id.
    pub groups: BTreeMap<String, u64>,
    /// The number of attachments that were already damaged on the node's disk.
    pub damaged_attachments: u64,
}

impl Summary {
    fn count(&mut self, keyspace: &str, rows: &[(&[u8], &[u8])]) {
        self.rows += rows.len() as u64;
        for (key, value) in rows {
            if let Some((group, height)) = stored_height(keyspace, key, value)
                && self.groups.len() < MAX_GROUPS
            {
                let last = self.groups.entry(group.to_string()).or_default();
                *last = height.max(*last);
            }
        }
    }
}

/// A piece of a backup. It can't be trusted until the whole backup is read.
pub(crate) enum Part<'a> {
    Rows {
        keyspace: &'a str,
        rows: &'a [(&'a [u8], &'a [u8])],
    },
    /// The path is relative, and has only plain names.
    File {
        path: &'a str,
        content: &'a mut dyn Read,
    },
}

struct Hashing<W> {
    out: W,
    hasher: blake3::Hasher,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.out.write(bytes)?;
        self.hasher.update(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn header(len: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_size(len);
    header
}

pub(crate) struct Writer<W: Write>(tar::Builder<Hashing<W>>);

impl<W: Write> Writer<W> {
    pub(crate) fn new(out: W, manifest: &Manifest) -> anyhow::Result<Self> {
        let mut writer = Self(tar::Builder::new(Hashing { out, hasher: blake3::Hasher::new() }));
        writer.entry(MANIFEST, &serde_json::to_vec(manifest)?)?;
        Ok(writer)
    }

    fn entry(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.0.append_data(&mut header(bytes.len() as u64), name, bytes)
    }

    /// Adds a keyspace. An empty one gets an entry too.
    pub(crate) fn keyspace<T: AsRef<[u8]>>(
        &mut self,
        name: &str,
        rows: impl Iterator<Item = anyhow::Result<(T, T)>>,
    ) -> anyhow::Result<()> {
        let mut bytes = Vec::new();
        let mut number = 0_u64;
        for row in rows {
            let (key, value) = row?;
            let parts = [key.as_ref(), value.as_ref()];
            for part in parts {
                bytes.extend(u32::try_from(part.len())?.to_be_bytes());
            }
            parts.iter().for_each(|part| bytes.extend_from_slice(part));
            if bytes.len() >= ROWS_LEN {
                self.entry(&format!("rows/{name}/{number}"), &bytes)?;
                bytes.clear();
                number += 1;
            }
        }
        Ok(self.entry(&format!("rows/{name}/{number}"), &bytes)?)
    }

    /// Adds a file, which must have as many bytes as its limit.
    pub(crate) fn file(&mut self, path: &str, mut content: Take<impl Read>) -> anyhow::Result<()> {
        self.0.append_data(&mut header(content.limit()), format!("files/{path}"), &mut content)?;
        ensure!(content.limit() == 0, "it shrank while it was read: try again");
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        let mut header = header(CHECKSUM_LEN as u64);
        header.set_path(CHECKSUM)?;
        header.set_cksum();
        let out = self.0.get_mut();
        out.write_all(header.as_bytes())?;
        let hash = out.hasher.finalize().to_hex();
        out.write_all(hash.as_bytes())?;
        out.write_all(&END[..512 - CHECKSUM_LEN])?;
        self.0.into_inner()?.flush()
    }
}

/// What has been read, shared with the tar reader that owns the input.
#[derive(Default)]
struct Meter {
    hasher: RefCell<blake3::Hasher>,
    /// The bytes that may still be read. The tar reader would load a name of any length.
    allowed: Cell<u64>,
}

struct Metered<'a, R> {
    input: R,
    meter: &'a Meter,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.input.read(buffer)?;
        if len == 0 && !buffer.is_empty() {
            return Err(io::Error::other(TRUNCATED));
        }
        let left = self.meter.allowed.get().checked_sub(len as u64);
        self.meter.allowed.set(left.ok_or_else(|| io::Error::other("a header is too long"))?);
        self.meter.hasher.borrow_mut().update(&buffer[..len]);
        Ok(len)
    }
}

/// Reads and checks a whole backup. Blocks.
///
/// # Errors
/// It is no backup, is damaged, or is of a later format.
pub fn verify(input: impl Read) -> anyhow::Result<Summary> {
    read(input, |_| Ok(()))
}

/// Reads and checks a whole backup, and passes its parts on as they come.
pub(crate) fn read(
    input: impl Read,
    mut take: impl FnMut(Part<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<Summary> {
    let mut input = BufReader::with_capacity(256 << 10, input);
    let meter = Meter::default();
    let mut archive = tar::Archive::new(Metered { input: &mut input, meter: &meter });
    let mut entries = archive.entries()?;
    let mut next = || -> anyhow::Result<_> {
        meter.allowed.set(MAX_HEADER_LEN);
        let entry = entries.next().context(TRUNCATED)?.context("can't read the next header")?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        ensure!(entry.header().entry_type().is_file(), "{name:?} is not a regular file");
        meter.allowed.set(entry.size());
        Ok((name, entry))
    };
    let manifest = read_manifest(next())?;
    let mut summary = Summary {
        manifest,
        rows: 0,
        files: 0,
        bytes: 0,
        groups: BTreeMap::new(),
        damaged_attachments: 0,
    };
    loop {
        let (name, mut entry) = next()?;
        if name == CHECKSUM {
            let hash = meter.hasher.borrow().finalize().to_hex();
            let stated = load(&mut entry, CHECKSUM_LEN as u64)?;
            ensure!(stated == hash.as_bytes(), "it is damaged: the checksum doesn't match");
            break;
        }
        ensure!(name.split('/').all(files::is_file_name), "it has the invalid name {name:?}");
        if let Some(path) = name.strip_prefix("files/") {
            let mut file = Checked::new(path, entry.size(), &mut entry);
            take(Part::File { path, content: &mut file })?;
            io::copy(&mut file, &mut io::sink())?;
            summary.damaged_attachments += u64::from(file.is_damaged());
            summary.files += 1;
        } else if let ["rows", keyspace, _] = name.split('/').collect::<Vec<_>>()[..] {
            let bytes = load(&mut entry, MAX_ROWS_LEN)?;
            let rows = split_rows(&bytes).with_context(|| format!("{name:?} is damaged"))?;
            take(Part::Rows { keyspace, rows: &rows })?;
            summary.count(keyspace, &rows);
        } else {
            bail!("it has the unknown entry {name:?}");
        }
    }
    let mut end = Vec::new();
    input.take(END.len() as u64 + 1).read_to_end(&mut end)?;
    ensure!(end.len() >= END.len(), TRUNCATED);
    ensure!(end == END, "it is damaged: unexpected bytes follow the checksum");
    summary.bytes = meter.hasher.borrow().count() + END.len() as u64;
    Ok(summary)
}

fn read_manifest(
    first: anyhow::Result<(String, tar::Entry<'_, impl Read>)>,
) -> anyhow::Result<Manifest> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let foreign = "it doesn't begin like a file from `aether backup create`";
    let (name, mut entry) = first.context(foreign)?;
    ensure!(name == MANIFEST, foreign);
    let bytes = load(&mut entry, MAX_HEADER_LEN)?;
    let Versioned { format } = serde_json::from_slice(&bytes).context(foreign)?;
    ensure!(
        format == VERSION,
        "it has format version {format}, and this release reads {VERSION}: use a newer release"
    );
    serde_json::from_slice(&bytes).context(foreign)
}

fn load(entry: &mut tar::Entry<'_, impl Read>, limit: u64) -> anyhow::Result<Vec<u8>> {
    ensure!(entry.size() <= limit, "it is damaged: an entry has {} bytes", entry.size());
    let mut bytes = Vec::new();
    entry.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn split_rows(mut bytes: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    let mut rows = Vec::new();
    while !bytes.is_empty() {
        let (key_len, rest) = bytes.split_first_chunk()?;
        let (value_len, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*key_len) as usize)?;
        let (value, rest) = rest.split_at_checked(u32::from_be_bytes(*value_len) as usize)?;
        if key.is_empty() {
            return None;
        }
        rows.push((key, value));
        bytes = rest;
    }
    Some(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(out: &mut Vec<u8>, format: u32) -> Writer<&mut Vec<u8>> {
        let [release, peer, time] = ["1", "me", "now"].map(String::from);
        Writer::new(out, &Manifest { format, release, peer, time }).unwrap()
    }

    fn check(bytes: &[u8]) -> Result<Summary, String> {
        verify(bytes).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn every_byte_is_checked() {
        let mut bytes = Vec::new();
        let mut backup = writer(&mut bytes, VERSION);
        backup.keyspace("a", [Ok(("key", "value"))].into_iter()).unwrap();
        backup.file(&"long".repeat(40), b"content".take(7)).unwrap();
        backup.finish().unwrap();
        let summary = check(&bytes).unwrap();
        assert_eq!([summary.rows, summary.files, summary.bytes], [1, 1, bytes.len() as u64]);
        for at in (0..bytes.len()).step_by(3) {
            assert!(check(&bytes[..at]).unwrap_err().contains(TRUNCATED), "{at}");
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            assert!(check(&altered).is_err(), "{at}");
        }
        bytes.push(0);
        assert!(check(&bytes).is_err());
    }

    #[test]
    fn a_newer_format_is_refused() {
        let mut bytes = Vec::new();
        writer(&mut bytes, VERSION + 1).finish().unwrap();
        assert!(check(&bytes).unwrap_err().contains("use a newer release"));
    }

    #[test]
    fn links_and_names_that_leave_the_folder_are_refused_despite_a_valid_checksum() {
        for (name, kind) in [
            ("files/../outside", tar::EntryType::Regular),
            ("files//outside", tar::EntryType::Regular),
            ("files/link", tar::EntryType::Symlink),
        ] {
            let mut bytes = Vec::new();
            let mut backup = writer(&mut bytes, VERSION);
            let mut header = header(0);
            header.set_entry_type(kind);
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            backup.0.append(&header, io::empty()).unwrap();
            backup.finish().unwrap();
            let error = read(&bytes[..], |_| bail!("it was passed on")).unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
