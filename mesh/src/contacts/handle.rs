//! The handle by which a layer shares a subject, and the table that all such handles write to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use libp2p::{Multiaddr, PeerId};
use tokio::sync::{Notify, mpsc};

use super::participants::Participants;
use crate::{
    common::{clock::Clock, handle::Closed},
    discovery::split_peer,
    driver::Command,
    gate::Gate,
    overlay::proto::Subject,
};

pub(super) type Table = BTreeMap<Subject, Participants>;

pub(super) fn today() -> u64 {
    Clock::wall_millis() / 86_400_000
}

/// The participants in all subjects. It stays empty unless the mesh is private.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts {
    pub(super) gate: Gate,
    table: Arc<Mutex<Table>>,
    /// Wakes the driver.
    pub(super) changed: Arc<Notify>,
}

impl Contacts {
    pub(crate) fn new(gate: Gate) -> Self {
        Self { gate, ..Self::default() }
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes a subject's participants. `change` returns whether the driver has work.
    fn change(&self, subject: Subject, change: impl FnOnce(&mut Participants) -> bool) {
        if self.gate.is_private() && change(self.table().entry(subject).or_default()) {
            self.changed.notify_one();
        }
    }

    pub(crate) fn share(&self, subject: Subject, network: mpsc::Sender<Command>) -> Share {
        self.change(subject, |participants| {
            participants.handles += 1;
            !participants.contacts.is_empty()
        });
        Share(Arc::new(Open { contacts: self.clone(), subject, network }))
    }

    /// Returns the names of the pins whose blobs an outsider may fetch.
    pub(crate) fn pins_for(&self, peer: &PeerId) -> Vec<String> {
        let table = self.table();
        let accepted = table.values().filter(|participants| participants.has_accepted(peer));
        accepted.flat_map(|participants| participants.pins.iter().cloned()).collect()
    }

    /// Returns the participants that the roster won't find.
    pub(super) fn outside(&self, participants: &Participants) -> Vec<PeerId> {
        participants.contacts.keys().copied().filter(|peer| self.gate.lacks_secret(peer)).collect()
    }
}

/// One thing that a private mesh may share with outsiders, such as a space or a ledger.
///
/// While a handle lives, the node stays connected to up to 16 of the outsiders that take part, and
/// finds them again after a restart or a move. It remembers up to 64 participants. All handles of
/// one subject have one state. An open or a closed mesh has no outsiders, and a share does nothing
/// there but dial.
#[derive(Clone)]
pub struct Share(Arc<Open>);

struct Open {
    contacts: Contacts,
    subject: Subject,
    network: mpsc::Sender<Command>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.contacts.change(self.subject, |participants| {
            participants.handles -= 1;
            if participants.handles == 0 {
                participants.pins.clear();
            }
            participants.handles == 0
        });
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Share({:?})", self.0.subject)
    }
}

impl Share {
    fn change(&self, change: impl FnOnce(&mut Participants, &Gate) -> bool) {
        let contacts = &self.0.contacts;
        contacts.change(self.0.subject, |participants| change(participants, &contacts.gate));
    }

    /// Dials the seeds of a ticket, and remembers their peers as participants to look for.
    pub async fn dial(&self, seeds: Vec<Multiaddr>) -> Result<(), Closed> {
        let mut by_peer = BTreeMap::<PeerId, Vec<Multiaddr>>::new();
        for (address, peer) in seeds.iter().cloned().map(split_peer) {
            if let Some(peer) = peer {
                by_peer.entry(peer).or_default().push(address);
            }
        }
        self.change(|participants, gate| {
            for (peer, addresses) in by_peer.iter().filter(|(peer, _)| gate.lacks_secret(peer)) {
                participants.add_seeds(*peer, addresses, today());
            }
            participants.is_unsaved
        });
        self.0.network.send(Command::Dial { addresses: seeds }).await.map_err(|_| Closed)
    }

    /// Records that a member or an outsider has proved its right to the subject. Call it at both
    /// ends of each link. The peer then learns the participants' addresses, and may fetch the
    /// [offered](Self::offer) blobs.
    pub fn accept(&self, peer: PeerId) {
        self.change(|participants, gate| {
            participants.trim(|peer| gate.is_connected(peer));
            participants.accept(peer, gate.lacks_secret(&peer), today())
        });
    }

    /// Records that a peer has lost its right.
    pub fn remove(&self, peer: PeerId) {
        self.change(|participants, _| {
            participants.remove(&peer);
            participants.is_unsaved
        });
    }

    /// Deletes all contacts, because this node has left the subject.
    pub fn forget(&self) {
        self.change(|participants, _| {
            participants.clear();
            participants.is_unsaved
        });
    }

    /// Lets the accepted outsiders fetch the blobs that pins of this name hold, with the files of
    /// pinned collections, while a handle lives.
    pub fn offer(&self, pin: &str) {
        self.change(|participants, _| {
            participants.pins.insert(pin.to_owned());
            false
        });
    }

    /// Returns the known participants, also those that are only heard of or aren't connected. It is
    /// empty if only members take part.
    pub fn peers(&self) -> Vec<PeerId> {
        let contacts = &self.0.contacts;
        let table = contacts.table();
        let shared = table.get(&self.0.subject).filter(|all| !contacts.outside(all).is_empty());
        let Some(participants) = shared else { return Vec::new() };
        let is_further = |peer: &&PeerId| {
            !participants.contacts.contains_key(peer) && contacts.gate.is_connected(peer)
        };
        let further = participants.accepted().filter(is_further);
        participants.contacts.keys().chain(further).copied().collect()
    }

    /// Returns the likeliest address of a participant, for a ticket.
    pub fn address(&self, peer: &PeerId) -> Option<Multiaddr> {
        let table = self.0.contacts.table();
        let own = table.get(&self.0.subject)?.addresses().filter(|(other, _)| other == peer);
        own.last().map(|(_, address)| address)
    }

    /// Returns the addresses that a participant has signed, and those that a ticket gave for it.
    pub fn addresses_of(&self, peer: &PeerId) -> Vec<Multiaddr> {
        let table = self.0.contacts.table();
        let all = table.get(&self.0.subject).into_iter().flat_map(Participants::addresses);
        let own = all.filter(|(owner, _)| owner == peer).map(|(_, address)| address);
        let own: BTreeSet<Multiaddr> = own.collect();
        own.into_iter().collect()
    }

    /// Returns those of the [participants](Self::peers) that are connected.
    pub fn connected(&self) -> Vec<PeerId> {
        self.peers().into_iter().filter(|peer| self.0.contacts.gate.is_connected(peer)).collect()
    }
}
