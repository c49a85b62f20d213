//! Publishes messages through all nodes, and counts their deliveries.
//!
//! Each message starts with a unique number, which identifies its deliveries. The rest is a line of
//! the input, which is verified on delivery.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::future;
use serde::Deserialize;
use tokio::{
    sync::Notify,
    task::{AbortHandle, JoinSet},
};

use crate::{
    api::{Api, Events},
    lab::now,
};

/// The extra time to wait for duplicates.
const SETTLE: Duration = Duration::from_millis(500);

/// The delivery statistics of a batch of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The number of messages published.
    pub messages: usize,
    /// Expected deliveries: one per message to each subscriber except the author.
    pub expected: usize,
    /// Expected deliveries that didn't arrive in time.
    pub missing: usize,
    /// Repeated deliveries of a message.
    pub duplicates: usize,
    /// Deliveries that arrived after a later message from the same author.
    pub reordered: usize,
    /// Deliveries of unpublished messages, or of a node's own messages to itself.
    pub foreign: usize,
    /// Messages that nodes reported as missed or undecodable.
    pub reported: usize,
    /// Subscriptions that ended prematurely.
    pub broken: usize,
    /// The time from the first publish to the last delivery.
    pub elapsed: Duration,
}

#[derive(Debug)]
struct Sent {
    author: usize,
    text: String,
}

/// The delivery state of one subscriber.
#[derive(Clone, Debug, Default)]
struct Reader {
    /// The first message published after the node subscribed. It and all later ones must be
    /// delivered.
    since: Option<usize>,
    /// The delivery count of each message.
    counts: Vec<u8>,
    /// The latest message received from each author.
    last: Vec<usize>,
}

/// The record of sent and delivered messages.
#[derive(Debug)]
struct Tracker {
    sent: Vec<Sent>,
    readers: Vec<Reader>,
    /// The first message of the current batch.
    batch: usize,
    last_delivery: Option<Instant>,
    outcome: Outcome,
}

impl Tracker {
    fn new(nodes: usize) -> Self {
        let reader = Reader { last: vec![0; nodes], ..Reader::default() };
        let (sent, readers) = (Vec::new(), vec![reader; nodes]);
        Self { sent, readers, batch: 0, last_delivery: None, outcome: Outcome::default() }
    }

    /// Starts a batch from `(author, line)` pairs, and returns the message texts.
    fn start_batch<'a>(
        &mut self,
        lines: impl IntoIterator<Item = (usize, &'a str)>,
    ) -> Vec<String> {
        self.batch = self.sent.len();
        self.outcome = Outcome::default();
        self.last_delivery = None;
        let mut texts = Vec::new();
        for (author, line) in lines {
            let text = format!("{} {line}", self.sent.len());
            texts.push(text.clone());
            self.sent.push(Sent { author, text });
            let readers = (0..self.readers.len()).filter(|&i| self.readers[i].since.is_some());
            self.outcome.expected += readers.filter(|&reader| reader != author).count();
        }
        self.outcome.messages = texts.len();
        self.outcome.missing = self.outcome.expected;
        texts
    }

    /// Records a delivery. Returns whether it completed the batch.
    fn deliver(&mut self, reader: usize, text: &str, at: Instant) -> bool {
        let number = text.split_once(' ').and_then(|(number, _)| number.parse::<usize>().ok());
        let sent = number.and_then(|number| Some((number, self.sent.get(number)?)));
        let Some((number, sent)) = sent.filter(|(_, s)| s.text == text && s.author != reader)
        else {
            self.outcome.foreign += 1;
            return false;
        };
        let Reader { since, counts, last } = &mut self.readers[reader];
        if since.is_none_or(|since| number < since) {
            // The message predates the subscription, so its delivery is optional and is not
            // counted.
            return false;
        }
        counts.resize(self.sent.len(), 0);
        counts[number] = counts[number].saturating_add(1);
        if counts[number] > 1 {
            self.outcome.duplicates += 1;
            return false;
        }
        // An author's message numbers ascend, even across restarts.
        self.outcome.reordered += usize::from(number < last[sent.author]);
        last[sent.author] = last[sent.author].max(number);
        if number < self.batch {
            return false;
        }
        self.last_delivery = Some(at);
        self.outcome.missing -= 1;
        self.outcome.missing == 0
    }
}

/// The data of a `message` event.
#[derive(Deserialize)]
struct MessageData {
    value: String,
}

/// The data of a `missed` event.
#[derive(Deserialize)]
struct MissedData {
    count: usize,
}

#[derive(Debug)]
struct Shared {
    tracker: Mutex<Tracker>,
    complete: Notify,
}

impl Shared {
    fn tracker(&self) -> MutexGuard<'_, Tracker> {
        self.tracker.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The nodes' subscriptions to one topic, and the batches of messages published to it. Dropping
/// this value ends the subscriptions.
#[derive(Debug)]
pub struct Traffic {
    topic: String,
    shared: Arc<Shared>,
    readers: Vec<Option<AbortHandle>>,
    tasks: JoinSet<()>,
}

impl Traffic {
    /// Creates the traffic state for `nodes` nodes, none of them subscribed yet.
    pub fn new(topic: &str, nodes: usize) -> Self {
        let shared = Shared { tracker: Mutex::new(Tracker::new(nodes)), complete: Notify::new() };
        let readers = vec![None; nodes];
        Self { topic: topic.to_owned(), shared: Arc::new(shared), readers, tasks: JoinSet::new() }
    }

    /// Whether a node is subscribed.
    pub fn is_reading(&self, node: usize) -> bool {
        self.readers[node].is_some()
    }

