//! Following the broker: its streams' subjects, its push consumers, and its dead letters.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    ops::ControlFlow,
};

use aether_mesh::Clock;
use serde_json::json;

use super::{JetStream, consumers, lock, streams};
use crate::{
    Error,
    door::{format_time, random_name},
    machine::{
        consumers::ConsumerRow,
        rows::{Key, Rows},
        streams::{CATALOG, StreamRow, changed},
    },
    nats::router::BROKER_GROUP,
    streams::{DEAD_LETTERS, Message, Start},
};

/// What follows the stream's name in the sid of a subject whose publishers get no answer.
pub(super) const SILENT: &str = "silent/";

#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// The number of the last change that is known.
    seen: Option<u64>,
    /// For each stream, the sid and pattern of its subscriptions, and its newest consumer's id.
    streams: BTreeMap<String, (BTreeSet<(String, String)>, u64)>,
}

impl JetStream {
    /// Brings the subscriptions up to date, and returns the index of the state that they fit.
    pub(super) fn update_catalog(&self) -> Result<u64, Error> {
        let mut catalog = lock(&self.catalog);
        let update = |rows: &dyn Rows| {
            let names = catalog.seen.and_then(|seen| changed(rows, seen)).unwrap_or_else(|| {
                let all = rows.all::<StreamRow>(b's').map(|it| it.name);
                all.chain(catalog.streams.keys().cloned()).collect()
            });
            for name in names.into_iter().collect::<BTreeSet<_>>() {
                self.update_stream(rows, &mut catalog, name);
            }
            catalog.seen = Some(rows.meta().catalog);
        };
        Ok(self.broker.look(update)?.1)
    }

    fn update_stream(&self, rows: &dyn Rows, catalog: &mut Catalog, name: String) {
        let (old, newest) = catalog.streams.remove(&name).unwrap_or_default();
        let Some(row) = rows.load::<StreamRow>(&name) else {
            return old.iter().for_each(|(sid, _)| self.client.unsubscribe(sid));
        };
        let mode = if streams::Notes::of(&row.config).no_ack { SILENT } else { "answered/" };
        let sids = row.config.subjects.iter().map(|it| (format!("{name}/{mode}{it}"), it.clone()));
        let (new, group) = (sids.collect::<BTreeSet<_>>(), format!("{BROKER_GROUP}.STREAMS"));
        // While both are there, the group makes a message go to one.
        new.difference(&old).for_each(|(sid, it)| self.client.subscribe(sid, it, Some(&group)));
        old.difference(&new).for_each(|(sid, _)| self.client.unsubscribe(sid));
        let ids = || row.consumers.values().map(|(id, _)| *id);
        for it in ids().filter(|id| *id > newest).filter_map(|id| rows.load::<ConsumerRow>(&id)) {
            if consumers::Notes::of(&it.name, &it.config).deliver_subject.is_some() {
                self.feeds.start(&self.broker.stream(&name).consumer(&it.name));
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
        let (name, mut start) = (DEAD_LETTERS.to_owned(), Start::Time(Clock::wall_millis()));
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
                let own = letters.iter().filter(|_| self.client.is_chosen(0));
                own.filter_map(advisory).for_each(|(to, it)| self.client.reply(to.as_bytes(), &it));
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
