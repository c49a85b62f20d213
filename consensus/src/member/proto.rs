//! A member's standing in its group: whether it may vote, and whether it may serve.
//!
//! [`Simplex`] is safe as long as its log and its chain are whole. A [`Member`] decides whether
//! they are, and lets the protocol vote only then. The driver and the simulator both run it. It is
//! public for the simulator alone, and may change in any release.
//!
//! | from | to | when |
//! |---|---|---|
//! | start | `Halted` | a fork, or a divergence that a replay hasn't mended, is stored |
//! | start | `Waiting` | the log has no memory, or may be an old copy |
//! | start | `Anchoring` | the chain ends before the [`Anchor`] |
//! | start | `Active` | otherwise |
//! | `Waiting` | `Admitted` | the [`Admission`] of a validator that was shown as unadmitted is due |
//! | `Waiting` | `Active` | any other admission is due, or the operator says so |
//! | `Anchoring` | `Active` | the chain has reached the anchor |
//! | `Admitted` | `Active` | the validators have permitted it to vote, or it is no validator |
//! | any but `Halted` | `Waiting` | a certificate shows a vote that it has forgotten |
//! | any | `Halted` | it meets a fork or its own key, or the driver can't go on |
//!
//! A replay is no state: the driver ends it before it makes a member, or answers any request.
//!
//! Nor is a dispute. A member whose state no quorum shares serves nothing, but keeps voting,
//! since the others may be the ones that are wrong.

mod anchor;
mod companions;

use std::collections::{BTreeSet, VecDeque};

use aether_core::{Hash, PublicKey, Time};
use aether_light::{Header, Validators};

use self::companions::Companions;
pub use self::{anchor::Anchor, companions::TrustedFolder};
use crate::{
    comparison::proto::{Admission, Comparison, Halt, Origin, Report},
    elections::proto::recovery,
    simplex::proto::{
        record::LogState,
        replica::{Config, Scheme, Simplex},
    },
};

/// What a member has stored about itself, by the driver's handling of [`Output`]s.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// A halt that outlasts restarts.
    pub halt: Option<Halt>,
    /// What it has taken on its operator's word.
    pub anchor: Anchor,
    /// The members that were linked to it in the last run in which it decided alone.
    pub companions: BTreeSet<PublicKey>,
    /// The data folder that it trusts, unless it has noted none yet.
    pub folder: Option<TrustedFolder>,
}

/// What a member finds at its start.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// Why its log has no memory: see [`origin`].
    pub origin: Option<Origin>,
    /// The height of its stored chain.
    pub height: u64,
    /// The identity of its data folder, which no copy shares.
    pub folder: Hash,
    /// Whether its node is told of other nodes.
    pub has_seeds: bool,
}

/// Returns why a member with this log and chain has no memory, or `None` if it has.
pub fn origin(log: &LogState, height: u64, has_joined_late: bool) -> Option<Origin> {
    let has_past = height > 0 || log.views().next().is_some();
    match log.restored_with_all() {
        Some(true) => Some(Origin::AllRestored),
        None if log.incarnations() > 0 => None,
        None if !has_past && !has_joined_late => Some(Origin::Founded),
        _ => Some(Origin::Joined),
    }
}

/// The states of the [module's table](self).
#[derive(Debug)]
enum State {
    /// It only follows, because it has no memory or doubts it.
    Waiting(Admission),
    /// It has its memory, but only follows until it has reached its anchor.
    Anchoring,
    /// The others have admitted this validator, but have yet to permit it to vote.
    Admitted,
    Active,
    /// It takes no part until it is reopened.
    Halted {
        halt: Halt,
        was_waiting: bool,
    },
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// End all requests and subscriptions. If the halt spoils the state, store it, and for a fork
    /// first store the chain, which may be the one to keep.
    Halted(Halt),
    /// A dispute has begun or ended. Store it as a divergence, and end all requests if it begins.
    Disputed(bool),
    /// The validator has forgotten a vote, and no longer votes. End all requests.
    Forgot,
    /// Store the [companions](Notes::companions).
    Companions(BTreeSet<PublicKey>),
    /// Store the [trusted folder](Notes::folder).
    Folder(TrustedFolder),
}

/// The refusal of an operator's admission: the member knows of blocks that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LacksBlocks;

/// The decisions about one member: see the [module](self).
#[derive(Debug)]
pub struct Member {
    state: State,
    is_disputed: bool,
    anchor: Anchor,
    companions: Companions,
    outputs: VecDeque<Output>,
}

impl Member {
    /// Starts a member. Create its protocol as [unadmitted](Simplex::unadmitted), unless it
    /// [is active](Self::is_active).
    pub fn new(config: &Config, notes: Notes, start: Start) -> Self {
        let Notes { halt, anchor, companions, folder } = notes;
        let companions = Companions::new(start.folder, companions, folder);
        let is_anchored = start.height >= anchor.height;
        let admission = match start.origin {
            Some(origin) => Some(Admission::new(Time::ZERO, origin)),
            None => companions.doubt(config, is_anchored, start.has_seeds),
        };
        let state = match (halt, admission) {
            (Some(halt), admission) => State::Halted { halt, was_waiting: admission.is_some() },
            (None, Some(admission)) => State::Waiting(admission),
            (None, None) if is_anchored => State::Active,
            (None, None) => State::Anchoring,
        };
        Self { state, is_disputed: false, anchor, companions, outputs: VecDeque::new() }
    }

