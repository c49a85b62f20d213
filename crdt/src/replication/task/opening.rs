//! Opening spaces: those in the persistent list at startup, and others on request.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use aether_core::{Domain, Protocol as _, PublicKey, SecretKey, Time};
use aether_mesh::PeerId;
use aether_store::{Batch, Durability, Store};
use tokio::sync::{broadcast, mpsc};

use super::{
    Commit, DiskCheck, Driver, FeedTable, Keyspaces, MAX_EVENTS, Observers, OpenSpace, SpaceShared,
    SpaceStore,
    list::{SpaceList, SpaceRecord, SpaceState},
    partitions,
    removal::SpaceRemovals,
    saved_tips::SavedTips,
    wall,
};
use crate::{
    log::proto::{
        access::Access,
        id::{EntryId, SpaceId},
        space::{Genesis, Mode, Role},
    },
    replication::{
        EventSource, OpenError, TaskSet,
        proto::replica::{Change, Config, DEFAULT_KEEPER_QUOTA, Input, Keys, Replica, Warning},
    },
};

/// An error opening the spaces of a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A keyspace can't be opened.
    #[error(transparent)]
    Keyspace(#[from] aether_store::KeyspaceError),
    /// The log of local feed tips can't be opened.
    #[error(transparent)]
    Log(#[from] aether_store::LogError),
    /// The list of spaces can't be written.
    #[error("failed to write the list of spaces")]
    Write(#[source] aether_store::CommitError),
    /// The store can't be read.
    #[error(transparent)]
    Read(#[from] aether_store::ReadError),
    /// The list of spaces is in a format unknown to this release.
    #[error(
        "the list of spaces is in an unsupported format; export the spaces with the release that \
         wrote it, then import them"
    )]
    List,
    /// A space can't be opened.
    #[error("failed to open space {space}")]
    Space {
        /// The space.
        space: SpaceId,
        /// The cause.
        #[source]
        source: OpenError,
    },
    /// Spaces are open already on this node.
    #[error("spaces are already open on this node; clone the existing `Spaces` handle")]
    Taken,
    /// The driver's thread can't be started.
    #[error("failed to start the replication thread")]
    Thread(#[source] std::io::Error),
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
}

impl Driver {
    /// Opens all spaces that the node's store lists.
    pub(crate) fn open(
        store: Store,
        key: SecretKey,
        faults: mpsc::Sender<PeerId>,
    ) -> Result<Self, StartError> {
        let keyspaces = Keyspaces::open(&store)?;
        let (list, listed) = SpaceList::open(&store)?;
        // A list of spaces in this keyspace can't be read. Fail rather than silently ignore it.
        if store.keyspaces().iter().any(|name| name == "space-list") {
            return Err(StartError::List);
        }
        let (saved_tips, tips) = SavedTips::open(&store, &keyspaces)?;
        let mut driver = Self {
            keyspaces,
            list,
            saved_tips,
            tips,
            key,
            clock: aether_mesh::Clock::start(),
            clock_read_at: Time::ZERO,
            spaces: BTreeMap::new(),
            removals: SpaceRemovals::new(listed.unswept),
            links: BTreeMap::new(),
            congested: BTreeMap::new(),
            interests: None,
            private_mesh: None,
            outsiders_due: None,
            observers: Observers::default(),
            pending: Commit::default(),
            queued_edits: 0,
            committing: None,
            commit_started: Time::ZERO,
            answered: 0,
            linger_until: Time::ZERO,
            disk: DiskCheck::UNKNOWN,
            keeper_quota: DEFAULT_KEEPER_QUOTA,
            changed: Default::default(),
            unsurveyed: Default::default(),
            faults,
            stopped: None,
            store,
        };
        for (space, listed) in listed.spaces {
            driver.removals.reserve_number(listed.number);
            driver.load_tips(space, listed.number);
            // Partitions are opened when their map is.
            if !matches!(listed.listing, SpaceState::Open | SpaceState::Map) {
                driver.removals.close(listed);
                continue;
            }
            let opened = driver.load_space(listed.number, listed.genesis, listed.listing);
            opened.map_err(|source| StartError::Space { space, source })?;
        }
        Ok(driver)
    }

    /// Opens a space, possibly a new one, and offers it to all peers. A space that is listed as a
    /// map's control space keeps that role.
    pub(super) fn open_space(
        &mut self,
        genesis: Genesis,
        listing: SpaceState,
    ) -> Result<SpaceShared, OpenError> {
        let space = genesis.space_id();
        let (number, listing) = match self.spaces.get(&space).map(|open| &open.opened) {
            Some(opened) if opened.is_map || listing != SpaceState::Map => {
                return Ok(opened.clone());
            }
            Some(opened) => (opened.storage.number(), listing),
            None if self.removals.is_map(&space) => {
                (self.removals.number_of(&space), SpaceState::Map)
            }
            None => (self.removals.number_of(&space), listing),
        };
        // Don't add a space to the list if it can't be opened: the driver would then fail at every
        // start.
        Access::new(genesis.clone()).map_err(|_| OpenError::Mode(genesis.mode()))?;
        let listed = SpaceRecord { listing, number, genesis: genesis.clone() };
        let mut batch = Batch::new();
        self.list.put(&listed, &mut batch);
        self.store.commit(batch, Durability::Synced).wait()?;
        if let Some(open) = self.spaces.get_mut(&space) {
            open.opened.is_map = true;
            return Ok(open.opened.clone());
        }
        self.removals.reserve_number(number);
        let opened = self.load_space(number, genesis, listing)?;
        self.removals.reopen(&space);
        self.offer_to_all(space);
        Ok(opened)
    }

    /// Loads a space from the store.
    pub(super) fn load_space(
        &mut self,
        number: u32,
        genesis: Genesis,
        listing: SpaceState,
    ) -> Result<SpaceShared, OpenError> {
        let space = genesis.space_id();
        let storage = SpaceStore::new(self.keyspaces.clone(), number);
        let first = (space, PublicKey::from_bytes([0; 32]));
        let tips = self.tips.range(first..).take_while(|((of, _), _)| *of == space);
        let own: Vec<EntryId> = tips.map(|(_, tip)| *tip).collect();
        let owner = owner_key(&self.key, genesis.salt());
        let keys = Keys { own: self.key.clone(), owner: Some(owner) };
        let config = Config::default();
        let mut replica =
            Replica::open(config, genesis.clone(), keys, seed(), storage.clone(), own)?;
        replica.handle(self.now(), Input::Wall(wall()));
        replica.set_keeper_quota(self.keeper_quota);
        if genesis.is_private() {
            self.changed.insert(space);
        }
        if self.saved_tips.restored.remove(&space) {
            replica.note_restored();
        }
        let near =
            replica.warnings(self.now()).filter(|near| matches!(near, Warning::NearLimit(_)));
        near.for_each(|warning| self.on_warning(space, &warning));
        let feeds = FeedTable::default();
        feeds.extend(replica.store().catalog().feeds().iter().map(|known| known.id()));
        let part = (listing == SpaceState::Part).then(partitions::PartitionState::default);
        // Nobody watches a partition.
        let (events, _) = broadcast::channel(if part.is_some() { 1 } else { MAX_EVENTS });
        let is_map = listing == SpaceState::Map;
        let (weak_events, documents) = (EventSource::of(&events), TaskSet::default());
        let opened = SpaceShared {
            genesis,
            is_map,
            storage,
            feeds,
            events: weak_events,
            documents,
            names: Default::default(),
            small_survey: Default::default(),
            epoch: Arc::new(u64::from_le_bytes(seed().as_chunks().0[0]).into()),
        };
        let open = OpenSpace {
            replica,
            opened: opened.clone(),
            events,
            edits: VecDeque::new(),
            waiting: BTreeMap::new(),
            offers: BTreeMap::new(),
            last_token: 0,
            wake: None,
            rebuilt: 0,
            is_leaving: false,
            part,
            presence: None,
            search: Default::default(),
            sharing: Default::default(),
        };
        self.spaces.insert(space, open);
        self.drain(space);
        self.admit_founder(space);
        Ok(opened)
    }

    /// Makes the founder's node an admin of a space with restricted writing. The node needs a role
    /// to write, since the owner's key only signs access changes.
    fn admit_founder(&mut self, space: SpaceId) {
        let member = self.key.public();
        let Some(open) = self.spaces.get_mut(&space) else { return };
        let is_new = open.replica.access().is_empty() && open.replica.owns();
        if is_new && open.opened.genesis.mode() != Mode::Open {
            open.last_token += 1;
            let (token, change) = (open.last_token, Change::Grant(Role::Admin));
            self.handle(space, Input::Change { token, member, change });
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the driver draws entropy")]
pub(super) fn seed() -> [u8; 32] {
    rand::random()
}

/// Derives a space's owner key from the node's key. It is a separate key so that it can be handed
/// to someone else.
pub(crate) fn owner_key(node: &SecretKey, salt: &[u8; 16]) -> SecretKey {
    const OWNER: Domain = Domain::new("aether 2026-11 space owner key v1");
    let hash = OWNER.hasher().update(&node.to_bytes()).update(salt).finish();
    SecretKey::from_bytes(*hash.as_bytes())
}
