//! Simplex (Chan and Pass, "Simplex Consensus: A Simple and Fast Consensus Protocol", 2023): the
//! protocol of one epoch, as one validator or follower sees it.
//!
//! # The rules
//!
//! An epoch is a sequence of views, numbered from 1, each with a [leader](super::leaders). `Q` is a
//! [quorum](crate::Validators::quorum).
//!
//! 1. **Propose.** The leader proposes a child of the latest block that `Q` notarized, provided
//!    that `Q` nullified every view in between. It does so when there is something to agree on, or
//!    when a notarized block can't become final in its own view, or is still not final after half
//!    the timeout.
//! 2. **Notarize.** A validator votes to notarize the leader's first proposal in its current view,
//!    unless it has nullified the view. It must have the notarization and nullifications that rule
//!    1 requires and the parent block, and its application must accept the block.
//! 3. **Nullify.** On timeout, or at once if [the leader is absent](super::absences) or the view
//!    can't become final, a validator nullifies its current view, unless it has voted to finalize
//!    in it.
//! 4. **Next.** A notarization or nullification of the current or a later view ends the view. With
//!    its proposal, a leader sends the certificates that ended the preceding views. Other members
//!    forward the latest certificate after a quarter of the timeout, and also send it to any peer
//!    that is seen to be behind.
//! 5. **Finalize.** A validator votes to finalize a block that `Q` notarized if it has the block,
//!    has accepted it, and did not nullify the view.
//! 6. **Final.** A block that `Q` finalized is final, as are all its ancestors. A member logs them
//!    with the certificate before it outputs them, so that it knows them alone after a crash.
//! 7. **End.** A block that commits to the next epoch's validators is the last of its epoch:
//!    nothing is built on it. While it is notarized but not final, leaders re-propose it unchanged.
//!    A validator votes to notarize this block again in any view in which rule 2 would allow
//!    notarizing its child.
//!
//! A proposal is also the leader's notarize vote, with a single signature. Blocks therefore follow
//! every two message delays, and each is final one delay later.
//!
//! # Safety: at most one final block per height
//!
//! Suppose `Q` finalized `b` in view `v`. No quorum nullified `v`, since the two quorums would
//! share an honest validator, which never casts both votes (3, 5). No quorum notarized another
//! block in `v` (2). So by rule 2, every block notarized in a later view extends `b`: its ancestors
//! are notarized, and `v` cannot be among the views they skip. If `b` is an epoch's last block,
//! that later block is `b` itself (7), so all members end the epoch with the same block, whichever
//! view's finalization they see. This holds across crashes, because no signature is sent before its
//! [record](super::record) is on disk ([`Output::Persist`]), and a validator that has lost its log
//! abstains.
//!
//! # Resource bounds
//!
//! Votes and proposals are accepted for views from the last finalized one to [`WINDOW`] above the
//! current one. One vote of each kind is stored per validator and view, and one proposal per view.
//! Higher views are entered only through certificates, which no minority can produce. At most
//! [`MAX_BACKLOG`] non-empty blocks follow a block whose state is not agreed yet.
//!
//! # Epochs
//!
//! Once an epoch's last block is on disk, [`Input::Resumed`] starts the next epoch: the validator
//! set changes, views restart at 1, and earlier votes are discarded. Each validator requests
//! permission to vote from the new set, under a fresh incarnation number. A member that sees a
//! later epoch requests the blocks in between. A member that sees a peer in an earlier epoch sends
//! that peer the latest finalization.
//!
//! # Idle groups
//!
//! A validator runs its view timer only if its application has something to agree on, a notarized
//! block is not final, or the stake that has voted in this or a later view exceeds the tolerated
//! faulty stake. An idle group therefore sends no messages.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_core::{Hash, Protocol, Time};
use aether_light::Certificate;

use super::{
    block::Block,
    leaders::Leaders,
    message::Message,
    pace::Pacemaker,
    permit::VotingPermit,
    record::{LogState, Nonce, Record},
    round::{Round, Verifier},
};
use epochs::PeerAhead;
pub use types::{Config, Draft, Epoch, Fault, Input, Output, Peer, Scheme, Tip, To};

mod catch_up;
mod certificates;
mod epochs;
mod incarnations;
mod recovery;
mod timers;
mod types;
mod voting;

/// The number of views above its current one for which a validator accepts votes.
pub const WINDOW: u64 = 16;

/// The maximum number of non-empty blocks that may follow the last block whose resulting state the
/// validators have agreed on.
pub const MAX_BACKLOG: u64 = 8;

/// The application's verdict on a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Validity {
    /// No verdict has been requested.
    Unknown,
    /// A verdict has been requested.
    Pending,
    Valid,
    Invalid,
}

/// A block that is not final, but may still become so.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Candidate {
    block: Arc<Block>,
    validity: Validity,
}

