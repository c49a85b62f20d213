//! Rebalancing: which partitions a node has copies of, and when it may drop one.
//!
//! # Rules
//!
//! 1. **Owned.** A node opens each partition that it owns and *fetches* it. It compares its copy
//!    with all other members until each is unreachable, or has confirmed that it has no copy or no
//!    entries that this node lacks. A quorum of the owners, counting this node, must have
//!    confirmed. The copy is then *complete* (`is_whole`) for as long as it is owned. Only complete
//!    copies count in reads above level `One`, and only their owners coordinate writes.
//! 2. **Not owned.** Any other copy is *handed off* (`parting`). It was either owned earlier or
//!    holds a hint, a write accepted because no owner was reachable. It is compared with all owners
//!    until each has confirmed that it owns the partition and holds everything in the copy.
//! 3. **Frozen.** The copy is then frozen, so that nothing is added, and compared once more. When
//!    all owners confirm the frozen contents, it is dropped. If one doesn't in time, it is thawed.
//! 4. **A membership change** restarts all comparisons and invalidates earlier confirmations.
//! 5. **Pacing.** A limited number of partitions are in progress at a time. Each is compared about
//!    every two seconds, and anti-entropy is triggered wherever entries are missing.
//!
//! # Why nothing is lost
//!
//! An owner that confirms holding an entry has *custody* of it: it only confirms while it owns the
//! partition, and only drops its own copy under rules 2 and 3. A node that drops a copy thus leaves
//! its contents in the custody of all owners: as many as there are replicas, or all members.
//!
//! The owners may drop their copies later, but handoffs can't form a cycle that loses an entry.
//! Suppose several nodes dropped their copies of an entry, and consider the last to start its
//! handoff, at time s. Each owner that it handed off to confirmed the entry after s, while owning
//! the partition. If one of them also dropped its copy, that owner started its handoff before s and
//! didn't own the partition from then until the drop. Its confirmation would then have come after
//! the drop, when it no longer held the copy. So none of them did, and all owners of the last
//! handoff hold the entry. It doesn't matter that nodes learn of membership changes (rule 4) at
//! different times: the argument never compares the member lists of two nodes.
//!
//! Disk loss and Byzantine members are not covered: members trust each other.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use aether_core::{Hash, Protocol, PublicKey, Time};

use super::placement::{Level, Placement};

/// The configuration of a rebalancer.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Maximum partitions being opened, compared or handed off at a time. Defaults to 8.
    pub width: usize,
    /// The delay before retrying an unsuccessful comparison. Defaults to 2 s.
    pub pace: Duration,
    /// The retry delay while a copy is frozen. Defaults to 200 ms.
    pub frozen_pace: Duration,
    /// The maximum time that a copy stays frozen. Defaults to 5 s.
    pub frost: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            width: 8,
            pace: Duration::from_secs(2),
            frozen_pace: Duration::from_millis(200),
            frost: Duration::from_secs(5),
        }
    }
}

/// A member's response to a request to compare its copy with this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Comparison {
    /// Whether the member has the same member list.
    pub same_view: bool,
    /// Whether the member owned the partition both before and after comparing, according to its own
    /// member list.
    pub owns: bool,
    /// Whether the member has a copy.
    pub has_copy: bool,
    /// Whether the member holds everything that this node held.
    pub covers_ours: bool,
    /// Whether this node held everything that the member holds.
    pub covers_theirs: bool,
    /// The digest of this node's copy at the time of the request.
    pub digest: Hash,
}

