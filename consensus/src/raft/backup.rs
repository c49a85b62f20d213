//! The container format of backup files, shared by all applications built on Raft groups.
//!
//! A file consists of a line with its kind and version, an application-defined header, and a series
//! of parts. Each part has a 4-byte big-endian length prefix, and a length of 0 ends the series.
//! Zeros then pad the file to a multiple of 512 bytes, followed by a SHA-256 of all preceding
//! bytes: `etcdctl snapshot save` requires both the padding and the hash.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use sha2::{Digest as _, Sha256};

/// The target size of a part.
pub const FULL_PART: usize = 1 << 20;
/// The exclusive upper bound on the size of a part.
const MAX_PART: usize = 64 << 20;
const BLOCK: usize = 512;
/// The prefix of a file's first line. It is followed by the kind, `backup` and the version.
const PREFIX: &str = "aether ";

/// An error reading a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The file is not an Aether backup.
    #[error("this file is not an Aether backup")]
    Foreign,
    /// The file is a backup of another kind, or of another version.
    #[error(
        "unexpected backup type {found:?}, expected {expected:?}: use the command for that type, \
         or a release that supports that version"
    )]
    Kind {
        /// The file's first line.
        found: String,
        /// The line that was expected.
        expected: &'static str,
    },
    /// The file is truncated or corrupt.
    #[error("the backup is truncated or corrupt")]
    Damaged,
    /// The file can't be read.
    #[error("failed to read the backup")]
    Io(#[from] io::Error),
}

/// Encodes a backup file as a series of chunks.
#[derive(Debug)]
pub struct Encoder {
    hasher: Sha256,
    len: usize,
}

impl Encoder {
    /// Begins a file with a first line such as `aether kv backup 1`. Returns its first chunk.
    pub fn start(line: &str, header: &[u8]) -> (Self, Vec<u8>) {
        let mut encoder = Self { hasher: Sha256::new(), len: 0 };
        let chunk = encoder.chunk([line.as_bytes(), b"\n", header].concat());
        (encoder, chunk)
    }

    fn chunk(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        self.hasher.update(&bytes);
        self.len += bytes.len();
        bytes
    }

    /// Returns the chunk for a part.
    ///
    /// # Panics
    /// The part is empty, or has 64 MiB or more.
    pub fn part(&mut self, part: &[u8]) -> Vec<u8> {
        assert!(
            (1..MAX_PART).contains(&part.len()),
            "invalid backup part size: {} bytes",
            part.len()
        );
        let len = u32::try_from(part.len()).expect("length was checked above");
        self.chunk([&len.to_be_bytes(), part].concat())
    }

    /// Returns the last chunk. A file without it is rejected as damaged.
    pub fn finish(mut self) -> Vec<u8> {
        let mut end = self.chunk(vec![0; (self.len + 4).next_multiple_of(BLOCK) - self.len]);
        end.extend(self.hasher.finalize());
        end
    }
}

/// Reads the parts of a backup file after verifying its checksum. All calls block.
#[derive(Debug)]
pub struct Decoder<R> {
    file: BufReader<R>,
    /// The offset of the first part.
    start: u64,
}

fn read_array<const N: usize>(file: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes).map(|()| bytes)
}

fn check_line(file: &mut impl Read, expected: &'static str) -> Result<(), ReadError> {
    let mut start = Vec::new();
    file.take(64).read_to_end(&mut start)?;
    match String::from_utf8_lossy(&start).split_once('\n') {
        Some((line, _)) if line == expected => Ok(()),
        Some((line, _)) if line.starts_with(PREFIX) && line.contains(" backup ") => {
            Err(ReadError::Kind { found: line.to_owned(), expected })
        }
        _ => Err(ReadError::Foreign),
    }
}

impl<R: Read + Seek> Decoder<R> {
    /// Verifies the whole file, and returns its header of `N` bytes.
    ///
    /// # Errors
    /// The first line isn't `line`, or the file is damaged or can't be read.
    pub fn open<const N: usize>(file: R, line: &'static str) -> Result<(Self, [u8; N]), ReadError> {
        let mut file = BufReader::new(file);
        let len = file.seek(SeekFrom::End(0))?;
        file.rewind()?;
        check_line(&mut file, line)?;
        file.rewind()?;
        let mut hasher = Sha256::new();
        for _ in 0..len / BLOCK as u64 {
            hasher.update(read_array::<BLOCK>(&mut file)?);
        }
        if len % BLOCK as u64 != 32 || hasher.finalize()[..] != read_array::<32>(&mut file)? {
            return Err(ReadError::Damaged);
        }
        file.seek(SeekFrom::Start(line.len() as u64 + 1))?;
        let header = read_array(&mut file)?;
        Ok((Self { start: file.stream_position()?, file }, header))
    }

    /// Returns the next part, or `None` after the last.
    ///
    /// # Errors
    /// The file is damaged, or can't be read.
    pub fn next_part(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        let len = u32::from_be_bytes(read_array(&mut self.file)?) as usize;
        if len >= MAX_PART {
            return Err(ReadError::Damaged);
        }
        let mut part = vec![0; len];
        self.file.read_exact(&mut part)?;
        Ok((len > 0).then_some(part))
    }

    /// Goes back to the first part.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn rewind(&mut self) -> Result<(), ReadError> {
        Ok(self.file.seek(SeekFrom::Start(self.start)).map(drop)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = "aether test backup 1";

    fn file() -> Vec<u8> {
        let (mut encoder, start) = Encoder::start(LINE, &[1, 2]);
        [start, encoder.part(b"one"), encoder.part(&[7; 600]), encoder.finish()].concat()
    }

    type InMemory<'a> = Decoder<io::Cursor<&'a [u8]>>;

    fn open(file: &[u8]) -> Result<(InMemory<'_>, [u8; 2]), ReadError> {
        Decoder::open(io::Cursor::new(file), LINE)
    }

    #[test]
    fn parts_round_trip_and_can_be_read_again() {
        let file = file();
        let (mut decoder, header) = open(&file).unwrap();
        assert_eq!(header, [1, 2]);
        for _ in 0..2 {
            let parts: Vec<_> = std::iter::from_fn(|| decoder.next_part().unwrap()).collect();
            assert_eq!(parts, [b"one".to_vec(), vec![7; 600]]);
            decoder.rewind().unwrap();
        }
    }

    #[test]
    fn every_cut_and_every_changed_byte_is_refused() {
        let file = file();
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(open(&changed).is_err() && open(&file[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn a_backup_of_another_kind_is_named() {
        let error = Decoder::open::<0>(io::Cursor::new(file()), "aether kv backup 1").unwrap_err();
        assert!(error.to_string().contains(LINE), "{error}");
    }
}
