//! A fenced log in the broker: one subject of a stream that only this crate can write.
//!
//! Each append names the sequence number of the record before it. So of two writers that have read
//! the same records only one can go on, and the other gets [`Error::Conflict`].

use std::time::Duration;

use aether_queue::{
    Broker,
    streams::{Keep, Message, NewMessage, Rollup, Stream, StreamConfig},
};
use minicbor::{Decode, Encode};

use crate::{
    error::Error,
    ids::{decode, encode},
};

const STREAM: &str = "$AETHER_JOURNALS";
/// It has many tokens, so that it doesn't overlap a user's subject such as `*.*.celsius`.
const PREFIX: &str = "$AETHER.jobs.journal.v1.of";
/// The first byte of each record.
const VERSION: u8 = 1;
/// The number of records that one read returns.
const PAGE: usize = 1024;

/// A position in a journal. Reads and writes are linearizable.
#[derive(Clone, Debug)]
pub(crate) struct Journal {
    broker: Broker,
    subject: String,
    /// The sequence number of the last record that was read or written.
    pub(crate) position: u64,
}

fn record<T: for<'a> Decode<'a, ()>>(message: &Message) -> Result<T, Error> {
    match message.payload.split_first() {
        Some((&VERSION, rest)) => decode("journal record", rest),
        _ => Err(Error::Invalid(format!(
            "{} was written by a newer release: upgrade this node",
            message.subject
        ))),
    }
}

/// Treats a missing stream as empty: it is created with the first record.
fn or_empty<T: Default>(read: Result<T, aether_queue::Error>) -> Result<T, Error> {
    match read {
        Err(aether_queue::Error::NotFound(..)) => Ok(T::default()),
        read => Ok(read?),
    }
}

impl Journal {
    /// Returns the start of a journal, such as `job.ID`. For reading, the name may have wildcards.
    pub(crate) fn new(broker: &Broker, name: &str) -> Self {
        let broker = broker.with_reserved_names();
        Self { broker, subject: format!("{PREFIX}.{name}"), position: 0 }
    }

    pub(crate) fn stream(&self) -> Stream {
        self.broker.stream(STREAM)
    }

    /// Passes each record after the position to `apply`, and moves to the end.
    pub(crate) async fn catch_up<T: for<'a> Decode<'a, ()>>(
        &mut self,
        mut apply: impl FnMut(T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            let page = self.stream().messages(&self.subject, self.position + 1, PAGE).await;
            let page = or_empty(page)?;
            if page.is_empty() {
                return Ok(());
            }
            for message in page {
                apply(record(&message)?)?;
                self.position = message.sequence;
            }
        }
    }

    /// Returns the last record, and moves to the end.
    pub(crate) async fn last<T: for<'a> Decode<'a, ()>>(&mut self) -> Result<Option<T>, Error> {
        let last = or_empty(self.stream().last(&self.subject).await)?;
        self.position = last.as_ref().map_or(0, |message| message.sequence);
        last.as_ref().map(record).transpose()
    }

    /// Appends a record of at most 1 MiB, if the position is the journal's end.
    pub(crate) async fn append(&mut self, record: &impl Encode<()>) -> Result<(), Error> {
        self.publish(self.message(record)).await
    }

    /// Like `append`, but removes all earlier records, and this one after `ttl`.
    pub(crate) async fn replace(
        &mut self,
        record: &impl Encode<()>,
        ttl: Option<Duration>,
    ) -> Result<(), Error> {
        let mut message = self.message(record);
        message.rollup = Some(Rollup::Subject);
        message.ttl = ttl;
        self.publish(message).await
    }

    /// Removes the records before a position, from the oldest on. This isn't atomic.
    pub(crate) async fn purge(&self, before: u64) -> Result<(), Error> {
        or_empty(self.stream().purge(&self.subject, Keep::From(before)).await).map(drop)
    }

    fn message(&self, record: &impl Encode<()>) -> NewMessage {
        let mut message =
            NewMessage::new(&self.subject, [&[VERSION], &encode(record)[..]].concat());
        message.expect_last_of = Some((self.subject.clone(), self.position));
        message
    }

    async fn publish(&mut self, message: NewMessage) -> Result<(), Error> {
        if self.position == 0 {
            let mut config = StreamConfig::new([format!("{PREFIX}.>")]);
            config.allow_rollup = true;
            config.allow_ttl = true;
            self.broker.create_stream(STREAM, config).await?;
        }
        self.position = self.stream().publish(message).await?.sequence;
        Ok(())
    }
}
