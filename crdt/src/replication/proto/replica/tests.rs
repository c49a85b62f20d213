//! Scripted tests for each rule of the [module](super): a replica whose disk is synced manually,
//! and peers that send scripted messages.

mod asking;
mod authority;
mod chains;
mod clocks;
mod convergence;
mod coverage;
mod crossing;
mod discarding;
mod expulsion;
mod flow_control;
mod forks;
mod import;
mod ingest;
mod lifetime;
mod limits;
mod members;
mod messages;
mod pair;
mod progress;
mod readers;
mod rewriting;
mod writing;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::Arc,
};

use aether_core::{Hash, Protocol as _};
use minicbor::bytes::{ByteArray, ByteVec};
use rand_chacha::{ChaCha12Rng, rand_core::SeedableRng as _};

use super::*;
use crate::{
    log::proto::{
        entry::{Authority, Collection, Draft, Entry, Header, Kind, Place, Run, SpaceRuleError},
        id::{Position, SpaceId},
        map::{Action, Change, Edit, Op},
        rows::Changes as Written,
        time::Hybrid,
    },
    replication::proto::sync::{Message, Notice, Row, VERSION, digest, read_rows, write_rows},
};

type Memory = BTreeMap<Vec<u8>, Vec<u8>>;

const WALL: Wall = Wall::from_millis(1_800_000_000_000);
const NOW: Time = Time::ZERO;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn peer(seed: u8) -> PublicKey {
    key(seed).public()
}

