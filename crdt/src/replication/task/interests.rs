//! Telling the mesh which spaces are open here, and which of their replicas this node needs.
//!
//! In a large space, a few neighbours keep a replica up to date. Presence needs every listener, and
//! a wait for many holders needs that many, so both ask for more while they last.

use std::{collections::BTreeSet, time::Duration};

use aether_core::{PublicKey, Time};
use aether_mesh::{
    PeerId,
    identity::peer_id,
    overlay::proto::{Interest, Subject},
};

use super::{Driver, OpenSpace};
use crate::log::proto::id::SpaceId;

/// How long a search for further replicas lasts.
const SEARCH_TIME: Duration = Duration::from_secs(60);
/// Maximum keepers that a replica stays linked to.
const MAX_KEEPERS: usize = 8;

/// Returns the subject whose participants are a space's replicas.
pub(crate) fn subject_of(space: &SpaceId) -> Subject {
    Subject::new("space", space.as_hash().as_bytes())
}

/// The replicas that a task has asked for, besides the neighbours.
#[derive(Debug, Default)]
pub(super) struct Search {
    partners: usize,
    named: BTreeSet<PublicKey>,
    until: Time,
}

impl Driver {
    /// Links to this many replicas of a space, and to the named ones, for a while.
    pub(super) fn seek(&mut self, space: SpaceId, partners: usize, named: Vec<PublicKey>) {
        let now = self.now();
        let Some(open) = self.spaces.get_mut(&space) else { return };
        if open.search.until <= now {
            open.search = Search::default();
        }
        open.search.partners = open.search.partners.max(partners);
        open.search.named.extend(named);
        open.search.until = now + SEARCH_TIME;
        self.update_interest(space);
    }

    pub(super) fn update_interest(&self, space: SpaceId) {
        let open = self.spaces.get(&space).filter(|open| open.is_open());
        let listening = open.filter(|open| open.presence.is_some());
        let interest = open.map(|open| self.interest(space, open));
        self.set_interests(space, interest, listening.map(|_| Interest::participant(usize::MAX)));
    }

    pub(super) fn set_interests(
        &self,
        space: SpaceId,
        replicas: Option<Interest<PeerId>>,
        listeners: Option<Interest<PeerId>>,
    ) {
        if let Some(interests) = &self.interests {
            let id = space.as_hash().as_bytes();
            interests.set(subject_of(&space), replicas);
            interests.set(Subject::new("presence", id), listeners);
        }
    }

    fn interest(&self, space: SpaceId, open: &OpenSpace) -> Interest<PeerId> {
        let access = open.replica.access();
        let search = Some(&open.search).filter(|search| search.until > self.now());
        let members = access.members().filter(|_| open.opened.genesis.is_private());
        let keepers = members.map(|(key, _)| key).filter(|key| access.is_keeper(key));
        let keepers = access.keepers_of(&self.key.public()).into_iter().chain(keepers);
        let sought = search.iter().flat_map(|search| search.named.iter().copied());
        let denied = open.replica.sync_peers().filter(|peer| !peer.may_read);
        let partners = search.map_or(0, |it| it.partners).max(self.observers.most_awaited(&space));
        Interest {
            named: keepers.take(MAX_KEEPERS).chain(sought).map(|key| peer_id(&key)).collect(),
            idle: denied.map(|peer| peer_id(&peer.key)).collect(),
            ..Interest::participant(partners.max(Interest::<PeerId>::FEW))
        }
    }
}