    /// Returns the next thing to do. Drain these after each call that takes `&mut self`.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Passes a recovery that is due, and lets a member with memory vote once it has arrived.
    /// `height` is that of the applied chain.
    pub fn follow_anchor<S: Scheme>(&mut self, now: Time, simplex: &mut Simplex<S>, height: u64) {
        let Config { group, epoch, .. } = *simplex.config();
        match (&self.state, self.anchor.ahead(epoch).first()) {
            (State::Halted { .. }, _) => {}
            (State::Anchoring, None) if height >= self.anchor.height => {
                self.activate(now, simplex, State::Active);
            }
            (_, Some(next)) if next.header.parent == simplex.tip().hash => {
                simplex.follow_recovery(&self.anchor.checkpoint, recovery::chunk(&group, next));
            }
            _ => {}
        }
    }

    /// Acts on the peers' latest reports. `electors` are the previous epoch's validators.
    pub fn on_compared<S: Scheme>(
        &mut self,
        now: Time,
        simplex: &mut Simplex<S>,
        own: &Report,
        electors: Option<&Validators>,
        peers: &Comparison,
    ) {
        if self.halt().is_none() && self.is_disputed != peers.is_disputed() {
            self.is_disputed = !self.is_disputed;
            self.outputs.push_back(Output::Disputed(self.is_disputed));
        }
        let config = simplex.config();
        let is_behind = self.lacks_blocks(simplex, own.height) || simplex.has_peer_ahead();
        let was_unadmitted = self.is_unadmitted(now, simplex, own.height, false);
        match &mut self.state {
            State::Admitted if config.me.is_none() || simplex.is_voting() => {
                self.state = State::Active;
            }
            State::Waiting(admission)
                if own.height >= self.anchor.height && own.epoch == config.epoch =>
            {
                let electors = electors.filter(|_| simplex.tip().view == 0);
                let others = peers.reports(now).map(|(_, report)| report);
                // A copy may have voted since the recovery.
                let has_no_votes = admission.origin() != Origin::Copied
                    && !is_behind
                    && self.anchor.is_fresh_recovery(&config.group, own, others);
                if admission.is_due(now, own, is_behind, electors, peers) || has_no_votes {
                    let next = if was_unadmitted { State::Admitted } else { State::Active };
                    self.activate(now, simplex, next);
                }
            }
            _ => {}
        }
    }

    /// Notes which of the connected nodes outside the validator set have the group open.
    pub fn on_searched(&mut self, found: Vec<PublicKey>) {
        if let State::Waiting(admission) = &mut self.state {
            admission.on_searched(found);
        }
    }

    /// Remembers the linked members for the next start, unless this member doubts its memory.
    pub fn on_linked(&mut self, config: &Config, linked: &BTreeSet<PublicKey>) {
        if !matches!(self.state, State::Waiting(_) | State::Halted { .. }) {
            self.outputs.extend(self.companions.remember(config, linked));
        }
    }

    /// Admits a waiting validator on its operator's word, and returns whether it was waiting.
    ///
    /// # Errors
    /// It waits, and knows of later blocks.
    pub fn force_admission<S: Scheme>(
        &mut self,
        now: Time,
        simplex: &mut Simplex<S>,
        height: u64,
    ) -> Result<bool, LacksBlocks> {
        if self.admission().is_none() || simplex.config().me.is_none() {
            return Ok(false);
        }
        if self.lacks_blocks(simplex, height) {
            return Err(LacksBlocks);
        }
        self.companions.forget_followers();
        self.activate(now, simplex, State::Active);
        Ok(true)
    }

    fn activate<S: Scheme>(&mut self, now: Time, simplex: &mut Simplex<S>, next: State) {
        self.state = next;
        simplex.admit(now);
    }

    /// Acts on what the protocol has learnt from a peer: a forgotten vote, a fork, or another
    /// process with this member's key.
    pub fn on_evidence<S: Scheme>(&mut self, now: Time, simplex: &mut Simplex<S>, height: u64) {
        let origin = self.admission().map(Admission::origin);
        let had_memory = matches!(origin, None | Some(Origin::Reopened | Origin::Copied));
        if simplex.take_forgotten()
            && had_memory
            && height >= self.anchor.height
            && self.halt().is_none()
        {
            simplex.withdraw();
            self.state = State::Waiting(Admission::new(now, Origin::Joined));
            self.outputs.push_back(Output::Forgot);
        }
        if simplex.has_seen_fork() {
            self.stop(Halt::Fork);
        } else if simplex.is_replaced() {
            self.stop(Halt::DuplicateKey);
        }
    }

