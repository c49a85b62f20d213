//! A simulated host: a replica and its disk, connected as in the real driver. It also checks that
//! messages refer only to synced data.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use super::workload::log;
use aether_core::{Protocol, PublicKey, Time, wire::Reader};
use aether_crdt::proto::{
    access::FeedStatus,
    compact,
    entry::{Draft, Header, Run},
    feed::Evidence,
    id::{EntryId, FeedId},
    map::{Edit, Feeds as _},
    replica::{self, Change, Fault, Replica, Warning, WriteError},
    rows::Changes,
    store::FeedRecord,
    sync::{Message, read_rows},
    time::Wall,
};

/// The disk key under which the tip of the local feed is saved. No row starts with this byte.
pub(crate) const OWN: [u8; 1] = [255];
/// The disk key under which the tip of the owner's feed is saved.
pub(crate) const OWNER: [u8; 1] = [254];

pub(crate) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug)]
pub(crate) enum Input {
    Up(PublicKey),
    Down(PublicKey),
    Packet {
        from: PublicKey,
        packet: Packet,
    },
    Write {
        draft: Draft,
        cites: Vec<FeedId>,
    },
    Edit(Vec<Edit>),
    Change(PublicKey, Change),
    /// Discards the payloads of overwritten entries or, given a seed, of arbitrary entries.
    Discard(Option<u64>),
    Compare(PublicKey),
    /// Sets the wall clock.
    Clock(Wall),
    Persisted(u64),
    Timeout,
}

/// A packet of a numbered stream: a message, or the stream's start or end.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) stream: u64,
    pub(crate) what: PacketBody,
}

#[derive(Clone, Debug)]
pub(crate) enum PacketBody {
    Begin,
    End,
    Message(Vec<u8>),
}

impl Packet {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (kind, rest) = match &self.what {
            PacketBody::Begin => (0, &[][..]),
            PacketBody::End => (1, &[][..]),
            PacketBody::Message(bytes) => (2, &bytes[..]),
        };
        [&self.stream.to_be_bytes()[..], &[kind], rest].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let (stream, kind) = (reader.u64().ok()?, reader.u8().ok()?);
        let what = match kind {
            0 => PacketBody::Begin,
            1 => PacketBody::End,
            _ => PacketBody::Message(reader.rest().to_vec()),
        };
        Some(Self { stream, what })
    }
}

#[derive(Debug)]
pub(crate) enum Output {
    Send {
        to: PublicKey,
        packet: Packet,
    },
    Persist {
        generation: u64,
        changes: Changes,
        own: Vec<EntryId>,
    },
    /// The written entry, and the keys that it added to the `log` set.
    Written(Option<EntryId>, Vec<Vec<u8>>),
    Refused(WriteError),
    Forked(FeedId, Evidence),
    Outrun,
    Warned(Warning),
    Faulted(PublicKey, Fault),
    /// The replica sent a message that misstates what it has stored.
    Violated(String),
    Sometimes(&'static str),
}

/// A stream to a peer.
#[derive(Debug, Default)]
struct Stream {
    number: u64,
    is_open: bool,
    /// Entries that the peer sent and that weren't acknowledged.
    offered: BTreeMap<u64, EntryId>,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) replica: Replica<Rows>,
    key: PublicKey,
    streams: BTreeMap<PublicKey, Stream>,
    writing: BTreeMap<u64, Changes>,
    tokens: u64,
    /// The keys that each pending write adds to the `log` set.
    adding: BTreeMap<u64, Vec<Vec<u8>>>,
    outputs: VecDeque<Output>,
}

impl Host {
    pub(crate) fn new(mut replica: Replica<Rows>, key: PublicKey, now: Time, wall: Wall) -> Self {
        replica.handle(now, replica::Input::Wall(wall));
        Self {
            replica,
            key,
            streams: BTreeMap::new(),
            writing: BTreeMap::new(),
            tokens: 0,
            adding: BTreeMap::new(),
            outputs: VecDeque::new(),
        }
    }

    fn opens(&self, peer: PublicKey) -> bool {
        self.key < peer
    }

    fn feed(&mut self, now: Time, input: replica::Input) {
        self.replica.handle(now, input);
        while let Some(output) = self.replica.poll_output() {
            self.act(now, output);
        }
        while let Some((to, notice)) = self.replica.poll_notice() {
            let Some(stream) = self.streams.get(&to) else { continue };
            let packet = Packet { stream: stream.number, what: PacketBody::Message(notice) };
            self.outputs.push_back(Output::Send { to, packet });
        }
    }