/// An input to a rebalancer.
#[derive(Clone, Debug)]
pub enum Input {
    /// The membership as currently known to this node.
    View(Box<Placement>),
    /// A copy was opened: on request, because an earlier run stored it, or to store a hinted write.
    Opened {
        /// The partition.
        partition: u16,
    },
    /// A copy couldn't be opened.
    NotOpened {
        /// The partition.
        partition: u16,
    },
    /// A member responded to a comparison.
    Said {
        /// The partition.
        partition: u16,
        /// The member.
        from: PublicKey,
        /// The epoch from [`Output::Ask`].
        epoch: u64,
        /// The result of the comparison.
        said: Comparison,
    },
    /// A member was unreachable.
    Unreached {
        /// The partition.
        partition: u16,
        /// The member.
        from: PublicKey,
        /// The epoch from [`Output::Ask`].
        epoch: u64,
    },
    /// A copy is frozen: its contents are synced and nothing more is added.
    Frozen {
        /// The partition.
        partition: u16,
        /// The digest of the frozen copy.
        digest: Hash,
    },
    /// A copy was dropped.
    Dropped {
        /// The partition.
        partition: u16,
    },
    /// A copy couldn't be frozen or dropped.
    Kept {
        /// The partition.
        partition: u16,
    },
    /// The deadline from `poll_timeout` has passed.
    Timeout,
}

/// An action for the driver of a rebalancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Open a copy and report the result.
    Open {
        /// The partition.
        partition: u16,
    },
    /// Ask a member to compare its copy with the synced local one, and report the result.
    Ask {
        /// The partition.
        partition: u16,
        /// The member.
        peer: PublicKey,
        /// The membership epoch, which distinguishes the response from stale ones.
        epoch: u64,
    },
    /// Start anti-entropy with a member now.
    Compare {
        /// The partition.
        partition: u16,
        /// The member.
        peer: PublicKey,
    },
    /// Stop accepting entries into a copy, sync it, and report when done.
    Freeze {
        /// The partition.
        partition: u16,
    },
    /// Resume accepting entries into a copy.
    Thaw {
        /// The partition.
        partition: u16,
    },
    /// Drop a copy if its digest matches, and report the result.
    Drop {
        /// The partition.
        partition: u16,
        /// The expected digest of the copy.
        digest: Hash,
    },
}

/// A node's role for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node owns the partition. Its copy may be incomplete or not yet open.
    Owner {
        /// Whether the copy is complete.
        is_whole: bool,
    },
    /// The node doesn't own the partition, but still has a copy.
    Former {
        /// Whether the copy was complete while it was owned.
        was_whole: bool,
    },
    /// The node neither owns the partition nor has a copy.
    Stranger,
}

/// The progress of rebalancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The number of partitions that this node owns.
    pub owned: usize,
    /// The number of owned partitions with a complete copy.
    pub whole: usize,
    /// The number of copies that aren't owned and have yet to be handed off.
    pub parting: usize,
    /// The number of copies handed off and dropped since this node started.
    pub parted: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// There is no local copy yet.
    Absent,
    Opening,
    Fetching,
    Complete,
    Handoff,
    Freezing,
    Frozen(Hash, Time),
    Dropping,
}

/// The state of an existing or planned local copy.
#[derive(Clone, Debug)]
struct LocalCopy {
    stage: Stage,
    /// Whether the copy was complete when it was last owned.
    was_whole: bool,
    /// Members with an outstanding request.
    pending: BTreeSet<PublicKey>,
    /// Members that have confirmed what this stage requires.
    confirmed: BTreeSet<PublicKey>,
    /// Members that were unreachable in this round.
    unreached: BTreeSet<PublicKey>,
    /// The time of the next attempt.
    next: Time,
}

impl LocalCopy {
    fn new(stage: Stage, next: Time) -> Self {
        let (pending, confirmed, unreached) = Default::default();
        Self { stage, was_whole: false, pending, confirmed, unreached, next }
    }

    fn enter(&mut self, stage: Stage, next: Time) {
        let was_whole = self.was_whole;
        *self = Self { was_whole, ..Self::new(stage, next) };
    }

    /// Whether the copy counts against the concurrency limit.
    fn is_busy(&self) -> bool {
        match self.stage {
            Stage::Absent | Stage::Complete => false,
            Stage::Opening | Stage::Freezing | Stage::Frozen(..) | Stage::Dropping => true,
            Stage::Fetching | Stage::Handoff => !self.pending.is_empty(),
        }
    }

