//! The contacts' driver: exchanges cards, stores them, and tells the network whom to dial.
//!
//! A stream `contacts/1` carries two frames. The opener sends a CBOR array of the subject and the
//! cards. The other end answers in the same way if it has accepted the opener for that subject.
//!
//! The keyspace `contacts` maps each subject to two CBOR arrays: peer ids with their contacts, and
//! the ids of the members that take part.

use std::time::Duration;

use aether_core::{
    Time,
    wire::{from_cbor, to_cbor},
};
use aether_store::{Batch, Durability, KeyspaceError, Store};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use libp2p::{Multiaddr, PeerId, StreamProtocol};
use minicbor::bytes::ByteVec;
use tokio::{sync::watch, time::timeout};

use super::{
    card::Card,
    handle::{Contacts, today},
    participants::{Contact, Participants, partners},
};
use crate::{
    driver::{Command, DriverContext, Wanted},
    overlay::proto::Subject,
    streams::{self, Audience, Stream, Traffic},
};

const STREAM: &str = "contacts/1";
const KEYSPACE: &str = "contacts";

/// Enough for the most cards with the longest addresses.
const MAX_FRAME: usize = 128 * 1024;
/// Maximum exchanges at a time that this node has begun, and that its peers have.
const MAX_EXCHANGES: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before a write is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

type Message = (u64, Vec<Card>);
type Stored = (Vec<(ByteVec, Contact)>, Vec<ByteVec>);
type Exchanges = FuturesUnordered<BoxFuture<'static, ()>>;

pub(crate) struct ContactsDriver {
    contacts: Contacts,
    common: DriverContext,
    store: Store,
    protocol: StreamProtocol,
    own: Card,
    wanted: Wanted,
    telling: Exchanges,
    answering: Exchanges,
}

impl Contacts {
    /// Loads the stored contacts. An unreadable row is skipped: its subject needs a ticket again.
    pub(crate) fn load(&self, store: &Store) -> Result<(), KeyspaceError> {
        if !self.gate.is_private() || !store.keyspaces().iter().any(|name| name == KEYSPACE) {
            return Ok(());
        }
        for row in store.keyspace(KEYSPACE)?.prefix(b"") {
            match row.ok().and_then(|(key, value)| decode(&key, &value)) {
                Some((subject, participants)) => drop(self.table().insert(subject, participants)),
                None => tracing::warn!("ignored an unreadable row of contacts"),
            }
        }
        self.tell_gate();
        Ok(())
    }

    fn find_former_members(&self) {
        let outsiders = self.gate.connected_outsiders();
        if !outsiders.is_empty() {
            self.table().values_mut().for_each(|all| all.on_outsiders(&outsiders, today()));
        }
    }

    fn tell_gate(&self) {
        let table = self.table();
        let all = table.values().flat_map(|participants| participants.contacts.keys());
        self.gate.set_contacts(all.copied().collect());
    }

    /// Takes the message of an accepted peer, and returns the answer.
    fn receive(&self, from: PeerId, own: Card, message: &[u8]) -> Option<(Vec<u8>, Subject, u64)> {
        let (subject, cards): Message = from_cbor(message).ok()?;
        let subject = Subject::from_number(subject);
        let mut table = self.table();
        let participants = table.get_mut(&subject).filter(|all| all.has_accepted(&from))?;
        participants.on_cards(from, &own.peer(), cards, today());
        self.changed.notify_one();
        Some((encode_message(subject, participants, own), subject, participants.version))
    }

    fn on_told(&self, peer: &PeerId, subject: Subject, version: u64) {
        self.table().entry(subject).and_modify(|participants| participants.on_told(peer, version));
    }
}

impl ContactsDriver {
    pub(crate) fn new(contacts: Contacts, common: DriverContext, store: &Store) -> Self {
        Self {
            protocol: streams::protocol(&common.mesh, STREAM).expect("the name is valid"),
            own: Card::sign(&common.key, (common.incarnation, 0), &[]),
            wanted: Wanted::default(),
            telling: Exchanges::new(),
            answering: Exchanges::new(),
            contacts,
            common,
            store: store.clone(),
        }
    }

    /// Runs until the network stops. `addresses` are this node's.
    pub(crate) async fn run(mut self, mut addresses: watch::Receiver<Vec<Multiaddr>>) {
        let Some(mut peers) = self.contacts.gate.watch() else { return };
        let network = self.common.network.clone();
        let accept = streams::accept(&network, self.protocol.clone(), STREAM, Audience::Anyone);
        let Ok(mut incoming) = accept.await else { return };
        let changed = self.contacts.changed.clone();
        addresses.mark_changed();
        let mut wake = None;
        loop {
            tokio::select! {
                biased;
                result = addresses.changed() => match result {
                    Ok(()) => self.on_addresses(&addresses.borrow_and_update()),
                    Err(_) => break,
                },
                Some(()) = self.telling.next() => {}
                Some(()) = self.answering.next() => {}
                () = changed.notified() => {}
                Ok(()) = peers.changed() => {}
                () = self.common.clock.sleep_until(wake) => {}
                Some(stream) = incoming.recv() => {
                    self.answer(stream);
                    continue;
                }
            }
            self.contacts.find_former_members();
            let now = self.common.clock.now();
            let retry = (!self.save()).then(|| now + RETRY_DELAY);
            wake = self.tell(now).into_iter().chain(retry).min();
            let wanted = self.wanted();
            if std::mem::replace(&mut self.wanted, wanted) != self.wanted {
                let _ = network.send(Command::Wanted(self.wanted.clone())).await;
            }
        }
        self.save();
    }

