//! Watches of a sharded map: a long poll of each shard's history.

use std::{collections::BTreeMap, time::Duration};

use aether_task::JoinSet;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    handle::ShardedMap,
    keys,
    replica::{Poll, Request, Response},
    router::Target,
};
use crate::{error::Error, rpc::Event};

/// The maximum time that one poll waits for events.
const MAX_POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after a poll without matching events, so that a busy shard isn't polled in a tight
/// loop.
const PAUSE: Duration = Duration::from_millis(20);

/// A position in a map's history, with one revision per shard. It can be stored, and used on any
/// node of the map until the history is compacted. It stays valid when shards move or split.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor(Vec<i64>);

/// The changes to the keys with a prefix, without gaps or duplicates.
///
/// **Consistency.** Events on keys with the same hash tag arrive in order, and the events of one
/// transaction arrive together. Events of different hash tags are unordered.
#[derive(Debug)]
pub struct Watch {
    map: ShardedMap,
    prefix: Bytes,
    cursor: Cursor,
    /// The number of shards that are being polled or have answered.
    started: usize,
    polls: JoinSet<(usize, Result<Response, Error>)>,
    /// Poll responses that are held back until the earlier events of the parent shard are
    /// delivered.
    answers: BTreeMap<usize, Response>,
}

impl ShardedMap {
    /// Returns a cursor at the current position. A watch from this cursor sees every write that
    /// begins after this call returns. To follow keys without a gap, take a cursor, scan the keys,
    /// and then watch from the cursor.
    ///
    /// # Errors
    /// A shard is unavailable.
    pub async fn cursor(&self) -> Result<Cursor, Error> {
        let table = self.router().directory.current().await?;
        let mut revisions = vec![0; table.shards.len()];
        // Read each child shard's revision before its parent's. Otherwise the watch could deliver a
        // key's older event but miss a newer one.
        for (number, _) in
            table.shards.iter().enumerate().rev().filter(|(_, shard)| shard.ticket.is_some())
        {
            let poll = Request::Poll(Poll::default());
            revisions[number] = self.router().call(Target::Shard(number), poll).await?.revision;
        }
        Ok(Cursor(revisions))
    }

    /// Watches the keys with a prefix, from a cursor on.
    pub fn watch(&self, prefix: impl AsRef<[u8]>, cursor: Cursor) -> Watch {
        let map = self.clone();
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        Watch { map, prefix, cursor, started: 0, polls: JoinSet::new(), answers: BTreeMap::new() }
    }
}

impl Watch {
    /// Returns the position after the events returned so far.
    pub const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Waits for one or more events of one shard. Cancel safe.
    ///
    /// # Errors
    /// The next events were compacted: take a new cursor and scan again. After any other error,
    /// such as an unavailable shard, the watch can continue.
    pub async fn next(&mut self) -> Result<Vec<Event>, Error> {
        loop {
            let table = self.map.table()?;
            self.cursor.0.resize(table.shards.len().max(self.cursor.0.len()), 0);
            // A shard can be polled only once its group exists.
            while table.shards.get(self.started).is_some_and(|shard| shard.ticket.is_some()) {
                self.poll(self.started, Duration::ZERO);
                self.started += 1;
            }
            let is_due = |number: &usize| {
                let seen = table.shards[*number].parent.map(|parent| self.cursor.0[parent]);
                seen.is_none_or(|seen| seen >= self.answers[number].inherited)
            };
            let due = self.answers.keys().copied().find(is_due);
            if let Some((number, mut answer)) =
                due.and_then(|number| self.answers.remove_entry(&number))
            {
                self.cursor.0[number] = answer.revision;
                self.poll(number, if answer.events.is_empty() { PAUSE } else { Duration::ZERO });
                answer.events.iter_mut().flat_map(|event| &mut event.kv).for_each(keys::strip);
                match answer.events.is_empty() {
                    true => continue,
                    false => return Ok(answer.events),
                }
            }
            let polled = tokio::select! {
                Some(polled) = self.polls.join_next() => polled,
                () = self.map.router().directory.changed(table.epoch, MAX_POLL_TIMEOUT) => continue,
            };
            match polled.map_err(|_| aether_consensus::SubmitError::Closed)? {
                (number, Ok(answer)) => _ = self.answers.insert(number, answer),
                (number, Err(error)) => {
                    self.poll(number, PAUSE);
                    return Err(error);
                }
            }
        }
    }

    fn poll(&mut self, number: usize, delay: Duration) {
        let router = std::sync::Arc::clone(self.map.router());
        let timeout_millis =
            MAX_POLL_TIMEOUT.min(router.attempt_timeout() / 2).as_millis().try_into().unwrap_or(0);
        let poll = Poll {
            prefix: self.prefix.clone(),
            after: Some(self.cursor.0[number]),
            timeout_millis,
            needs_ready: false,
        };
        let poll = async move {
            tokio::time::sleep(delay).await;
            (number, router.call(Target::Shard(number), Request::Poll(poll)).await)
        };
        self.polls.spawn_on(poll, self.map.router().node.runtime());
    }
}