    /// Opens a stream to a peer, if this side is the one that dials.
    fn open(&mut self, now: Time, peer: PublicKey) {
        let opens = self.opens(peer);
        let stream = self.streams.entry(peer).or_default();
        if opens {
            // Derive stream numbers from the clock, so that they stay unique even if a partition's
            // replica is dropped and reopened.
            stream.number = now.as_micros().max(stream.number + 1);
            (stream.is_open, stream.offered) = (true, BTreeMap::new());
            let packet = Packet { stream: stream.number, what: PacketBody::Begin };
            self.outputs.push_back(Output::Send { to: peer, packet });
            self.feed(now, replica::Input::Connected { peer, opens });
        }
    }

    fn packet(&mut self, now: Time, from: PublicKey, Packet { stream: number, what }: Packet) {
        let opens = self.opens(from);
        let Some(stream) = self.streams.get_mut(&from) else { return };
        let is_current = stream.is_open && stream.number == number;
        match what {
            PacketBody::Begin if !opens => {
                *stream = Stream { number, is_open: true, offered: BTreeMap::new() };
                self.feed(now, replica::Input::Disconnected { peer: from });
                self.feed(now, replica::Input::Connected { peer: from, opens });
            }
            PacketBody::End if is_current => {
                stream.is_open = false;
                self.feed(now, replica::Input::Disconnected { peer: from });
                self.open(now, from);
            }
            PacketBody::Message(bytes) if is_current => {
                if let Ok(Some(Message::Entry { n, header, .. })) = Message::decode(&bytes)
                    && let Ok(header) = Header::decode(&header)
                {
                    stream.offered.insert(n, header.id());
                }
                self.feed(now, replica::Input::Message { from, bytes });
            }
            _ => {}
        }
    }

    fn act(&mut self, now: Time, output: replica::Output) {
        match output {
            replica::Output::Send { to, message } => {
                self.check(to, &message);
                let Some(stream) = self.streams.get(&to) else { return };
                let packet =
                    Packet { stream: stream.number, what: PacketBody::Message(message.encode()) };
                self.outputs.push_back(Output::Send { to, packet });
            }
            replica::Output::Persist { generation, changes, own } => {
                let changes = Arc::unwrap_or_clone(changes);
                self.writing.insert(generation, changes.clone());
                self.outputs.push_back(Output::Persist { generation, changes, own });
            }
            replica::Output::Written { token, id } => {
                let keys = self.adding.remove(&token).unwrap_or_default();
                self.outputs.push_back(Output::Written(id, keys));
            }
            replica::Output::Refused { token, why } => {
                self.adding.remove(&token);
                self.outputs.push_back(Output::Refused(why));
            }
            replica::Output::Forked { feed, evidence } => {
                self.outputs.push_back(Output::Forked(feed, evidence));
            }
            replica::Output::Offered { .. } => self.violated("nothing was offered".to_owned()),
            replica::Output::Outrun { .. } => self.outputs.push_back(Output::Outrun),
            replica::Output::Warned(warning) => self.outputs.push_back(Output::Warned(warning)),
            replica::Output::Rebuilt => {
                self.outputs.push_back(Output::Sometimes("collections rebuilt"));
            }
            replica::Output::Dropped => {
                self.outputs.push_back(Output::Sometimes("discarded payloads dropped"));
            }
            replica::Output::Held { id, .. } => {
                if !self.is_synced(&id) && !self.may_evict(&id.feed) {
                    self.violated(format!("{id:?} is said to be held"));
                }
            }
            replica::Output::Unreadable { error } => {
                self.violated(format!("memory can't be read: {error}"));
            }
            replica::Output::Close { peer, fault } => {
                let stream = self.streams.entry(peer).or_default();
                stream.is_open = false;
                let packet = Packet { stream: stream.number, what: PacketBody::End };
                self.outputs.push_back(Output::Send { to: peer, packet });
                match fault {
                    Some(fault) => self.outputs.push_back(Output::Faulted(peer, fault)),
                    None => {
                        self.outputs.push_back(Output::Sometimes("session ended in peace"));
                        self.open(now, peer);
                    }
                }
            }
        }
    }

    fn violated(&mut self, what: String) {
        self.outputs.push_back(Output::Violated(what));
    }

    /// Whether synced entries of a feed may be evicted, because the feed is forked or revoked.
    fn may_evict(&self, feed: &FeedId) -> bool {
        let store = self.replica.store();
        let stands = |known: &FeedRecord| {
            self.replica.access().standing(*feed, known.authority()) == FeedStatus::Open
        };
        store.evidence(feed).is_some() || !store.known(feed).is_some_and(stands)
    }

    /// Whether an entry is durable on the disk.
    fn is_synced(&mut self, id: &EntryId) -> bool {
        let Some(local) = self.replica.store().catalog().local(&id.feed) else { return false };
        let name = [&local.to_be_bytes()[..], &id.number.to_be_bytes(), id.hash.as_bytes()];
        let row = [&[3][..], &name.concat()].concat();
        self.replica.base_mut().contains_key(&row)
    }

