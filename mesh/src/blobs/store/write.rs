//! Downloads: writing verified content into a partial blob.

use std::{borrow::Cow, mem, ops::Range};

use aether_core::BlobId;
use blake3::Hash;

use super::{
    BlobStore,
    blob::{BlobGuard, PartialBlob, State},
    error::{BeginError, ProveError, QuotaExceeded, ReadError, WriteError},
    index::{Reservation, ReserveError},
    transitions::OutboardPair,
    tree::{self, GROUP, MAX_SIZE, PAIR, Step, Steps, Tree},
};

/// Number of groups for which space is reserved, and which are written, at a time.
const RESERVE_GROUPS: u64 = 16;

/// Upper bound on file and bitmap overhead, added to each reservation.
const OVERHEAD: u64 = 3 * 4096;

/// A callback for a verified group. It receives the group's index, its content and the new hash
/// pairs on its path.
type GroupSink<'s, 'a> =
    &'s mut dyn FnMut(u64, Cow<'a, [u8]>, &mut Vec<OutboardPair>) -> Result<(), WriteError>;

/// An incremental verifier for an encoding, which may be split anywhere.
#[derive(Debug)]
struct Decoder {
    tree: Tree,
    steps: Steps,
    next: Option<Step>,
    /// The expected hashes, with the next on top.
    stack: Vec<Hash>,
    /// The pairs on the path to the next group.
    pairs: Vec<OutboardPair>,
    /// The start of a partially received item.
    carry: Vec<u8>,
}

impl Decoder {
    fn new(root: Hash, size: u64, groups: &Range<u64>) -> Self {
        let tree = Tree::new(size);
        let mut steps = tree.steps(groups);
        let next = steps.next();
        Self { tree, next, steps, stack: vec![root], pairs: Vec::new(), carry: Vec::new() }
    }

    fn push<'a>(
        &mut self,
        mut bytes: &'a [u8],
        store: GroupSink<'_, 'a>,
    ) -> Result<(), WriteError> {
        while let Some(step) = &self.next {
            let len = match step {
                Step::Parent { .. } => PAIR as usize,
                Step::Leaf { len, .. } => *len,
            };
            let take = (len - self.carry.len()).min(bytes.len());
            let (head, rest) = bytes.split_at(take);
            bytes = rest;
            if self.carry.is_empty() && take == len {
                // The whole item is available, so avoid the copy.
                self.verify_item(head.into(), store)?;
                continue;
            }
            self.carry.extend_from_slice(head);
            if self.carry.len() < len {
                return Ok(());
            }
            let item = mem::take(&mut self.carry);
            self.verify_item(item.into(), store)?;
        }
        if bytes.is_empty() { Ok(()) } else { Err(WriteError::TooLong { excess: bytes.len() }) }
    }

    fn verify_item<'a>(
        &mut self,
        bytes: Cow<'a, [u8]>,
        store: GroupSink<'_, 'a>,
    ) -> Result<(), WriteError> {
        let expected = self.stack.pop().expect("the stack holds a hash for each step");
        match self.next.take().expect("a step is pending for each item") {
            Step::Parent { node, is_root, left, right } => {
                let pair = bytes[..].try_into().expect("a hash pair has 64 bytes");
                let (l, r) = tree::split_pair(pair);
                if tree::parent_hash(&l, &r, is_root) != expected {
                    return Err(WriteError::Wrong { groups: self.tree.groups_under(node) });
                }
                self.stack.extend(right.then_some(r));
                self.stack.extend(left.then_some(l));
                let (at, under) = (self.tree.pair_at(node), self.tree.groups_under(node));
                self.pairs.push(OutboardPair { at, pair: *pair, under });
            }
            Step::Leaf { group, is_root, .. } => {
                if tree::leaf_hash(group, &bytes, is_root) != expected {
                    return Err(WriteError::Wrong { groups: group..group + 1 });
                }
                store(group, bytes, &mut self.pairs)?;
                self.pairs.clear();
            }
        }
        self.next = self.steps.next();
        Ok(())
    }
}

