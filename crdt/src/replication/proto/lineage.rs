//! Deciding whether a node's feeds go on after a restart.
//!
//! A feed may go on only if the store holds every entry of it that ever left the node. Entries are
//! synced before they are sent, so a crash alone never ends a feed. A store that went back in time
//! does, and only something outside the store can show that: the *marker*, a file that is renamed
//! after each commit of local entries, before they are sent.
//!
//! # Rules
//!
//! 1. **Same file.** The store records the identity of the marker's file, which no copy has. A copy
//!    that is restored in place has an older name for the file, so it creates another file too.
//! 2. **Not behind.** The store has at least the commits that the marker counts. It has more if the
//!    node crashed before the rename, or the rename didn't reach the disk.
//! 3. **Reboots.** A snapshot of a running machine's disk passes both checks, and looks exactly
//!    like a power failure. So feeds end if the machine was booted since an unclean stop, but only
//!    [`MAX_DOUBTS`] times. Servers, which have snapshots, rarely get there. Devices that always
//!    stop this way do, and then use up nothing more.

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};

/// How often rule 3 ends the feeds of one data folder.
pub(crate) const MAX_DOUBTS: u16 = 256;

/// The state of a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    /// A random number, drawn when the marker was created.
    pub(crate) id: u64,
    /// A hash of the file's identity.
    pub(crate) file: Hash,
    /// The number of commits with local entries since then.
    pub(crate) commits: u64,
}

/// What a store records with each commit of local entries.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version: 1 |
/// | 8, 32, 8 | the mark: id, file, commits |
/// | 2 | doubts |
/// | 0 or 32 | boot |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub(crate) mark: Mark,
    /// How often rule 3 has ended the feeds.
    pub(crate) doubts: u16,
    /// The machine's boot, if the system names it. A clean stop clears it.
    pub(crate) boot: Option<Hash>,
}

/// What becomes of a node's feeds at a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// They go on.
    Continue(Lineage),
    /// They end. The next write creates a marker, and a lineage with these doubts.
    Anew { doubts: u16 },
}

impl Start {
    /// Applies the rules of the [module](self).
    pub(crate) fn decide(stored: Option<Lineage>, found: Option<Mark>, boot: Option<Hash>) -> Self {
        let Some(stored) = stored else { return Self::Anew { doubts: 0 } };
        let Lineage { mark, doubts, .. } = stored;
        // First, so that it counts even if a run replaced the marker and crashed before its commit.
        if stored.boot.is_some() && stored.boot != boot && doubts < MAX_DOUBTS {
            return Self::Anew { doubts: doubts + 1 };
        }
        let same = found.filter(|found| found.id == mark.id && found.file == mark.file);
        if same.is_none_or(|found| found.commits > mark.commits) {
            return Self::Anew { doubts };
        }
        Self::Continue(stored)
    }
}

impl Lineage {
    /// Counts a commit of local entries.
    pub(crate) const fn count_commit(&mut self, boot: Option<Hash>) {
        self.mark.commits += 1;
        self.boot = boot;
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(1).u64(self.mark.id).array(self.mark.file.as_bytes());
        writer.u64(self.mark.commits).u16(self.doubts);
        if let Some(boot) = &self.boot {
            writer.array(boot.as_bytes());
        }
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[1])?);
        let mark = Mark {
            id: reader.u64().ok()?,
            file: Hash::from_bytes(reader.array().ok()?),
            commits: reader.u64().ok()?,
        };
        let doubts = reader.u16().ok()?;
        let boot = match reader.rest() {
            [] => None,
            rest => Some(Hash::from_bytes(rest.try_into().ok()?)),
        };
        Some(Self { mark, doubts, boot })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Hash = Hash::from_bytes([1; 32]);
    const OTHER: Hash = Hash::from_bytes([2; 32]);
    const MARK: Mark = Mark { id: 7, file: ONE, commits: 5 };
    const STORED: Lineage = Lineage { mark: MARK, doubts: 3, boot: Some(ONE) };

    #[test]
    fn feeds_go_on_only_with_the_same_marker_and_all_its_commits() {
        let decide = |found| Start::decide(Some(STORED), found, STORED.boot);
        for commits in 0..=5 {
            assert_eq!(decide(Some(Mark { commits, ..MARK })), Start::Continue(STORED));
        }
        for other in
            [Mark { commits: 6, ..MARK }, Mark { id: 8, ..MARK }, Mark { file: OTHER, ..MARK }]
        {
            assert_eq!(decide(Some(other)), Start::Anew { doubts: 3 });
        }
        assert_eq!(decide(None), Start::Anew { doubts: 3 });
        assert_eq!(Start::decide(None, Some(MARK), None), Start::Anew { doubts: 0 });
    }

    #[test]
    fn a_reboot_after_a_crash_ends_feeds_a_bounded_number_of_times() {
        let decide = |stored| Start::decide(Some(stored), Some(MARK), Some(OTHER));
        assert_eq!(decide(STORED), Start::Anew { doubts: 4 });
        for stored in [Lineage { boot: None, ..STORED }, Lineage { doubts: MAX_DOUBTS, ..STORED }] {
            assert_eq!(decide(stored), Start::Continue(stored));
        }
    }

    #[test]
    fn the_encoding_is_stable() {
        let bytes =
            [&[1][..], &7_u64.to_be_bytes(), &[1; 32], &5_u64.to_be_bytes(), &[0, 3], &[1; 32]]
                .concat();
        assert_eq!(STORED.encode(), bytes);
        let prefixes = (0..=bytes.len()).filter_map(|len| Lineage::decode(&bytes[..len]));
        assert_eq!(prefixes.collect::<Vec<_>>(), [Lineage { boot: None, ..STORED }, STORED]);
    }
}
