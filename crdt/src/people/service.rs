//! What a node knows of people and invites, and the start and end of the tasks that act on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_core::{Hash, PublicKey};
use aether_mesh::{AcceptError, Share};
use aether_task::{Spawn as _, spawn_blocking};

use super::{
    calls::STREAM,
    error::{PeopleError, Result},
    folder::{Folder, Invites, Known},
    handle::People,
    linking::OpenLink,
    proto::{Card, NodeKind, Profile},
    serving, tending,
};
use crate::{
    attachments,
    log::proto::{id::SpaceId, space::Genesis},
    replication::{DriverHandle, OpenError, Request, Space, StartError, wall},
};

/// What the driver's handle holds. Dropping it ends the tasks.
struct Service {
    /// Held from reading the state until a change is on disk. Locked first.
    folder: Mutex<Folder>,
    /// Never held during I/O.
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) people: BTreeMap<PublicKey, Arc<Known>>,
    /// In a private mesh, the contacts of the people whose node this is.
    pub(super) shares: BTreeMap<PublicKey, Share>,
    pub(super) invites: Invites,
    /// The link codes, by the hashes of their secrets. A restart voids them.
    pub(super) links: BTreeMap<Hash, OpenLink>,
    /// The files of people that can't be read.
    pub(super) damaged: Vec<PathBuf>,
    /// How many exchanges in a row each node has refused for a person.
    pub(super) refusing: BTreeMap<(PublicKey, PublicKey), u64>,
    pub(super) warnings: BTreeMap<SpaceId, Vec<String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl People {
    /// Reads the folder, and starts the tasks. They keep the driver running only while they work.
    pub(crate) async fn start(driver: &Arc<DriverHandle>) -> std::result::Result<(), StartError> {
        let node = driver.node.beside();
        let incoming = node.accept_shared_streams(STREAM).await.map_err(|error| match error {
            AcceptError::Taken { .. } => StartError::Taken,
            _ => StartError::Closed,
        })?;
        // Without a data folder, the store's folder is temporary, and takes the files with it.
        let data = node.config().data.as_deref().unwrap_or_else(|| node.store().path());
        let folder = Folder::in_data(data);
        let marker = node.store().marker().identity();
        let read = spawn_blocking(move || (folder.people(), folder.invites_at(&marker), folder));
        let ((people, damaged), invites, folder) = read.await.map_err(|_| StartError::Closed)?;
        let people = people.into_iter().map(|known| (known.profile.card.person(), Arc::new(known)));
        let state = State { people: people.collect(), invites, damaged, ..State::default() };
        let persons: Vec<_> = state.people.keys().copied().collect();
        let stopped = driver.dropped.clone();
        let service = Service { folder: folder.into(), state: state.into() };
        driver.people.set(Box::new(service)).map_err(|_| StartError::Taken)?;
        let people = Self::new(Arc::clone(driver));
        persons.into_iter().for_each(|person| people.review_contacts(person));
        let serving = serving::accept(Arc::downgrade(driver), node.clone(), incoming);
        let tending = Box::pin(tending::run(Arc::downgrade(driver), Arc::clone(&driver.changed)));
        driver.runtime.spawn_task(async move {
            tokio::select! {
                () = serving => {}
                () = tending => {}
                () = stopped.cancelled() => {}
                () = node.stopping() => {}
            }
        });
        Ok(())
    }

    fn service(&self) -> &Service {
        let service = self.driver.people.get().and_then(|service| service.downcast_ref());
        service.expect("people start before any space is handed out")
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.service().state)
    }

    pub(super) fn node_key(&self) -> PublicKey {
        self.driver.node.secret_key().public()
    }

    pub(super) fn known(&self, person: &PublicKey) -> Result<Arc<Known>> {
        self.state().people.get(person).cloned().ok_or(PeopleError::NoPerson)
    }

    /// Returns the people on whose cards this node is of a kind, even if it is removed.
    pub(super) fn known_as(&self, kind: NodeKind) -> Vec<Arc<Known>> {
        let me = self.node_key();
        let mut all: Vec<_> = self.state().people.values().cloned().collect();
        all.retain(|known| {
            known.profile.card.nodes().get(&me).is_some_and(|node| node.kind == kind)
        });
        all
    }

    /// Returns the people whose device or keeper this node is now.
    pub(super) fn current(&self) -> Vec<Arc<Known>> {
        let mut all: Vec<_> = self.state().people.values().cloned().collect();
        all.retain(|known| known.profile.card.kind_of(&self.node_key()).is_some());
        all
    }

    /// Returns the person whose device this node is now.
    pub(super) fn own(&self) -> Result<Arc<Known>> {
        let known = self.known_as(NodeKind::Device).pop().ok_or(PeopleError::NoPerson)?;
        let is_removed = known.profile.card.has_removed(&self.node_key());
        if is_removed { Err(PeopleError::Removed) } else { Ok(known) }
    }

    /// Runs a change on a blocking thread, alone and to its end.
    async fn exclusively<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Self, &Folder) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let people = self.clone();
        let change = move || change(&people, &lock(&people.service().folder));
        spawn_blocking(change).await.map_err(|_| OpenError::Closed)?
    }

    /// Durably changes what is known of a person. A profile without this node isn't stored.
    pub(super) async fn update(
        &self,
        person: PublicKey,
        change: impl FnOnce(&Self, &mut Known) -> Result<()> + Send + 'static,
    ) -> Result<Arc<Known>> {
        let update = move |people: &Self, folder: &Folder| {
            let blank =
                Known { profile: Profile::new(Card::blank(person)), joined: BTreeSet::new() };
            let before = people.known(&person).unwrap_or_else(|_| Arc::new(blank));
            let mut known = Known::clone(&before);
            change(people, &mut known)?;
            if !known.profile.card.nodes().contains_key(&people.node_key()) {
                return Err(PeopleError::NoPerson);
            }
            if known == *before {
                return Ok(before);
            }
            folder.put_person(&known).map_err(PeopleError::Disk)?;
            let known = Arc::new(known);
            people.state().people.insert(person, Arc::clone(&known));
            people.review_contacts(person);
            people.state().damaged.retain(|path| *path != folder.path_of(&person));
            let is_new = |space: &SpaceId| {
                known.profile.card != before.profile.card || !before.profile.has(space)
            };
            let spaces = known.profile.spaces().map(Genesis::space_id).filter(is_new);
            let gone = before.profile.spaces().map(Genesis::space_id);
            let spaces = spaces.chain(gone.filter(|space| !known.profile.has(space)));
            spaces.for_each(|space| people.driver.changed.insert(space));
            people.driver.changed.wake.notify_one();
            Ok(known)
        };
        self.exclusively(update).await
    }

    pub(super) async fn delete_person(&self, person: PublicKey) -> Result<()> {
        let delete = move |people: &Self, folder: &Folder| {
            folder.delete_person(&person).map_err(PeopleError::Disk)?;
            people.state().people.remove(&person);
            people.review_contacts(person);
            Ok(())
        };
        self.exclusively(delete).await
    }

    /// Durably changes the invites that haven't expired.
    pub(super) async fn update_invites<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Invites) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let update = move |people: &Self, folder: &Folder| {
            let mut invites = people.state().invites.clone();
            invites.retain(|_, invite| wall() < invite.expires);
            let outcome = change(&mut invites)?;
            folder.put_invites(&invites).map_err(PeopleError::Disk)?;
            let marker = people.driver.node.store().marker().identity();
            folder.put_marker(&marker).map_err(PeopleError::Disk)?;
            people.state().invites = invites;
            Ok(outcome)
        };
        self.exclusively(update).await
    }

    pub(super) async fn open_spaces(&self) -> Result<BTreeMap<SpaceId, Space>> {
        let open = self.driver.request(|reply| Request::List { reply }).await?.into_iter();
        let spaces = open.map(|shared| Space::new(Arc::clone(&self.driver), shared));
        Ok(spaces.map(|space| (space.id(), space)).collect())
    }

    pub(super) async fn open(&self, genesis: Genesis) -> Result<Space> {
        let request = |reply| Request::Open { genesis, is_map: false, reply };
        let space = Space::new(Arc::clone(&self.driver), self.driver.request(request).await??);
        attachments::Service::follow(&space);
        Ok(space)
    }
}