    /// Whether the copy is waiting for its turn.
    fn is_waiting(&self) -> bool {
        let is_its_turn = matches!(self.stage, Stage::Absent | Stage::Fetching | Stage::Handoff);
        is_its_turn && self.pending.is_empty()
    }

    /// Whether the copy exists and may be read.
    const fn is_readable(&self) -> bool {
        !matches!(self.stage, Stage::Absent | Stage::Opening | Stage::Dropping)
    }
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Rebalancer {
    config: Config,
    me: PublicKey,
    placement: Option<Placement>,
    /// The number of membership changes so far.
    epoch: u64,
    copies: BTreeMap<u16, LocalCopy>,
    parted: u64,
    outputs: VecDeque<Output>,
}

impl Rebalancer {
    /// Creates a rebalancer without any copies, for the node with key `me`.
    pub fn new(config: Config, me: PublicKey) -> Self {
        let (copies, outputs) = (BTreeMap::new(), VecDeque::new());
        Self { config, me, placement: None, epoch: 0, copies, parted: 0, outputs }
    }

    /// Returns the current placement, or `None` until the control space's settings arrive.
    pub const fn placement(&self) -> Option<&Placement> {
        self.placement.as_ref()
    }

    /// Returns this node's role for a partition.
    pub fn role(&self, partition: u16) -> Role {
        let copy = self.copies.get(&partition).filter(|copy| copy.is_readable());
        let stage = copy.map(|copy| copy.stage);
        match copy {
            _ if self.owns(partition) => Role::Owner { is_whole: stage == Some(Stage::Complete) },
            Some(copy) => Role::Former { was_whole: copy.was_whole },
            None => Role::Stranger,
        }
    }

    /// Whether this node has a copy of a partition.
    pub fn is_here(&self, partition: u16) -> bool {
        self.copies.get(&partition).is_some_and(LocalCopy::is_readable)
    }

    /// Returns the progress of rebalancing.
    pub fn progress(&self) -> Progress {
        let mut progress = Progress { parted: self.parted, ..Progress::default() };
        for (partition, copy) in &self.copies {
            match (self.owns(*partition), copy.stage) {
                (true, stage) => {
                    progress.owned += 1;
                    progress.whole += usize::from(stage == Stage::Complete);
                }
                (false, Stage::Absent) => {}
                (false, _) => progress.parting += 1,
            }
        }
        progress
    }

    fn owns(&self, partition: u16) -> bool {
        self.placement.as_ref().is_some_and(|placement| placement.owns(&self.me, partition))
    }

    fn owners(&self, partition: u16) -> BTreeSet<PublicKey> {
        let owners = self.placement.as_ref().map_or(&[][..], |all| all.owners(partition));
        owners.iter().copied().collect()
    }

    fn on_view(&mut self, now: Time, placement: Placement) {
        if self.placement.as_ref() == Some(&placement) {
            return;
        }
        self.epoch += 1;
        let owned = placement.partitions().filter(|n| placement.owns(&self.me, *n));
        for partition in owned {
            self.copies.entry(partition).or_insert(LocalCopy::new(Stage::Absent, now));
        }
        self.placement = Some(placement);
        for partition in self.copies.keys().copied().collect::<Vec<_>>() {
            self.update_stage(now, partition);
        }
        let owns: BTreeSet<u16> =
            self.copies.keys().copied().filter(|partition| self.owns(*partition)).collect();
        self.copies
            .retain(|partition, copy| copy.stage != Stage::Absent || owns.contains(partition));
    }

    /// Updates a copy's stage after a membership change.
    fn update_stage(&mut self, now: Time, partition: u16) {
        let owns = self.owns(partition);
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        match copy.stage {
            // The pending action will report its result.
            Stage::Absent | Stage::Opening | Stage::Dropping => {}
            Stage::Complete if owns => {}
            stage => {
                if matches!(stage, Stage::Freezing | Stage::Frozen(..)) {
                    self.outputs.push_back(Output::Thaw { partition });
                }
                copy.was_whole |= stage == Stage::Complete;
                copy.enter(if owns { Stage::Fetching } else { Stage::Handoff }, now);
            }
        }
    }

