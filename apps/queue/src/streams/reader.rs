//! Following a stream without a consumer.

use super::{Delivery, Message, Start, Stream, StreamRow};
use crate::{
    error::{Error, Kind, missing},
    machine::{
        cursor::{Cursor, Source},
        deliveries::Batch,
        log::Log,
        rows::{Key, Row as _, Rows},
    },
    model::stream::check_patterns,
};

/// The number of rows that one step may read. This bounds how long a reader blocks its thread.
const BUDGET: u64 = 1024;

/// An in-memory position in a stream. A reader writes nothing, and adds no load on other members.
///
/// **Consistency.** A reader starts from the stream's current state. It then returns each message
/// once and in order from this member's copy, except for messages that are removed before it
/// reaches them.
#[derive(Debug)]
pub struct Reader {
    stream: Stream,
    /// The stream's id, to distinguish it from a later stream with the same name.
    id: u64,
    filters: Vec<String>,
    pub(crate) cursor: Cursor,
    /// The delivery number and the stream sequence number of the last delivery.
    pub(crate) delivered: (u64, u64),
}

impl Stream {
    /// Returns a reader of the messages that match any of `filters`, or of all messages if
    /// `filters` is empty.
    pub async fn read(&self, filters: Vec<String>, start: Start) -> Result<Reader, Error> {
        check_patterns(&filters, "")?;
        let stream = self.clone();
        let place = move |rows: &dyn Rows, row: StreamRow, log: Log| {
            let cursor = Cursor::start(Source { rows, log: &log, filters: &filters }, start);
            let delivered = (0, cursor.next.saturating_sub(1).min(log.last));
            Ok(Reader { stream, id: row.id, filters, cursor, delivered })
        };
        self.scan(place).await
    }
}

impl Reader {
    /// Waits for the next messages. Cancel safe.
    ///
    /// # Errors
    /// The stream is deleted, or the member has stopped.
    pub async fn next(&mut self) -> Result<Vec<Message>, Error> {
        let broker = self.stream.broker.clone();
        loop {
            let mut batch = Batch::new(BUDGET, u64::MAX, 0);
            let (has_more, index) = broker.look(|rows| self.step(rows, &mut batch))?;
            match has_more? {
                _ if !batch.deliveries.is_empty() => {
                    return Ok(batch
                        .deliveries
                        .into_iter()
                        .map(|delivery| delivery.message)
                        .collect());
                }
                true => tokio::task::yield_now().await,
                false => broker.changed(&[self.key()], index).await,
            }
        }
    }

    /// Returns the key that is signalled when there may be new messages.
    pub(crate) fn key(&self) -> Key {
        Log::key(&self.id)
    }

    /// Adds the next messages to a batch, and returns whether another step may find more.
    pub(crate) fn step(&mut self, rows: &dyn Rows, batch: &mut Batch) -> Result<bool, Error> {
        let log: Log =
            rows.load(&self.id).ok_or_else(|| missing(Kind::Stream, &self.stream.name))?;
        let source = Source { rows, log: &log, filters: &self.filters };
        let delivered = &mut self.delivered;
        self.cursor.catch_up(source, BUDGET);
        self.cursor.advance(source, &mut { BUDGET }, |message, pending| {
            let number = delivered.0 + 1;
            let sequence = message.sequence;
            let fits = batch.add(Delivery { message, deliveries: 1, number, pending });
            if fits {
                *delivered = (number, sequence);
            }
            fits
        });
        Ok(self.cursor.has_more() || self.cursor.counted < log.last)
    }
}
