//! The shared transactions on disk.
//!
//! A row's key ends with the transaction's number (8) and id (32). Its value is the time at which
//! it was shared (8), 1 if it is this member's own or else 0, and its bytes.

use std::time::Duration;

use aether_core::wire::{Reader, WireError};
use aether_light::GroupId;
use aether_store::{Batch, Durability, Keyspace, Store};
use tokio::{sync::watch, time::sleep};

use super::{
    handle::State,
    proto::{Held, Id},
};
use crate::{
    error::{OpenError, SubmitError},
    storage::chain::{SHARED, row},
};

/// The pause after the store has not taken a commit.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The maximum bytes of transactions in a commit.
const MAX_COMMIT: usize = 4 << 20;

/// A group's rows of shared transactions.
pub(super) struct Rows {
    store: Store,
    keyspace: Keyspace,
    prefix: Vec<u8>,
}

impl Rows {
    /// Opens and reads the rows. Blocks the thread.
    pub(super) fn open(
        store: Store,
        group: &GroupId,
    ) -> Result<(Self, Vec<(u64, Held)>), OpenError> {
        let keyspace = store.keyspace("groups")?;
        let prefix = row(group, SHARED, &[]);
        let mut stored = Vec::new();
        for item in keyspace.prefix(&prefix) {
            match item {
                Ok((key, value)) => stored.extend(decode(&key[prefix.len()..], &value)),
                Err(error) => {
                    // The group can run without them, and other members have copies.
                    tracing::warn!(%error, "failed to read the waiting transactions");
                    break;
                }
            }
        }
        Ok((Self { store, keyspace, prefix }, stored))
    }

    fn key(&self, number: u64, id: &Id) -> Vec<u8> {
        [&self.prefix[..], &number.to_be_bytes(), id].concat()
    }
}

fn decode(key: &[u8], value: &[u8]) -> Result<(u64, Held), WireError> {
    let mut key = Reader::new(key);
    let mut value = Reader::new(value);
    let since = value.u64()?;
    let is_own = value.u8()? == 1;
    Ok((key.u64()?, Held::new(key.array()?, value.rest().into(), since, is_own)))
}

/// Keeps the rows equal to the board. Dropping it commits the last changes.
pub(super) struct Journal {
    pub(super) rows: Rows,
    pub(super) state: watch::Sender<State>,
}

impl Journal {
    /// Writes changes until the future is dropped.
    pub(super) async fn run(&self) {
        let mut changes = self.state.subscribe();
        let is_due = |state: &State| {
            state.synced < state.board.end() || !state.removed.is_empty() || state.failure.is_some()
        };
        while changes.wait_for(is_due).await.is_ok() {
            let (batch, end, removed) = self.batch(MAX_COMMIT);
            let adds = self.state.borrow().synced < end;
            let durability = if adds { Durability::Synced } else { Durability::Buffered };
            let Ok(ticket) = self.rows.store.try_commit(batch, durability) else {
                sleep(RETRY_DELAY).await;
                continue;
            };
            if let Err(error) = ticket.await {
                self.state.send_modify(|state| state.failure = Some(error.into()));
                sleep(10 * RETRY_DELAY).await;
                continue;
            }
            self.state.send_modify(|state| {
                state.synced = end;
                state.removed.drain(..removed);
                state.failure = None;
            });
        }
    }

    /// Returns the next commit, the number below which it has all transactions, and how many rows
    /// it removes.
    fn batch(&self, most: usize) -> (Batch, u64, usize) {
        let mut batch = Batch::new();
        let mut end = 0;
        let mut removed = 0;
        self.state.send_if_modified(|state| {
            end = state.board.end();
            let mut bytes = 0;
            for (number, held) in state.board.since(state.synced) {
                bytes += held.bytes.len();
                if bytes > most {
                    end = *number;
                    break;
                }
                let value = [&held.since.to_be_bytes()[..], &[held.is_own.into()], &held.bytes];
                batch.put(&self.rows.keyspace, self.rows.key(*number, &held.id), &value.concat());
            }
            state.written = state.written.max(end);
            // A restored transaction gets a new row, which must be there before the old one goes.
            if end == state.board.end() {
                removed = state.removed.len();
                for (number, id) in &state.removed {
                    batch.remove(&self.rows.keyspace, self.rows.key(*number, id));
                }
            }
            false
        });
        (batch, end, removed)
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        let (batch, ..) = self.batch(usize::MAX);
        if !batch.is_empty() {
            // Nobody has been told that these are stored.
            drop(self.rows.store.try_commit(batch, Durability::Buffered));
        }
        self.state.send_modify(|state| state.failure = Some(SubmitError::Closed));
    }
}
