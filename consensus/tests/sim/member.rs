//! An honest member: the protocol, a chain of final blocks, and a small application.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, LazyLock},
    time::Duration,
};

use aether_consensus::proto::{
    absences::Absences,
    ballots::{Ballot, Election, Motion},
    block::{Block, Payload},
    comparison::{Comparison, Halt},
    elections::Elections,
    member,
    message::{Chunk, Message},
    record::{LogState, Record},
    simplex::{Config, Draft, Epoch, Fault, Input, Output, Peer, Scheme, Simplex, Tip, To},
    uncommitted::{MIN_BACKLOG, Uncommitted},
};
use aether_core::{Domain, Hash, Protocol, PublicKey, SecretKey, Signature, Time};
use aether_light::{Applied, Certificate, Evidence, GroupId, Validator, Validators, Verify, Vote};
use aether_sim::Boot;

use crate::{
    packet::Packet,
    standing::{Order, Surroundings},
};

const ROOT: Domain = Domain::new("aether test state root v1");
const SIGNATURE: Domain = Domain::new("aether test signature v1");
/// The interval at which unfinalized commands are resent.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of commands per block.
const MAX_COMMANDS: usize = 4;
/// The target number of blocks per chunk. A chunk extends to the next certificate.
const CHUNK: usize = 3;
/// The maximum number of finalized blocks held only in memory. The vote log must recover them.
const MAX_UNWRITTEN: u8 = 32;
/// The maximum time for which finalized blocks stay unwritten.
const MAX_WRITE_DELAY: Duration = Duration::from_secs(2);

/// Commands from this value up request a validator set. The low bits select the nodes, one bit
/// each, and the higher bits are a unique number.
const ELECT: u64 = 1 << 32;

/// Commands from this value up are ballots, which encode the voter, the lost node and its
/// replacement.
const VOTE: u64 = 1 << 48;

/// Returns a node's ballot for replacing a lost validator.
pub(crate) fn replace(number: u64, voter: usize, (lost, new): (usize, usize)) -> u64 {
    [voter, lost, new].into_iter().fold(VOTE / 4096 + number, |command, node| {
        command * 16 + u64::try_from(node).expect("few nodes")
    })
}

/// Returns a command that makes these nodes the validators.
pub(crate) fn elect(number: u64, nodes: impl IntoIterator<Item = usize>) -> u64 {
    nodes.into_iter().fold(ELECT + (number << 16), |command, node| command | 1 << node)
}

/// The keys of all nodes, sorted, so that a node's number is its index.
static KEYS: LazyLock<Vec<(PublicKey, SecretKey)>> = LazyLock::new(|| {
    let keys = (1..=16).map(|seed| SecretKey::from_bytes([seed; 32]));
    let mut keys: Vec<_> = keys.map(|key| (key.public(), key)).collect();
    keys.sort_by_key(|(public, _)| *public);
    keys
});

/// Returns the key of a node.
pub(crate) fn key(node: usize) -> PublicKey {
    KEYS[node].0
}

/// Returns a validator set with equal stakes.
pub(crate) fn validators(nodes: impl IntoIterator<Item = usize>) -> Validators {
    let validator = |node| Validator { key: key(node), stake: 1 };
    Validators::unchecked(nodes.into_iter().map(validator).collect()).expect("few and distinct")
}

/// Returns the node at an index of a validator set.
pub(crate) fn node_of(set: &Validators, place: u16) -> Option<usize> {
    let key = set.get(place)?.key;
    KEYS.iter().position(|(public, _)| *public == key)
}

/// A scheme that signs with a hash. Anyone could forge it, but only Byzantine nodes would.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Mock(pub(crate) PublicKey);

fn sign(key: &PublicKey, digest: &Hash) -> Signature {
    let half = SIGNATURE.hasher().update(key.as_bytes()).update(digest.as_ref()).finish();
    let mut bytes = [0; 64];
    bytes[..32].copy_from_slice(half.as_ref());
    Signature::from_bytes(bytes)
}

impl Verify for Mock {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        sign(key, digest) == *signature
    }
}

impl Scheme for Mock {
    fn sign(&self, digest: &Hash) -> Signature {
        sign(&self.0, digest)
    }
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "one is held at a time")]
pub(crate) enum In {
    Packet(usize, Packet),
    Submit(u64),
    Order(Order),
    Timeout,
    /// The epoch and view up to which blocks are stored.
    Stored(u64, u64),
    Connected(usize),
    Disconnected(usize),
}

