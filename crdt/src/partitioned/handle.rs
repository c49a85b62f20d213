//! Partitioned map handles.

use std::{collections::BTreeSet, fmt, marker::PhantomData, sync::Arc, time::Duration};

use aether_core::{Hash, PublicKey, Time};
use minicbor::bytes::{ByteArray, ByteVec};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    PartitionError,
    open_map::{OpenMap, Shared},
    proto::{
        Answer, Level, MapRequest, MapResponse, MemberStatus, Placement, Role, gather, join,
        message,
    },
    service, task,
};
use crate::{
    log::proto::{
        id::SpaceId,
        map::{Element, Rule},
    },
    maps::{Key, decode, encode},
    replication::Ticket,
};

/// The default timeout of an operation.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a read waits for one owner before also querying the next.
const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// The delay before retrying a node that declined.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A map sharded across members, each of which stores a part of it.
///
/// **Guarantees.** Every key has as many owners as the map has [replicas](crate::Partitioning),
/// chosen among the members by hashing. A write is acknowledged once it is synced on as many owners
/// as its [level](Level) requires. While membership is stable, a read and a write of the same key
/// overlap in at least one owner if both use `Quorum`, or if one uses `One` and the other `All`.
/// The read then returns the write acknowledged before it started, or one that overwrote it. At
/// level `One`, reads and writes succeed as long as any node can serve them (a sloppy quorum). A
/// write that reaches no owner is then stored as a hint, which even a read at level `All` misses
/// until the hint is handed off. Concurrent writes are all retained and the latest by hybrid time
/// is returned; there is no ordering across keys. While the members are cut off from each other
/// during a change of membership, each side may form its own quorum. A write that fails may still
/// take effect.
///
/// **Members** join and leave without downtime: owners hand off their data, and a copy is only
/// dropped once all owners hold its contents. Non-members read and write through the owners, just
/// like members. All nodes of a map trust each other, as in any space that is open to ticket
/// holders.
///
/// **Cost.** A write is one entry in one feed and crosses the network once per owner. A quorum read
/// queries a quorum of owners. A key is stored only on its owners.
///
/// After a restart the map resumes automatically when the node's [`Spaces`](crate::Spaces) are
/// opened, until it is [closed](crate::Spaces::close). Cloning is cheap.
pub struct PartitionedMap<K, V> {
    map: Arc<OpenMap>,
    reads: Level,
    writes: Level,
    deadline: Duration,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Clone for PartitionedMap<K, V> {
    fn clone(&self) -> Self {
        Self { map: Arc::clone(&self.map), ..*self }
    }
}

impl<K, V> PartitionedMap<K, V> {
    pub(super) const fn new(map: Arc<OpenMap>) -> Self {
        let (reads, writes) = (Level::Quorum, Level::Quorum);
        Self { map, reads, writes, deadline: DEFAULT_TIMEOUT, types: PhantomData }
    }

    /// Returns the id of the map, which is the id of its control space.
    pub fn id(&self) -> SpaceId {
        self.shared().control.id()
    }

    /// Returns the name given to the map by its creator.
    pub fn name(&self) -> &str {
        self.map.shared.control.name()
    }

    /// Returns a ticket for joining the map, with this node's addresses. Any holder can read and
    /// write the entire map and own partitions, so share it with care.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn ticket(&self) -> Result<Ticket, PartitionError> {
        Ok(self.shared().control.plain_ticket().await?)
    }

    /// Sets this handle's consistency level for reads. Defaults to quorum.
    #[must_use]
    pub fn reading(mut self, level: Level) -> Self {
        self.reads = level;
        self
    }

    /// Sets this handle's consistency level for writes. Defaults to quorum.
    #[must_use]
    pub fn writing(mut self, level: Level) -> Self {
        self.writes = level;
        self
    }

    /// Sets this handle's timeout per operation. Defaults to 10 seconds.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.map.shared
    }

    pub(super) fn until(&self) -> Time {
        self.shared().now() + self.deadline
    }
}

