//! An honest validator: the real protocol, and a record of its behavior.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{BuildHasher, BuildHasherDefault, Hasher},
    sync::Arc,
};

use aether_consensus::proto::{
    block::Block,
    message::Message,
    record::{LogState, Record},
    simplex::{Draft, Input, Output, Peer, Simplex, Tip},
};
use aether_core::{Hash, Protocol, Time};
use aether_light::{Certificate, Choice, Vote};

use crate::{
    event::{Delivery, Event, Params, Violation},
    group::{Mock, NODES, applied, begin, config, evidence, payload, signed, vote},
    unsigned::StateHasher,
};

/// An honest validator. Two are equal if no sequence of events can distinguish them.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) place: u16,
    pub(crate) liar: u16,
    pub(crate) simplex: Simplex<Mock>,
    /// The votes sent, over all incarnations.
    pub(crate) sent: BTreeSet<Vote>,
    pub(crate) proposed: Vec<Arc<Block>>,
    /// The blocks finalized, over all incarnations.
    pub(crate) chain: Vec<Arc<Block>>,
    pub(crate) violations: BTreeSet<Violation>,
    /// The number of votes sent before the last restart.
    pub(crate) before: usize,
    params: Params,
    /// The latest block finalized in this incarnation, and the latest known to be on disk.
    newest: (Tip, Option<Certificate>),
    stored: (Tip, Option<Certificate>),
    /// The events received in this incarnation, if duplicates are suppressed.
    received: BTreeSet<Event>,
    log: Vec<Record>,
    fingerprint: u64,
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { place, sent, violations, .. } = self;
        let chain: Vec<&Hash> = self.chain.iter().map(|block| block.hash()).collect();
        write!(f, "{place} in view {}: said {sent:?}, final {chain:?}", self.simplex.view())?;
        if violations.is_empty() { Ok(()) } else { write!(f, ", WRONG {violations:?}") }
    }
}

