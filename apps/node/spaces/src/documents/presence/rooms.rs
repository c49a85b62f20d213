//! The presence of pages. A node has one value per name, so it publishes the values of all its
//! pages as one map. A page is in a room for as long as its event stream is open, so the limit of
//! streams bounds rooms and pages.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use aether_crdt::{Presence, PresenceChanges, PresenceError, Space, proto::id::SpaceId};
use aether_mesh::PeerId;
use aether_node_api::spaces::SpaceUser;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::{oneshot, watch};
use tokio::time::{Interval, interval};
use utoipa::ToSchema;

use crate::spaces::routes::value::AnyJson;
use crate::users::Users;

/// How often the people of nodes are looked up again. Presence may overtake an introduction.
const NAME_INTERVAL: Duration = Duration::from_secs(3);

/// A page's presence value.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(super) struct PresentPage {
    /// Identifies the page among those of its node.
    id: String,
    /// The page's node.
    #[schema(value_type = String)]
    peer: PeerId,
    /// The page's value.
    value: Value,
    /// Who uses the page.
    user: SpaceUser,
}

/// The rooms that have pages.
#[derive(Default)]
pub(crate) struct Rooms(Mutex<BTreeMap<(SpaceId, String), Weak<Room>>>);

impl Rooms {
    pub(super) fn open(&self, space: &Space, name: &str) -> Arc<Room> {
        let mut rooms = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (space.id(), name.to_owned());
        let found = rooms.get(&key).and_then(Weak::upgrade);
        if let Some(room) = found.filter(|room| !room.space.is_left()) {
            return room;
        }
        let room = Arc::new(Room {
            space: space.clone(),
            presence: space.presence(&format!("pages/{name}")),
            streams: tokio::sync::Mutex::default(),
            values: watch::Sender::default(),
        });
        rooms.retain(|_, room| room.strong_count() > 0);
        rooms.insert(key, Arc::downgrade(&room));
        room
    }
}

type Values = serde_json::Map<String, Value>;

/// This node's pages under one name.
pub(super) struct Room {
    space: Space,
    presence: Presence<AnyJson>,
    /// The number of streams of each page: a new one may open before a broken one is noticed.
    /// Locked while `values` changes, so that they are published in order.
    streams: tokio::sync::Mutex<BTreeMap<String, usize>>,
    values: watch::Sender<Values>,
}

impl Room {
    /// Adds a page of the node `peer`, until the result is dropped.
    pub(super) async fn enter(self: Arc<Self>, id: String, peer: PeerId) -> Visit {
        *self.streams.lock().await.entry(id.clone()).or_default() += 1;
        let (alive, dropped) = oneshot::channel();
        let visit = Visit {
            room: Arc::clone(&self),
            id: id.clone(),
            peer,
            local: self.values.subscribe(),
            remote: self.presence.changes(),
            shown: None,
            users: Users::of(&self.space),
            renaming: interval(NAME_INTERVAL),
            _alive: alive,
        };
        #[expect(clippy::disallowed_methods, reason = "dropping the visit ends the task")]
        aether_task::spawn(async move {
            let _ = dropped.await;
            self.leave(&id).await;
        });
        visit
    }

    async fn leave(&self, id: &str) {
        let mut streams = self.streams.lock().await;
        match streams.get_mut(id) {
            Some(count @ 2..) => *count -= 1,
            _ => {
                streams.remove(id);
                // Removing a value only fails if the space is closed.
                let _ = self.publish(id, None).await;
            }
        }
    }

    /// Sets or clears a page's value. Returns `false` if the page isn't in the room.
    pub(super) async fn set(&self, id: &str, value: Option<Value>) -> Result<bool, PresenceError> {
        let streams = self.streams.lock().await;
        if !streams.contains_key(id) {
            return Ok(false);
        }
        self.publish(id, value).await.map(|()| true)
    }

    async fn publish(&self, id: &str, value: Option<Value>) -> Result<(), PresenceError> {
        let mut values = self.values.borrow().clone();
        match value {
            Some(value) => values.insert(id.to_owned(), value),
            None => values.remove(id),
        };
        if values.is_empty() {
            self.presence.clear().await?;
        } else {
            self.presence.set(&AnyJson(Value::Object(values.clone()))).await?;
        }
        self.values.send_replace(values);
        Ok(())
    }
}

/// One page's stay in a room.
pub(super) struct Visit {
    room: Arc<Room>,
    id: String,
    peer: PeerId,
    local: watch::Receiver<Values>,
    remote: PresenceChanges<AnyJson>,
    shown: Option<Vec<PresentPage>>,
    users: Users,
    renaming: Interval,
    _alive: oneshot::Sender<()>,
}

impl Visit {
    /// Returns the other pages: at once the first time, and then after they have changed. Returns
    /// `None` once the space is closed.
    pub(super) async fn next(&mut self) -> Option<Vec<PresentPage>> {
        loop {
            if self.shown.is_some() {
                tokio::select! {
                    changed = self.local.changed() => changed.ok()?,
                    event = self.remote.next() => drop(event?),
                    _ = self.renaming.tick() => self.users.forget_unnamed(),
                }
            }
            let mut local = self.local.borrow_and_update().clone();
            local.remove(&self.id);
            let mut others = self.pages(self.peer, local).await;
            for node in self.room.presence.others().await.ok()? {
                if let AnyJson(Value::Object(values)) = node.value {
                    others.extend(self.pages(node.peer, values).await);
                }
            }
            if self.shown.as_ref() != Some(&others) {
                self.shown = Some(others.clone());
                return Some(others);
            }
        }
    }

    async fn pages(&mut self, peer: PeerId, values: Values) -> Vec<PresentPage> {
        let mut all = Vec::new();
        for (id, value) in values {
            let (id, guest) =
                id.split_once('/').map_or((&*id, None), |(id, name)| (id, Some(name)));
            let user = self.users.get(peer, guest).await;
            all.push(PresentPage { id: id.to_owned(), peer, value, user });
        }
        all
    }
}
