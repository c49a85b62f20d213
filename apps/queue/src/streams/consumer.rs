//! The handle to a consumer.

use std::{ops::ControlFlow, pin::pin, time::Duration};

use futures::future::join_all;
use tokio::time::sleep;

use super::{ConsumerConfig, ConsumerStatus, Delivery, Start, Stream, StreamRow, find};
use crate::{
    broker::Pending,
    error::{Error, Kind, missing},
    machine::{
        consumers::{ConsumerRow, Progress},
        cursor::{Cursor, Source},
        deliveries::{Phase, Unacked},
        log::Log,
        op::{Ack, ConsumerOp, Mode, Receipt, Reply, StreamOp},
        rows::{Row as _, Rows},
    },
};

/// The maximum number of operations that one call has in flight.
const MAX_IN_FLIGHT: usize = 1024;

/// A handle to a consumer, identified by name. Any number of clients on any members may share a
/// consumer: each message goes to one client, and is redelivered if it isn't acknowledged in time.
#[derive(Clone, Debug)]
pub struct Consumer {
    pub(crate) stream: Stream,
    pub(crate) name: String,
}

/// Consumers.
impl Stream {
    /// Creates a consumer, unless it exists with the same settings.
    pub async fn create_consumer(
        &self,
        name: &str,
        config: ConsumerConfig,
    ) -> Result<Consumer, Error> {
        let consumer = self.consumer(name);
        consumer.put(config, Mode::Create).await?;
        Ok(consumer)
    }

    /// Returns a handle to a consumer, without checking that it exists.
    pub fn consumer(&self, name: &str) -> Consumer {
        Consumer { stream: self.clone(), name: name.to_owned() }
    }

    /// Returns the stream's consumers, ordered by name.
    pub async fn consumers(&self) -> Result<Vec<ConsumerStatus>, Error> {
        self.scan(|rows, stream, _| Ok(ConsumerStatus::all(rows, &stream).collect())).await
    }
}

impl Consumer {
    pub(crate) fn submit(&self, op: ConsumerOp) -> Pending {
        self.stream.submit(StreamOp::Consumer(self.name.clone(), op))
    }

    /// Returns the consumer's id.
    pub(crate) fn find(&self, rows: &dyn Rows) -> Result<u64, Error> {
        let found = find(rows, &self.stream.name)?.0.consumers.remove(&self.name);
        found.map(|(id, _)| id).ok_or_else(|| missing(Kind::Consumer, &self.name))
    }

    pub(crate) async fn put(&self, config: ConsumerConfig, mode: Mode) -> Result<(), Error> {
        config.check()?;
        let name = self.name.clone();
        let max_deliver = config.max_deliver.filter(|_| mode != Mode::Create);
        let prepare = move |rows: &dyn Rows, stream: StreamRow, log: Log| {
            let old = stream.consumers.get(&name).and_then(|(id, _)| rows.load::<Progress>(id));
            let first = if let Start::Sequence(first) = config.start { first } else { 0 };
            let start = old.map_or(config.start, |old| Start::Sequence(first.max(old.last + 1)));
            // The cursor continues from the existing consumer's position, so it is only valid for
            // an update. If that consumer is deleted meanwhile, don't create a new consumer with
            // this cursor.
            let mode = if old.is_some() && mode == Mode::Either { Mode::Update } else { mode };
            let cursor = Cursor::start(Source { rows, log: &log, filters: &config.filters }, start);
            Ok(ConsumerOp::Put(Box::new((config, cursor)), stream.id, mode))
        };
        self.submit(self.stream.scan(prepare).await?).await?;
        match max_deliver {
            Some(max) => self.bury_spent(max).await,
            None => Ok(()),
        }
    }

