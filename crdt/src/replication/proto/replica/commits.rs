//! What is synced, and what waits for a sync. See rule 3 of the [module](super).

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::OnceLock,
};

use aether_core::Hash;

use super::{
    Offered, Output, WriteError,
    outbox::Outbox,
    session::SessionId,
    space_log::{News, SpaceLog},
};
use crate::{
    log::proto::{
        id::{EntryId, FeedId, Position},
        rows::{Base, Rows},
        store::EntryStore,
    },
    replication::proto::sync::{Row, digest},
};

/// The state on disk, which is all that peers are shown.
#[derive(Clone, Debug)]
pub(super) struct Synced {
    rows: BTreeMap<FeedId, Row>,
    position: Position,
    digest: OnceLock<Hash>,
}

impl Synced {
    /// Reads a store that has no unsynced changes.
    pub(super) fn of<R: Rows>(store: &EntryStore<R>) -> Self {
        let feeds = store.catalog().feeds().iter();
        let rows = feeds.map(|known| (known.id(), Row::of(known.id(), known.feed())));
        let rows = rows.filter(|(_, row)| !row.is_empty()).collect();
        Self { rows, position: store.last(), digest: OnceLock::new() }
    }

    pub(super) const fn rows(&self) -> &BTreeMap<FeedId, Row> {
        &self.rows
    }

    pub(super) const fn position(&self) -> Position {
        self.position
    }

    /// Returns the highest synced entry number of a feed, or 0.
    pub(super) fn top(&self, feed: &FeedId) -> u64 {
        self.rows.get(feed).map_or(0, Row::top)
    }

    pub(super) fn digest(&self) -> Hash {
        *self.digest.get_or_init(|| digest(self.rows.values()))
    }