#[derive(Debug)]
pub(crate) enum Out {
    Persist(Vec<u8>),
    /// A note of the member about itself, with its disk location.
    Note(&'static [u8], Vec<u8>),
    Halted(Halt),
    Store {
        height: u64,
        through: Option<(u64, u64)>,
        bytes: Vec<u8>,
    },
    Send(usize, Packet),
    Final {
        height: u64,
        hash: Hash,
        commands: Vec<u64>,
    },
    Said(Vote),
    Certified(Vote),
    /// A node equivocated.
    Evidence(usize, Evidence),
    Penalized(usize, Fault),
    Sometimes(&'static str),
}

/// A finalized block as it is stored, with its finalizing view and its certificate.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    pub(crate) view: u64,
    pub(crate) finalization: Option<Certificate>,
    pub(crate) block: Arc<Block>,
}

impl Stored {
    fn encode(&self) -> Vec<u8> {
        let finalization = self.finalization.as_ref().map(Certificate::encode).unwrap_or_default();
        let len = u16::try_from(finalization.len()).unwrap().to_be_bytes();
        [&self.view.to_be_bytes()[..], &len, &finalization, &self.block.encode()].concat()
    }

    pub(crate) fn decode(group: &GroupId, bytes: &[u8]) -> Self {
        let (view, rest) = bytes.split_first_chunk().unwrap();
        let (len, rest) = rest.split_first_chunk().unwrap();
        let (finalization, block) = rest.split_at(usize::from(u16::from_be_bytes(*len)));
        Self {
            view: u64::from_be_bytes(*view),
            finalization: Certificate::decode(finalization).ok(),
            block: Arc::new(Block::decode(group, block).unwrap()),
        }
    }
}

pub(crate) fn commands(block: &Block) -> Vec<u64> {
    let read = |item: &[u8]| u64::from_be_bytes(item.try_into().unwrap_or_default());
    block.items().map(read).collect()
}

/// The validator sets, and the ballots on changing them.
#[derive(Debug)]
struct Membership {
    group: GroupId,
    elections: Elections,
    election: Election,
}

impl Membership {
    fn new(config: &Config) -> Self {
        let elections = Elections::new(config.epoch, config.validators.clone());
        Self { group: config.group, elections, election: Election::default() }
    }

    /// Records a finalized block's validator requests. Returns whether it ends the epoch.
    fn advance(&mut self, block: &Block) -> bool {
        let header = block.header();
        for command in commands(block).into_iter().filter(|command| *command >= ELECT) {
            let asked = match command >= VOTE {
                true => self.vote(header.epoch, command),
                false => Some(validators((0..16).filter(|node| command >> node & 1 == 1))),
            };
            if let Some(asked) = asked {
                self.elections.ask(header.height, asked);
            }
        }
        let ends = self.elections.advance(header);
        assert!(!ends || header.next == Some(self.elections.validators().hash()));
        ends
    }