    /// After `max_deliver` was lowered, dead-letters the messages that await redelivery but have
    /// reached the new limit. Messages that a client holds are checked when they are nak'ed or time
    /// out.
    async fn bury_spent(&self, max_deliver: u64) -> Result<(), Error> {
        let consumer = self.clone();
        let find_spent = move |rows: &dyn Rows| {
            let progress = consumer.find(rows).ok().and_then(|id| rows.load::<Progress>(&id));
            let waiting = progress.filter(|progress| progress.due + progress.delayed > 0);
            let unacked = waiting.iter().flat_map(|progress| progress.unacked(rows, u64::MAX));
            let spent =
                unacked.filter_map(|(sequence, Unacked { deliveries, time, phase, .. })| {
                    let is_spent = deliveries >= max_deliver && !matches!(phase, Phase::Out(_));
                    is_spent.then_some(Receipt { sequence, deliveries, time })
                });
            Ok(spent.collect::<Vec<_>>())
        };
        for receipts in self.stream.broker.scan(find_spent).await?.chunks(MAX_IN_FLIGHT) {
            // A nak of a message that has no deliveries left makes it a dead letter.
            let nak = |receipt: &Receipt| ConsumerOp::Ack(*receipt, Ack::Nak(Duration::ZERO));
            let replies = join_all(receipts.iter().map(|receipt| self.submit(nak(receipt)))).await;
            if let Some(error) =
                replies.into_iter().filter_map(Result::err).find(Error::is_transient)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Changes the consumer's settings. Messages that await redelivery but have reached the new
    /// `max_deliver` become dead letters.
    pub async fn update(&self, config: ConsumerConfig) -> Result<(), Error> {
        self.put(config, Mode::Update).await
    }

    /// Deletes the consumer.
    pub async fn delete(&self) -> Result<(), Error> {
        self.submit(ConsumerOp::Delete).await.map(drop)
    }

    /// Returns the consumer's settings and counts.
    pub async fn status(&self) -> Result<ConsumerStatus, Error> {
        self.stream.broker.read(|rows| self.status_in(rows)).await
    }

    pub(crate) fn status_in(&self, rows: &dyn Rows) -> Result<ConsumerStatus, Error> {
        ConsumerStatus::of(rows, self.find(rows)?)
            .ok_or_else(|| missing(Kind::Consumer, &self.name))
    }

    /// Returns up to `most` messages, and waits up to `wait` for the first. Deliveries are recorded
    /// before they are returned, so if the call is cancelled, the messages are redelivered after
    /// `ack_wait`.
    pub async fn fetch(&self, most: u32, wait: Duration) -> Result<Vec<Delivery>, Error> {
        let mut over = pin!(sleep(wait));
        let may_deliver = |rows: &dyn Rows| {
            let load = |id| Some((id, rows.load::<ConsumerRow>(&id)?, rows.load::<Progress>(&id)?));
            match self.find(rows).ok().and_then(load) {
                Some((id, row, progress)) if !progress.can_deliver(&row.config) => {
                    ControlFlow::Continue(vec![Progress::key(&id)])
                }
                _ => ControlFlow::Break(()),
            }
        };
        loop {
            let fetch = self.submit(ConsumerOp::Fetch { most, max_bytes: u64::MAX });
            let Reply::Fetched(deliveries, _) = fetch.await? else {
                unreachable!("a fetch gets a `Fetched` reply")
            };
            if !deliveries.is_empty() || most == 0 {
                return Ok(deliveries);
            }
            tokio::select! {
                biased;
                () = &mut over => return Ok(deliveries),
                found = self.stream.broker.until(may_deliver) => found?,
            }
        }
    }

    fn answer(&self, to: &Delivery, ack: Ack) -> impl Future<Output = Result<(), Error>> + use<> {
        let pending = self.submit(ConsumerOp::Ack(to.receipt(), ack));
        async { pending.await.map(drop) }
    }

    /// Acknowledges a message. Idempotent. Fails with [`Error::Stale`] if the message has been
    /// redelivered and that delivery is still unacknowledged. As with `nak` and `extend`, the
    /// request is submitted even before the returned future is polled.
    pub fn ack(&self, delivery: &Delivery) -> impl Future<Output = Result<(), Error>> + use<> {
        self.answer(delivery, Ack::Fenced)
    }

    /// Rejects a message. It is redelivered after `delay`, or becomes a dead letter if it has
    /// reached `max_deliver`.
    pub fn nak(
        &self,
        delivery: &Delivery,
        delay: Duration,
    ) -> impl Future<Output = Result<(), Error>> + use<> {
        self.answer(delivery, Ack::Nak(delay))
    }

    /// Restarts a delivery's `ack_wait` timeout.
    pub fn extend(&self, delivery: &Delivery) -> impl Future<Output = Result<(), Error>> + use<> {
        self.answer(delivery, Ack::Progress)
    }
}
