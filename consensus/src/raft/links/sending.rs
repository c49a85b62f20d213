//! The task of an outgoing link.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::{PublicKey, Time, wire::Writer};
use aether_mesh::{Node, identity::peer_id};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::bytes::Bytes;

use super::{
    Event, LARGE_STREAM, MAX_FRAME, MAX_UNSENT_FRAMES, STREAM, Transfers,
    frame::{Envelope, Greeting},
};
use crate::{
    env::random_number,
    raft::{proto::Mark, ticket::Secret},
};

/// The size from which a message takes the second stream.
const LARGE: usize = 64 << 10;
/// The time limit for opening a link. The connection to a dead node may take longer than this to
/// time out.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// An encoded envelope, with its group.
pub(super) type Encoded = (Secret, Vec<u8>);

/// The content of a frame.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) mark: Mark,
    pub(super) envelopes: Vec<Encoded>,
    pub(super) sent: Time,
}

pub(super) struct Sending {
    pub(super) node: Node,
    pub(super) peer: PublicKey,
    pub(super) events: mpsc::Sender<Event>,
    /// The bytes of the envelopes that neither stream has taken yet.
    pub(super) unsent: Arc<AtomicUsize>,
}

impl Sending {
    /// Runs until either stream ends.
    pub(super) async fn run(self, own: Greeting, queue: mpsc::Receiver<Outgoing>) -> Option<()> {
        let opening = async {
            let stream = self.node.open_stream(peer_id(&self.peer), STREAM).await.ok()?;
            let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
            writer.send(own.encode()).await.ok()?;
            Some((Greeting::receive(&mut reader).await?, writer, reader))
        };
        let (greeting, writer, mut reader) =
            timeout(OPEN_TIMEOUT, Box::pin(opening)).await.ok()??;
        let (proceed, checked) = oneshot::channel();
        self.events.send(Event::Greeted { peer: self.peer, greeting, proceed }).await.ok()?;
        checked.await.ok()?;

        let (second, large) = mpsc::channel(MAX_UNSENT_FRAMES);
        let mut number = random_number();
        let writing = writer.forward(queue, |Outgoing { mark, envelopes, sent }| {
            let small: usize = envelopes.iter().map(|(_, bytes)| bytes.len().min(LARGE)).sum();
            let mut frame = Writer::with_capacity(size_of::<(Mark, Time)>() + small);
            mark.write(&mut frame);
            for (group, bytes) in envelopes {
                if bytes.len() >= LARGE
                    && let Ok(slot) = second.try_reserve()
                {
                    number = number.wrapping_add(1);
                    slot.send((number, bytes));
                    Envelope::placeholder(group, number).write(&mut frame);
                } else {
                    self.unsent.fetch_sub(bytes.len(), Relaxed);
                    frame.slice(&bytes);
                }
            }
            frame.u64(sent.as_micros());
            frame.finish().into()
        });
        tokio::select! {
            result = writing => result.ok(),
            _ = reader.next() => None,
            ended = Box::pin(self.write_large(large)) => ended,
        }
    }

    /// Opens the second stream for the first large message, and keeps it.
    async fn write_large(&self, mut queue: mpsc::Receiver<(u64, Vec<u8>)>) -> Option<()> {
        let first = queue.recv().await?;
        let stream = self.node.open_bulk_stream(peer_id(&self.peer), LARGE_STREAM).await.ok()?;
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        let encode = |(number, mut bytes): (u64, Vec<u8>)| {
            self.unsent.fetch_sub(bytes.len(), Relaxed);
            bytes.reserve_exact(size_of_val(&number));
            bytes.extend(number.to_be_bytes());
            Bytes::from(bytes)
        };
        let writing = async {
            writer.send(encode(first)).await?;
            writer.forward(queue, encode).await
        };
        let transfers = Transfers::of(&self.node);
        let reading = async {
            while let Ok(Some(_)) = reader.next().await {
                transfers.note_progress();
            }
        };
        tokio::select! {
            result = writing => result.ok(),
            () = reading => None,
        }
    }
}
