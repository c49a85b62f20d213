//! The request that starts a stream named `attachments/1`.

use aether_core::{
    BlobId, Hash,
    wire::{Reader, Writer},
};

use crate::log::proto::id::SpaceId;

/// Maximum number of files in one request.
pub const MAX_ASKED: usize = 512;

/// The request that starts a stream. It is sent after its length in two bytes, big endian.
///
/// | bytes | field |
/// |---|---|
/// | 1 | kind: 0 fetch, 1 ask, 2 offer, 3 verify |
/// | 32 | the space's id |
/// | 40 each | for kinds 1 to 3: a file's id (32) and size (8) |
///
/// The space's id shows that the sender has the ticket. It is sent only to peers that have shown
/// the same in a sync session. A refused or unknown request is answered by closing the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// A blob stream follows, for one file of the space.
    Fetch(SpaceId),
    /// Asks for one [`Holding`] byte for each file.
    Ask(SpaceId, Vec<(BlobId, u64)>),
    /// Like `Ask`, from a node that has these files and waits for others to fetch them.
    Offer(SpaceId, Vec<(BlobId, u64)>),
    /// Like `Ask`, for one file, which the peer first reads in full.
    Verify(SpaceId, (BlobId, u64)),
}

impl Request {
    /// Returns the space that the request is about.
    pub const fn space(&self) -> SpaceId {
        match self {
            Self::Fetch(space)
            | Self::Ask(space, _)
            | Self::Offer(space, _)
            | Self::Verify(space, _) => *space,
        }
    }

    /// Returns the ids and sizes of the files that are asked about.
    pub fn files(&self) -> &[(BlobId, u64)] {
        match self {
            Self::Fetch(_) => &[],
            Self::Ask(_, files) | Self::Offer(_, files) => files,
            Self::Verify(_, file) => std::slice::from_ref(file),
        }
    }

    /// Encodes the request after its length. It must have at most [`MAX_ASKED`] files.
    pub fn frame(&self) -> Vec<u8> {
        let kind = match self {
            Self::Fetch(_) => 0,
            Self::Ask(..) => 1,
            Self::Offer(..) => 2,
            Self::Verify(..) => 3,
        };
        let mut body = Writer::default();
        body.u8(kind).array(self.space().as_hash().as_bytes());
        for (id, size) in self.files() {
            body.array(id.as_bytes()).u64(*size);
        }
        let mut frame = Writer::default();
        frame.bytes16(&body.finish());
        frame.finish()
    }

    /// Decodes the bytes after the length.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let kind = reader.u8().ok()?;
        let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
        let mut files = reader.rest().chunks(BlobId::LEN + 8).map(|file| {
            let mut file = Reader::new(file);
            Some((BlobId::from_bytes(file.array().ok()?), file.u64().ok()?))
        });
        match (kind, files.len()) {
            (0, 0) => Some(Self::Fetch(space)),
            (1, ..=MAX_ASKED) => Some(Self::Ask(space, files.collect::<Option<_>>()?)),
            (2, ..=MAX_ASKED) => Some(Self::Offer(space, files.collect::<Option<_>>()?)),
            (3, 1) => Some(Self::Verify(space, files.next()??)),
            _ => None,
        }
    }
}

/// How a node holds a file. The number is its byte on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Holding {
    /// The node doesn't have the whole file, or the file has another size.
    Missing = 0,
    /// The node has the file, but may evict it.
    Cached = 1,
    /// The node keeps the file as long as it has a name.
    Kept = 2,
}

impl Holding {
    /// Decodes a byte. Those of later releases count as missing.
    pub const fn from_byte(byte: u8) -> Self {
        match byte {
            1 => Self::Cached,
            2 => Self::Kept,
            _ => Self::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: SpaceId = SpaceId::from_hash(Hash::from_bytes([7; 32]));
    const FILE: (BlobId, u64) = (BlobId::from_bytes([8; 32]), 9);

    #[test]
    fn requests_keep_their_bytes() {
        let file = [&[8; 32][..], &9_u64.to_be_bytes()].concat();
        for (request, bytes) in [
            (Request::Fetch(SPACE), [&[0, 33, 0][..], &[7; 32]].concat()),
            (Request::Ask(SPACE, vec![FILE]), [&[0, 73, 1][..], &[7; 32], &file].concat()),
            (Request::Offer(SPACE, vec![FILE]), [&[0, 73, 2][..], &[7; 32], &file].concat()),
            (Request::Verify(SPACE, FILE), [&[0, 73, 3][..], &[7; 32], &file].concat()),
        ] {
            assert_eq!(request.frame(), bytes);
            assert_eq!(Request::decode(&bytes[2..]), Some(request));
            assert_eq!(Request::decode(&bytes[2..bytes.len() - 1]), None);
        }
    }

    #[test]
    fn the_number_of_files_is_bounded() {
        let decode = |count| Request::decode(&Request::Ask(SPACE, vec![FILE; count]).frame()[2..]);
        assert!(decode(MAX_ASKED).is_some() && decode(MAX_ASKED + 1).is_none());
    }
}
