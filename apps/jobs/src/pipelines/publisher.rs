//! Publishes a part's numbered messages once each and in order, even while two members run it.
//!
//! Messages go in chains. The first requires that the subject's last message is the one that this
//! member knows, and each other that the stream's last message is its predecessor. So whatever
//! part of a chain arrives leaves no hole. Ids alone wouldn't do, since the broker forgets them.
//!
//! The results' stream is an ordinary stream, which NATS clients can purge or publish to.

use aether_queue::{
    Broker,
    Error::{WrongLastId, WrongLastSequence},
    streams::{Message, NewMessage, Stream},
};

use super::{
    catalog::{self, PartId},
    pipeline::{Output, Pipeline},
    proto::Outbox,
};
use crate::{error::Error, ids::JobId};

const ID_HEADER: &str = "Nats-Msg-Id";
const MAX_CHAIN: usize = 512;
const FULL_CHAIN_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Publisher {
    broker: Broker,
    pipeline: JobId,
    stream: Stream,
    subject: String,
    /// A message's id is this and its number.
    id_prefix: String,
    /// The number of the last message that is known to be published.
    published: u64,
    /// The sequence number of the subject's last message, or 0.
    sequence: u64,
}

impl Publisher {
    pub(super) fn new(broker: &Broker, pipeline: &Pipeline, part: PartId, output: Output) -> Self {
        let kind = if output == Output::Results { "result" } else { "rejected" };
        Self {
            broker: broker.clone(),
            pipeline: part.pipeline,
            stream: broker.stream(&pipeline.stream()),
            subject: pipeline.subject(output, part.number),
            id_prefix: format!("{}.{}.{kind}.", part.pipeline, part.number),
            published: 0,
            sequence: 0,
        }
    }

    pub(super) async fn publish(&mut self, outbox: &Outbox) -> Result<(), Error> {
        if self.sequence == 0 {
            self.find_last().await?;
        }
        while outbox.after(self.published).next().is_some() {
            if !self.send_chain(outbox).await? {
                self.find_last().await?;
            }
        }
        Ok(())
    }

    /// Returns `false` if the subject's last message isn't the expected one.
    async fn send_chain(&mut self, outbox: &Outbox) -> Result<bool, Error> {
        let mut chain = Vec::new();
        let mut bytes = 0;
        let mut previous = None;
        for (number, payload) in outbox.after(self.published) {
            let id = format!("{}{number}", self.id_prefix);
            let mut message = NewMessage::new(&self.subject, payload.to_vec()).with_id(&id);
            message.headers = format!("NATS/1.0\r\n{ID_HEADER}: {id}\r\n\r\n").into();
            message.expect_last_id = previous.replace(id);
            message.expect_last_of =
                chain.is_empty().then(|| (self.subject.clone(), self.sequence));
            chain.push((number, message));
            bytes += payload.len();
            if chain.len() == MAX_CHAIN || bytes >= FULL_CHAIN_BYTES {
                break;
            }
        }
        let send = |(number, message)| (number, self.stream.publish(message));
        let sent: Vec<_> = chain.into_iter().map(send).collect();
        for (number, reply) in sent {
            match reply.await {
                Ok(reply) => self.sequence = reply.sequence,
                Err(WrongLastId(_)) => break,
                Err(WrongLastSequence(_)) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
            self.published = number;
        }
        Ok(true)
    }

    fn number_of(&self, message: &Message) -> Option<u64> {
        message.header(ID_HEADER)?.strip_prefix(&self.id_prefix)?.parse().ok()
    }

    async fn find_last(&mut self) -> Result<(), Error> {
        let last = self.stream.last(&self.subject).await?;
        let sequence = last.as_ref().map_or(0, |message| message.sequence);
        if let Some(number) = last.and_then(|message| self.number_of(&message)) {
            self.published = self.published.max(number);
            self.sequence = sequence;
        }
        // Otherwise a client has published to the subject.
        while self.sequence < sequence {
            let page = self.stream.messages(&self.subject, self.sequence + 1, 4096).await?;
            let numbers = page.iter().filter_map(|message| self.number_of(message));
            self.published = numbers.fold(self.published, u64::max);
            self.sequence = page.last().map_or(sequence, |message| message.sequence);
        }
        self.sequence = sequence;
        // If this pipeline is deleted, the stream may be that of a new one with the same name.
        catalog::settings(&self.broker, self.pipeline).await.map(drop)
    }
}
