//! The gate of a private mesh, which tells members from outsiders.
//!
//! 1. Each connection starts with a [proof]. The peer is a member if both ends know one secret, or
//!    if this node has kept its key from a release without secrets. Else it is an outsider.
//! 2. All connections of a peer have one standing. A connection that contradicts the others is
//!    refused, and the others are closed, so that the next one decides.
//! 3. When the terms change, the connections end that no remaining secret vouches for.
//! 4. Outsiders get half of the connections, and those that share nothing here a quarter.

mod proof;
mod secret;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroUsize,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use libp2p::{PeerId, swarm::ConnectionId};
use lru::LruCache;
use tokio::sync::watch;

pub(crate) use self::{proof::exchange_proofs, secret::Secret};

/// Maximum results of proofs that are remembered. One is needed only until the swarm has the
/// connection, so this exceeds the pending connections.
const MAX_RESULTS: NonZeroUsize = NonZeroUsize::new(1024).expect("the constant is not zero");

/// Who is a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) secret: Secret,
    /// The secret before a change, until the mesh is closed.
    pub(crate) previous: Option<Secret>,
    /// The peers that are members without a secret.
    pub(crate) kept: BTreeSet<PeerId>,
    /// Whether all peers are. Such a node still proves its secret to the others.
    pub(crate) is_open: bool,
}

impl Terms {
    fn secrets(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.secret).chain(&self.previous)
    }

    fn keeps(&self, peer: &PeerId) -> bool {
        self.is_open || self.kept.contains(peer)
    }
}

/// The result of a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Standing {
    Proved(Secret),
    Kept,
    Outsider,
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denied {
    #[error("the mesh's secret has changed since the connection's proof")]
    Outdated,
    #[error("too many connections of nodes outside the private mesh")]
    Full,
}

#[derive(Debug)]
struct Connected {
    standing: Standing,
    connections: BTreeSet<ConnectionId>,
    /// Whether the connections are to be closed.
    is_outdated: bool,
}

#[derive(Debug)]
struct State {
    terms: Terms,
    /// Counts the changes of the terms.
    generation: u64,
    results: LruCache<PeerId, Standing>,
    connected: BTreeMap<PeerId, Connected>,
    /// The roster.
    listed: BTreeSet<PeerId>,
    /// The peers with which this node shares something.
    contacts: BTreeSet<PeerId>,
    /// The kept peers that have proved the secret since this node started.
    proved: BTreeSet<PeerId>,
}

#[derive(Debug)]
struct Inner {
    local: PeerId,
    max_outsiders: usize,
    max_strangers: usize,
    state: Mutex<State>,
    /// Signals that a peer has come or gone.
    changed: watch::Sender<()>,
}

/// A node's gate. The default one, of a mesh without a secret, takes every peer for a member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate(Option<Arc<Inner>>);

