//! Comparing a replica's state with the voters' states.
//!
//! Each replica adds up a hash of every entry that it applies, and of the rows that the entry
//! changes. The sum is stored with the state and travels with snapshots, so a difference stays
//! visible however late two replicas meet.
//!
//! A replica halts at once if a majority of the voters differs from it. Otherwise it waits for more
//! answers, and then halts if more voters differ than agree. In a tie, the leader's side goes on.
//!
//! A state that was stored without a sum starts one at its own index. The replica
//! then adopts the sum of any voter that started earlier, and is compared from there on.
//!
//! Replicas compare every second, or in turns on a node with more than 16 groups.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{
    PublicKey, Time,
    wire::{Reader, WireError, Writer},
};

use super::{halt::Halt, replica::Raft};

/// The number of past sums kept. A voter that is further behind makes the comparison itself.
const MAX_SUMS: usize = 4096;
/// How long a replica waits for further answers, if no majority differs from it.
const GRACE: Duration = Duration::from_secs(5);

/// A checksum of a replica's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    /// The index at which the sum was 0.
    origin: u64,
    /// The last entry in the sum.
    index: u64,
    sum: u64,
}

impl Digest {
    /// Starts a sum for a state that has none.
    pub const fn starting_at(index: u64) -> Self {
        Self { origin: index, index, sum: 0 }
    }

    /// Encodes the three numbers, in eight bytes each.
    pub fn write(&self, writer: &mut Writer) {
        writer.u64(self.origin).u64(self.index).u64(self.sum);
    }

    /// Decodes a digest.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { origin: reader.u64()?, index: reader.u64()?, sum: reader.u64()? })
    }
}

/// The result of the last comparison with a voter.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    index: u64,
    is_same: bool,
}

/// A replica's recent digests, and how they compare with the voters'.
#[derive(Debug)]
pub struct Comparison {
    own: Digest,
    /// The sums at the latest indexes, newest first.
    sums: VecDeque<u64>,
    /// The digests at indexes that this replica has yet to reach.
    pending: BTreeMap<PublicKey, Digest>,
    outcomes: BTreeMap<PublicKey, Outcome>,
    /// When a voter was first found to differ, and at which index.
    dispute: Option<(Time, u64)>,
}

impl Comparison {
    /// Continues from the digest of a stored state or a snapshot.
    pub fn new(own: Digest) -> Self {
        let sums = VecDeque::from([own.sum]);
        Self { own, sums, pending: BTreeMap::new(), outcomes: BTreeMap::new(), dispute: None }
    }

    /// Adds the hash of the next entry and its effects.
    pub fn record(&mut self, hash: u64) {
        self.own.index += 1;
        self.own.sum = self.own.sum.wrapping_add(hash);
        self.sums.truncate(MAX_SUMS - 1);
        self.sums.push_front(self.own.sum);
        while let Some((&peer, &digest)) =
            self.pending.iter().find(|(_, digest)| digest.index <= self.own.index)
        {
            self.observe(peer, Some(digest));
        }
    }

    /// Returns the digest of the current state.
    pub const fn digest(&self) -> Digest {
        self.own
    }

    /// Takes a voter's digest, or `None` if the voter is down, has stopped or sends none.
    pub fn observe(&mut self, peer: PublicKey, digest: Option<Digest>) {
        let earlier = self.pending.remove(&peer);
        let Some(digest) = digest.filter(|digest| digest.origin <= self.own.origin) else {
            self.outcomes.remove(&peer);
            return;
        };
        let Some(age) = self.own.index.checked_sub(digest.index) else {
            // A replica that always trails would never reach the newest digest.
            self.pending.insert(peer, earlier.unwrap_or(digest));
            return;
        };
        let Some(&sum) = usize::try_from(age).ok().and_then(|age| self.sums.get(age)) else {
            return;
        };
        if digest.origin == self.own.origin {
            self.outcomes.insert(peer, Outcome { index: digest.index, is_same: sum == digest.sum });
        } else {
            let shift = digest.sum.wrapping_sub(sum);
            self.sums.iter_mut().for_each(|sum| *sum = sum.wrapping_add(shift));
            self.own = Digest { origin: digest.origin, sum: self.sums[0], ..self.own };
        }
    }

    /// Whether the last comparison with a voter found a difference.
    pub(crate) fn differs(&self, peer: &PublicKey) -> bool {
        self.outcomes.get(peer).is_some_and(|outcome| !outcome.is_same)
    }

    /// Returns the reason why the replica must halt, if its log or its state differs.
    pub fn judge(&mut self, now: Time, raft: &Raft) -> Option<Halt> {
        self.pending.retain(|peer, _| raft.compares_with(peer));
        self.outcomes.retain(|peer, _| raft.compares_with(peer));
        raft.conflict().or_else(|| self.judge_state(now, raft))
    }

    fn judge_state(&mut self, now: Time, raft: &Raft) -> Option<Halt> {
        let differing = || self.outcomes.iter().filter(|(_, outcome)| !outcome.is_same);
        let Some((&peer, &Outcome { index, .. })) = differing().next() else {
            self.dispute = None;
            return None;
        };
        let (since, disputed) = *self.dispute.get_or_insert((now, index));
        let voters = &raft.log().membership().voters;
        // A voter that hasn't reached the disputed entry agrees with both sides.
        let agrees = |outcome: &&Outcome| outcome.is_same && outcome.index >= disputed;
        let with = self.outcomes.values().filter(agrees).count()
            + usize::from(voters.contains(&raft.id()));
        let against = differing().count();
        let leader_differs = raft.leader().is_some_and(|leader| self.differs(&leader.node));
        let is_outvoted = against + usize::from(leader_differs) > with;
        (2 * against > voters.len() || (is_outvoted && now >= since + GRACE))
            .then_some(Halt::StateDiffers { peer, index })
    }
}
