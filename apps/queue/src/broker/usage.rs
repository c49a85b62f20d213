//! Describes what is using up a broker's quota.

use std::{
    cmp::Reverse,
    sync::{Mutex, PoisonError},
};

use aether_mesh::Clock;

use super::Broker;
use crate::{
    error::Error,
    machine::{log::Log, queues::QueueRow, rows::Rows, streams::StreamRow},
};

/// The maximum number of streams, and of queues, named in a description of the quota's usage.
const MAX_LISTED: usize = 3;
/// How long a description is cached. Building one reads a row per stream and queue, and a full
/// broker may reject thousands of writes a second.
const CACHE_MS: u64 = 2000;

/// The cached description, and when it was built.
#[derive(Debug, Default)]
pub(super) struct Usage(Mutex<(String, u64)>);

/// Formats the entries with the largest amounts.
fn largest(mut all: Vec<(String, u64)>, unit: &str) -> String {
    all.sort_by_key(|(_, amount)| Reverse(*amount));
    let named = all.iter().take(MAX_LISTED).filter(|(_, amount)| *amount > 0);
    named.map(|(name, amount)| format!("{name} ({amount} {unit})")).collect::<Vec<_>>().join(", ")
}

fn describe(rows: &dyn Rows) -> String {
    let bytes =
        |stream: StreamRow| (stream.name, rows.load::<Log>(&stream.id).unwrap_or_default().bytes);
    let streams = largest(rows.all(b's').map(bytes).collect(), "bytes");
    let tasks = |queue: QueueRow| (queue.name.clone(), queue.depth() + queue.dead.len);
    let queues = largest(rows.all(b'q').map(tasks).collect(), "tasks");
    let meta = rows.meta();
    let mut text = format!("{} of {} bytes used", meta.size, meta.quota);
    for (title, list) in [("largest streams", streams), ("longest queues", queues)] {
        if !list.is_empty() {
            text += &format!("; {title}: {list}");
        }
    }
    text
}

impl Broker {
    /// Returns an error's message. For [`Error::NoSpace`] it also names the largest streams and the
    /// longest queues, as seen by this member within the last two seconds.
    pub fn explain(&self, error: &Error) -> String {
        if *error != Error::NoSpace {
            return error.to_string();
        }
        let (text, time) = &mut *self.0.usage.0.lock().unwrap_or_else(PoisonError::into_inner);
        if Clock::wall_millis().abs_diff(*time) > CACHE_MS {
            let Ok(new) = self.with_reserved_names().local(describe) else {
                return error.to_string();
            };
            *text = new;
            *time = Clock::wall_millis();
        }
        format!("{error}; {text}")
    }
}
