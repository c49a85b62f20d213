//! Old blocks travel newest first. A member knows the hash of the last block that it lacks, and
//! each header has the hash of its parent, so no [`Page`] needs its sender to be trusted.
//!
//! A sender can leave out certificates, since a block may be final through a descendant. The
//! receiver then has the blocks, but can't prove their items.

mod lost;
mod message;

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Hash, PublicKey, Time};

pub use self::{
    lost::LostBlocks,
    message::{Message, Page, PageError},
};
use crate::comparison::proto::{Activity, Report};

/// The time that a peer has to answer.
const TIMEOUT: Duration = Duration::from_secs(20);
/// For how long a peer isn't asked after it has failed to answer.
const PAUSE: Duration = Duration::from_secs(60);

/// The height and the hash of a final block.
pub type BlockId = (u64, Hash);

/// What a member does about a block that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It asks this peer.
    Ask(PublicKey),
    /// It waits for the answer to an earlier request.
    Wait,
    /// No peer that answers has the block.
    GiveUp,
}

/// A member's requests for old blocks, of which one is open at a time.
#[derive(Debug, Default)]
pub struct Fetcher {
    /// The peer that was asked, the block, and the deadline.
    open: Option<(PublicKey, BlockId, Time)>,
    /// The peers that have failed, with the end of their pause.
    paused: BTreeMap<PublicKey, Time>,
    /// The peers that have lacked the block at a height, with the time to ask for it again.
    lacking: BTreeMap<(PublicKey, u64), Time>,
}

impl Fetcher {
    /// Decides how to get a block, given the peers' latest reports.
    pub fn step(&mut self, now: Time, wanted: BlockId, peers: &[(PublicKey, Report)]) -> Step {
        self.paused.retain(|_, until| now < *until);
        self.lacking.retain(|_, until| now < *until);
        if let Some((asked, _, deadline)) = self.open {
            let is_linked = peers.iter().any(|(key, _)| *key == asked);
            if is_linked && now < deadline {
                return Step::Wait;
            }
            self.open = None;
            if is_linked {
                self.on_failure(now, asked);
            }
        }
        let holder = |(key, report): &&(PublicKey, Report)| {
            !self.paused.contains_key(key)
                && !self.lacking.contains_key(&(*key, wanted.0))
                && has_block(report, wanted.0)
        };
        let Some((peer, _)) = peers.iter().find(holder) else { return Step::GiveUp };
        self.open = Some((*peer, wanted, now + TIMEOUT));
        Step::Ask(*peer)
    }

    /// Closes the open request, if it went to this peer. Returns the block that was asked for.
    pub fn on_answer(&mut self, from: &PublicKey) -> Option<BlockId> {
        self.open.take_if(|(asked, ..)| asked == from).map(|(_, block, _)| block)
    }

    /// Notes that a peer has answered that it lacks the block at `height`.
    pub fn on_lacking(&mut self, now: Time, peer: PublicKey, height: u64) {
        self.lacking.insert((peer, height), now + PAUSE);
    }

    /// Notes that a peer's answer was wrong.
    pub fn on_failure(&mut self, now: Time, peer: PublicKey) {
        self.paused.insert(peer, now + PAUSE);
    }
}

/// Whether a peer serves a block.
fn has_block(report: &Report, height: u64) -> bool {
    let is_halted = matches!(report.activity, Activity::Halted(_));
    report.begins_after < height && height <= report.height && !is_halted
}

/// How a member's old blocks compare with those of its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct History {
    /// The number of first blocks that this member lacks, although it is an archive.
    pub missing: u64,
    /// Whether a peer has the last of those, so that this member is fetching them.
    pub is_fetching: bool,
    /// The number of later blocks that this member has lost to a damaged file.
    pub lost: u64,
    /// Whether this archive has peers, and none of them has all the blocks that it has.
    pub is_last_copy: bool,
    /// An archive that is still fetching this last copy.
    pub awaited: Option<PublicKey>,
}