impl Gate {
    /// Creates a gate. A relay for any mesh gives all its outsiders' connections to anybody.
    pub(crate) fn new(
        local: PeerId,
        terms: Terms,
        max_connections: usize,
        serves_anybody: bool,
    ) -> Self {
        let state = State {
            terms,
            generation: 0,
            results: LruCache::new(MAX_RESULTS),
            connected: BTreeMap::new(),
            listed: BTreeSet::new(),
            contacts: BTreeSet::new(),
            proved: BTreeSet::new(),
        };
        Self(Some(Arc::new(Inner {
            local,
            max_outsiders: max_connections.div_ceil(2),
            max_strangers: max_connections.div_ceil(if serves_anybody { 2 } else { 4 }),
            state: Mutex::new(state),
            changed: watch::Sender::new(()),
        })))
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.0.as_ref()?.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn signal(&self) {
        if let Some(inner) = &self.0 {
            inner.changed.send_replace(());
        }
    }

    /// Watches for peers that connect, disconnect, enter the roster or leave it.
    pub(crate) fn watch(&self) -> Option<watch::Receiver<()>> {
        Some(self.0.as_ref()?.changed.subscribe())
    }

    pub(crate) fn terms(&self) -> Option<Terms> {
        Some(self.state()?.terms.clone())
    }

    pub(crate) fn generation(&self) -> u64 {
        self.state().map_or(0, |state| state.generation)
    }

    pub(crate) fn is_private(&self) -> bool {
        self.state().is_some_and(|state| !state.terms.is_open)
    }

    /// Replaces the terms, and returns whether they differ.
    pub(crate) fn set_terms(&self, terms: Terms) -> bool {
        let Some(mut state) = self.state().filter(|state| state.terms != terms) else {
            return false;
        };
        for peer in state.connected.values_mut() {
            peer.is_outdated |= match &peer.standing {
                Standing::Proved(proved) => terms.secrets().all(|secret| secret != proved),
                Standing::Kept | Standing::Outsider => true,
            };
        }
        if state.terms.secret != terms.secret {
            state.proved.clear();
        }
        state.terms = terms;
        state.generation += 1;
        state.results.clear();
        true
    }

    /// Returns the peers to disconnect.
    pub(crate) fn outdated(&self) -> Vec<PeerId> {
        let Some(state) = self.state() else { return Vec::new() };
        let outdated = state.connected.iter().filter(|(_, connected)| connected.is_outdated);
        outdated.map(|(peer, _)| *peer).collect()
    }

    /// Returns the kept peers that haven't proved the current secret.
    pub(crate) fn unproved(&self) -> Vec<PeerId> {
        let Some(state) = self.state() else { return Vec::new() };
        let unproved = state.terms.kept.difference(&state.proved).copied();
        unproved.filter(|peer| self.0.as_ref().is_some_and(|inner| inner.local != *peer)).collect()
    }

    /// Returns the connected members that have proved only the previous secret.
    pub(crate) fn behind(&self) -> Vec<PeerId> {
        let Some(state) = self.state() else { return Vec::new() };
        let previous = state.terms.previous.clone().map(Standing::Proved);
        let is_behind = |(_, peer): &(_, &Connected)| Some(&peer.standing) == previous.as_ref();
        state.connected.iter().filter(is_behind).map(|(peer, _)| *peer).collect()
    }

    /// Records the result of a proof that began in the given generation of the terms.
    fn on_proof(&self, peer: PeerId, standing: Standing, generation: u64) {
        if let Some(mut state) = self.state().filter(|state| state.generation == generation) {
            state.results.put(peer, standing);
        }
    }

    /// Admits a connection whose proof has ended, as a member's or as an outsider's.
    pub(crate) fn enter(&self, peer: PeerId, connection: ConnectionId) -> Result<(), Denied> {
        let (Some(inner), Some(mut state)) = (&self.0, self.state()) else { return Ok(()) };
        let standing = state.results.get(&peer).cloned().ok_or(Denied::Outdated)?;
        let is_outsider = standing == Standing::Outsider;
        if let Some(known) = state.connected.get_mut(&peer) {
            known.is_outdated |= (known.standing == Standing::Outsider) != is_outsider;
            if known.is_outdated {
                return Err(Denied::Outdated);
            }
        }
        if is_outsider && !state.has_room_for(&peer, inner) {
            return Err(Denied::Full);
        }
        let has_proved = standing == Standing::Proved(state.terms.secret.clone());
        if has_proved && state.terms.kept.contains(&peer) {
            state.proved.insert(peer);
        }
        let earlier = state.connected.remove(&peer).into_iter().flat_map(|known| known.connections);
        let connections = earlier.chain([connection]).collect();
        state.connected.insert(peer, Connected { standing, connections, is_outdated: false });
        self.signal();
        Ok(())
    }

    /// Records that a connection has ended, or has failed.
    pub(crate) fn leave(&self, peer: &PeerId, connection: ConnectionId) {
        let Some(mut state) = self.state() else { return };
        let Some(known) = state.connected.get_mut(peer) else { return };
        if known.connections.remove(&connection) && known.connections.is_empty() {
            state.connected.remove(peer);
            self.signal();
        }
    }

    pub(crate) fn is_connected(&self, peer: &PeerId) -> bool {
        self.state().is_some_and(|state| state.connected.contains_key(peer))
    }

    pub(crate) fn connected_outsiders(&self) -> BTreeSet<PeerId> {
        let Some(state) = self.state() else { return BTreeSet::new() };
        let outside =
            state.connected.iter().filter(|(_, peer)| peer.standing == Standing::Outsider);
        outside.map(|(peer, _)| *peer).collect()
    }

    /// Whether a peer isn't a member. Without a connection, the roster decides.
    pub(crate) fn is_outsider(&self, peer: &PeerId) -> bool {
        self.judge(peer, |standing| *standing == Standing::Outsider)
    }

    /// Whether a peer is an outsider, or will be one when the mesh is closed.
    pub(crate) fn lacks_secret(&self, peer: &PeerId) -> bool {
        self.judge(peer, |standing| !matches!(standing, Standing::Proved(_)))
    }

    fn judge(&self, peer: &PeerId, is_out: impl FnOnce(&Standing) -> bool) -> bool {
        let (Some(inner), Some(state)) = (&self.0, self.state()) else { return false };
        match state.connected.get(peer) {
            _ if state.terms.is_open || *peer == inner.local => false,
            Some(known) => known.is_outdated || is_out(&known.standing),
            None => !state.listed.contains(peer),
        }
    }

    /// Whether a peer's latest proof has failed, even if it is no longer connected.
    pub(crate) fn has_failed(&self, peer: &PeerId) -> bool {
        self.state().is_some_and(|state| state.results.peek(peer) == Some(&Standing::Outsider))
    }

    pub(crate) fn set_listed(&self, peer: PeerId, is_listed: bool) {
        let Some(mut state) = self.state() else { return };
        let is_new = if is_listed { state.listed.insert(peer) } else { state.listed.remove(&peer) };
        if is_new {
            self.signal();
        }
    }

    pub(crate) fn set_contacts(&self, contacts: BTreeSet<PeerId>) {
        if let Some(mut state) = self.state() {
            state.contacts = contacts;
        }
    }

    pub(crate) fn is_contact(&self, peer: &PeerId) -> bool {
        self.state().is_some_and(|state| state.contacts.contains(peer))
    }

    /// Returns the tag by which members recognize this node on the local network.
    pub(crate) fn own_tag(&self) -> Option<u64> {
        let state = self.state().filter(|state| !state.terms.is_open)?;
        Some(state.terms.secret.tag(&self.0.as_ref()?.local))
    }

    /// Whether to dial a node that the local network has announced with this tag.
    pub(crate) fn is_expected(&self, peer: &PeerId, tag: Option<u64>) -> bool {
        let Some(state) = self.state() else { return tag.is_none() };
        state.terms.secrets().any(|secret| Some(secret.tag(peer)) == tag)
            || state.terms.kept.contains(peer)
            || state.contacts.contains(peer)
            || state.terms.is_open && tag.is_none()
    }
}

impl State {
    fn has_room_for(&self, peer: &PeerId, limits: &Inner) -> bool {
        let count = |is_counted: &dyn Fn(&PeerId) -> bool| -> usize {
            let outside =
                self.connected.iter().filter(|(_, peer)| peer.standing == Standing::Outsider);
            let counted = outside.filter(|(peer, _)| is_counted(peer));
            counted.map(|(_, peer)| peer.connections.len()).sum()
        };
        let is_stranger = |peer: &PeerId| !self.contacts.contains(peer);
        count(&|_| true) < limits.max_outsiders
            && (!is_stranger(peer) || count(&is_stranger) < limits.max_strangers)
    }
}