fn genesis() -> Genesis {
    Genesis::new(Mode::Open, [7; 16], "guests", [peer(200)]).unwrap()
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A replica and its unsynced changes.
#[derive(Clone)]
struct Node {
    replica: Replica<Memory>,
    unsynced: VecDeque<(u64, Written)>,
    /// The last local entry, as the driver would record it at shutdown.
    own: Option<EntryId>,
}

impl Node {
    /// A new replica with key 100.
    fn new() -> Self {
        Self::open(100, Config::default(), Memory::new(), None)
    }

    fn open(seed: u8, config: Config, disk: Memory, own: Option<EntryId>) -> Self {
        let keys = key(seed).into();
        let opened = Replica::open(config, genesis(), keys, [seed; 32], disk, own);
        let mut node = Self { replica: opened.unwrap(), unsynced: VecDeque::new(), own };
        assert_eq!(node.handle(NOW, Input::Wall(WALL)), []);
        node
    }

    /// Returns an input's outputs, except changes, which wait for the next [`sync`](Self::sync).
    fn handle(&mut self, now: Time, input: Input) -> Vec<Output> {
        self.replica.handle(now, input);
        let mut outputs = Vec::new();
        while let Some(output) = self.replica.poll_output() {
            match output {
                Output::Persist { generation, changes, own } => {
                    self.unsynced.push_back((generation, Arc::unwrap_or_clone(changes)));
                    self.own = own.last().copied().or(self.own);
                }
                output => outputs.push(output),
            }
        }
        outputs
    }

    /// Syncs all changes.
    fn sync(&mut self, now: Time) -> Vec<Output> {
        self.sync_some(now, self.unsynced.len())
    }

    /// Syncs `count` generations.
    fn sync_some(&mut self, now: Time, count: usize) -> Vec<Output> {
        let some: Vec<_> = self.unsynced.drain(..count).collect();
        let Some((generation, _)) = some.last() else { return Vec::new() };
        let generation = *generation;
        for (row, value) in some.into_iter().flat_map(|(_, changes)| changes) {
            let disk = self.replica.base_mut();
            match value {
                Some(value) => disk.insert(row, value),
                None => disk.remove(&row),
            };
        }
        self.handle(now, Input::Persisted { generation })
    }

    fn say(&mut self, now: Time, from: u8, message: &Message) -> Vec<Output> {
        self.handle(now, Input::Message { from: peer(from), bytes: message.encode() })
    }

    /// Takes the notices that wait, with their recipients.
    fn notices(&mut self) -> Vec<(PublicKey, Notice)> {
        let all = std::iter::from_fn(|| self.replica.poll_notice());
        all.map(|(to, bytes)| (to, Notice::decode(&bytes).unwrap().unwrap())).collect()
    }

    /// Returns an empty row for each feed.
    fn empty_rows(&self) -> Vec<Row> {
        self.replica.rows().keys().map(|feed| Row::empty(*feed)).collect()
    }

    /// Has a peer ask for all feeds from their start.
    fn request_all(&mut self, now: Time, from: u8) -> Vec<Output> {
        let rows = write_rows(&self.empty_rows()).into();
        let bytes = Notice::Want { rows, last: true, mark: 0 }.encode();
        self.handle(now, Input::Message { from: peer(from), bytes })
    }

    /// Starts a session with a peer that reports the same state.
    fn connect(&mut self, now: Time, with: u8) {
        assert_eq!(self.handle(now, Input::Connected { peer: peer(with), opens: false }), []);
        let hello = hello(true, self.replica.digest());
        assert!(matches!(sent(&self.say(now, with, &hello))[..], [Message::Hello { .. }]));
    }

    /// Starts a session with a peer that reports an empty state, and asks for everything.
    fn connect_empty(&mut self, now: Time, with: u8) -> Vec<Output> {
        self.handle(now, Input::Connected { peer: peer(with), opens: false });
        self.say(now, with, &hello(true, digest(&[])));
        let outputs = self.say(now, with, &rows(true, &self.empty_rows()));
        assert_eq!(entries(&outputs), [], "entries wait for a request");
        self.request_all(now, with)
    }

    fn write(&mut self, now: Time, token: u64) -> Vec<Output> {
        self.write_bytes(now, token, 8)
    }

    fn write_bytes(&mut self, now: Time, token: u64, bytes: usize) -> Vec<Output> {
        let mut draft = Draft::new();
        draft.op(Collection::new(Kind::Document, "notes"), vec![9; bytes]).unwrap();
        self.handle(now, Input::Write { token, draft, cites: Vec::new() })
    }

    fn last(&self) -> Position {
        self.replica.store().last()
    }

    fn holds(&self, entry: &Entry) -> bool {
        let Ok(position) = self.replica.store().position(&entry.header().id());
        position.is_some()
    }

    /// Advances time without other input, and returns the messages sent.
    fn advance(&mut self, until: Time) -> Vec<(Time, Message)> {
        let mut all = Vec::new();
        while let Some(at) = self.replica.poll_timeout().filter(|at| *at <= until) {
            let outputs = self.handle(at, Input::Timeout);
            all.extend(sent(&outputs).into_iter().map(|message| (at, message)));
        }
        all
    }
}

fn hello(asks: bool, digest: Hash) -> Message {
    let digest = ByteArray::from(*digest.as_bytes());
    Message::Hello { version: VERSION, asks, digest, feeds: 1 }
}

fn rows(differing: bool, rows: &[Row]) -> Message {
    Message::Rows { differing, last: true, rows: write_rows(rows).into() }
}

fn ack(upto: u64, not: &[u64]) -> Message {
    Message::Ack { upto, not: not.to_vec() }
}

fn offer(n: u64, entry: &Entry) -> Message {
    let header = ByteVec::from(entry.header().encode());
    Message::Entry { n, header, payload: entry.payload().as_bytes().to_vec().into() }
}

/// The messages among outputs.
fn sent(outputs: &[Output]) -> Vec<Message> {
    let message = |output: &Output| match output {
        Output::Send { message, .. } => Some(message.clone()),
        _ => None,
    };
    outputs.iter().filter_map(message).collect()
}

/// The sequence numbers and ids of the entries sent.
fn entries(outputs: &[Output]) -> Vec<(u64, EntryId)> {
    let entry = |message| match message {
        Message::Entry { n, header, .. } => Some((n, Header::decode(&header).unwrap().id())),
        _ => None,
    };
    sent(outputs).into_iter().filter_map(entry).collect()
}

fn closed(seed: u8, fault: Fault) -> Vec<Output> {
    vec![Output::Close { peer: peer(seed), fault: Some(fault) }]
}

fn feed(author: u8) -> FeedId {
    FeedId { author: peer(author), incarnation: 1 }
}

/// A draft that puts a value, which distinguishes it from its siblings.
fn draft(salt: u64) -> Draft {
    let mut draft = Draft::new();
    let op = Op::new(*b"k", [], Change::Put(salt.to_be_bytes().to_vec())).unwrap();
    draft.op(Collection::new(Kind::Map, "all"), op.encode()).unwrap();
    draft
}

fn sign(author: u8, parent: Option<&Entry>, draft: Draft, wall: Wall) -> Entry {
    let place = match parent {
        Some(parent) => Place::after(parent.header(), Authority::Genesis).unwrap(),
        None => Place::first(genesis().space_id(), feed(author), Authority::Genesis),
    };
    draft.sign(&key(author), place, wall).unwrap()
}

fn entry(author: u8, parent: Option<&Entry>, salt: u64) -> Entry {
    sign(author, parent, draft(salt), WALL)
}

/// Sibling entries, ascending by hash.
fn siblings(author: u8, parent: Option<&Entry>, count: u64) -> Vec<Entry> {
    let mut all: Vec<Entry> = (0..count).map(|salt| entry(author, parent, salt)).collect();
    all.sort_by_key(|entry| entry.header().hash());
    all
}

/// A row with these tips.
fn row(feed: FeedId, tips: &[(u64, Hash)]) -> Row {
    let mut bytes = write_rows(&[Row::empty(feed)]);
    *bytes.last_mut().unwrap() = u8::try_from(tips.len()).unwrap();
    for (number, hash) in tips {
        bytes.extend(number.to_be_bytes());
        bytes.extend(hash.as_bytes());
    }
    read_rows(&bytes).unwrap().unwrap().remove(0)
}