impl<K: Key, V: Serialize + DeserializeOwned> PartitionedMap<K, V> {
    /// Sets the value of a key, replacing the values that the coordinator holds. Returns once as
    /// many owners as the level requires have synced it. At level one, if no owner is reachable,
    /// this node stores the write as a hint, invisible to other nodes until it is handed off.
    ///
    /// # Errors
    /// Too few owners acknowledged the write in time (it may still take effect), or the key or
    /// value is too large.
    pub async fn put(&self, key: &K, value: &V) -> Result<(), PartitionError> {
        self.write(key.to_key(), Some(encode(value)?)).await
    }

    /// Removes the values that the coordinator holds at a key. Durable like [`put`](Self::put), but
    /// never stored as a hint: a node that can't reach an owner has nothing to remove.
    ///
    /// # Errors
    /// As [`put`](Self::put).
    pub async fn remove(&self, key: &K) -> Result<(), PartitionError> {
        self.write(key.to_key(), None).await
    }

    /// Returns the value of a key; among concurrent values, the latest by hybrid time.
    ///
    /// # Errors
    /// Too few owners answered in time.
    pub async fn get(&self, key: &K) -> Result<Option<V>, PartitionError> {
        let latest = Rule::Last.resolve(self.elements(key).await?).pop();
        Ok(latest.map(|element| decode(&element.value)).transpose()?)
    }

