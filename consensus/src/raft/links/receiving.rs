//! The task of an incoming link.

use std::{sync::Arc, time::Duration};

use aether_core::PublicKey;
use aether_mesh::{FrameReader, FrameWriter, Node, Stream, identity::peer_id};
use tokio::{
    sync::{Semaphore, mpsc},
    time::sleep,
};
use tokio_util::bytes::Bytes;

use super::{
    Event, MAX_FRAME, Transfers,
    backlog::Backlog,
    frame::{Envelope, Frame, Greeting},
};

/// The interval at which the sender of large messages hears that their bytes are arriving.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Receiving {
    pub(super) node: Node,
    pub(super) peer: PublicKey,
    pub(super) events: mpsc::Sender<Event>,
}

impl Receiving {
    /// Runs until either stream ends. The peer's second stream comes through `second`.
    pub(super) async fn run(
        self,
        (mut writer, mut reader): (FrameWriter, FrameReader),
        own: Greeting,
        second: mpsc::Receiver<Stream>,
    ) -> Option<()> {
        writer.send(own.encode()).await.ok()?;
        let greeting = Greeting::receive(&mut reader).await?;
        let (arrived, large) = mpsc::channel(1);
        let transfers = Transfers::of(&self.node);
        tokio::select! {
            ended = self.deliver(greeting, reader, large) => ended,
            ended = read_large(second, arrived, &transfers) => ended,
        }
    }

    async fn deliver(
        &self,
        greeting: Greeting,
        mut reader: FrameReader,
        mut large: mpsc::Receiver<Bytes>,
    ) -> Option<()> {
        let peer = peer_id(&self.peer);
        let capacity = Arc::new(Semaphore::new(2 * MAX_FRAME));
        let mut backlog = Backlog::default();
        // What was held back goes with the latest mark and time, so that neither ever goes back.
        let mut latest = None;
        let mut has_warned = false;
        loop {
            let (len, envelopes) = tokio::select! {
                bytes = reader.next(), if !backlog.is_full() => {
                    let bytes = bytes.ok()??;
                    let frame = Frame::decode(&bytes)?;
                    latest = Some((frame.mark, frame.sent));
                    let due = frame.envelopes.into_iter().filter_map(|one| backlog.on_main(one));
                    (bytes.len(), due.collect())
                }
                bytes = large.recv(), if backlog.is_waiting() => {
                    let bytes = bytes?;
                    let (number, envelope) = Envelope::decode_large(&bytes).ok()?;
                    (bytes.len(), backlog.on_large(number, envelope)?)
                }
            };
            // In a closed mesh, a read-only peer is ignored even if it knows a group's secret.
            if !self.node.may_write(&peer) {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%peer, "ignoring Raft messages: the peer is not a writer");
                }
                continue;
            }
            let len = u32::try_from(len).ok()?;
            let _permit = Arc::clone(&capacity).acquire_many_owned(len).await.ok()?;
            let (mark, sent) = latest?;
            let frame = Frame { mark, envelopes, sent, awaits_large: backlog.is_waiting() };
            self.events
                .send(Event::Frame { peer: self.peer, greeting, frame, _permit })
                .await
                .ok()?;
        }
    }
}

/// Reads the second stream, once the peer has opened it.
async fn read_large(
    mut second: mpsc::Receiver<Stream>,
    arrived: mpsc::Sender<Bytes>,
    transfers: &Transfers,
) -> Option<()> {
    let (mut writer, mut reader) = second.recv().await?.into_frames(MAX_FRAME);
    let received = reader.received();
    let reading = async {
        loop {
            arrived.reserve().await.ok()?.send(reader.next().await.ok()??);
        }
    };
    let reporting = async {
        let mut reported = 0;
        loop {
            sleep(PROGRESS_INTERVAL).await;
            if std::mem::replace(&mut reported, received.get()) < reported {
                transfers.note_progress();
                writer.send(Bytes::new()).await.ok()?;
            }
        }
    };
    tokio::select! {
        ended = reading => ended,
        ended = reporting => ended,
        // The stream in use was one of an earlier link.
        _ = second.recv() => None,
    }
}