    fn vote(&mut self, epoch: u64, command: u64) -> Option<Validators> {
        let node = |at: u32| &KEYS[usize::try_from(command >> (4 * at) & 15).expect("few nodes")];
        let (new, lost, (voter, secret)) = (node(0).0, node(1).0, node(2));
        let motion = Motion { leaves: Some(lost), comes: Some(Validator { key: new, stake: 1 }) };
        let at = (epoch, self.election.number(voter));
        let ballot = Ballot::new(&self.group, at, motion, secret);
        let validators = self.elections.wanted().clone();
        let passed = self.election.cast(&self.group, (epoch, &validators), ballot).ok()?;
        // Replacing a validator with another leaves one fewer, and three can't bear a liar.
        passed.filter(|next| next.len() >= 4)
    }
}

/// Returns the configuration for the epoch of the next block.
fn config_of(config: &Config, elections: &Elections, key: &PublicKey) -> Config {
    let validators = elections.validators().clone();
    Config { epoch: elections.epoch(), me: validators.index(key), validators, ..config.clone() }
}

/// Returns the latest finalized block and its certificate.
fn newest(config: &Config, chain: &[Stored]) -> (Tip, Option<Certificate>) {
    let Some(Stored { view, block, finalization }) = chain.last() else {
        let hash = *config.group.as_hash();
        return (Tip { view: 0, height: 0, hash, time: 0, applied: 0 }, None);
    };
    let header = block.header();
    let (height, time, applied) = (header.height, header.time, header.applied.height);
    let view = if header.next.is_some() { 0 } else { *view };
    (Tip { view, height, hash: *block.hash(), time, applied }, finalization.clone())
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) simplex: Simplex<Mock>,
    pub(crate) config: Config,
    pub(crate) key: PublicKey,
    pub(crate) nodes: usize,
    pub(crate) standing: member::Member,
    pub(crate) last_state: &'static str,
    pub(crate) comparison: Comparison,
    pub(crate) ask_at: Time,
    /// The nodes that have sent anything in this run.
    pub(crate) heard: BTreeSet<PublicKey>,
    council: Membership,
    pub(crate) chain: Vec<Stored>,
    /// Finalized blocks that are waiting for the descendant whose certificate finalizes them.
    fresh: Vec<Stored>,
    pub(crate) roots: Vec<Hash>,
    pub(crate) done: BTreeSet<u64>,
    pub(crate) pool: BTreeSet<u64>,
    /// Blocks that refer to a state that this member has not applied yet.
    early: Vec<(Arc<Block>, Vec<Arc<Block>>)>,
    resend_at: Option<Time>,
    /// Finalized blocks to be written together, once the count or time limit is reached.
    unwritten: Vec<Out>,
    most_unwritten: usize,
    write: Option<Time>,
    incarnation: u32,
    absences: Absences,
    /// The nodes whose connections have closed.
    unlinked: BTreeSet<usize>,
    uncommitted: Uncommitted<Out>,
    pub(crate) outputs: VecDeque<Out>,
}

impl Member {
    pub(crate) fn new(
        config: Config,
        boot: &Boot<'_>,
        records: &[Record],
        stored: BTreeMap<u64, Stored>,
        Surroundings { notes, folder, is_forgetful }: Surroundings,
    ) -> Self {
        let key = key(boot.at.node.0);
        let nonce: [u8; 16] = *boot.seed.first_chunk().expect("32 bytes");
        // Blocks after the last certificate are not known to be final.
        let mut chain: Vec<Stored> = stored.into_values().collect();
        while chain.last().is_some_and(|last| last.finalization.is_none()) {
            chain.pop();
        }
        let (first, mut council) = (Membership::new(&config), Membership::new(&config));
        for stored in &chain {
            council.advance(&stored.block);
        }
        let config = config_of(&config, &council.elections, &key);
        let newest = newest(&config, &chain);
        let memory = LogState::replay_after((config.epoch, newest.0.view), records.to_vec());
        let height = u64::try_from(chain.len()).unwrap();
        let origin = member::origin(&memory, height, true).filter(|_| is_forgetful);
        let start = member::Start { origin, height, folder, has_seeds: false };
        let standing = member::Member::new(&config, notes, start);
        let create = if standing.is_active() { Simplex::new } else { Simplex::unadmitted };
        let simplex = create(config.clone(), Mock(key), memory, newest, nonce);
        let mut member = Self {
            simplex,
            council: first,
            comparison: Comparison::new(key, config.validators.clone()),
            config,
            key,
            nodes: boot.nodes,
            standing,
            last_state: "start",
            ask_at: boot.at.now,
            heard: BTreeSet::new(),
            chain: Vec::new(),
            fresh: Vec::new(),
            roots: vec![ROOT.hash(&[])],
            done: BTreeSet::new(),
            pool: BTreeSet::new(),
            early: Vec::new(),
            resend_at: None,
            unwritten: Vec::new(),
            most_unwritten: usize::from(nonce[0] % MAX_UNWRITTEN) * usize::from(nonce[1] % 2),
            write: None,
            incarnation: boot.at.life,
            absences: Absences::default(),
            unlinked: BTreeSet::new(),
            uncommitted: Uncommitted::default(),
            outputs: VecDeque::new(),
        };
        for stored in chain {
            member.apply(stored);
        }
        member.note_transition();
        member
    }

    fn apply(&mut self, stored: Stored) {
        let before = self.roots.last().expect("there is a first").as_ref();
        let root = ROOT.hash(&[before, stored.block.hash().as_ref()].concat());
        self.roots.push(root);
        for command in commands(&stored.block) {
            self.done.insert(command);
            self.pool.remove(&command);
        }
        if self.council.advance(&stored.block) {
            self.outputs.push_back(Out::Sometimes("an epoch ended"));
        }
        self.chain.push(stored);
    }

