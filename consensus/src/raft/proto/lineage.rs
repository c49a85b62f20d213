//! Detection of a disk that has lost synced writes, with the help of peers.
//!
//! A restored backup looks like any intact disk. A node therefore counts its synced commits, and
//! attaches its current position, a [`Mark`], to the frames that it sends. Each peer stores the
//! latest mark that it has seen, and sends it back on connecting, before any Raft message is
//! exchanged. If that mark is not part of the node's own history, its [`Lineage`], then the node
//! has lost synced writes.
//!
//! The loss is detected once the node connects to a peer that has heard from it since the backup
//! was made. Until then the node counts as faulty. No majority-based scheme can do better: if the
//! only peer that saw the lost writes is down, the remaining member cannot know about them.

use std::collections::VecDeque;

use aether_core::wire::{Reader, WireError, Writer};

/// The number of past runs remembered. A mark from an older run is assumed to be part of this
/// disk's history.
const MAX_RUNS: usize = 256;

/// A position in the history of one disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The number of the run: how often the node had started.
    pub run: u64,
    /// A random number, which distinguishes runs that started from the same backup.
    pub nonce: u64,
    /// The number of commits that the run had synced.
    pub synced: u64,
}

impl Mark {
    /// Encodes the three numbers, in eight bytes each.
    pub fn write(&self, writer: &mut Writer) {
        writer.u64(self.run).u64(self.nonce).u64(self.synced);
    }

    /// Decodes a mark.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { run: reader.u64()?, nonce: reader.u64()?, synced: reader.u64()? })
    }
}

/// The final marks of a disk's past runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(VecDeque<Mark>);

impl Lineage {
    /// Records the final mark of the previous run, if any, and returns the first mark of the new
    /// run.
    pub fn start(&mut self, previous: Option<Mark>, nonce: u64) -> Mark {
        self.0.extend(previous);
        if self.0.len() > MAX_RUNS {
            self.0.pop_front();
        }
        Mark { run: previous.map_or(1, |mark| mark.run.saturating_add(1)), nonce, synced: 0 }
    }

    /// Resets the history after a loss of writes was handled. Returns a mark higher than any that
    /// peers may have seen.
    pub fn forgive(&mut self, current: &Mark, seen: &Mark, nonce: u64) -> Mark {
        let run = current.run.max(seen.run).saturating_add(1 << 16);
        self.0 = VecDeque::from([Mark { run, nonce, synced: 0 }]);
        self.0[0]
    }

    /// Whether the disk, whose position is `current`, still has every write that it had at position
    /// `seen`.
    pub fn covers(&self, current: &Mark, seen: &Mark) -> bool {
        let is_forgotten = self.0.front().is_some_and(|oldest| seen.run < oldest.run);
        let mut runs = self.0.iter().chain([current]);
        is_forgotten || runs.any(|run| run.nonce == seen.nonce && run.synced >= seen.synced)
    }

    /// Encodes the marks, oldest first.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.0.iter().for_each(|mark| mark.write(&mut writer));
        writer.finish()
    }

    /// Decodes a lineage.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let marks = bytes.chunks(24).map(|mark| Mark::read(&mut Reader::new(mark)));
        marks.collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_does_not_cover_what_happened_after_it() {
        let mut disk = Lineage::default();
        let first = disk.start(None, 11);
        let (at_backup, later) = (Mark { synced: 5, ..first }, Mark { synced: 6, ..first });
        let mut backup = disk.clone();
        let second = disk.start(Some(later), 22);
        assert!([at_backup, later, second].iter().all(|seen| disk.covers(&second, seen)));

        // The loss is detected no matter how much the restored node writes or how often it
        // restarts.
        let mut current = backup.start(Some(at_backup), 33);
        for nonce in 34..40 {
            current.synced = 1000;
            assert!(backup.covers(&current, &at_backup));
            assert!(!backup.covers(&current, &later) && !backup.covers(&current, &second));
            current = backup.start(Some(current), nonce);
        }
        let current = backup.forgive(&current, &later, 44);
        assert!(backup.covers(&current, &later) && backup.covers(&current, &second));
        assert_eq!(Lineage::decode(&backup.encode()), Ok(backup));
    }

    #[test]
    fn a_peer_that_was_away_for_many_runs_is_believed() {
        let mut disk = Lineage::default();
        let first = disk.start(None, 0);
        let current = (1..1000).fold(first, |last, nonce| disk.start(Some(last), nonce));
        assert!(disk.covers(&current, &first));
        assert_eq!(disk.0.len(), MAX_RUNS);
    }
}