impl BlobStore {
    /// Starts or resumes the download of a blob, given the size that a provider claims. The claim
    /// alone reserves and evicts nothing: space is reserved group by group, for verified data.
    ///
    /// A false size close to the real one may go undetected until the last group. Fetch that group
    /// first, or [`prove`](Self::prove) the size with it.
    ///
    /// **Cost.** After a reboot, the stored groups are read and hashed.
    pub fn begin(&self, id: BlobId, size: u64) -> Result<Download, BeginError> {
        if size > MAX_SIZE {
            return Err(BeginError::TooLarge { size });
        }
        self.check_fits(&id, size)?;
        let in_use = BlobGuard::get_or_create(&self.inner, id);
        let mut inner = in_use.blob.lock();
        let other = match &inner.state {
            State::Absent => None,
            State::Complete { size: held } => (*held != size).then_some((*held, true)),
            State::Partial(part) => (part.size != size).then(|| (part.size, part.is_proved())),
        };
        if let Some((size, proved)) = other {
            return Err(BeginError::OtherSize { size, proved });
        }
        if matches!(inner.state, State::Absent) {
            inner.state = State::Partial(PartialBlob::new(size));
        }
        drop(inner);
        in_use.check()?;
        // A crash may have occurred between the last group and the rename.
        in_use.finish(&mut Reservation::new(self.inner.clone()))?;
        Ok(Download { in_use, size })
    }

    fn check_fits(&self, id: &BlobId, size: u64) -> Result<(), QuotaExceeded> {
        self.inner.index().check_fits(id, State::Complete { size }.charge())
    }

    /// Verifies a blob's size using the encoding of its last chunk group, and stores that group. A
    /// partial blob with a different size is changed to this size, and retains the groups that
    /// still verify. Writers for the old size fail with [`WriteError::Superseded`].
    pub fn prove(&self, id: BlobId, size: u64, encoded: &[u8]) -> Result<(), ProveError> {
        let wrong = ProveError::Wrong { size };
        if size > MAX_SIZE {
            return Err(wrong);
        }
        let end = tree::groups(size);
        let root = Hash::from_bytes(*id.as_bytes());
        let mut decoder = Decoder::new(root, size, &(end - 1..end));
        let mut proof = None;
        let pushed = decoder.push(encoded, &mut |_, data, pairs| {
            proof = Some((data, mem::take(pairs)));
            Ok(())
        });
        let (Ok(()), Some((last, pairs))) = (pushed, proof) else { return Err(wrong) };
        self.store_proof(id, size, &last, &pairs).map_err(ProveError::Write)
    }

    fn store_proof(
        &self,
        id: BlobId,
        size: u64,
        last: &[u8],
        pairs: &[OutboardPair],
    ) -> Result<(), WriteError> {
        self.check_fits(&id, size)?;
        let in_use = BlobGuard::get_or_create(&self.inner, id);
        let mut reservation = Reservation::new(self.inner.clone());
        let is_other = match &mut in_use.blob.lock().state {
            State::Complete { .. } => return Ok(()),
            State::Partial(part) => part.size != size,
            state @ State::Absent => {
                *state = State::Partial(PartialBlob::new(size));
                false
            }
        };
        reservation.grow(GROUP + PAIR + OVERHEAD)?;
        if tree::groups(size) == 1 {
            return Ok(self.install_bytes(&in_use, last, &mut reservation)?);
        }
        if is_other {
            in_use.replace_size(size, last, pairs, &mut reservation)?;
            in_use.check()?;
            return Ok(in_use.finish(&mut reservation)?);
        }
        let end = tree::groups(size);
        in_use.store_groups(size, end - 1, &[last], pairs, &mut reservation)
    }
}

/// A blob being fetched. The blob counts as in use until this handle is dropped. Groups stored by
/// then remain in the store.
#[derive(Clone, Debug)]
pub struct Download {
    in_use: BlobGuard,
    size: u64,
}

impl Download {
    /// Returns the blob's id.
    pub fn id(&self) -> &BlobId {
        self.in_use.id()
    }

    /// Returns the size in bytes that the download was started with.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the runs of missing chunk groups, ascending. Empty if the blob is complete, or about
    /// to be.
    pub fn missing(&self) -> Vec<Range<u64>> {
        let all = 0..tree::groups(self.size);
        match &self.in_use.blob.lock().state {
            State::Absent => vec![all],
            State::Partial(part) => part.held.gaps(all).collect(),
            State::Complete { .. } => Vec::new(),
        }
    }

    /// Whether the last chunk group is stored, which also verifies the blob's size.
    pub fn is_proved(&self) -> bool {
        self.in_use.holds(tree::groups(self.size) - 1)
    }

    /// Whether the whole blob is stored and synced under its final name.
    pub fn is_complete(&self) -> bool {
        matches!(self.in_use.blob.lock().state, State::Complete { .. })
    }