    fn applied(&self) -> Applied {
        let height = u64::try_from(self.chain.len()).unwrap();
        let zero = Hash::from_bytes([0; 32]);
        Applied { height, root: *self.roots.last().expect("there is a first"), snapshot: zero }
    }

    fn draft(&self, ancestors: &[Arc<Block>], even_empty: bool) -> Option<Draft> {
        let above: BTreeSet<u64> = ancestors.iter().flat_map(|block| commands(block)).collect();
        let mut payload = Payload::default();
        for command in
            self.pool.iter().filter(|command| !above.contains(command)).take(MAX_COMMANDS)
        {
            assert!(payload.push(&command.to_be_bytes()));
        }
        let applied = self.applied();
        let next = self.council.elections.next(applied.height);
        if payload.is_empty() && !even_empty && next.is_none() {
            return None;
        }
        let parent = ancestors.last().map_or(applied.height, |block| block.header().height);
        // If too many blocks await agreement on their state, propose an empty one.
        if parent + 1 - applied.height > aether_consensus::proto::simplex::MAX_BACKLOG {
            payload = Payload::default();
        }
        Some(Draft { time: 0, applied, payload, next })
    }

    /// Returns whether a block is valid, or `None` if that cannot be decided yet.
    fn verdict(&self, block: &Block, ancestors: &[Arc<Block>]) -> Option<bool> {
        let Applied { height, root, .. } = block.header().applied;
        let own = self.roots.get(usize::try_from(height).unwrap())?;
        let above = ancestors.iter().flat_map(|block| commands(block));
        let mut above: BTreeSet<u64> = above.collect();
        let is_new = |command: u64| !self.done.contains(&command) && above.insert(command);
        let is_next = self.council.elections.next(height) == block.header().next;
        Some(*own == root && is_next && commands(block).into_iter().all(is_new))
    }

    fn decide(&mut self, now: Time, block: Arc<Block>, ancestors: Vec<Arc<Block>>) {
        // Ancestors may have become final meanwhile.
        let tip = self.chain.len();
        let is_open = |of: &Arc<Block>| usize::try_from(of.header().height).unwrap() > tip;
        if !is_open(&block) {
            return;
        }
        let ancestors: Vec<_> = ancestors.into_iter().filter(is_open).collect();
        match self.verdict(&block, &ancestors) {
            None => self.early.push((block, ancestors)),
            Some(is_valid) => self.run(now, Input::Verdict { block: *block.hash(), is_valid }),
        }
    }

    /// Passes an input to the protocol and carries out its outputs.
    fn run(&mut self, now: Time, input: Input) {
        if self.standing.halt().is_none() {
            self.simplex.handle(now, input);
            self.drain(now);
        }
    }

    pub(crate) fn drain(&mut self, now: Time) {
        while let Some(output) = self.simplex.poll_output() {
            self.act(now, output);
        }
    }

    /// Skips an absent leader and writes the records that are due, as a driver does after an input.
    fn finish_step(&mut self, now: Time) {
        let unlinked: Vec<Peer> = self.unlinked.iter().map(|node| self.peer(*node)).collect();
        self.absences.skip_absent_leader(now, &mut self.simplex, |peer| !unlinked.contains(&peer));
        if let Some(output) = self.simplex.poll_output() {
            self.outputs.push_back(Out::Sometimes("an absent leader was skipped"));
            self.act(now, output);
            self.drain(now);
        }
        // Two commands count as a full backlog.
        if self.uncommitted.is_due(now, self.pool.len() * MIN_BACKLOG / 2) {
            self.commit_records();
        } else if self.uncommitted.poll_timeout().is_some() {
            self.outputs.push_back(Out::Sometimes("a vote waited for the next"));
        }
    }

    pub(crate) fn commit_records(&mut self) {
        let (records, messages) = self.uncommitted.take();
        self.outputs.extend(records.iter().map(|record| Out::Persist(record.encode())));
        self.outputs.extend(messages);
    }

    fn output_when_logged(&mut self, output: Out) {
        self.outputs.extend(self.uncommitted.hold(output));
    }

