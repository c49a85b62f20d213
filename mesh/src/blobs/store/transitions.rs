//! State transitions of a blob.
//!
//! The blob's lock is held for each step, but not during large writes or syncs.

use std::{
    fs,
    io::{self, IoSlice},
    ops::Range,
    sync::Arc,
};

use aether_store::files::{FileExt as _, rename, write_parts_at};

use super::{
    bitmap,
    blob::{BlobGuard, BlobInner, Files, PartialBlob, State},
    error::{FileError, ReadError, WriteError},
    folder::{Kind, TempFile, touch},
    index::Reservation,
    read::{Walk, WalkError},
    tree::{self, GROUP, PAIR},
    writeback::Writeback,
};

/// Bytes copied at a time when moving an outboard.
const COPY_BUFFER: usize = 256 * 1024;

/// A pair of hashes and its position in the outboard.
#[derive(Clone, Debug)]
pub(super) struct OutboardPair {
    /// The offset in the outboard.
    pub(super) at: u64,
    pub(super) pair: [u8; PAIR as usize],
    /// The groups that the pair covers.
    pub(super) under: Range<u64>,
}

/// Writes pairs, coalescing adjacent ones into one call.
fn write_pairs<'a>(
    tree: &fs::File,
    pairs: impl IntoIterator<Item = &'a OutboardPair>,
) -> io::Result<()> {
    let mut pairs: Vec<_> = pairs.into_iter().collect();
    pairs.sort_by_key(|placed| placed.at);
    pairs.dedup_by_key(|placed| placed.at);
    for run in pairs.chunk_by(|one, next| one.at + PAIR == next.at) {
        let bytes: Vec<u8> = run.iter().flat_map(|placed| placed.pair).collect();
        tree.write_all_at(&bytes, run[0].at)?;
    }
    Ok(())
}

impl BlobGuard {
    /// Renames a synced file into place as the complete blob.
    pub(super) fn install(
        &self,
        content: TempFile,
        size: u64,
        reservation: &mut Reservation,
    ) -> Result<(), FileError> {
        let mut inner = self.blob.lock();
        if !matches!(inner.state, State::Complete { .. }) {
            touch(&content.file);
            content.rename(&self.path(Kind::Complete))?;
            self.mark_complete(&mut inner, size, reservation);
        }
        drop(inner);
        self.on_complete()
    }

    fn mark_complete(&self, inner: &mut BlobInner, size: u64, reservation: &mut Reservation) {
        inner.state = State::Complete { size };
        inner.files = None;
        reservation.commit(self.id(), inner.state.charge());
        for kind in [Kind::Held, Kind::Tree, Kind::Part] {
            // Leftovers are removed when the store is next opened.
            if let Err(error) = self.store.folder.trash(self.id(), kind) {
                tracing::debug!(
                    %error,
                    blob = %self.id(),
                    "failed to delete a leftover file: it remains until restart"
                );
            }
        }
    }

    /// Makes the rename durable. If the blob is a pinned collection, also pins the blobs that it
    /// lists.
    fn on_complete(&self) -> Result<(), FileError> {
        self.store.folder.sync_names()?;
        self.pin_children();
        Ok(())
    }

    /// Returns the open files to download into, or `None` if the blob is already complete.
    pub(super) fn files_to_write(&self, size: u64) -> Result<Option<Arc<Files>>, WriteError> {
        let mut inner = self.blob.lock();
        match &inner.state {
            State::Complete { .. } => Ok(None),
            State::Partial(part) if part.size == size => Ok(Some(self.open(&mut inner)?)),
            _ => Err(WriteError::Superseded),
        }
    }

    pub(super) fn holds(&self, group: u64) -> bool {
        match &self.blob.lock().state {
            State::Absent => false,
            State::Partial(part) => part.held.contains(group),
            State::Complete { .. } => true,
        }
    }

    /// Writes verified groups, from `first` on, and the hash pairs on their paths to the root. Then
    /// marks the groups as held. See the sync rule in [`bitmap`].
    pub(super) fn store_groups(
        &self,
        size: u64,
        first: u64,
        groups: &[impl AsRef<[u8]>],
        pairs: &[OutboardPair],
        reservation: &mut Reservation,
    ) -> Result<(), WriteError> {
        let Some(files) = self.files_to_write(size)? else { return Ok(()) };
        let (tree, _) = files.part.as_ref().expect("a partial blob has a hash tree file");
        let new = self.unwritten_pairs(pairs);
        let written = write_pairs(tree, new);
        let mut parts: Vec<_> = groups.iter().map(|group| IoSlice::new(group.as_ref())).collect();
        let written = written.and_then(|()| write_parts_at(&files.data, &mut parts, first * GROUP));
        written.map_err(files.error())?;
        let groups = first..first + groups.len() as u64;
        Writeback::on_write(&files, tree::run_len(size, &groups));
        self.mark(size, groups, reservation)
    }