    /// Checks that a message refers only to synced data. Skips entries that may have been evicted.
    fn check(&mut self, to: PublicKey, message: &Message) {
        match message {
            Message::Rows { rows, .. } => {
                let rows = read_rows(rows).ok().flatten().expect("honest rows are in order");
                for row in rows {
                    for tip in row.tips() {
                        let id = EntryId { feed: row.feed(), number: tip.number, hash: tip.hash };
                        if !self.is_synced(&id) && !self.may_evict(&id.feed) {
                            self.violated(format!("a row says {id:?}"));
                        }
                    }
                }
            }
            Message::Entry { header, .. } => {
                let id = Header::decode(header).expect("honest headers are read").id();
                // A revoked entry that is handed over for a repair is in a row of its own.
                let proof = [&[30, 1][..], id.hash.as_bytes()].concat();
                if !self.is_synced(&id) && !self.replica.base_mut().contains_key(&proof) {
                    self.violated(format!("{id:?} is sent"));
                }
            }
            Message::Ack { upto, not } => {
                let Some(stream) = self.streams.get_mut(&to) else { return };
                let rest = stream.offered.split_off(&(upto + 1));
                let acked = std::mem::replace(&mut stream.offered, rest);
                for (n, id) in acked {
                    if !not.contains(&n) && !self.may_evict(&id.feed) && !self.is_synced(&id) {
                        self.violated(format!("{id:?} is acknowledged"));
                    }
                }
                if !not.is_empty() {
                    self.outputs.push_back(Output::Sometimes("entry refused"));
                }
            }
            Message::Evidence { .. } => {
                self.outputs.push_back(Output::Sometimes("evidence sent"));
            }
            Message::Ask { .. } => {
                self.outputs.push_back(Output::Sometimes("chain asked for"));
            }
            Message::Credential { .. } => {
                self.outputs.push_back(Output::Sometimes("credential shown"));
            }
            Message::Hello { .. } | Message::Early { .. } => {}
        }
    }
}

impl Protocol for Host {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        match input {
            Input::Up(peer) => {
                self.streams.entry(peer).or_default();
                self.open(now, peer);
            }
            Input::Down(peer) => {
                if let Some(stream) = self.streams.get_mut(&peer) {
                    stream.is_open = false;
                }
                self.feed(now, replica::Input::Disconnected { peer });
            }
            Input::Packet { from, packet } => self.packet(now, from, packet),
            Input::Write { draft, cites } => {
                self.tokens += 1;
                let token = self.tokens;
                self.feed(now, replica::Input::Write { token, draft, cites });
            }
            Input::Edit(edits) => {
                self.tokens += 1;
                let token = self.tokens;
                let added = edits.iter().filter(|edit| *edit.collection() == log());
                self.adding.insert(token, added.map(|edit| edit.key().to_vec()).collect());
                self.feed(now, replica::Input::Edit { token, edits });
            }
            Input::Change(member, change) => {
                self.tokens += 1;
                let token = self.tokens;
                self.feed(now, replica::Input::Change { token, member, change });
            }
            Input::Discard(lie) => {
                self.tokens += 1;
                let token = self.tokens;
                let store = self.replica.store();
                let runs = match lie {
                    Some(salt) => arbitrary_runs(store.catalog().feeds(), salt),
                    None => {
                        let Ok(found) = compact::find(store, |_, _| {});
                        found.runs
                    }
                };
                self.feed(now, replica::Input::Discard { token, runs });
            }
            Input::Clock(wall) => self.feed(now, replica::Input::Wall(wall)),
            Input::Persisted(generation) => {
                let rest = self.writing.split_off(&(generation + 1));
                for changes in std::mem::replace(&mut self.writing, rest).into_values() {
                    for (key, value) in changes {
                        match value {
                            Some(value) => self.replica.base_mut().insert(key, value),
                            None => self.replica.base_mut().remove(&key),
                        };
                    }
                }
                self.feed(now, replica::Input::Persisted { generation });
            }
            Input::Compare(peer) => self.feed(now, replica::Input::Compare { peer }),
            Input::Timeout => self.feed(now, replica::Input::Timeout),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.replica.poll_timeout()
    }
}

/// Picks arbitrary ranges of entries in some feeds, regardless of their content.
fn arbitrary_runs(feeds: &[FeedRecord], salt: u64) -> BTreeMap<FeedId, Vec<Run>> {
    let some = feeds.iter().skip(usize::try_from(salt % 3).unwrap_or(0)).step_by(3);
    let runs = some.filter_map(|known| {
        let top = known.feed().tips().into_iter().map(|tip| tip.number).max()?;
        let first = 1 + salt % top;
        let last = first + (salt / 7) % (top + 1 - first);
        Some((known.id(), vec![Run { first, last }]))
    });
    runs.collect()
}