    fn act(&mut self, now: Time, output: Output) {
        match output {
            _ if self.standing.halt().is_some() => {}
            Output::Finalized { block, .. }
                if !self.standing.accepts_final(&self.config, block.header()) => {}
            Output::Persist(record) => {
                if matches!(record, Record::Abstain { .. }) {
                    self.outputs.push_back(Out::Sometimes("abstained"));
                }
                self.absences.on_record(&self.simplex, &record);
                self.uncommitted.push(record);
            }
            Output::Send { to, message } => self.send(to, message),
            Output::Build { view, ancestors, even_empty } => {
                let draft = self.draft(&ancestors, even_empty);
                self.run(now, Input::Draft { view, draft });
            }
            Output::Verify { block, ancestors } => self.decide(now, block, ancestors),
            Output::Finalized { block, finalization } => {
                self.commit_records();
                if let Some(finalization) = &finalization {
                    self.outputs.push_back(Out::Certified(*finalization.vote()));
                }
                self.finalized(now, block, finalization);
            }
            Output::Evidence(evidence) => {
                let offender = node_of(&self.config.validators, evidence.offender()).unwrap();
                self.outputs.push_back(Out::Evidence(offender, evidence));
            }
            Output::Penalize { peer, fault } => {
                let peer = self.node(peer);
                self.outputs.push_back(Out::Penalized(peer, fault));
            }
            Output::Serve { to, after } => self.serve(to, after),
        }
    }

    fn send(&mut self, to: To, message: Message) {
        match &message {
            Message::Vote(signed) | Message::Proposal { vote: signed, .. } => {
                self.output_when_logged(Out::Said(signed.vote));
                if self.incarnation > 1 {
                    self.outputs.push_back(Out::Sometimes("voted after a crash"));
                }
            }
            Message::Certificate(certificate) => {
                self.output_when_logged(Out::Certified(*certificate.vote()));
            }
            _ => {}
        }
        // A driver sends some of its proposals to followers too.
        let is_pushed =
            matches!(&message, Message::Proposal { vote, .. } if vote.vote.view % 3 > 0);
        let is_meant = |node: &usize| match to {
            To::Validators if is_pushed => true,
            To::Peer(peer) => self.node(peer) == *node,
            To::Validators => self.config.validators.index(&key(*node)).is_some(),
            To::Followers => self.config.validators.index(&key(*node)).is_none(),
            To::Everybody => true,
        };
        let meant = (0..self.nodes).filter(is_meant).filter(|node| key(*node) != self.key);
        for peer in meant.collect::<Vec<_>>() {
            self.output_when_logged(Out::Send(peer, Packet::Simplex(message.clone())));
        }
    }

    fn peer(&self, node: usize) -> Peer {
        let follower = Peer(256 + u32::try_from(node).unwrap());
        self.config.validators.index(&key(node)).map_or(follower, Peer::validator)
    }

    fn node(&self, peer: Peer) -> usize {
        let place = u16::try_from(peer.0).unwrap();
        node_of(&self.config.validators, place).unwrap_or_else(|| usize::from(place) - 256)
    }

    fn finalized(&mut self, now: Time, block: Arc<Block>, finalization: Option<Certificate>) {
        let view = finalization.as_ref().map_or(0, |it| it.vote().view);
        let has_certificate = finalization.is_some();
        self.fresh.push(Stored { view, finalization, block });
        if !has_certificate {
            return;
        }
        let epoch = self.config.epoch;
        for stored in std::mem::take(&mut self.fresh) {
            let (height, hash) = (stored.block.header().height, *stored.block.hash());
            let commands = commands(&stored.block);
            self.outputs.push_back(Out::Final { height, hash, commands });
            let through = stored.finalization.is_some().then_some((epoch, view));
            self.unwritten.push(Out::Store { height, through, bytes: stored.encode() });
            self.apply(stored);
        }
        self.write = self.write.or(Some(now + MAX_WRITE_DELAY));
        if self.unwritten.len() > self.most_unwritten || self.council.elections.epoch() != epoch {
            self.write();
        }
        for (block, ancestors) in std::mem::take(&mut self.early) {
            self.decide(now, block, ancestors);
        }
        self.work(now);
    }

    fn write(&mut self) {
        self.write = None;
        self.outputs.extend(self.unwritten.drain(..));
    }