    /// Subscribes a node, which must then receive every later message.
    pub async fn attach(&mut self, node: usize, api: &Api) -> Result<()> {
        self.detach(node);
        let events = api.subscribe(&self.topic).await?;
        let mut tracker = self.shared.tracker();
        let sent = tracker.sent.len();
        tracker.readers[node].since = Some(sent);
        drop(tracker);
        self.readers[node] = Some(self.tasks.spawn(read(self.shared.clone(), node, events)));
        Ok(())
    }

    /// Drops the subscription of a node that is about to be killed.
    pub fn detach(&mut self, node: usize) {
        if let Some(reader) = self.readers[node].take() {
            reader.abort();
        }
        self.shared.tracker().readers[node].since = None;
    }

    /// Publishes lines from all authors concurrently and waits for the deliveries, then a little
    /// longer to catch unexpected ones.
    pub async fn exchange(
        &self,
        lines: &[(usize, &Api, Vec<&str>)],
        timeout: Duration,
    ) -> Result<Outcome> {
        let outcome = self.send(lines, timeout).await?;
        tokio::time::sleep(SETTLE).await;
        let tracker = self.shared.tracker();
        Ok(Outcome { elapsed: outcome.elapsed, ..tracker.outcome })
    }

    /// Publishes one line and returns the time to its last delivery, or `None` if one is missing.
    pub async fn time_one(
        &self,
        author: usize,
        api: &Api,
        line: &str,
        timeout: Duration,
    ) -> Result<Option<Duration>> {
        let outcome = self.send(&[(author, api, vec![line])], timeout).await?;
        Ok((outcome.missing == 0).then_some(outcome.elapsed))
    }

    async fn send(&self, lines: &[(usize, &Api, Vec<&str>)], timeout: Duration) -> Result<Outcome> {
        let batch = lines.iter().flat_map(|(author, _, lines)| lines.iter().map(|l| (*author, *l)));
        let complete = self.shared.complete.notified();
        let mut texts = self.shared.tracker().start_batch(batch).into_iter();
        let started = now();
        let calls = lines.iter().map(|(author, api, lines)| {
            let texts: Vec<String> = texts.by_ref().take(lines.len()).collect();
            async move {
                let call = api.publish(&self.topic, &texts).await;
                call.with_context(|| format!("node{author} failed to publish"))
            }
        });
        let calls: Vec<_> = calls.collect();
        future::try_join_all(calls).await?;
        if self.shared.tracker().outcome.missing > 0 {
            // On timeout, the outcome records the missing deliveries.
            let _ = tokio::time::timeout(timeout, complete).await;
        }
        let tracker = self.shared.tracker();
        let last = tracker.last_delivery.unwrap_or(started);
        Ok(Outcome { elapsed: last.saturating_duration_since(started), ..tracker.outcome })
    }
}

/// Reads a subscription, and counts it as broken if it ends.
async fn read(shared: Arc<Shared>, node: usize, mut events: Events) {
    while let Ok(Some(event)) = events.next().await {
        let at = now();
        let mut tracker = shared.tracker();
        match event.event.as_str() {
            "message" => {
                let data: Result<MessageData, _> = serde_json::from_str(&event.data);
                let text = data.map_or(String::new(), |data| data.value);
                if tracker.deliver(node, &text, at) {
                    shared.complete.notify_waiters();
                }
            }
            "missed" => {
                let count = serde_json::from_str(&event.data).map_or(1, |m: MissedData| m.count);
                tracker.outcome.reported += count;
            }
            _ => tracker.outcome.reported += 1,
        }
    }
    shared.tracker().outcome.broken += 1;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes, the first two subscribed, with two messages from the first and one from the
    /// last.
    fn tracker() -> (Tracker, Vec<String>) {
        let mut ledger = Tracker::new(3);
        ledger.readers[0].since = Some(0);
        ledger.readers[1].since = Some(0);
        let texts = ledger.start_batch([(0, "a"), (0, "a"), (2, "b")]);
        (ledger, texts)
    }

    #[test]
    fn each_reader_but_the_author_gets_each_message_once() {
        let (mut ledger, texts) = tracker();
        assert_eq!(ledger.outcome.expected, 1 + 1 + 2);
        assert!(!ledger.deliver(1, &texts[0], now()));
        assert!(!ledger.deliver(1, &texts[1], now()));
        assert!(!ledger.deliver(0, &texts[2], now()));
        assert!(ledger.deliver(1, &texts[2], now()));
        let expected = Outcome { messages: 3, expected: 4, ..Outcome::default() };
        assert_eq!(ledger.outcome, expected);
    }

    #[test]
    fn copies_strangers_and_disorder_are_counted() {
        let (mut ledger, texts) = tracker();
        for text in [&texts[1], &texts[0], &texts[0], "1 other", "9 a", "", "x"] {
            assert!(!ledger.deliver(1, text, now()));
        }
        assert!(!ledger.deliver(0, &texts[0], now()), "nobody gets what they said themselves");
        let Outcome { missing, duplicates, reordered, foreign, .. } = ledger.outcome;
        assert_eq!((missing, duplicates, reordered, foreign), (2, 1, 1, 5));
    }

    #[test]
    fn a_reader_that_comes_back_need_not_get_what_was_before() {
        let (mut ledger, texts) = tracker();
        ledger.deliver(1, &texts[0], now());
        ledger.readers[1].since = Some(3);
        let later = ledger.start_batch([(0, "c")]);
        assert!(!ledger.deliver(1, &texts[0], now()));
        assert!(!ledger.deliver(1, &texts[1], now()));
        assert!(ledger.deliver(1, &later[0], now()));
        assert_eq!(ledger.outcome, Outcome { messages: 1, expected: 1, ..Outcome::default() });
    }
}
