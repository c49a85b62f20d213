//! Watches the broker for changes to stream subjects, new push consumers and dead letters.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    ops::ControlFlow,
};

use aether_mesh::Clock;
use serde_json::json;

use super::{JetStream, consumers, lock, streams};
use crate::{
    door::{format_time, random_name},
    error::Error,
    machine::{
        consumers::ConsumerRow,
        rows::{Key, Rows},
        streams::{CATALOG, StreamRow, changed},
    },
    nats::{protocol, router::Audience},
    streams::{DEAD_LETTERS, Message, Start},
};

/// The marker that follows the stream name in the sid of a `no_ack` stream's subscription.
/// Publishers to such a stream get no reply.
pub(super) const SILENT: &str = "silent/";
/// The broker's queue group for the subjects of streams.
pub(super) const STREAMS_GROUP: &str = "$JS.STREAMS";

#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// The number of the last catalog change that was applied.
    seen: Option<u64>,
    /// For each stream, the sids and patterns of its subscriptions, and its newest consumer's id.
    streams: BTreeMap<String, (BTreeSet<(String, String)>, u64)>,
}

impl JetStream {
    /// Updates the subscriptions, and returns the log index of the broker state that they reflect.
    pub(super) fn update_catalog(&self) -> Result<u64, Error> {
        let mut catalog = lock(&self.catalog);
        let update = |rows: &dyn Rows| {
            let names = catalog.seen.and_then(|seen| changed(rows, seen)).unwrap_or_else(|| {
                let all = rows.all::<StreamRow>(b's').map(|stream| stream.name);
                all.chain(catalog.streams.keys().cloned()).collect()
            });
            for name in names.into_iter().collect::<BTreeSet<_>>() {
                self.update_stream(rows, &mut catalog, name);
            }
            catalog.seen = Some(rows.meta().catalog);
        };
        Ok(self.broker.look(update)?.1)
    }

    /// Replies to a server once the subscriptions reflect all that was committed before.
    pub(super) async fn catch_up(&self, inbox: &[u8]) {
        if self.broker.snapshot().await.is_ok() && self.update_catalog().is_ok() {
            let reply = protocol::Message { subject: inbox, ..Default::default() };
            self.client.send_to(&reply, Audience::Servers);
        }
    }

    fn update_stream(&self, rows: &dyn Rows, catalog: &mut Catalog, name: String) {
        let (old, newest) = catalog.streams.remove(&name).unwrap_or_default();
        let Some(row) = rows.load::<StreamRow>(&name) else {
            return old.iter().for_each(|(sid, _)| self.client.unsubscribe(sid));
        };
        let mode = if streams::Notes::of(&row.config).no_ack { SILENT } else { "answered/" };
        let sids = row
            .config
            .subjects
            .iter()
            .map(|subject| (format!("{name}/{mode}{subject}"), subject.clone()));
        let new = sids.collect::<BTreeSet<_>>();
        // Subscribe before unsubscribing. While the old and new subscriptions overlap, the queue
        // group prevents duplicates.
        new.difference(&old)
            .for_each(|(sid, subject)| self.client.subscribe(sid, subject, Some(STREAMS_GROUP)));
        old.difference(&new).for_each(|(sid, _)| self.client.unsubscribe(sid));
        let ids = || row.consumers.values().map(|(id, _)| *id);
        for consumer in
            ids().filter(|id| *id > newest).filter_map(|id| rows.load::<ConsumerRow>(&id))
        {
            if consumers::Notes::of(&consumer.name, &consumer.config).deliver_subject.is_some() {
                self.feeds.start(&self.broker.stream(&name).consumer(&consumer.name));
            }
        }
        catalog.streams.insert(name, (new, ids().fold(newest, u64::max)));
    }

    pub(super) async fn follow_catalog(&self) -> Result<Infallible, Error> {
        loop {
            let index = self.update_catalog()?;
            self.broker.changed(&[Key(CATALOG.to_vec())], index).await;
        }
    }

    /// Sends JetStream's advisory for each new dead letter, at most once.
    pub(super) async fn advise(&self) -> Result<Infallible, Error> {
        let name = DEAD_LETTERS.to_owned();
        let mut start = Start::Time(Clock::wall_millis());
        let exists = |rows: &dyn Rows| match rows.load::<StreamRow>(&name) {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(vec![Key(CATALOG.to_vec())]),
        };
        loop {
            self.broker.until(exists).await?;
            let Ok(mut reader) = self.broker.stream(&name).read(Vec::new(), start).await else {
                tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                continue;
            };
            while let Ok(letters) = reader.next().await {
                // Every server reads the dead letters, but only one sends the advisories.
                let own = letters.iter().filter(|_| self.client.is_chosen(0));
                own.filter_map(advisory)
                    .for_each(|(to, json)| self.client.reply(to.as_bytes(), &json));
            }
            start = Start::All;
        }
    }
}

fn advisory(letter: &Message) -> Option<(String, Vec<u8>)> {
    let (stream, consumer) = letter.subject.strip_prefix("$DEAD.")?.split_once('.')?;
    let number = |name| letter.header(name)?.parse::<u64>().ok();
    let advisory = json!({
        "type": "io.nats.jetstream.advisory.v1.max_deliver", "id": random_name(),
        "timestamp": format_time(letter.time), "stream": stream, "consumer": consumer,
        "stream_seq": number("Aether-Sequence")?, "deliveries": number("Aether-Deliveries")?,
    });
    let subject = format!("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.{stream}.{consumer}");
    Some((subject, advisory.to_string().into()))
}
