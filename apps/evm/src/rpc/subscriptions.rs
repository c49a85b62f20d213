//! Subscriptions: the cursors of one WebSocket. They read stored blocks, so a slow client misses
//! nothing that this node keeps.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use alloy_primitives::U128;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    Answer, Rpc, answer,
    cursors::{Cursor, Events, Interest, new_id},
    error::Error,
    params::Params,
};
use crate::env::now;

const MAX_SUBSCRIPTIONS: usize = 128;
/// How long a client that subscribes to heads is taken to wait for them, after it has subscribed,
/// sent a transaction or asked for a receipt. Later it only watches.
const WAIT_TIME: Duration = Duration::from_secs(60);
/// A waiting client counts as one that polls this often.
const POLL_INTERVAL: Duration = Duration::from_millis(125);

/// A socket's subscriptions, as one of its messages sees them.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    active: Arc<Mutex<BTreeMap<U128, Cursor>>>,
    /// Those that this message made. They stay silent until their ids have been sent.
    new: Mutex<Vec<(U128, Cursor)>>,
    waits_until: Arc<Mutex<Option<Instant>>>,
}

impl Subscriptions {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<U128, Cursor>> {
        self.active.lock().expect("no panic holds the lock")
    }

    pub(crate) fn for_message(&self) -> Self {
        Self {
            active: Arc::clone(&self.active),
            new: Mutex::default(),
            waits_until: Arc::clone(&self.waits_until),
        }
    }

    /// Notes a request on the socket.
    pub(super) fn on_request(&self, method: &str) {
        if method.starts_with("eth_send")
            || matches!(method, "eth_subscribe" | "eth_getTransactionReceipt")
        {
            *self.waits_until.lock().expect("no panic holds the lock") = Some(now() + WAIT_TIME);
        }
    }

    fn waits_for_heads(&self) -> bool {
        let until = *self.waits_until.lock().expect("no panic holds the lock");
        until > Some(now()) && self.lock().values().any(Cursor::wants_headers)
    }

    /// Starts the subscriptions that a message made.
    pub(crate) fn activate(&self, message: Self) {
        self.lock().extend(message.new.into_inner().expect("no panic holds the lock"));
    }

    pub(super) fn remove(&self, id: U128) -> bool {
        self.lock().remove(&id).is_some()
    }

    /// Returns the block that the subscription furthest behind waits for.
    pub(crate) fn next_block(&self) -> Option<u64> {
        self.lock().values().map(|cursor| cursor.next).min()
    }
}

fn notifications(id: U128, events: &[impl Serialize]) -> Vec<String> {
    let notification = |event| {
        let params = json!({ "subscription": id, "result": event });
        json!({ "jsonrpc": "2.0", "method": "eth_subscription", "params": params }).to_string()
    };
    events.iter().map(notification).collect()
}

impl Rpc {
    pub(super) async fn subscribe(&self, subscriptions: &Subscriptions, params: &Params) -> Answer {
        let interest = match params.required::<String>(0)?.as_str() {
            "newHeads" => Interest::Headers,
            "newPendingTransactions" => Interest::transactions(params.optional(1)?)?,
            "logs" => Interest::Logs(params.optional(1)?.unwrap_or_default()),
            other => return Err(Error::no_subscription(other)),
        };
        let id = new_id()?;
        let cursor = self.cursor(interest).await?;
        let mut new = subscriptions.new.lock().expect("no panic holds the lock");
        if subscriptions.lock().len() + new.len() >= MAX_SUBSCRIPTIONS {
            let message = format!("too many subscriptions: the limit is {MAX_SUBSCRIPTIONS}");
            return Err(Error::limit(message));
        }
        new.push((id, cursor));
        answer(id)
    }

    /// Asks for blocks for as long as a socket's client waits for them.
    pub(crate) async fn ask_for_heads(&self, subscriptions: &Subscriptions) {
        while subscriptions.waits_for_heads() {
            self.chain.ticker.on_poll();
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Advances the subscription that is furthest behind, and returns its notifications.
    pub(crate) async fn notify(&self, subscriptions: &Subscriptions) -> Result<Vec<String>, Error> {
        let behind = subscriptions.lock().clone().into_iter().min_by_key(|(_, cursor)| cursor.next);
        let Some((id, cursor)) = behind else { return Ok(Vec::new()) };
        let (events, next) = self.step(&self.chain.snapshot().await?, cursor).await?;
        let mut all = subscriptions.lock();
        let Some(cursor) = all.get_mut(&id) else { return Ok(Vec::new()) };
        cursor.next = cursor.next.max(next);
        Ok(match events {
            Events::Headers(headers) => notifications(id, &headers),
            Events::Transactions(hashes) => notifications(id, &hashes),
            Events::Logs(logs) => notifications(id, &logs),
        })
    }
}
