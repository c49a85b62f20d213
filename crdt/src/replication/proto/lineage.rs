//! Deciding whether a node's feeds go on after a restart.
//!
//! A feed may go on only if the store holds every entry of it that ever left the node. Entries are
//! synced before they are sent, so a crash alone never ends a feed. A store that went back in time
//! does, and only something outside its rows can show that: the store's *marker*. The marker counts
//! each commit of local entries, before they are sent.
//!
//! # Rules
//!
//! 1. **Same folder.** The rows record the marker's identity, which no copy of the folder has.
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

/// The state of a store's marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) identity: Hash,
    /// The number of commits with local entries.
    pub(crate) commits: u64,
}

/// What a store records with each commit of local entries.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version: 1 |
/// | 8 | generation |
/// | 32, 8 | the mark: identity, commits |
/// | 2 | doubts |
/// | 0 or 32 | boot |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// A random number, drawn whenever the feeds have ended. Saved tips carry it.
    pub(crate) generation: u64,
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
    /// They end. The next write creates a lineage with these doubts.
    Anew { doubts: u16 },
}

impl Start {
    /// Applies the rules of the [module](self).
    pub(crate) fn decide(stored: Option<Lineage>, found: Mark, boot: Option<Hash>) -> Self {
        let Some(stored) = stored else { return Self::Anew { doubts: 0 } };
        let Lineage { mark, doubts, .. } = stored;
        if stored.boot.is_some() && stored.boot != boot && doubts < MAX_DOUBTS {
            return Self::Anew { doubts: doubts + 1 };
        }
        if found.identity != mark.identity || found.commits > mark.commits {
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
        writer.u8(1).u64(self.generation).array(self.mark.identity.as_bytes());
        writer.u64(self.mark.commits).u16(self.doubts);
        if let Some(boot) = &self.boot {
            writer.array(boot.as_bytes());
        }
        writer.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[1])?);
        let generation = reader.u64().ok()?;
        let identity = Hash::from_bytes(reader.array().ok()?);
        let mark = Mark { identity, commits: reader.u64().ok()? };
        let doubts = reader.u16().ok()?;
        let boot = match reader.rest() {
            [] => None,
            rest => Some(Hash::from_bytes(rest.try_into().ok()?)),
        };
        Some(Self { generation, mark, doubts, boot })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Hash = Hash::from_bytes([1; 32]);
    const OTHER: Hash = Hash::from_bytes([2; 32]);
    const MARK: Mark = Mark { identity: ONE, commits: 5 };
    const STORED: Lineage = Lineage { generation: 7, mark: MARK, doubts: 3, boot: Some(ONE) };

    #[test]
    fn feeds_go_on_only_with_the_same_marker_and_all_its_commits() {
        let decide = |found| Start::decide(Some(STORED), found, STORED.boot);
        for commits in 0..=5 {
            assert_eq!(decide(Mark { commits, ..MARK }), Start::Continue(STORED));
        }
        for other in [Mark { commits: 6, ..MARK }, Mark { identity: OTHER, ..MARK }] {
            assert_eq!(decide(other), Start::Anew { doubts: 3 });
        }
        assert_eq!(Start::decide(None, MARK, None), Start::Anew { doubts: 0 });
    }

    #[test]
    fn a_reboot_after_a_crash_ends_feeds_a_bounded_number_of_times() {
        let decide = |stored| Start::decide(Some(stored), MARK, Some(OTHER));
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
