//! The input of one map, and its self-contained form.
//!
//! A packed split is [`MAGIC`], the length of the description in 4 bytes, the description in CBOR,
//! and the bytes of each piece.

use std::{
    fmt,
    io::{self, BufReader, Read, Write},
    path::PathBuf,
};

use minicbor::{Decode, Encode};

use super::{
    BUFFER_BYTES, Result,
    piece::{Piece, read_start},
};
use crate::program::TaskError;

/// The maximum number of splits in a job.
pub const MAX_SPLITS: usize = 8192;
/// The start of a packed split, with the version of the format.
const MAGIC: &[u8; 4] = b"AJS1";
/// The start of one in version 2, which has more forms of tables.
const MAGIC_2: &[u8; 4] = b"AJS2";
const MAX_DESCRIPTION_BYTES: u32 = 1 << 20;

/// Finds the path of a file by its name, or refuses to.
pub type Locate<'a> = &'a dyn Fn(&str) -> io::Result<PathBuf>;

/// The input of one map: frozen byte ranges of named files.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Split {
    #[n(0)] pub(super) pieces: Vec<Piece>,
}

/// Where a map finds its split.
#[non_exhaustive]
pub enum MapInput<'a> {
    /// In files on this machine.
    Files(&'a Split, Locate<'a>),
    /// In what [`Split::pack`] wrote.
    Packed(&'a mut dyn Read),
}

pub(super) fn check_count(splits: usize) -> Result<()> {
    if splits <= MAX_SPLITS {
        return Ok(());
    }
    Err(TaskError::permanent(format!(
        "too many splits: the limit is {MAX_SPLITS}; raise --split-size, or give fewer files"
    )))
}

impl Split {
    /// Returns the total length of the ranges, as stored in the files.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(Piece::len).fold(0, u64::saturating_add)
    }

    /// Writes the split with its data, for a map on another machine.
    ///
    /// # Errors
    /// A file can't be read or was replaced since it was split, or writing fails.
    pub fn pack(&self, locate: Locate, out: &mut dyn Write) -> Result<()> {
        let description = minicbor::to_vec(self).map_err(TaskError::new)?;
        out.write_all(if self.pieces.iter().any(Piece::needs_version_2) {
            MAGIC_2
        } else {
            MAGIC
        })?;
        out.write_all(&(description.len() as u32).to_le_bytes())?;
        out.write_all(&description)?;
        let mut input = MapInput::Files(self, locate);
        for piece in &self.pieces {
            let (bytes, _) = input.open(piece).map_err(|error| error.at(piece))?;
            io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, bytes), out)
                .map_err(|error| TaskError::from(error).at(piece))?;
        }
        Ok(out.flush()?)
    }
}

impl MapInput<'_> {
    /// Reads the description. Call this once, and then open each piece and read it to its end.
    pub(super) fn split(&mut self) -> Result<Split> {
        let packed = match self {
            Self::Files(split, _) => return Ok((*split).clone()),
            Self::Packed(packed) => packed,
        };
        let malformed =
            || TaskError::permanent("malformed split: was it written by a newer release?");
        let start = read_start(&mut **packed, 8)?;
        let length = start.strip_prefix(MAGIC).or_else(|| start.strip_prefix(MAGIC_2));
        let length = length.and_then(|length| length.try_into().ok());
        let length =
            length.map(u32::from_le_bytes).filter(|length| *length <= MAX_DESCRIPTION_BYTES);
        let description = read_start(packed, length.ok_or_else(malformed)?.into())?;
        minicbor::decode(&description).map_err(|_| malformed())
    }

    /// Returns a piece's bytes, and the path by which a shell finds its file: on this machine, or
    /// where the split was packed.
    pub(super) fn open(&mut self, piece: &Piece) -> Result<(Box<dyn Read + '_>, PathBuf)> {
        match self {
            Self::Files(_, locate) => {
                let path = locate(&piece.name)?;
                Ok((Box::new(piece.exactly(piece.open(&path)?)), path))
            }
            Self::Packed(packed) => {
                Ok((Box::new(piece.exactly(packed)), piece.name.clone().into()))
            }
        }
    }
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.pieces[..] {
            [] => f.write_str("no files"),
            [only] => only.fmt(f),
            [first, last] => write!(f, "{first} and {last}"),
            [first, .., last] => write!(f, "{} files, from {first} to {last}", self.pieces.len()),
        }
    }
}

impl fmt::Debug for MapInput<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Files(split, _) => f.debug_tuple("Files").field(split).finish_non_exhaustive(),
            Self::Packed(_) => f.debug_tuple("Packed").finish_non_exhaustive(),
        }
    }
}