    /// Returns all concurrent values of a key, the latest last.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn all(&self, key: &K) -> Result<Vec<V>, PartitionError> {
        let all = Rule::All.resolve(self.elements(key).await?);
        Ok(all.iter().map(|element| decode(&element.value)).collect::<Result<_, _>>()?)
    }

    async fn write(&self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), PartitionError> {
        // Reject an invalid write before contacting any node.
        service::edit(key.clone(), value.clone())?;
        let (shared, level, until) = (self.shared(), self.writes, self.until());
        let is_hint = level == Level::One && value.is_some();
        let third = self.deadline / 3;
        // Reserve the last third of the timeout for storing a hint.
        let deadline = if is_hint { shared.now() + third * 2 } else { until };
        loop {
            let placement = shared.owned_placement(until).await?;
            let partition = placement.partition_of(&key);
            let request = MapRequest::Write {
                partition,
                key: ByteVec::from(key.clone()),
                value: value.clone().map(ByteVec::from),
                level: level.to_byte(),
            };
            let mut owners = placement.owners(partition).to_vec();
            // Try this node first, which needs no network.
            owners.sort_by_key(|owner| *owner != shared.me);
            let rounds = Some(if is_hint { 1 } else { 2 });
            let config =
                gather::Config { need: 1, patience: third, pause: RETRY_DELAY, rounds, deadline };
            let accept = |response| matches!(response, MapResponse::Written { .. }).then_some(());
            match (shared.gather(config, owners, &request, accept).await, &value) {
                (Ok(_), _) => return Ok(()),
                (Err(_), Some(value)) if is_hint => {
                    return self.hint(partition, key, value.clone()).await;
                }
                (Err(_), _) if shared.now() >= until => {
                    return Err(PartitionError::Unconfirmed { level });
                }
                // The membership may have changed by now.
                (Err(_), _) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Stores a write as a hint for unreachable owners.
    async fn hint(
        &self,
        partition: u16,
        key: Vec<u8>,
        value: Vec<u8>,
    ) -> Result<(), PartitionError> {
        let shared = self.shared();
        let copy = match shared.copy(partition) {
            Some(copy) => copy,
            None => task::open(shared, partition).await?,
        };
        copy.edit(vec![service::edit(key, Some(value))?]).await?;
        // The rebalancer hands off the copy and then drops it.
        shared.hints.send(partition).await.map_err(|_| PartitionError::Closed)
    }

    /// Reads the live elements of a key.
    async fn elements(&self, key: &K) -> Result<Vec<Element>, PartitionError> {
        let key = key.to_key();
        let partition = self.shared().placement(self.until()).await?.partition_of(&key);
        let request = MapRequest::Get { partition, key: ByteVec::from(key) };
        let answers = self.query(partition, &request, MapResponse::answer).await?;
        let joined =
            join(answers.iter().map(|(_, Answer { context, elements })| (context, &elements[..])));
        let peers: Vec<PublicKey> = answers.iter().map(|(peer, _)| *peer).collect();
        self.repair(partition, &peers, &joined.stale);
        Ok(joined.elements)
    }

    /// Collects as many responses as the level requires. Above level `One`, only responses from
    /// owners with the same membership view count.
    pub(super) async fn query<T>(
        &self,
        partition: u16,
        request: &MapRequest,
        read: impl Fn(&MapResponse) -> Option<(Hash, bool, T)>,
    ) -> Result<Vec<(PublicKey, T)>, PartitionError> {
        let (shared, level, until) = (self.shared(), self.reads, self.until());
        loop {
            let placement = shared.owned_placement(until).await?;
            let need = placement.need(partition, level);
            let nodes = self.preference_list(&placement, partition);
            let mut is_too_large = false;
            let accept = |response: MapResponse| {
                if response == message::Declined::TooLarge.into() {
                    is_too_large = true;
                }
                let (view, owns, answer) = read(&response)?;
                let is_same = view == placement.view();
                (level == Level::One || (owns && is_same)).then_some(answer)
            };
            let config = gather::Config {
                need,
                patience: HEDGE_DELAY,
                pause: RETRY_DELAY,
                rounds: Some(2),
                deadline: until,
            };
            match shared.gather(config, nodes, request, accept).await {
                Ok(answers) => return Ok(answers),
                Err(_) if is_too_large => return Err(PartitionError::TooLarge),
                Err(answered) if shared.now() >= until => {
                    return Err(PartitionError::Short { answered, need, level });
                }
                // The membership may have changed by now.
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Returns the nodes to query, in order. The owners come first, starting with this node if it
    /// is one. At level `One`, other members that may still have a copy follow.
    fn preference_list(&self, placement: &Placement, partition: u16) -> Vec<PublicKey> {
        let shared = self.shared();
        let mut nodes = placement.owners(partition).to_vec();
        nodes.sort_by_key(|owner| *owner != shared.me);
        if self.reads == Level::One {
            let leaving = placement.members().iter();
            let leaving = leaving.filter(|(_, status)| **status == MemberStatus::Leaving);
            let leaving = leaving.map(|(member, _)| *member);
            let others: Vec<PublicKey> = placement.ranked(partition).chain(leaving).collect();
            nodes.extend(others.into_iter().filter(|other| !placement.owns(other, partition)));
            if matches!(shared.state().role(partition), Role::Former { was_whole: true }) {
                nodes.retain(|node| *node != shared.me);
                nodes.insert(0, shared.me);
            }
        }
        nodes
    }

    /// Read repair: triggers anti-entropy between stale and up-to-date nodes, or among all nodes if
    /// all are stale.
    pub(super) fn repair(&self, partition: u16, peers: &[PublicKey], stale: &BTreeSet<usize>) {
        let is_fresh = |place: &usize| !stale.contains(place) || stale.len() == peers.len();
        for (place, with) in stale
            .iter()
            .flat_map(|place| (0..peers.len()).filter(is_fresh).map(move |with| (*place, with)))
        {
            if place == with {
                continue;
            }
            let peer = ByteArray::from(*peers[with].as_bytes());
            let (request, peer) = (MapRequest::Hasten { partition, peer }, peers[place]);
            let shared = Arc::clone(self.shared());
            self.shared().spawn(async move {
                let until = shared.now() + DEFAULT_TIMEOUT;
                shared.request(peer, &request, until).await;
            });
        }
    }
}

impl<K, V> fmt::Debug for PartitionedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PartitionedMap({:?}, {})", self.name(), self.id())
    }
}