    /// Filters out the hash pairs that were already written with an earlier group. Keeps all pairs
    /// if the bitmap hasn't been verified since a reboot, because a group may then be on disk
    /// without its pairs.
    fn unwritten_pairs<'a>(&self, pairs: &'a [OutboardPair]) -> Vec<&'a OutboardPair> {
        let inner = self.blob.lock();
        let State::Partial(part) = &inner.state else { return Vec::new() };
        let is_new = |placed: &&OutboardPair| {
            let under = &placed.under;
            !part.is_checked || part.held.gaps(under.clone()).next().as_ref() == Some(under)
        };
        pairs.iter().filter(is_new).collect()
    }

    fn mark(
        &self,
        size: u64,
        groups: Range<u64>,
        reservation: &mut Reservation,
    ) -> Result<(), WriteError> {
        let mut inner = self.blob.lock();
        let files = self.open(&mut inner)?;
        let part = match &mut inner.state {
            State::Complete { .. } => return Ok(()),
            State::Partial(part) if part.size == size => part,
            _ => return Err(WriteError::Superseded),
        };
        let (_, bits) = files.part.as_ref().expect("a partial blob has a bitmap file");
        part.held.insert(groups.clone());
        if let Err(error) = bitmap::write(bits, &part.held, groups.clone()) {
            part.held.remove(groups);
            return Err(files.error()(error).into());
        }
        let is_full = part.is_full();
        reservation.commit(self.id(), inner.state.charge());
        drop(inner);
        if is_full { Ok(self.finish(reservation)?) } else { Ok(()) }
    }

    /// Completes a partial blob that has all its groups: appends the outboard to the content,
    /// syncs, then renames. If another thread is already doing so, waits for it.
    pub(super) fn finish(&self, reservation: &mut Reservation) -> Result<(), FileError> {
        let mut inner = self.blob.lock_finished();
        let files = match &inner.state {
            State::Partial(part) if part.is_full() => self.open(&mut inner)?,
            _ => return Ok(()),
        };
        let State::Partial(part) = &mut inner.state else { return Ok(()) };
        part.is_finishing = true;
        let size = part.size;
        drop(inner);
        let result = append_outboard(&files, size).map_err(files.error());
        let mut inner = self.blob.lock();
        // Waiters see the outcome once the lock is released.
        self.blob.notify_finished();
        let State::Partial(part) = &mut inner.state else { return result };
        part.is_finishing = false;
        result?;
        if !part.is_full() || part.size != size {
            return Ok(());
        }
        let (from, to) = (self.path(Kind::Part), self.path(Kind::Complete));
        rename(&from, &to).map_err(FileError::at(to))?;
        self.mark_complete(&mut inner, size, reservation);
        drop(inner);
        self.on_complete()
    }

    /// Drops groups that failed verification, so that they are fetched again.
    pub(super) fn drop_groups(
        &self,
        groups: &Range<u64>,
        read_from: &Arc<Files>,
    ) -> Result<(), FileError> {
        let mut inner = self.blob.lock();
        // The files were replaced in the meantime.
        if !inner.files.as_ref().is_some_and(|files| Arc::ptr_eq(files, read_from)) {
            return Ok(());
        }
        tracing::warn!(blob = %self.id(), ?groups, "dropped blob data that is corrupt on disk");
        match &mut inner.state {
            State::Absent => return Ok(()),
            State::Partial(part) => {
                part.held.remove(groups.clone());
                if let Some((_, bits)) = &read_from.part {
                    bitmap::write(bits, &part.held, groups.clone()).map_err(read_from.error())?;
                }
            }
            State::Complete { size } if tree::groups(*size) == 1 => {
                let taken = self.store.folder.trash(self.id(), Kind::Complete);
                drop(taken.map_err(read_from.error())?);
                inner.state = State::Absent;
                inner.files = None;
            }
            State::Complete { size } => {
                let mut part = PartialBlob::new(*size);
                part.held.insert(0..tree::groups(*size));
                part.held.remove(groups.clone());
                self.make_partial(read_from, &part)?;
                inner.state = State::Partial(part);
                inner.files = None;
            }
        }
        self.store.index().set_charge(self.id(), inner.state.charge(), &mut 0);
        Ok(())
    }

    /// Converts a complete blob's file into the files of a partial blob. The rename comes last.
    fn make_partial(&self, files: &Files, part: &PartialBlob) -> Result<(), FileError> {
        let outboard = self.store.folder.temporary()?;
        let copied = copy(tree::outboard_len(part.size), |bytes, at| {
            files.read_pairs(part.size, bytes, at)?;
            outboard.file.write_all_at(bytes, at)
        });
        copied.map_err(files.error())?;
        outboard.rename(&self.path(Kind::Tree))?;
        self.write_bitmap(part)?;
        let (from, to) = (self.path(Kind::Complete), self.path(Kind::Part));
        rename(&from, &to).map_err(FileError::at(to))
    }

    /// Verifies all groups marked as held, if the machine rebooted since they were written.
    pub(super) fn check(&self) -> Result<(), FileError> {
        let (runs, size) = match &self.blob.lock().state {
            State::Partial(part) if !part.is_checked => (part.held.runs().to_vec(), part.size),
            _ => return Ok(()),
        };
        for run in runs {
            self.check_run(run)?;
        }
        let mut inner = self.blob.lock();
        if let State::Partial(part) = &mut inner.state
            && part.size == size
        {
            part.is_checked = true;
            let files = self.open(&mut inner)?;
            if let Some((_, bits)) = &files.part {
                let header = bitmap::Header { size, is_checked: true };
                header.write(bits).map_err(files.error())?;
            }
        }
        Ok(())
    }

    fn check_run(&self, mut run: Range<u64>) -> Result<(), FileError> {
        while !run.is_empty() {
            let source = match self.source(&run) {
                Ok(source) => source,
                Err(ReadError::File(error)) => return Err(error),
                // These groups were already dropped, because of a damaged hash pair found in an
                // earlier range.
                Err(ReadError::Missing { groups }) => {
                    run.start = groups.end.min(run.end);
                    continue;
                }
                Err(_) => return Ok(()),
            };
            let mut walk = Walk::new(source.clone(), &run);
            loop {
                match walk.next() {
                    Ok(Some(_)) => {}
                    Ok(None) => return Ok(()),
                    Err(WalkError::File(error)) => return Err(error),
                    Err(WalkError::Damaged(groups)) => {
                        let bad = groups.start.max(run.start)..groups.end;
                        self.drop_groups(&bad, &source.files)?;
                        run.start = bad.end.min(run.end);
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Replaces an unverified blob size with a verified one. The offsets of groups, and of the hash
    /// pairs of full subtrees, don't depend on the size, so stored data is retained if it still
    /// verifies.
    pub(super) fn replace_size(
        &self,
        size: u64,
        last: &[u8],
        pairs: &[OutboardPair],
        reservation: &mut Reservation,
    ) -> Result<(), WriteError> {
        let mut inner = self.blob.lock();
        let mut new = PartialBlob::new(size);
        let mut was_finishing = false;
        if let State::Partial(part) = &inner.state {
            new.held = part.held.clone();
            was_finishing = part.is_finishing;
        }
        let end = tree::groups(size) - 1;
        new.held.remove(end..u64::MAX);
        new.is_checked = new.held.is_empty();
        new.is_finishing = was_finishing;
        let files = self.open(&mut inner)?;
        let Some((tree, _)) = &files.part else { return Ok(()) };
        let written = write_pairs(tree, pairs);
        let written = written.and_then(|()| files.data.write_all_at(last, end * GROUP));
        written.map_err(files.error())?;
        new.held.insert(end..end + 1);
        self.write_bitmap(&new)?;
        inner.state = State::Partial(new);
        inner.files = None;
        reservation.commit(self.id(), inner.state.charge());
        Ok(())
    }
}

fn append_outboard(files: &Files, size: u64) -> io::Result<()> {
    let len = tree::outboard_len(size);
    copy(len, |bytes, at| {
        files.read_pairs(size, bytes, at)?;
        files.data.write_all_at(bytes, size + at)
    })?;
    files.data.set_len(size + len)?;
    files.data.sync_all()?;
    files.writeback.check()
}

/// Calls `step` with a buffer and an offset for each chunk of `len` bytes.
fn copy(len: u64, mut step: impl FnMut(&mut [u8], u64) -> io::Result<()>) -> io::Result<()> {
    let mut bytes = vec![0; COPY_BUFFER.min(usize::try_from(len).unwrap_or(COPY_BUFFER))];
    let mut at = 0;
    while at < len {
        let bytes = &mut bytes[..COPY_BUFFER.min(usize::try_from(len - at).unwrap_or(COPY_BUFFER))];
        step(bytes, at)?;
        at += bytes.len() as u64;
    }
    Ok(())
}