    fn on_opened(&mut self, now: Time, partition: u16) {
        let stage = if self.owns(partition) { Stage::Fetching } else { Stage::Handoff };
        let copy = self.copies.entry(partition).or_insert(LocalCopy::new(stage, now));
        if matches!(copy.stage, Stage::Absent | Stage::Opening) {
            copy.enter(stage, now);
        }
    }

    fn on_comparison(&mut self, now: Time, partition: u16, from: PublicKey, response: Comparison) {
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        if !copy.pending.remove(&from) {
            return;
        }
        let confirms = match copy.stage {
            Stage::Fetching => response.same_view && (!response.has_copy || response.covers_theirs),
            Stage::Handoff => response.owns && response.has_copy && response.covers_ours,
            Stage::Frozen(digest, _) => {
                response.owns
                    && response.has_copy
                    && response.covers_ours
                    && response.digest == digest
            }
            _ => return,
        };
        if confirms {
            copy.confirmed.insert(from);
        } else if response.has_copy {
            self.outputs.push_back(Output::Compare { partition, peer: from });
        }
        self.end_round(now, partition);
    }

    fn on_unreached(&mut self, now: Time, partition: u16, from: PublicKey) {
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        if copy.pending.remove(&from) {
            copy.unreached.insert(from);
            self.end_round(now, partition);
        }
    }

    /// Once all members have responded, moves to the next stage or schedules a retry.
    fn end_round(&mut self, now: Time, partition: u16) {
        let is_confirmed = self.is_confirmed(partition);
        let Config { pace, frozen_pace, .. } = self.config;
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        if !copy.pending.is_empty() {
            return;
        }
        match copy.stage {
            Stage::Fetching if is_confirmed => copy.enter(Stage::Complete, Time::MAX),
            Stage::Handoff if is_confirmed => {
                copy.enter(Stage::Freezing, Time::MAX);
                self.outputs.push_back(Output::Freeze { partition });
            }
            Stage::Frozen(digest, _) if is_confirmed => {
                copy.enter(Stage::Dropping, Time::MAX);
                self.outputs.push_back(Output::Drop { partition, digest });
            }
            Stage::Frozen(..) => copy.next = now + frozen_pace,
            _ => copy.next = now + pace,
        }
    }

    /// Whether all required members have confirmed.
    fn is_confirmed(&self, partition: u16) -> bool {
        let (Some(copy), Some(placement)) = (self.copies.get(&partition), &self.placement) else {
            return false;
        };
        let owners = self.owners(partition);
        if copy.stage != Stage::Fetching {
            return !owners.is_empty() && owners.is_subset(&copy.confirmed);
        }
        let others = placement.members().keys().filter(|member| **member != self.me);
        let mut open = others.filter(|member| !copy.confirmed.contains(*member));
        let with_us = 1 + owners.intersection(&copy.confirmed).count();
        let is_quorum = with_us >= placement.need(partition, Level::Quorum);
        is_quorum && open.all(|member| copy.unreached.contains(member))
    }

    /// Sends comparison requests to the members that haven't confirmed yet.
    fn start_round(&mut self, now: Time, partition: u16) {
        let Some(placement) = &self.placement else { return };
        let peers: BTreeSet<PublicKey> = match self.copies.get(&partition).map(|copy| copy.stage) {
            Some(Stage::Fetching) => placement.members().keys().copied().collect(),
            _ => self.owners(partition),
        };
        let epoch = self.epoch;
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        copy.unreached.clear();
        copy.pending = peers.difference(&copy.confirmed).copied().collect();
        copy.pending.remove(&self.me);
        let all = copy.pending.iter().map(|peer| Output::Ask { partition, peer: *peer, epoch });
        self.outputs.extend(all);
        self.end_round(now, partition);
    }

