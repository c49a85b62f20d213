//! What a client needs to know to repeat a write that its node may have lost.

use std::collections::{BTreeMap, BTreeSet};

use super::{Key as _, LookupError};
use crate::{
    log::proto::{
        entry::{AccessOp, Collection, Kind},
        feed::{Shape, Tip},
        id::FeedId,
        map::{Feeds as _, Op},
        store,
        time::Wall,
    },
    replication::{OpenError, Space},
};

/// How much a node has of what it wrote itself. See [`Space::own_feeds`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OwnFeeds {
    /// The incarnation of the feed that the node writes to, once it has written.
    pub current: Option<u64>,
    /// The number of each feed's last durable entry, by incarnation.
    pub lengths: BTreeMap<u64, u64>,
    /// The feeds that an expulsion or a demotion has ended.
    pub revoked: BTreeSet<u64>,
    /// The number of peers that get its entries now.
    pub peers: usize,
}

/// The writes to some keys of a map since a time. See [`Space::recent_writes`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RecentWrites {
    /// The time of each key's last put or removal, by its author's clock.
    pub times: BTreeMap<String, Wall>,
    /// The time of the latest compaction. Earlier writes may be missing, or have a later time.
    pub compacted: Option<Wall>,
}

impl Space {
    /// Returns the state of this node's feeds. A restore from a backup shortens them.
    ///
    /// # Errors
    /// The space was closed.
    #[doc(hidden)]
    pub async fn own_feeds(&self) -> Result<OwnFeeds, OpenError> {
        let node = self.node().secret_key().public();
        let read = self.visit(move |replica, _| {
            let mut own = OwnFeeds {
                current: replica.own().map(|feed| feed.incarnation),
                peers: replica.sync_peers().filter(|peer| peer.may_read).count(),
                ..OwnFeeds::default()
            };
            for feed in replica.store().catalog().of(&node) {
                let length = replica.rows().get(&feed).map_or(0, |row| row.top());
                let shape = replica.store().known(&feed).map(|known| known.feed().shape());
                own.lengths.insert(feed.incarnation, length);
                if length == 0 || matches!(shape, Some(Shape::Pinned(_))) {
                    own.revoked.insert(feed.incarnation);
                }
            }
            own
        });
        read.await.ok_or(OpenError::Closed)
    }

    /// Returns when keys of a map were last written, as far as this node knows. Reads all entries
    /// from the time `since` on.
    ///
    /// # Errors
    /// The space was closed, or can't be read.
    #[doc(hidden)]
    pub async fn recent_writes(
        &self,
        map: &str,
        keys: BTreeSet<String>,
        since: Wall,
    ) -> Result<RecentWrites, LookupError> {
        let tips = self.visit(|replica, _| {
            let rows = replica.rows().values();
            rows.flat_map(|row| row.tips().iter().map(|tip| (row.feed(), *tip))).collect::<Vec<_>>()
        });
        let tips = tips.await.ok_or(LookupError::Left)?;
        let map = Collection::new(Kind::Map, map);
        let search = Search { space: self.clone(), map, keys, since };
        let read = move || {
            let mut found = RecentWrites::default();
            tips.into_iter().try_for_each(|(feed, tip)| search.read(&feed, tip, &mut found))?;
            Ok(found)
        };
        aether_task::spawn_blocking(read).await.map_err(|_| LookupError::Left)?
    }
}

const fn is_discard(op: &AccessOp) -> bool {
    matches!(op, AccessOp::Discard { .. })
}

struct Search {
    space: Space,
    map: Collection,
    keys: BTreeSet<String>,
    since: Wall,
}

impl Search {
    /// Reads a feed backwards. Times increase along it.
    fn read(
        &self,
        feed: &FeedId,
        mut tip: Tip,
        found: &mut RecentWrites,
    ) -> Result<(), LookupError> {
        let rows = self.space.storage();
        let Some(local) = self.space.feeds().local(feed) else { return Ok(()) };
        while let Some(header) = store::header(rows, local, tip)? {
            let time = header.time().wall();
            if time < self.since {
                break;
            }
            let entry = store::entry(rows, local, tip)?;
            if entry.is_none() || header.access().is_some_and(is_discard) {
                found.compacted = found.compacted.max(Some(time));
            }
            let ops = entry.iter().flat_map(|entry| entry.plain().ops());
            let ops = ops.filter(|(of, _)| **of == self.map);
            let keys = ops.filter_map(|(_, op)| String::from_key(Op::decode(op).ok()?.key()));
            for key in keys.filter(|key| self.keys.contains(key)) {
                let latest = found.times.entry(key).or_default();
                *latest = time.max(*latest);
            }
            let Some(parent) = header.parent() else { break };
            tip = Tip { number: parent.number, hash: parent.hash };
            if !store::is_kept(rows, local, tip)? {
                // A checkpoint has dropped entries that are earlier than this one.
                found.compacted = found.compacted.max(Some(time));
            }
        }
        Ok(())
    }
}
