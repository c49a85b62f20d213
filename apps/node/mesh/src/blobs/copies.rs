//! Finding the blobs that a user keeps on this node alone.
//!
//! A question is a frame of blob ids. Its answer has a byte for each, which is 1 if a user keeps
//! that blob on the answering node. A copy that may be evicted doesn't count.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use aether_mesh::{
    BlobId, Blobs, Incoming, Node, PeerId, Stream,
    blobs::{BlobStatus, PinScope},
};
use aether_node_api::replication::OnlyCopy;
use aether_node_frame::feature::{Departure, Startup};
use anyhow::Context as _;
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::timeout;

const STREAM: &str = "aether-kept-blobs/1";

/// The most ids in one question.
const MAX_IDS: usize = 4096;
const MAX_FRAME: usize = MAX_IDS * BlobId::LEN;
/// The most peers that are asked at once, and the most that are answered at once.
const MAX_PEERS: usize = 16;
/// How long a peer may go on asking.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most blobs that a report names.
const MAX_NAMED: usize = 10;

/// How the pins begin that features set on what they replicate themselves, or need only for a time.
const FEATURE_PINS: [&str; 5] = ["aether-", "app_", "cdn-", "group-", "topic-messages"];

#[derive(Clone)]
pub(super) struct Copies {
    node: Node,
    /// Whether this node leaves for good, so that no other may count on it.
    is_retiring: Arc<AtomicBool>,
}

impl Copies {
    /// Starts to answer other nodes.
    pub(super) async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let incoming = start.node.accept_streams(STREAM).await;
        let incoming = incoming.context("failed to accept questions about blobs")?;
        let copies = Self { node: start.node.clone(), is_retiring: Arc::default() };
        let answering = copies.clone();
        let stop = start.listeners.stop();
        start.listeners.spawn(async move {
            tokio::select! {
                () = answering.answer_all(incoming) => {}
                () = stop => {}
            }
        });
        Ok(copies)
    }

    pub(super) async fn only_here(&self, departure: Departure) -> Vec<OnlyCopy> {
        self.is_retiring.fetch_or(departure == Departure::Retirement, Ordering::Relaxed);
        let kept = kept(&self.node.blobs()).await;
        let mut alone = kept.values().flatten().copied().collect();
        let _ = timeout(departure.patience(), self.strike_copied(&mut alone)).await;
        let is_alone = |content: &Vec<BlobId>| content.iter().any(|id| alone.contains(id));
        let mut ids = kept.iter().filter(|(_, content)| is_alone(content)).map(|(id, _)| id);
        let advice = "run `aether blob get ID` and `aether blob pin ID` on a node that stays, or \
                      `aether blob remove ID` here";
        let named = ids.by_ref().take(MAX_NAMED);
        let mut all = Vec::from_iter(named.map(|id| OnlyCopy::new(format!("blob {id}"), advice)));
        let more = ids.count();
        all.extend((more > 0).then(|| OnlyCopy::new(format!("{more} more blobs"), advice)));
        all
    }

    /// Removes from a set the blobs that other nodes keep.
    async fn strike_copied(&self, alone: &mut BTreeSet<BlobId>) {
        let ids = Vec::from_iter(alone.iter().copied());
        let mut members = self.node.members().await.unwrap_or_default();
        members.sort_by_key(|member| member.latency.is_none());
        let mut peers = Vec::from_iter(members.into_iter().map(|member| member.peer));
        peers.retain(|peer| *peer != self.node.id() && self.node.may_write(peer));
        let questions = stream::iter(peers).map(|peer| self.ask(peer, &ids));
        let mut answers = questions.buffer_unordered(MAX_PEERS);
        while !alone.is_empty()
            && let Some(copied) = answers.next().await
        {
            for id in copied.unwrap_or_default() {
                alone.remove(&id);
            }
        }
    }

    /// Returns those of the blobs that a peer keeps.
    async fn ask(&self, peer: PeerId, ids: &[BlobId]) -> Option<Vec<BlobId>> {
        let stream = self.node.open_stream(peer, STREAM).await.ok()?;
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        let mut copied = Vec::new();
        for some in ids.chunks(MAX_IDS) {
            let question = Vec::from_iter(some.iter().flat_map(|id| *id.as_bytes()));
            writer.send(question.into()).await.ok()?;
            let answer = reader.next().await.ok()??;
            copied.extend(some.iter().zip(answer).filter(|(_, byte)| *byte == 1).map(|(id, _)| id));
        }
        Some(copied)
    }

    async fn answer_all(&self, incoming: Incoming) {
        let next = |mut incoming: Incoming| async { Some((incoming.next().await?, incoming)) };
        let answer = |stream| timeout(TIMEOUT, self.answer(stream)).map(drop);
        stream::unfold(incoming, next).for_each_concurrent(MAX_PEERS, answer).await;
    }

    async fn answer(&self, stream: Stream) -> Option<()> {
        if self.is_retiring.load(Ordering::Relaxed) {
            return None;
        }
        let kept: BTreeSet<_> = kept(&self.node.blobs()).await.into_values().flatten().collect();
        let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
        loop {
            let question = reader.next().await.ok()??;
            let ids = question.as_chunks().0.iter().copied().map(BlobId::from_bytes);
            let answer = Vec::from_iter(ids.map(|id| u8::from(kept.contains(&id))));
            writer.send(answer.into()).await.ok()?;
        }
    }
}

/// Returns each blob that a user has added or pinned, with the complete blobs that its pins hold.
async fn kept(blobs: &Blobs) -> BTreeMap<BlobId, Vec<BlobId>> {
    let is_of_feature = |name: &str| {
        FEATURE_PINS.iter().any(|start| name.starts_with(start)) && !name.ends_with("_uploaded")
    };
    let mut kept = BTreeMap::<_, Vec<_>>::new();
    for pin in blobs.pins().into_iter().filter(|pin| !is_of_feature(&pin.name)) {
        let mut ids = vec![pin.id];
        if pin.reach == PinScope::Collection {
            let files = blobs.collection(pin.id).await.unwrap_or_default();
            ids.extend(files.iter().map(|(_, file)| file.id));
        }
        ids.retain(|id| matches!(blobs.status(id), BlobStatus::Complete { .. }));
        kept.entry(pin.id).or_default().extend(ids);
    }
    kept
}