impl History {
    /// Compares a member with its peers. `checkpoint` is the height of the latest snapshot, above
    /// which all members keep the blocks.
    pub fn of(own: &Report, checkpoint: u64, peers: &[(PublicKey, Report)]) -> Self {
        if !own.is_archive {
            return Self { lost: own.lost, ..Self::default() };
        }
        let base = own.begins_after;
        let has_all = |(_, peer): &(PublicKey, Report)| {
            peer.begins_after <= base && peer.height >= checkpoint && peer.lost == 0
        };
        let is_last_copy = base < checkpoint && !peers.is_empty() && !peers.iter().any(has_all);
        let can_fetch = |(_, peer): &&(PublicKey, Report)| {
            is_last_copy && peer.is_archive && !matches!(peer.activity, Activity::Halted(_))
        };
        Self {
            missing: base,
            is_fetching: peers.iter().any(|(_, peer)| has_block(peer, base)),
            lost: own.lost,
            is_last_copy,
            awaited: peers.iter().find(can_fetch).map(|(key, _)| *key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ZERO: Hash = Hash::from_bytes([0; 32]);

    fn key(number: u8) -> PublicKey {
        PublicKey::from_bytes([number; 32])
    }

    fn member(begins_after: u64, height: u64, is_archive: bool) -> Report {
        Report { begins_after, is_archive, ..Report::new(0, height, ZERO, ZERO) }
    }

    #[test]
    fn each_holder_is_asked_in_turn_and_again_after_a_pause() {
        let bases = [50, 60, 0, 49];
        let peers: Vec<_> = (0..).map(key).zip(bases.map(|base| member(base, 90, true))).collect();
        let wanted = (50, ZERO);
        let mut fetcher = Fetcher::default();
        assert_eq!(fetcher.step(Time::ZERO, wanted, &peers), Step::Ask(key(2)));
        assert_eq!(fetcher.step(Time::ZERO, wanted, &peers), Step::Wait);
        let later = Time::ZERO + TIMEOUT;
        assert_eq!(fetcher.step(later, wanted, &peers), Step::Ask(key(3)));
        assert_eq!(fetcher.on_answer(&key(2)), None, "too late");
        assert_eq!(fetcher.on_answer(&key(3)), Some(wanted));
        fetcher.on_failure(later, key(3));
        assert_eq!(fetcher.step(later, wanted, &peers), Step::GiveUp);
        assert_eq!(fetcher.step(later + PAUSE, wanted, &peers), Step::Ask(key(2)));
        assert_eq!(fetcher.step(later + PAUSE, wanted, &peers[3..]), Step::Ask(key(3)));
    }

    #[test]
    fn a_peer_that_lacks_one_block_is_still_asked_for_others() {
        let peers = [(key(0), member(0, 90, true))];
        let mut fetcher = Fetcher::default();
        fetcher.on_lacking(Time::ZERO, key(0), 50);
        assert_eq!(fetcher.step(Time::ZERO, (50, ZERO), &peers), Step::GiveUp);
        assert_eq!(fetcher.step(Time::ZERO, (49, ZERO), &peers), Step::Ask(key(0)));
    }

    #[test]
    fn a_copy_is_the_last_unless_a_peer_has_all_of_it() {
        let own = member(10, 90, true);
        // The peer, and whether the copy is the last, is awaited, and is being completed.
        for (peer, expected) in [
            (member(10, 90, false), [false, false, false]),
            (member(9, 80, true), [false, false, true]),
            (member(11, 90, false), [true, false, false]),
            (member(11, 90, true), [true, true, false]),
            (member(0, 79, true), [true, true, true]),
            (Report { lost: 1, ..member(10, 90, true) }, [true, true, false]),
        ] {
            let history = History::of(&own, 80, &[(key(1), peer)]);
            let found = [history.is_last_copy, history.awaited.is_some(), history.is_fetching];
            assert_eq!(found, expected, "{peer:?}");
        }
        assert!(!History::of(&own, 80, &[]).is_last_copy);
    }
}