/// The protocol state of one member. See the [module](self) for the rules.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Simplex<S> {
    config: Arc<Config>,
    leaders: Arc<Leaders>,
    scheme: S,
    log: LogState,
    permit: VotingPermit,
    /// The time at which a quorum last recorded this validator's incarnation.
    renewed: Time,
    pacemaker: Pacemaker,
    tip: Tip,
    /// The tip's finalization, if known. At the start of an epoch, this certificate is from the
    /// previous epoch.
    finalization: Option<Certificate>,
    /// Whether the tip ends its epoch, and the next epoch has not started.
    is_epoch_over: bool,
    has_seen_fork: bool,
    /// Whether this member may ask for permission to vote.
    is_admitted: bool,
    is_replaced: bool,
    has_forgotten: bool,
    /// The sender of the latest finalization, while this member only follows. It has the blocks.
    source: Option<Peer>,
    /// A peer that is in a later epoch.
    ahead: Option<PeerAhead>,
    view: u64,
    /// The view timer: its start time if it is running, its timeout, the number of times it has
    /// fired, and its next deadline.
    since: Option<Time>,
    timeout: Duration,
    stage: u32,
    due: Time,
    /// The time of the next request for missing finalized blocks. It is independent of the view
    /// timer, because the other validators may advance through views too fast for that timer to
    /// fire.
    fetch_at: Option<Time>,
    /// Whether to propose a block even if it would be empty.
    propose_empty: bool,
    /// Whether the application had nothing to propose at the last request.
    has_declined: bool,
    has_work: bool,
    rounds: BTreeMap<u64, Round>,
    blocks: BTreeMap<Hash, Candidate>,
    /// The votes received for already finalized views: view, signer and kind.
    late: BTreeSet<(u64, u16, u8)>,
    offenders: BTreeSet<u16>,
    /// A counter that rotates requests among peers.
    turn: u16,
    /// The same for the fetch timer. With one counter for both timers, each would skip every other
    /// peer for ever.
    fetch_turn: u16,
    now: Time,
    outputs: VecDeque<Output>,
}

impl<S: Scheme> Simplex<S> {
    /// Creates a member from its replayed log, its latest finalized block, and that block's
    /// certificate (none at genesis). `start` must be a new random nonce at each startup.
    pub fn new(
        config: Config,
        scheme: S,
        log: LogState,
        newest: (Tip, Option<Certificate>),
        start: Nonce,
    ) -> Self {
        let mut simplex = Self::unadmitted(config, scheme, log, newest, start);
        simplex.is_admitted = true;
        simplex.start(start);
        simplex
    }

    /// Like [`new`](Self::new), but the member only follows until it is [admitted](Self::admit).
    pub fn unadmitted(
        config: Config,
        scheme: S,
        log: LogState,
        (tip, finalization): (Tip, Option<Certificate>),
        start: Nonce,
    ) -> Self {
        let leaders = Arc::new(Leaders::new(&config.validators));
        let pacemaker = Pacemaker::new(config.pacing);
        let mut simplex = Self {
            config: Arc::new(config),
            leaders,
            scheme,
            log,
            permit: VotingPermit::new((1, start), start),
            renewed: Time::ZERO,
            timeout: pacemaker.timeout(),
            pacemaker,
            tip,
            finalization,
            is_epoch_over: false,
            has_seen_fork: false,
            is_admitted: false,
            is_replaced: false,
            has_forgotten: false,
            source: None,
            ahead: None,
            view: tip.view + 1,
            since: None,
            stage: 0,
            due: Time::ZERO,
            fetch_at: None,
            propose_empty: false,
            has_declined: false,
            has_work: false,
            rounds: BTreeMap::new(),
            blocks: BTreeMap::new(),
            late: BTreeSet::new(),
            offenders: BTreeSet::new(),
            turn: 0,
            fetch_turn: 0,
            now: Time::ZERO,
            outputs: VecDeque::new(),
        };
        simplex.recover();
        simplex.try_commit();
        simplex
    }

    /// Restores this epoch's blocks, certificates and votes from the log.
    fn recover(&mut self) {
        let floor = self.tip.view;
        for block in self.log.blocks().filter(|block| block.header().view > floor) {
            let candidate = Candidate { block: Arc::clone(block), validity: Validity::Unknown };
            self.blocks.insert(*block.hash(), candidate);
        }
        for certificate in self.log.certificates() {
            let view = certificate.vote().view;
            if view > floor {
                self.rounds.entry(view).or_default().insert(certificate.clone());
                self.view = self.view.max(view + 1);
            }
        }
        for (view, voted) in self.log.views().filter(|(view, _)| *view > floor) {
            let round = self.rounds.entry(view).or_default();
            round.proposal = round.proposal.or(voted.notarized);
            // A second verdict might differ, and a notarized block that too many refuse would stop
            // the group for good.
            let accepted = voted.finalized.or(voted.notarized);
            if let Some(candidate) = accepted.and_then(|hash| self.blocks.get_mut(&hash)) {
                candidate.validity = Validity::Valid;
            }
        }
        for vote in self.own_votes() {
            let signed = self.sign(vote);
            self.rounds.entry(vote.view).or_default().count_own(signed);
        }
    }