    /// Returns a writer for the encoding of a range of chunk groups, as produced by
    /// [`BlobStore::encode`]. Several writers, fed by different senders, may run concurrently.
    pub fn writer(&self, groups: Range<u64>) -> Result<Writer, ReadError> {
        if !tree::is_valid_range(self.size, &groups) {
            return Err(ReadError::OutOfRange { size: self.size });
        }
        Ok(Writer {
            decoder: Decoder::new(self.in_use.root(), self.size, &groups),
            reservation: Reservation::new(self.in_use.store.clone()),
            in_use: self.in_use.clone(),
            size: self.size,
            end: groups.end,
            has_failed: false,
        })
    }
}

/// An incremental writer for an encoding, which stores each chunk group once it is verified.
#[derive(Debug)]
pub struct Writer {
    in_use: BlobGuard,
    size: u64,
    end: u64,
    decoder: Decoder,
    reservation: Reservation,
    has_failed: bool,
}

impl Writer {
    /// Accepts the next bytes, split anywhere. Each complete, verified group is stored when this
    /// returns, so killing the process doesn't lose it. After an error the writer is unusable, but
    /// the groups before the one that failed verification are stored.
    ///
    /// **Cost.** The call that delivers the last missing group syncs the whole blob.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        if self.has_failed {
            return Err(WriteError::TooShort);
        }
        let Self { in_use, size, end, decoder, reservation, .. } = self;
        let mut run = Run {
            in_use,
            size: *size,
            reservation,
            first: 0,
            groups: Vec::new(),
            pairs: Vec::new(),
        };
        let verified = decoder.push(bytes, &mut |at, data, pairs| run.push(at..*end, data, pairs));
        let result = run.store().and(verified);
        self.has_failed = result.is_err();
        result
    }

    /// Ends the encoding. If no group is missing, the blob is complete when this returns,
    /// regardless of which writer delivered the last one.
    pub fn finish(mut self) -> Result<(), WriteError> {
        // An empty blob has an empty encoding, which is verified here.
        self.push(&[])?;
        if self.decoder.next.is_some() {
            return Err(WriteError::TooShort);
        }
        Ok(self.in_use.finish(&mut self.reservation)?)
    }
}

/// Consecutive verified groups that are stored together: a file system takes much longer over many
/// small writes. The reservation always covers them, which also bounds their number.
struct Run<'a> {
    in_use: &'a BlobGuard,
    size: u64,
    reservation: &'a mut Reservation,
    first: u64,
    groups: Vec<Cow<'a, [u8]>>,
    pairs: Vec<OutboardPair>,
}

impl<'a> Run<'a> {
    /// Adds a verified group, the first of the `remaining` ones.
    fn push(
        &mut self,
        remaining: Range<u64>,
        data: Cow<'a, [u8]>,
        pairs: &mut Vec<OutboardPair>,
    ) -> Result<(), WriteError> {
        if self.in_use.holds(remaining.start) {
            return self.store();
        }
        if self.reservation.remaining() < space_for(self.groups.len() as u64 + 1) {
            self.store()?;
            self.reserve(remaining.end - remaining.start)?;
        }
        if self.groups.is_empty() {
            self.first = remaining.start;
        }
        self.groups.push(data);
        self.pairs.append(pairs);
        Ok(())
    }

    /// Reserves space for at least one of the `remaining` groups.
    fn reserve(&mut self, remaining: u64) -> Result<(), ReserveError> {
        if self.reservation.remaining() >= space_for(1) {
            return Ok(());
        }
        match self.reservation.grow(space_for(RESERVE_GROUPS.min(remaining))) {
            // A single group may fit even if the batch doesn't.
            Err(ReserveError::Quota(_)) => self.reservation.grow(space_for(1)),
            grown => grown,
        }
    }

    fn store(&mut self) -> Result<(), WriteError> {
        let groups = mem::take(&mut self.groups);
        let pairs = mem::take(&mut self.pairs);
        match &groups[..] {
            [] => Ok(()),
            [whole] if tree::groups(self.size) == 1 => {
                let store = BlobStore { inner: self.in_use.store.clone(), spares_reserve: false };
                Ok(store.install_bytes(self.in_use, whole, self.reservation)?)
            }
            _ => self.in_use.store_groups(self.size, self.first, &groups, &pairs, self.reservation),
        }
    }
}

/// Returns the bytes to reserve for a number of groups.
const fn space_for(groups: u64) -> u64 {
    groups * (GROUP + PAIR) + OVERHEAD
}
