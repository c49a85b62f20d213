//! Reading and serving. All data is verified as it leaves the disk.

use std::{
    io::{self, Read, Seek, SeekFrom, Write},
    ops::Range,
};

use aether_core::BlobId;
use aether_store::files::FileExt as _;
use blake3::Hash;
use bytes::Bytes;

use super::{
    BlobStore,
    blob::{BlobGuard, Source, read_or_zeros},
    error::{FileError, ReadError},
    tree::{self, Builder, GROUP, PAIR, Step, Steps, Tree},
};

/// Bytes of the outboard read at a time. The read ends at the hash pair that is needed, because in
/// post-order a node's descendants come right before it.
const WINDOW: u64 = 4096;

/// Groups that a reader verifies at a time: 1 MiB.
const READ_AHEAD: u64 = 64;

/// Content in one piece of an encoding: 256 KiB.
const PIECE: usize = 256 * 1024;

/// An error that ends a traversal of the hash tree.
pub(super) enum WalkError {
    /// These groups failed verification.
    Damaged(Range<u64>),
    File(FileError),
}

/// An item yielded by a traversal of the hash tree.
pub(super) enum Item<'a> {
    Pair(&'a [u8]),
    /// A group's byte offset and content.
    Leaf(u64, &'a [u8]),
}

/// A traversal of a range of groups in bao's encoding order, starting at the root. Each pair and
/// group is verified before it is yielded.
#[derive(Debug)]
pub(super) struct Walk {
    source: Source,
    tree: Tree,
    steps: Steps,
    /// The expected hashes, with the next on top.
    stack: Vec<Hash>,
    window: Vec<u8>,
    /// The offset in the outboard of the buffered bytes.
    window_at: u64,
    leaf: Vec<u8>,
}

impl Walk {
    /// Starts a traversal. The range must lie within the blob.
    pub(super) fn new(source: Source, groups: &Range<u64>) -> Self {
        let tree = Tree::new(source.size);
        Self {
            steps: tree.steps(groups),
            stack: vec![source.root],
            tree,
            source,
            window: Vec::new(),
            window_at: 0,
            leaf: Vec::new(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Item<'_>>, WalkError> {
        match self.steps.next() {
            None => Ok(None),
            Some(Step::Parent { node, is_root, left, right }) => {
                let expected = self.stack.pop().expect("the stack holds a hash for each tree node");
                let at = self.tree.pair_at(node);
                if !self.load_pair(at, &expected, is_root).map_err(|e| self.io_error(e))? {
                    let groups = self.tree.groups_under(node);
                    let repaired = self.repair(&groups, at, &expected, is_root);
                    if !repaired.map_err(|e| self.io_error(e))? {
                        return Err(WalkError::Damaged(groups));
                    }
                }
                let pair = &self.window[self.window_range(at)];
                let (l, r) = split(pair);
                self.stack.extend(right.then_some(r));
                self.stack.extend(left.then_some(l));
                Ok(Some(Item::Pair(pair)))
            }
            Some(Step::Leaf { group, len, is_root }) => {
                let at = group * GROUP;
                self.leaf.resize(len, 0);
                let expected =
                    self.stack.pop().expect("the stack holds a hash for each chunk group");
                let read = match self.source.files.data.read_exact_at(&mut self.leaf, at) {
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => false,
                    read => read.map(|()| true).map_err(|e| self.io_error(e))?,
                };
                if !read || tree::leaf_hash(group, &self.leaf, is_root) != expected {
                    return Err(WalkError::Damaged(group..group + 1));
                }
                Ok(Some(Item::Leaf(at, &self.leaf)))
            }
        }
    }

    /// Returns the range in the read buffer of the hash pair at outboard offset `at`.
    fn window_range(&self, at: u64) -> Range<usize> {
        let start = usize::try_from(at - self.window_at).expect("a window offset fits in usize");
        start..start + PAIR as usize
    }

    /// Reads a hash pair into the buffer if necessary, and returns whether the pair is valid.
    fn load_pair(&mut self, at: u64, expected: &Hash, is_root: bool) -> io::Result<bool> {
        let end = self.window_at + self.window.len() as u64;
        if at < self.window_at || at + PAIR > end {
            self.window_at = (at + PAIR).saturating_sub(WINDOW);
            let len = at + PAIR - self.window_at;
            self.window.resize(usize::try_from(len).expect("a window length fits in usize"), 0);
            self.source.files.read_pairs(self.source.size, &mut self.window, self.window_at)?;
        }
        let (left, right) = split(&self.window[self.window_range(at)]);
        Ok(tree::parent_hash(&left, &right, is_root) == *expected)
    }

    /// Recomputes the hashes below a damaged hash pair from the content of a complete blob, so that
    /// a flipped bit in the outboard doesn't lose the whole subtree. Returns whether the hashes are
    /// valid afterwards.
    fn repair(
        &mut self,
        groups: &Range<u64>,
        at: u64,
        expected: &Hash,
        is_root: bool,
    ) -> io::Result<bool> {
        let Source { files, size, tmp, .. } = &self.source;
        if files.part.is_some() {
            return Ok(false);
        }
        let mut builder = Builder::new(groups.start, tmp);
        for group in groups.clone() {
            let len = tree::run_len(*size, &(group..group + 1));
            self.leaf
                .resize(usize::try_from(len).expect("a chunk group's length fits in usize"), 0);
            read_or_zeros(&files.data, &mut self.leaf, group * GROUP)?;
            builder.push(&self.leaf, false)?;
        }
        let (hash, mut pairs) = builder.finish(is_root)?;
        if hash != *expected {
            return Ok(false);
        }
        // In post-order, a subtree's pairs are contiguous, and its root's pair comes last.
        let mut place = size + at + PAIR - (groups.end - groups.start - 1) * PAIR;
        let mut bytes = vec![0; WINDOW as usize];
        loop {
            let len = pairs.read(&mut bytes)?;
            if len == 0 {
                break;
            }
            files.data.write_all_at(&bytes[..len], place)?;
            place += len as u64;
        }
        tracing::warn!(file = %files.path.display(), ?groups, "repaired corrupt hashes of a blob");
        self.window.clear();
        self.load_pair(at, expected, is_root)
    }

    fn io_error(&self, error: io::Error) -> WalkError {
        WalkError::File(self.source.files.error()(error))
    }
}

fn split(pair: &[u8]) -> (Hash, Hash) {
    tree::split_pair(pair.try_into().expect("a hash pair has 64 bytes"))
}

impl BlobGuard {
    /// Converts a walk error, dropping damaged groups so that they are fetched again.
    fn on_walk_error(&self, error: WalkError, source: &Source) -> ReadError {
        match error {
            WalkError::File(error) => error.into(),
            WalkError::Damaged(groups) => match self.drop_groups(&groups, &source.files) {
                Ok(()) => ReadError::Damaged { groups },
                Err(error) => error.into(),
            },
        }
    }

    /// Calls `each` with the offset and content of every group, in order.
    fn read_groups(
        &self,
        groups: &Range<u64>,
        mut each: impl FnMut(u64, &[u8]),
    ) -> Result<(), ReadError> {
        let source = self.source(groups)?;
        let mut walk = Walk::new(source.clone(), groups);
        while let Some(item) = walk.next().map_err(|error| self.on_walk_error(error, &source))? {
            if let Item::Leaf(at, data) = item {
                each(at, data);
            }
        }
        Ok(())
    }

    /// Fills the buffer from `offset`, up to the end of the blob. Returns the bytes read.
    pub(super) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, ReadError> {
        let size = self.size()?;
        if offset > size {
            return Err(ReadError::OutOfRange { size });
        }
        let end = offset.saturating_add(buffer.len() as u64).min(size);
        let len = usize::try_from(end - offset).expect("a buffer length fits in usize");
        if len == 0 {
            return Ok(0);
        }
        let buffer = &mut buffer[..len];
        self.read_groups(&(offset / GROUP..end.div_ceil(GROUP)), |at, data| {
            let (from, to) = (at.max(offset), (at + data.len() as u64).min(end));
            let place = |byte: u64, base: u64| (byte - base) as usize;
            let data = &data[place(from, at)..place(to, at)];
            buffer[place(from, offset)..place(to, offset)].copy_from_slice(data);
        })?;
        Ok(len)
    }
}

impl BlobStore {
    /// Reads from `offset` until the buffer is full or the blob ends, and returns the number of
    /// bytes read. The groups covering those bytes must be held.
    ///
    /// **Cost.** Reads and hashes whole 16 KiB groups, and the pairs of hashes up to the root.
    pub fn read_at(&self, id: &BlobId, offset: u64, buffer: &mut [u8]) -> Result<usize, ReadError> {
        BlobGuard::existing(&self.inner, id).ok_or(ReadError::Absent)?.read_at(offset, buffer)
    }

    /// Returns a reader at the start of a blob. The blob is in use until the reader is dropped.
    pub fn reader(&self, id: &BlobId) -> Result<Reader, ReadError> {
        let in_use = BlobGuard::existing(&self.inner, id).ok_or(ReadError::Absent)?;
        Reader::new(in_use)
    }

    /// Encodes a range of chunk groups for another node, in bao's encoding with 16 KiB groups
    /// (pairs of hashes from the root down, and content, in pre-order) but without the length. The
    /// whole range must be held.
    pub fn encode(&self, id: &BlobId, groups: Range<u64>) -> Result<Encoder, ReadError> {
        let in_use = BlobGuard::existing(&self.inner, id).ok_or(ReadError::Absent)?;
        let source = in_use.source(&groups)?;
        let walk = Walk::new(source.clone(), &groups);
        Ok(Encoder { in_use, source, walk })
    }
}

/// A sequential reader of a blob's content, which verifies and buffers 1 MiB at a time.
///
/// Errors returned through [`Read`] have a [`ReadError`] as their source.
#[derive(Debug)]
pub struct Reader {
    in_use: BlobGuard,
    size: u64,
    /// The offset of the next byte.
    at: u64,
    /// The buffer's offset in the blob.
    buffer_at: u64,
    buffer: Vec<u8>,
}

impl Reader {
    pub(super) fn new(in_use: BlobGuard) -> Result<Self, ReadError> {
        let size = in_use.size()?;
        Ok(Self { in_use, size, at: 0, buffer_at: 0, buffer: Vec::new() })
    }

    /// Returns the blob's size in bytes, which may not be verified yet.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the next bytes, at most 1 MiB, or an empty slice at the end.
    pub fn next_bytes(&mut self) -> Result<&[u8], ReadError> {
        let buffered = self.buffer_at..self.buffer_at + self.buffer.len() as u64;
        if !buffered.contains(&self.at) {
            self.fill()?;
        }
        let from =
            usize::try_from(self.at - self.buffer_at).expect("a buffer offset fits in usize");
        self.at = self.buffer_at + self.buffer.len() as u64;
        Ok(&self.buffer[from..])
    }

    fn fill(&mut self) -> Result<(), ReadError> {
        let group = self.at.min(self.size) / GROUP;
        self.buffer.clear();
        self.buffer_at = self.at;
        if self.at >= self.size {
            return Ok(());
        }
        let groups = group..tree::groups(self.size).min(group + READ_AHEAD);
        let buffer = &mut self.buffer;
        self.in_use.read_groups(&groups, |_, data| buffer.extend_from_slice(data))?;
        self.buffer_at = group * GROUP;
        Ok(())
    }

    /// Reads the whole blob if it has at most `max` bytes. Otherwise reads at least `max + 1`
    /// bytes.
    pub(super) fn read_up_to(&mut self, max: usize) -> Result<Vec<u8>, ReadError> {
        let mut all = Vec::new();
        while all.len() <= max {
            let next = self.next_bytes()?;
            if next.is_empty() {
                break;
            }
            all.extend_from_slice(next);
        }
        Ok(all)
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let at = self.at;
        let bytes = self.next_bytes()?;
        let len = bytes.len().min(buffer.len());
        buffer[..len].copy_from_slice(&bytes[..len]);
        self.at = at + len as u64;
        Ok(len)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let to = match to {
            SeekFrom::Start(at) => Some(at),
            SeekFrom::End(by) => self.size.checked_add_signed(by),
            SeekFrom::Current(by) => self.at.checked_add_signed(by),
        };
        self.at = to.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.at)
    }
}

/// An encoder for sending a range of chunk groups, verified as they are read from disk.
///
/// An error ends the encoding. Earlier output is valid, and damaged groups have been dropped.
#[derive(Debug)]
pub struct Encoder {
    in_use: BlobGuard,
    source: Source,
    walk: Walk,
}

impl Encoder {
    /// Returns the blob's size in bytes, which may not be verified yet.
    pub fn size(&self) -> u64 {
        self.source.size
    }

    /// Returns the next piece of the encoding, about 256 KiB, or `None` at the end. Pieces may be
    /// split anywhere.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, ReadError> {
        let mut piece = Vec::with_capacity(PIECE + PIECE / 8);
        while piece.len() < PIECE {
            match self.walk.next() {
                Ok(None) => break,
                Ok(Some(Item::Pair(bytes) | Item::Leaf(_, bytes))) => {
                    piece.extend_from_slice(bytes);
                }
                Err(error) => return Err(self.in_use.on_walk_error(error, &self.source)),
            }
        }
        Ok((!piece.is_empty()).then(|| piece.into()))
    }

    /// Writes the rest of the encoding.
    pub fn write_to(mut self, writer: &mut dyn Write) -> io::Result<()> {
        loop {
            match self.walk.next() {
                Ok(None) => return Ok(()),
                Ok(Some(Item::Pair(bytes) | Item::Leaf(_, bytes))) => writer.write_all(bytes)?,
                Err(error) => return Err(self.in_use.on_walk_error(error, &self.source).into()),
            }
        }
    }
}