    /// Returns the configuration of the current epoch.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the time of the latest input.
    pub(super) const fn now(&self) -> Time {
        self.now
    }

    /// Returns the latest finalized block.
    pub const fn tip(&self) -> &Tip {
        &self.tip
    }

    /// Returns the current view.
    pub const fn view(&self) -> u64 {
        self.view
    }

    /// Returns the validator index of a view's leader.
    pub fn leader(&self, view: u64) -> u16 {
        self.leaders.of(view)
    }

    /// Returns the current incarnation number, and whether a quorum has recorded it.
    pub const fn life(&self) -> (u64, bool) {
        (self.permit.incarnation().0, !self.permit.is_pending())
    }

    /// Whether this validator may vote: a quorum has confirmed that this run of the validator is
    /// the latest.
    pub fn is_voting(&self) -> bool {
        self.config.me.is_some() && self.permit.is_accepted()
    }

    /// Whether a peer has proved that a quorum finalized another block at the height of the tip. A
    /// third of the stake must have lied or lost its logs for that, and the driver should halt.
    pub const fn has_seen_fork(&self) -> bool {
        self.has_seen_fork
    }

    /// Whether this validator abstains in the current view, because it has lost its log.
    pub(crate) fn is_abstaining(&self) -> bool {
        self.config.me.is_some() && self.log.abstains_in(self.view)
    }

    /// Returns a height above which this validator has voted to finalize no block that can be
    /// final, or `None` unless it knows all its votes.
    pub fn voted_height(&self) -> Option<u64> {
        if !self.is_voting() || self.log.abstains_in(self.view) {
            return None;
        }
        let open = self.log.views().rev().take_while(|(view, _)| *view > self.tip.view);
        let blocks = open.filter_map(|(_, voted)| self.blocks.get(&voted.finalized?));
        let heights = blocks.map(|candidate| candidate.block.header().height);
        Some(heights.fold(self.tip.height, u64::max))
    }

    /// Returns the state of the log, including records about to be written.
    pub const fn memory(&self) -> &LogState {
        &self.log
    }

    /// Returns the locally available blocks that are notarized but not final.
    pub fn notarized(&self) -> impl Iterator<Item = &Arc<Block>> {
        let held = |round: &Round| Some(&self.blocks.get(round.notarized()?)?.block);
        self.rounds.values().filter_map(held)
    }

    /// Returns the number of unfinalized views and blocks in memory.
    pub fn held(&self) -> (usize, usize) {
        (self.rounds.len(), self.blocks.len())
    }

    fn verifier(&self) -> Verifier<'_, S> {
        let Config { group, validators, .. } = &*self.config;
        Verifier { group, set: validators, scheme: &self.scheme }
    }

    fn send(&mut self, to: To, message: Message) {
        self.outputs.push_back(Output::Send { to, message });
    }

    fn send_to(&mut self, to: Peer, message: Message) {
        self.send(To::Peer(to), message);
    }

    fn penalize(&mut self, peer: Peer, fault: Fault) {
        self.outputs.push_back(Output::Penalize { peer, fault });
    }

    fn persist(&mut self, record: Record) {
        self.log.apply(&record);
        self.outputs.push_back(Output::Persist(record));
    }

    fn on_message(&mut self, from: Peer, message: Message) {
        match message {
            Message::Proposal { vote, block } => self.on_proposal(from, vote, block),
            Message::Vote(vote) => self.on_vote(from, vote),
            Message::Certificate(certificate) => self.on_certificate(from, certificate),
            Message::Evidence(evidence) => self.on_evidence(from, evidence),
            Message::Hello { epoch, number, nonce, start } => {
                if self.check_epoch(from, epoch) {
                    self.on_hello(from, (number, nonce), start);
                }
            }
            Message::Welcome { epoch, number, start, known, latest } => {
                if self.check_epoch(from, epoch) {
                    self.on_welcome(from, (number, start), known, latest);
                }
            }
            Message::Ask { after } => self.on_ask(from, after),
            Message::Want { block } => self.on_want(from, &block),
            Message::Block(block) => self.on_block(block),
            Message::Range { after } => {
                self.outputs.push_back(Output::Serve { to: from, after });
            }
            Message::Chunk(chunk) => self.on_chunk(from, chunk),
        }
    }
}

impl<S: Scheme> Protocol for Simplex<S> {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = now;
        match input {
            Input::Message { from, message } => self.on_message(from, message),
            Input::Timeout => self.on_timeout(),
            Input::Work(has_work) => (self.has_work, self.has_declined) = (has_work, false),
            Input::Draft { view, draft } => self.on_draft(view, draft),
            Input::Verdict { block, is_valid } => self.on_verdict(&block, is_valid),
            Input::Stored { epoch, view } => self.on_stored((epoch, view)),
            Input::Resumed { epoch, tip, finalization } => {
                self.on_resumed(epoch, (tip, finalization));
            }
            Input::Connected(peer) => self.on_connected(peer),
        }
        self.try_propose();
        self.update_timers();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let view = self.since.map(|_| self.due);
        [view, self.fetch_at].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests;
