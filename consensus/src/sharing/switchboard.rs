//! Streams to mempools. A node accepts only so many stream names, so its mempools share one. The
//! first frame on a stream is the id by which the group's members link. An outsider's stream has
//! proved that id instead.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use aether_core::PublicKey;
use aether_light::GroupId;
use aether_mesh::{
    FrameReader, FrameWriter, Node, Stream,
    identity::{peer_id, public_key},
};
use futures::{StreamExt as _, stream};
use tokio::{
    sync::{Semaphore, mpsc},
    time::{sleep, timeout},
};

use super::proto::MAX_FRAME;
use crate::participants::{Channel, Participants, needs_proof};

const NAME: &str = "group-pool/1";
/// How long a stream may take to name its group, and how many may be about to. That is more than
/// one peer can open.
const NAMING_WAIT: Duration = Duration::from_secs(5);
const MAX_UNNAMED: usize = 256;
/// The maximum number of streams that wait for one mempool.
const MAX_WAITING: usize = 64;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A stream between the mempools of a group.
pub(super) struct Line {
    pub(super) peer: PublicKey,
    pub(super) writer: FrameWriter,
    pub(super) reader: FrameReader,
}

impl Line {
    pub(super) fn new(stream: Stream) -> Option<Self> {
        let peer = public_key(&stream.peer())?;
        let (writer, reader) = stream.into_frames(MAX_FRAME);
        Some(Self { peer, writer, reader })
    }

    pub(super) async fn open(
        participants: &Participants,
        peer: PublicKey,
        group: &GroupId,
    ) -> Option<Self> {
        let peer = peer_id(&peer);
        match participants.node().open_stream(peer, NAME).await {
            Ok(stream) => {
                let mut line = Self::new(stream)?;
                line.writer.send(group.as_hash().as_bytes().to_vec().into()).await.ok()?;
                Some(line)
            }
            Err(error) if needs_proof(&error) => {
                Self::new(participants.open_proved(peer, &channel(group)).await.ok()??)
            }
            Err(_) => None,
        }
    }
}

/// Returns the channel of a group's mempools.
pub(super) fn channel(group: &GroupId) -> Channel {
    Channel { name: NAME.to_owned(), id: *group.as_hash() }
}

type Routes = BTreeMap<[u8; 32], mpsc::Sender<Line>>;

/// Hands a node's incoming streams to its mempools.
pub(super) struct Switchboard {
    routes: Mutex<Routes>,
    turn: Semaphore,
}

impl Switchboard {
    pub(super) fn of(node: &Node) -> Arc<Self> {
        // The metrics registry serves as per-node storage, with one value per type.
        node.metrics().shared(|_| Self { routes: Mutex::default(), turn: Semaphore::new(1) })
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().expect("no panic holds the lock")
    }

    /// Returns a group's streams, once no other mempool of that group runs on this node.
    pub(super) async fn listen(&self, group: &GroupId) -> mpsc::Receiver<Line> {
        let (sender, lines) = mpsc::channel(MAX_WAITING);
        loop {
            self.routes().retain(|_, route| !route.is_closed());
            let id = *group.as_hash().as_bytes();
            let route = self.routes().entry(id).or_insert_with(|| sender.clone()).clone();
            if route.same_channel(&sender) {
                return lines;
            }
            route.closed().await;
        }
    }

    /// Accepts streams until the future is dropped. Every mempool calls this, and one has the turn.
    pub(super) async fn run(&self, node: &Node) {
        let _turn = self.turn.acquire().await;
        loop {
            if let Ok(incoming) = node.accept_streams(NAME).await {
                let streams = stream::unfold(incoming, |mut incoming| async move {
                    incoming.next().await.map(|stream| (stream, incoming))
                });
                streams.for_each_concurrent(MAX_UNNAMED, |stream| self.route(stream)).await;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn route(&self, stream: Stream) {
        let Some(mut line) = Line::new(stream) else { return };
        let Ok(Ok(Some(group))) = timeout(NAMING_WAIT, line.reader.next()).await else { return };
        if let Some(route) = self.routes().get(&group[..]) {
            // The peer dials again if there is no room.
            let _ = route.try_send(line);
        }
    }
}