    fn on_addresses(&mut self, addresses: &[Multiaddr]) {
        let (incarnation, revision) = self.own.version;
        self.own = Card::sign(&self.common.key, (incarnation, revision + 1), addresses);
        self.contacts.table().values_mut().for_each(|participants| participants.version += 1);
    }

    /// Starts the exchanges that are due, and returns when the next one is.
    fn tell(&mut self, now: Time) -> Option<Time> {
        let contacts = self.contacts.clone();
        let mut next = Vec::new();
        for (subject, participants) in contacts.table().iter_mut() {
            if participants.handles == 0 || contacts.outside(participants).is_empty() {
                continue;
            }
            let untold = participants.untold().filter(|(peer, _)| contacts.gate.is_connected(peer));
            for (peer, at) in untold.collect::<Vec<_>>() {
                if at > now {
                    next.push(at);
                } else if self.telling.len() < MAX_EXCHANGES {
                    participants.on_telling(&peer, now);
                    self.tell_one(peer, *subject, participants);
                }
            }
        }
        next.into_iter().min()
    }

    fn tell_one(&self, peer: PeerId, subject: Subject, participants: &Participants) {
        let message = encode_message(subject, participants, self.own.clone());
        let version = participants.version;
        let contacts = self.contacts.clone();
        let own = self.own.clone();
        let network = self.common.network.clone();
        let protocol = self.protocol.clone();
        let exchange = async move {
            let way = (Traffic::Messages, Audience::Anyone);
            let stream = streams::open(&network, peer, protocol, STREAM, way).await.ok()?;
            let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
            writer.send(message.into()).await.ok()?;
            contacts.receive(peer, own, &reader.next().await.ok()??)?;
            contacts.on_told(&peer, subject, version);
            Some(())
        };
        self.telling.push(timeout(TIMEOUT, exchange).map(drop).boxed());
    }

    fn answer(&self, stream: Stream) {
        let peer = stream.peer();
        let is_known = self.contacts.table().values().any(|all| all.has_accepted(&peer));
        if !is_known || self.answering.len() >= MAX_EXCHANGES {
            return;
        }
        let contacts = self.contacts.clone();
        let own = self.own.clone();
        let exchange = async move {
            let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
            let message = reader.next().await.ok()??;
            let (answer, subject, version) = contacts.receive(peer, own, &message)?;
            writer.send(answer.into()).await.ok()?;
            // The peer closes the stream once it has read the answer.
            reader.next().await.ok()?;
            contacts.on_told(&peer, subject, version);
            Some(())
        };
        self.answering.push(timeout(TIMEOUT, exchange).map(drop).boxed());
    }

    fn wanted(&self) -> Wanted {
        let mut wanted = Wanted::default();
        let table = self.contacts.table();
        for (subject, participants) in table.iter().filter(|(_, all)| all.handles > 0) {
            let outside = self.contacts.outside(participants);
            if !outside.is_empty() {
                let peers = partners(outside, |peer| self.contacts.gate.is_connected(peer));
                wanted.peers.insert(*subject, peers);
                wanted.addresses.extend(participants.addresses());
            }
        }
        wanted
    }

    /// Queues the changed subjects for writing, and returns whether that has succeeded.
    fn save(&self) -> bool {
        let mut table = self.contacts.table();
        table.retain(|_, all| all.handles > 0 || all.is_unsaved || !all.is_empty());
        if !table.values().any(|participants| participants.is_unsaved) {
            return true;
        }
        let Ok(keyspace) = self.store.keyspace(KEYSPACE) else { return false };
        let mut batch = Batch::new();
        for (subject, participants) in table.iter().filter(|(_, all)| all.is_unsaved) {
            let key = subject.number().to_be_bytes();
            match participants.is_empty() {
                true => batch.remove(&keyspace, key),
                false => batch.put(&keyspace, key, &encode(participants)),
            };
        }
        let is_queued = self.store.try_commit(batch, Durability::Synced).is_ok();
        table.values_mut().for_each(|participants| participants.is_unsaved &= !is_queued);
        drop(table);
        self.contacts.tell_gate();
        is_queued
    }
}

fn encode_message(subject: Subject, participants: &Participants, own: Card) -> Vec<u8> {
    let cards = std::iter::once(own).chain(participants.cards().cloned()).collect();
    to_cbor::<Message>(&(subject.number(), cards))
}

fn encode(participants: &Participants) -> Vec<u8> {
    let contacts = participants.contacts.iter();
    let contacts = contacts.map(|(peer, contact)| (peer.to_bytes().into(), contact.clone()));
    let members = participants.members.iter().map(|peer| peer.to_bytes().into());
    to_cbor::<Stored>(&(contacts.collect(), members.collect()))
}

fn decode(key: &[u8], value: &[u8]) -> Option<(Subject, Participants)> {
    let subject = Subject::from_number(u64::from_be_bytes(key.try_into().ok()?));
    let (contacts, members) = from_cbor::<Stored>(value).ok()?;
    let mut participants = Participants::default();
    for (peer, contact) in contacts {
        participants.contacts.insert(PeerId::from_bytes(&peer).ok()?, contact);
    }
    for peer in members {
        participants.members.push_back(PeerId::from_bytes(&peer).ok()?);
    }
    Some((subject, participants))
}
