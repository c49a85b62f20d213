//! Filters: cursors over blocks or logs, which a client polls. They live in this node's memory.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use alloy_primitives::U128;
use alloy_rpc_types_eth::{Filter, Header, Log};
use tokio::time::Instant;

use super::{Answer, Cost, Rpc, answer, blocks, error::Error, logs};
use crate::{env::now, snapshot::Snapshot};

const MAX_FILTERS: usize = 1024;
/// The time after which a filter that nobody polls is removed.
const LIFETIME: Duration = Duration::from_secs(300);
/// The most blocks in one step of a cursor.
const MAX_BLOCKS: u64 = 1024;

/// A position in the chain, and what to report from there on.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    /// The logs to report, or `None` for headers.
    pub(super) filter: Option<Arc<Filter>>,
    /// The first block that has not been reported.
    pub(super) next: u64,
}

pub(super) enum Events {
    Headers(Vec<Header>),
    Logs(Vec<Log>),
}

/// Returns an id that other clients can't guess.
pub(super) fn new_id() -> Result<U128, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::internal)?;
    // Some clients take the id for bytes, so it must have an even number of digits.
    bytes[0] |= 0x80;
    Ok(U128::from_be_bytes(bytes))
}

#[derive(Debug, Default)]
pub(super) struct Filters(Mutex<BTreeMap<U128, (Cursor, Instant)>>);

impl Filters {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<U128, (Cursor, Instant)>> {
        self.0.lock().expect("no panic holds the lock")
    }

    pub(super) fn remove(&self, id: U128) -> bool {
        self.lock().remove(&id).is_some()
    }

    /// Moves a filter to block `next` unless it is further, renews it, and returns it.
    fn touch(&self, id: U128, next: u64) -> Result<Cursor, Error> {
        let mut filters = self.lock();
        let live = filters.get_mut(&id).filter(|(_, expires)| *expires > now());
        let (cursor, expires) = live.ok_or_else(|| Error::failed("filter not found"))?;
        (cursor.next, *expires) = (cursor.next.max(next), now() + LIFETIME);
        Ok(cursor.clone())
    }
}

impl Rpc {
    /// Returns a cursor that starts after the latest block.
    pub(super) async fn cursor(&self, filter: Option<Filter>) -> Result<Cursor, Error> {
        filter.as_ref().map_or(Ok(()), logs::check)?;
        let from = filter.as_ref().and_then(Filter::get_from_block).unwrap_or(0);
        let next = from.max(self.chain.snapshot().await?.head.number + 1);
        Ok(Cursor { filter: filter.map(Arc::new), next })
    }

    /// Returns the next events of a cursor, and the block at which to go on.
    pub(super) async fn step(
        &self,
        snapshot: &Snapshot,
        cursor: Cursor,
    ) -> Result<(Events, u64), Error> {
        // Keeping up with the head is cheap.
        let is_near = snapshot.head.number < cursor.next.saturating_add(MAX_BLOCKS);
        let cost = if is_near { Cost::Light } else { Cost::Heavy };
        self.read(snapshot, cost, move |reading| {
            let next = cursor.next;
            let head = reading.head.number;
            let Some(filter) = cursor.filter else {
                let last = head.min(next + MAX_BLOCKS - 1);
                let headers = (next..=last).filter_map(|number| blocks::sealed(reading, number));
                let headers = headers.map(|header| Header::from_consensus(header, None, None));
                return Ok((Events::Headers(headers.collect()), last + 1));
            };
            let last = filter.get_to_block().unwrap_or(head).min(head);
            let (logs, through) = logs::search(reading, &filter, next..=last);
            Ok((Events::Logs(logs), 1 + if through == last { head } else { through }))
        })
        .await
    }

    pub(super) async fn new_filter(&self, filter: Option<Filter>) -> Answer {
        let id = new_id()?;
        let cursor = self.cursor(filter).await?;
        let mut filters = self.shared.filters.lock();
        let now = now();
        filters.retain(|_, (_, expires)| *expires > now);
        if filters.len() >= MAX_FILTERS {
            return Err(Error::limit(format_args!("too many filters: the limit is {MAX_FILTERS}")));
        }
        filters.insert(id, (cursor, now + LIFETIME));
        answer(id)
    }

    pub(super) async fn filter_changes(&self, id: U128) -> Answer {
        let cursor = self.shared.filters.touch(id, 0)?;
        let (events, next) = self.step(&self.chain.snapshot().await?, cursor).await?;
        self.shared.filters.touch(id, next)?;
        match events {
            Events::Headers(headers) => {
                answer(headers.iter().map(|header| header.hash).collect::<Vec<_>>())
            }
            Events::Logs(logs) => answer(logs),
        }
    }

    pub(super) async fn filter_logs(&self, id: U128) -> Answer {
        let filter = self.shared.filters.touch(id, 0)?.filter;
        self.logs(Arc::unwrap_or_clone(filter.ok_or_else(|| Error::failed("filter not found"))?))
            .await
    }
}