    /// Returns whether a final block may be applied. One that contradicts the anchor is a fork.
    pub fn accepts_final(&mut self, config: &Config, header: &Header) -> bool {
        let is_allowed = self.anchor.checkpoint.allows(&config.group, header);
        if !is_allowed {
            self.stop(Halt::Fork);
        }
        is_allowed
    }

    /// Halts if this epoch's validators have signed `header`, and the member has another block at
    /// its height. It then neither extends its history nor replaces it with a snapshot of the other
    /// one. Which to keep is for the operators to say.
    pub fn on_signed(&mut self, config: &Config, header: &Header, own: Option<Hash>) {
        if header.epoch == config.epoch && own.is_some_and(|own| own != header.hash(&config.group))
        {
            self.stop(Halt::Fork);
        }
    }

    /// Halts the member, unless it has halted already.
    pub fn stop(&mut self, halt: Halt) {
        if self.halt().is_none() {
            self.state = State::Halted { halt, was_waiting: self.admission().is_some() };
            self.outputs.push_back(Output::Halted(halt));
        }
    }

    /// Returns the name of the member's state in the [module's table](self).
    pub const fn state_name(&self) -> &'static str {
        match self.state {
            State::Waiting(_) => "Waiting",
            State::Anchoring => "Anchoring",
            State::Admitted => "Admitted",
            State::Active => "Active",
            State::Halted { .. } => "Halted",
        }
    }

    /// Whether nothing keeps the member from voting.
    pub const fn is_active(&self) -> bool {
        matches!(self.state, State::Active | State::Admitted)
    }

    /// Returns why the member has halted, if it has.
    pub const fn halt(&self) -> Option<Halt> {
        if let State::Halted { halt, .. } = self.state { Some(halt) } else { None }
    }

    /// Whether so many validators have another state that no quorum shares this member's.
    pub const fn is_disputed(&self) -> bool {
        self.is_disputed
    }

    /// Returns why the member's state may be wrong, so that it must not be shown.
    pub fn spoiled(&self) -> Option<Halt> {
        let disputed = self.is_disputed.then_some(Halt::Diverged);
        self.halt().filter(|halt| halt.spoils_state()).or(disputed)
    }

    /// Returns what the member has taken on its operator's word.
    pub const fn anchor(&self) -> &Anchor {
        &self.anchor
    }

    /// Returns what the member waits for, if it waits to be admitted.
    pub const fn admission(&self) -> Option<&Admission> {
        if let State::Waiting(admission) = &self.state { Some(admission) } else { None }
    }

    /// Whether the member has no memory, or hasn't checked it yet.
    pub const fn doubts_memory(&self) -> bool {
        matches!(self.state, State::Waiting(_) | State::Halted { was_waiting: true, .. })
    }

    /// Whether the member remembers all that it has voted for, so that it may vouch for others.
    pub fn has_memory<S: Scheme>(&self, simplex: &Simplex<S>, height: u64) -> bool {
        !self.doubts_memory() && !simplex.is_abstaining() && height >= self.anchor.height
    }

    /// Whether this validator has just started, and has yet to hear the members that it remembers.
    pub fn is_asking(&self, now: Time) -> bool {
        self.admission().is_some_and(|admission| match admission.origin() {
            Origin::Reopened => true,
            Origin::Copied => !admission.is_overdue(now),
            _ => false,
        })
    }

    /// Whether this validator waits for admission by others, rather than for a new group's start.
    pub fn is_unadmitted<S: Scheme>(
        &self,
        now: Time,
        simplex: &Simplex<S>,
        height: u64,
        is_linked_to_quorum: bool,
    ) -> bool {
        match &self.state {
            State::Waiting(admission) => {
                let is_new = admission.origin() == Origin::Founded && height == 0;
                simplex.config().me.is_some() && !is_new && !self.is_asking(now)
            }
            // Only the replies to its request for a permit show whether it must abstain.
            State::Admitted => {
                is_linked_to_quorum && !simplex.is_voting() && !simplex.is_abstaining()
            }
            _ => false,
        }
    }

    /// Whether nobody is there to admit this validator, so that its requests would wait in vain.
    /// `is_stuck` says that it has long known of later blocks without getting one.
    pub fn is_stranded<S: Scheme>(
        &self,
        now: Time,
        simplex: &Simplex<S>,
        height: u64,
        has_links: bool,
        is_stuck: bool,
    ) -> bool {
        let decides_alone = simplex.config().decides_alone();
        let is_behind = self.lacks_blocks(simplex, height) || simplex.has_peer_ahead();
        let is_alone = !has_links || (decides_alone && !is_behind);
        let is_overdue = self.admission().is_some_and(|admission| admission.is_overdue(now))
            && self.is_unadmitted(now, simplex, height, false);
        is_alone && (is_overdue || (decides_alone && is_stuck))
    }

    fn lacks_blocks<S: Scheme>(&self, simplex: &Simplex<S>, height: u64) -> bool {
        simplex.is_behind() || height < simplex.tip().height.max(self.anchor.height)
    }
}
