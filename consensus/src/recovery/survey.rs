//! Asking other nodes for their copies of a group.
//!
//! A member answers each stream with one frame, a [`Survivor`]. The group's links can't serve for
//! this: followers have none to each other, nor have members on two sides of a recovery.

use std::{collections::BTreeSet, future::ready, time::Duration};

use aether_light::GroupId;
use aether_mesh::{AcceptError, Multiaddr, Node, PeerId, Stream, identity::public_key};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream};
use tokio::time::timeout;

use super::proto::Survivor;
use crate::{
    error::OpenError,
    participants::{Channel, Listener, Participants},
    storage::short_id,
};

/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of questions, or of answers, in progress.
pub(crate) const MAX_AT_ONCE: usize = 64;
const MAX_FRAME: usize = 1024;

fn channel(group: &GroupId) -> Channel {
    Channel { name: format!("group-copy/1/{}", short_id(group)), id: *group.as_hash() }
}

/// Starts taking questions. Only one caller at a time can, so this also locks the group's data.
pub(crate) async fn listen(node: &Node, group: &GroupId) -> Result<Listener, OpenError> {
    let participants = Participants::new(node, group.as_hash());
    participants.listen(&channel(group)).await.map_err(|error| match error {
        AcceptError::Taken { .. } => OpenError::Taken,
        _ => OpenError::Closed,
    })
}

pub(crate) async fn answer(stream: Stream, own: Survivor) {
    let (mut writer, mut reader) = stream.into_frames(MAX_FRAME);
    let answering = async {
        writer.send(own.encode().into()).await?;
        // Dropping the stream before the peer has read the frame may reset it.
        reader.next().await
    };
    // A peer that gets no answer treats this member as missing.
    let _ = timeout(TIMEOUT, answering).await;
}

/// Returns the answers of those of `peers` that have the group open.
pub(crate) fn ask(
    node: &Node,
    group: GroupId,
    peers: BTreeSet<PeerId>,
) -> BoxFuture<'_, Vec<Survivor>> {
    stream::iter(peers)
        .map(move |peer| ask_one(node, group, peer))
        .buffer_unordered(MAX_AT_ONCE)
        .filter_map(ready)
        .collect()
        .boxed()
}

/// Returns the answer of the first of these addresses whose node has the group open.
pub(crate) fn ask_first<'a>(
    node: &'a Node,
    group: GroupId,
    seeds: &[Multiaddr],
) -> BoxFuture<'a, Option<Survivor>> {
    let peer_of = |seed: &Multiaddr| seed.to_string().rsplit_once("/p2p/")?.1.parse().ok();
    let mut peers: Vec<PeerId> = seeds.iter().filter_map(peer_of).collect();
    peers.dedup();
    let answers = stream::iter(peers).map(move |peer| ask_one(node, group, peer));
    let mut answers = answers.buffered(MAX_AT_ONCE).filter_map(ready).boxed();
    Box::pin(async move { answers.next().await })
}

async fn ask_one(node: &Node, group: GroupId, peer: PeerId) -> Option<Survivor> {
    let asking = async {
        let participants = Participants::new(node, group.as_hash());
        let stream = participants.open(peer, &channel(&group)).await.ok()?;
        let (_writer, mut reader) = stream.into_frames(MAX_FRAME);
        let frame = reader.next().await.ok()??;
        Survivor::decode(public_key(&peer)?, &frame).ok()
    };
    timeout(TIMEOUT, asking).await.ok()?
}