    fn serve(&mut self, to: Peer, after: u64) {
        let Ok(after) = usize::try_from(after) else { return };
        let mut blocks = Vec::new();
        for stored in self.chain.iter().skip(after) {
            blocks.push(Arc::clone(&stored.block));
            // Blocks after an epoch's last were finalized by a different validator set.
            if (blocks.len() >= CHUNK || stored.block.header().next.is_some())
                && let Some(finalization) = stored.finalization.clone()
            {
                let message = Message::Chunk(Chunk { blocks, finalization });
                self.outputs.push_back(Out::Sometimes("caught up by a chunk"));
                return self.send(To::Peer(to), message);
            }
        }
        let last = self.chain.last().and_then(|stored| stored.finalization.clone());
        if let (Some(finalization), false) = (last, blocks.is_empty()) {
            self.send(To::Peer(to), Message::Chunk(Chunk { blocks, finalization }));
        }
    }

    fn work(&mut self, now: Time) {
        let is_wanted = self.council.elections.wanted() != self.council.elections.validators();
        let has_work = !self.pool.is_empty() || is_wanted;
        self.run(now, Input::Work(has_work));
    }

    /// Handles finalized blocks reaching the disk. Starts the next epoch if one is complete.
    fn on_stored(&mut self, now: Time, (epoch, view): (u64, u64)) {
        self.run(now, Input::Stored { epoch, view });
        if self.council.elections.epoch() == self.config.epoch {
            return;
        }
        self.config = config_of(&self.config, &self.council.elections, &self.key);
        let Config { epoch: number, validators, me, .. } = self.config.clone();
        let epoch = Some(Epoch { number, validators, me });
        let (tip, finalization) = newest(&self.config, &self.chain);
        self.early.clear();
        self.absences = Absences::default();
        self.run(now, Input::Resumed { epoch, tip, finalization });
        self.work(now);
    }

    fn tell(&mut self, now: Time) {
        let commands: Vec<u64> = self.pool.iter().copied().collect();
        for peer in (0..self.nodes).filter(|node| key(*node) != self.key) {
            self.outputs.push_back(Out::Send(peer, Packet::Commands(commands.clone())));
        }
        self.resend_at = Some(now + RESEND_INTERVAL);
    }
}

impl Protocol for Member {
    type Input = In;
    type Output = Out;

    fn handle(&mut self, now: Time, input: In) {
        if let In::Packet(from, _) = &input {
            self.heard.insert(key(*from));
        }
        match input {
            In::Order(order) => self.obey(now, order),
            In::Packet(from, Packet::Simplex(message)) => {
                let from = self.peer(from);
                if let Message::Vote(signed) | Message::Proposal { vote: signed, .. } = &message {
                    self.absences.on_vote(&self.simplex, from, &signed.vote);
                }
                self.run(now, Input::Message { from, message });
            }
            In::Packet(_, Packet::Commands(commands)) => {
                let new = commands.into_iter().filter(|command| !self.done.contains(command));
                self.pool.extend(new);
                self.resend_at = self.resend_at.or(Some(now + RESEND_INTERVAL));
                self.work(now);
            }
            In::Packet(from, Packet::AskReport) => {
                self.run(now, Input::Connected(self.peer(from)));
                self.output_when_logged(Out::Send(from, Packet::Report(self.report())));
            }
            In::Packet(from, Packet::Report(report)) => self.on_report(now, from, report),
            In::Packet(_, Packet::Signed(header)) => self.on_signed(&header),
            In::Submit(command) => {
                self.pool.insert(command);
                self.tell(now);
                self.work(now);
            }
            In::Timeout => {
                self.ask_if_due(now);
                if self.resend_at.is_some_and(|at| now >= at) {
                    self.resend_at = None;
                    if !self.pool.is_empty() {
                        self.tell(now);
                    }
                }
                if self.write.is_some_and(|at| now >= at) {
                    self.write();
                }
                self.run(now, Input::Timeout);
            }
            In::Stored(epoch, view) => self.on_stored(now, (epoch, view)),
            In::Connected(peer) => {
                self.unlinked.remove(&peer);
                self.run(now, Input::Connected(self.peer(peer)));
            }
            In::Disconnected(peer) => _ = self.unlinked.insert(peer),
        }
        self.review_standing(now);
        self.finish_step(now);
    }

    fn poll_output(&mut self) -> Option<Out> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let protocol = self.simplex.poll_timeout().filter(|_| self.standing.halt().is_none());
        let held = self.uncommitted.poll_timeout();
        let ask = self.next_question();
        [protocol, held, ask, self.resend_at, self.write].into_iter().flatten().min()
    }
}