    /// Whether every entry that a replica with these rows holds is synced here.
    pub(super) fn covers<'a, R: Rows>(
        &self,
        store: &EntryStore<R>,
        rows: impl IntoIterator<Item = &'a Row>,
    ) -> Result<bool, R::Error> {
        for row in rows.into_iter().filter(|row| self.rows.get(&row.feed()) != Some(row)) {
            if row.tips().is_empty() && !row.is_empty() {
                return Ok(false);
            }
            for tip in row.tips() {
                let id = EntryId { feed: row.feed(), number: tip.number, hash: tip.hash };
                let position = store.position(&store.resolve(&id))?;
                if position.is_none_or(|position| position > self.position) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn advance(&mut self, position: Position, rows: Vec<Row>, durable: &mut Durable) {
        self.position = position;
        self.digest.take();
        for row in rows {
            let is_linear = |row: &Row| row.tips().len() == 1 && row.evidence().is_none();
            match self.rows.get(&row.feed()) {
                Some(old) if *old == row => continue,
                None if row.is_empty() => continue,
                Some(old) if !is_linear(old) || old.top() >= row.top() => {
                    durable.is_reshaped = true
                }
                _ => durable.is_reshaped |= !is_linear(&row),
            }
            durable.grown.push(row.feed());
            if row.is_empty() {
                self.rows.remove(&row.feed());
            } else {
                self.rows.insert(row.feed(), row);
            }
        }
    }
}

/// The answers that wait for a sync.
#[derive(Clone, Debug, Default)]
struct Replies {
    written: Vec<(u64, Option<EntryId>)>,
    offered: Vec<(u64, Offered)>,
    /// Received entries to acknowledge, with the sessions in which they arrived.
    acks: Vec<(SessionId, u64)>,
}

impl Replies {
    /// Answers the local users, and returns the entries to acknowledge.
    fn emit(self, outbox: &mut Outbox) -> Vec<(SessionId, u64)> {
        for (token, id) in self.written {
            outbox.push(Output::Written { token, id });
        }
        for (token, offered) in self.offered {
            outbox.push(Output::Offered { token, offered });
        }
        self.acks
    }
}

/// A generation of changes that the driver is writing.
#[derive(Clone, Debug)]
struct Batch {
    generation: u64,
    position: Position,
    /// The rows of the changed feeds, as of this generation.
    rows: Vec<Row>,
    news: News,
    replies: Replies,
}

/// What peers are to learn of a sync.
#[derive(Debug, Default)]
pub(super) struct Durable {
    pub(super) acks: Vec<(SessionId, u64)>,
    pub(super) forked: BTreeSet<FeedId>,
    pub(super) needs_announcing: bool,
    /// The feeds whose rows have changed.
    pub(super) grown: Vec<FeedId>,
    /// Whether one of them has forked or shrunk, which only a comparison shows.
    pub(super) is_reshaped: bool,
    /// Whether a compaction or checkpoint has left the disk with fewer entries.
    pub(super) is_dropped: bool,
}

/// The replies of the current input, and the earlier batches that aren't synced yet.
#[derive(Clone, Debug)]
pub(super) struct Commits {
    max_writes: usize,
    replies: Replies,
    unsynced: VecDeque<Batch>,
}

impl Commits {
    pub(super) fn new(max_writes: usize) -> Self {
        Self { max_writes, replies: Replies::default(), unsynced: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Whether so many local writes wait that no further one is taken.
    pub(super) fn is_busy(&self) -> bool {
        let unsynced: usize = self.unsynced.iter().map(|batch| batch.replies.written.len()).sum();
        unsynced + self.replies.written.len() >= self.max_writes
    }

    pub(super) fn answer_write(&mut self, token: u64, last: Option<EntryId>) {
        self.replies.written.push((token, last));
    }

    pub(super) fn answer_offer(&mut self, token: u64, offered: Offered) {
        self.replies.offered.push((token, offered));
    }

    pub(super) fn acknowledge(&mut self, session: SessionId, n: u64) {
        self.replies.acks.push((session, n));
    }

    /// Finishes an input by emitting its changes. `own` has the entries that it signed last.
    pub(super) fn commit<B: Base>(
        &mut self,
        log: &mut SpaceLog<B>,
        own: Vec<EntryId>,
        outbox: &mut Outbox,
    ) {
        let (generation, changes) = log.store_mut().rows_mut().seal();
        let news = log.take_news();
        let replies = mem::take(&mut self.replies);
        if !changes.is_empty() {
            let known = news.feeds.iter().filter_map(|feed| log.store().known(feed));
            let rows = known.map(|known| Row::of(known.id(), known.feed())).collect();
            let position = log.store().last();
            outbox.push(Output::Persist { generation, changes, own });
            self.unsynced.push_back(Batch { generation, position, rows, news, replies });
        } else if let Some(last) = self.unsynced.back_mut() {
            // This input changed nothing, so its replies wait only for the earlier changes.
            last.replies.written.extend(replies.written);
            last.replies.offered.extend(replies.offered);
            last.replies.acks.extend(replies.acks);
        } else {
            replies.emit(outbox);
        }
    }

    /// Tells local readers and writers of all that is synced up to a generation.
    pub(super) fn on_persisted(
        &mut self,
        generation: u64,
        synced: &mut Synced,
        outbox: &mut Outbox,
    ) -> Durable {
        let mut durable = Durable::default();
        while self.unsynced.front().is_some_and(|batch| batch.generation <= generation) {
            let Some(batch) = self.unsynced.pop_front() else { break };
            synced.advance(batch.position, batch.rows, &mut durable);
            for (id, position) in batch.news.held {
                outbox.push(Output::Held { id, position });
            }
            if batch.news.is_rebuilt {
                outbox.push(Output::Rebuilt);
            }
            if batch.news.is_dropped {
                outbox.push(Output::Dropped);
                durable.is_dropped = true;
            }
            durable.acks.extend(batch.replies.emit(outbox));
            durable.forked.extend(batch.news.forked);
            durable.needs_announcing |= batch.news.needs_announcing;
        }
        durable
    }

    /// Refuses the writes and offers of earlier inputs, because the disk has failed.
    pub(super) fn fail(&mut self, outbox: &mut Outbox) {
        self.replies = Replies::default();
        for Batch { replies, .. } in self.unsynced.drain(..) {
            let written = replies.written.into_iter().map(|(token, _)| token);
            let offered = replies.offered.into_iter().map(|(token, _)| token);
            written.chain(offered).for_each(|token| outbox.refuse(token, WriteError::Failed));
        }
    }
}