    fn on_frozen(&mut self, now: Time, partition: u16, digest: Hash) {
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        if copy.stage == Stage::Freezing {
            copy.enter(Stage::Frozen(digest, now + self.config.frost), now);
            self.start_round(now, partition);
        }
    }

    fn on_dropped(&mut self, now: Time, partition: u16) {
        self.parted += 1;
        self.copies.remove(&partition);
        if self.owns(partition) {
            self.copies.insert(partition, LocalCopy::new(Stage::Absent, now));
        }
    }

    fn on_kept(&mut self, now: Time, partition: u16) {
        let owns = self.owns(partition);
        let Some(copy) = self.copies.get_mut(&partition) else { return };
        if matches!(copy.stage, Stage::Freezing | Stage::Frozen(..) | Stage::Dropping) {
            let stage = if owns { Stage::Fetching } else { Stage::Handoff };
            copy.enter(stage, now + self.config.pace);
            self.outputs.push_back(Output::Thaw { partition });
        }
    }

    /// Starts the work that is due, up to the concurrency limit.
    fn advance(&mut self, now: Time) {
        let frozen = self.copies.iter().filter_map(|(partition, copy)| match copy.stage {
            Stage::Frozen(_, until) => {
                Some((*partition, until, copy.next, copy.pending.is_empty()))
            }
            _ => None,
        });
        for (partition, until, next, is_idle) in frozen.collect::<Vec<_>>() {
            if until <= now {
                self.on_kept(now, partition);
            } else if is_idle && next <= now {
                self.start_round(now, partition);
            }
        }
        if self.placement.is_none() {
            return;
        }
        let busy = self.copies.values().filter(|copy| copy.is_busy()).count();
        let due = self.copies.iter().filter(|(_, copy)| copy.is_waiting() && copy.next <= now);
        let mut due: Vec<(Time, u16)> =
            due.map(|(partition, copy)| (copy.next, *partition)).collect();
        due.sort_unstable();
        due.truncate(self.config.width.saturating_sub(busy));
        for (_, partition) in due {
            match self.copies.get_mut(&partition) {
                Some(copy) if copy.stage == Stage::Absent => {
                    copy.enter(Stage::Opening, Time::MAX);
                    self.outputs.push_back(Output::Open { partition });
                }
                _ => self.start_round(now, partition),
            }
        }
    }
}

impl Protocol for Rebalancer {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::View(placement) => self.on_view(now, *placement),
            Input::Opened { partition } => self.on_opened(now, partition),
            Input::NotOpened { partition } => {
                if let Some(copy) = self.copies.get_mut(&partition)
                    && copy.stage == Stage::Opening
                {
                    copy.enter(Stage::Absent, now + self.config.pace);
                }
            }
            Input::Said { partition, from, epoch, said: response } if epoch == self.epoch => {
                self.on_comparison(now, partition, from, response);
            }
            Input::Unreached { partition, from, epoch } if epoch == self.epoch => {
                self.on_unreached(now, partition, from);
            }
            Input::Frozen { partition, digest } => self.on_frozen(now, partition, digest),
            Input::Dropped { partition } => self.on_dropped(now, partition),
            Input::Kept { partition } => self.on_kept(now, partition),
            Input::Said { .. } | Input::Unreached { .. } | Input::Timeout => {}
        }
        self.advance(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.placement.as_ref()?;
        let busy = self.copies.values().filter(|copy| copy.is_busy()).count();
        let has_capacity = busy < self.config.width;
        let due = self.copies.values().filter_map(|copy| match copy.stage {
            Stage::Frozen(_, until) if copy.pending.is_empty() => Some(copy.next.min(until)),
            Stage::Frozen(_, until) => Some(until),
            _ if copy.is_waiting() && has_capacity => Some(copy.next),
            _ => None,
        });
        due.min()
    }
}