impl std::hash::Hash for Node {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.fingerprint);
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Node {
    /// Creates a validator that may vote and has work.
    pub(crate) fn new(params: Params, place: u16, liar: u16) -> Self {
        let (memory, newest) = (LogState::replay(0, &[]), (begin(), None));
        let simplex = Simplex::new(config(place), Mock::of(place), memory, newest.clone(), [7; 16]);
        let mut node = Self {
            place,
            liar,
            simplex,
            sent: BTreeSet::new(),
            proposed: Vec::new(),
            chain: Vec::new(),
            violations: BTreeSet::new(),
            before: 0,
            params,
            stored: newest.clone(),
            newest,
            received: BTreeSet::new(),
            log: Vec::new(),
            fingerprint: 0,
        };
        node.start();
        node.seal();
        node
    }

    /// Returns a hash that distinguishes unequal validators.
    pub(crate) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns how many times the validator has started.
    pub(crate) fn incarnations(&self) -> u64 {
        self.simplex.life().0
    }

    /// Returns the part of the state that other validators can observe.
    pub(crate) fn observable(&self) -> impl PartialEq + std::hash::Hash {
        (self.incarnations(), &self.sent, &self.proposed, &self.chain, &self.violations)
    }

    /// Whether an event is enabled. No event may take the validator more than one view past the
    /// model's last view.
    pub(crate) fn is_enabled(&self, event: &Event, blocks: &BTreeMap<Hash, Arc<Block>>) -> bool {
        let view = self.simplex.view();
        let of = |hash| blocks[hash].header();
        if self.received.contains(event) {
            return false;
        }
        match event {
            Event::Timeout => {
                view <= self.params.views && !self.sent.contains(&vote(view, Choice::Nullify))
            }
            Event::Proposal(hash) => {
                let is_timely = of(hash).view == view || self.params.delivery != Delivery::Batches;
                is_timely && of(hash).proposer != self.place
            }
            Event::Block(hash) => of(hash).view < view,
            Event::Certificate(..) => true,
            Event::Vote(_, from) => *from != self.place,
            Event::Stored | Event::Restart { has_all: true } => self.newest != self.stored,
            Event::Restart { has_all: false } => !self.sent.is_empty(),
        }
    }

    /// Returns the state after an event, or `None` if it is unchanged.
    pub(crate) fn after(&self, event: &Event, blocks: &BTreeMap<Hash, Arc<Block>>) -> Option<Self> {
        let mut next = self.clone();
        if self.params.delivery == Delivery::Votes {
            next.received.insert(*event);
        }
        match event {
            Event::Timeout => (0..3).for_each(|_| next.step(Input::Timeout)),
            Event::Proposal(hash) => {
                let block = Arc::clone(&blocks[hash]);
                let (from, view) = (block.header().proposer, block.header().view);
                let vote = signed(from, vote(view, Choice::Notarize(*hash)));
                next.hear(from, Message::Proposal { vote, block });
            }
            Event::Block(hash) => next.hear(self.liar, Message::Block(Arc::clone(&blocks[hash]))),
            Event::Certificate(vote, by) => {
                let by = by.map(|signer| (signer, signed(signer, *vote).signature));
                next.hear(self.liar, Message::Certificate(Certificate::new(*vote, by)));
            }
            Event::Vote(vote, from) => next.hear(*from, Message::Vote(signed(*from, *vote))),
            Event::Stored => {
                next.stored = next.newest.clone();
                next.step(Input::Stored { epoch: 0, view: self.newest.0.view });
            }
            Event::Restart { has_all } => next.restart(*has_all),
        }
        if next.parts() == self.parts() {
            return None;
        }
        next.seal();
        (next != *self).then_some(next)
    }

    fn restart(&mut self, has_all: bool) {
        let memory = LogState::replay(0, &self.simplex.memory().records());
        match has_all {
            true => self.stored = self.newest.clone(),
            false => self.newest = self.stored.clone(),
        }
        let (config, scheme) = (config(self.place), Mock::of(self.place));
        self.simplex = Simplex::new(config, scheme, memory, self.stored.clone(), [7; 16]);
        self.before = self.sent.len();
        self.received.clear();
        self.start();
    }

    /// Grants the validator permission to vote, and tells it that the application always has work.
    fn start(&mut self) {
        self.drain();
        let (number, _) = self.simplex.life();
        let place = self.place;
        for from in (0..NODES).filter(|from| *from != place).take(2) {
            let (start, known, latest) = ([7; 16], None, None);
            self.hear(from, Message::Welcome { epoch: 0, number, start, known, latest });
        }
        assert!(self.simplex.is_voting());
        self.step(Input::Work(true));
        if self.params.delivery == Delivery::Batches {
            // States must not differ by which validator detects the equivocation, or when.
            self.hear(self.liar, Message::Evidence(evidence(self.liar)));
        }
    }

    /// Returns the state that is compared and hashed. The log is left out, since the protocol keeps
    /// a copy of it in memory.
    fn parts(&self) -> impl PartialEq + std::hash::Hash {
        let did = (&self.sent, &self.proposed, &self.chain, &self.violations, self.before);
        (self.liar, &self.simplex, did, (&self.newest, &self.stored, &self.received))
    }

    /// Checks the validator's current state.
    fn seal(&mut self) {
        if LogState::replay(0, &self.log) != *self.simplex.memory() {
            self.violations.insert(Violation::Unlogged);
        }
        let hasher = BuildHasherDefault::<StateHasher>::default();
        self.fingerprint = hasher.hash_one(self.parts());
    }

    fn hear(&mut self, from: u16, message: Message) {
        self.step(Input::Message { from: Peer::validator(from), message });
    }

    /// Passes an input to the protocol. Time never advances.
    fn step(&mut self, input: Input) {
        self.simplex.handle(Time::ZERO, input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.simplex.poll_output() {
            self.on_output(output);
        }
    }

    /// Carries out an output immediately. The application accepts every block.
    fn on_output(&mut self, output: Output) {
        match output {
            Output::Persist(record) => self.log.push(record),
            Output::Send { message: Message::Vote(signed), .. } => self.say(signed.vote),
            Output::Send { message: Message::Proposal { vote, block }, .. } => {
                self.say(vote.vote);
                if !self.proposed.contains(&block) {
                    self.proposed.push(block);
                }
            }
            // Certificates are deliverable anyway, and evidence and requests affect nothing.
            Output::Send { .. } | Output::Serve { .. } => {}
            Output::Build { view, .. } => {
                let (applied, payload) = (applied(), payload(b"honest"));
                let draft = Draft { time: 0, applied, payload, next: None };
                let draft = (view <= self.params.views).then_some(draft);
                self.step(Input::Draft { view, draft });
            }
            Output::Verify { block, .. } => {
                self.step(Input::Verdict { block: *block.hash(), is_valid: true });
            }
            Output::Finalized { block, finalization } => self.finalized(block, finalization),
            Output::Evidence(evidence) if evidence.offender() != self.liar => {
                self.violations.insert(Violation::HonestAccused);
            }
            Output::Penalize { peer, .. } if peer != Peer::validator(self.liar) => {
                self.violations.insert(Violation::HonestPenalized);
            }
            Output::Evidence(_) | Output::Penalize { .. } => {}
        }
    }

    fn say(&mut self, vote: Vote) {
        if !self.sent.insert(vote) {
            return;
        }
        if !self.log.contains(&Record::Vote(vote)) {
            self.violations.insert(Violation::Unlogged);
        }
        let of_view = |other: &&Vote| other.view == vote.view;
        let before: Vec<Choice> = self.sent.iter().filter(of_view).map(|it| it.choice).collect();
        if before.iter().any(|other| other.contradicts(&vote.choice)) {
            self.violations.insert(Violation::Contradiction);
        }
        if matches!(vote.choice, Choice::Notarize(_)) && before.contains(&Choice::Nullify) {
            self.violations.insert(Violation::NotarizedAfterNullified);
        }
    }

    fn finalized(&mut self, block: Arc<Block>, finalization: Option<Certificate>) {
        let (hash, header) = (*block.hash(), *block.header());
        let view = finalization.as_ref().map_or(0, |it| it.vote().view);
        let (time, applied) = (header.time, header.applied.height);
        let tip = Tip { view, height: header.height, hash, time, applied };
        let (before, _) = std::mem::replace(&mut self.newest, (tip, finalization));
        let follows = (header.parent, header.height) == (before.hash, before.height + 1);
        let at = usize::try_from(before.height).unwrap();
        if !follows || self.chain.get(at).is_some_and(|known| *known != block) {
            self.violations.insert(Violation::OtherChain);
        }
        if at == self.chain.len() {
            self.chain.push(block);
        }
    }
}
