//! Receipts for a page's writes to maps and files. With one, the page later learns whether the node
//! has lost the write, as by a restore from a backup, and can [replay](super::replays) it.

use std::{collections::BTreeSet, fmt};

use aether_crdt::{Mode, OwnFeeds, Space, SyncState};
use aether_mesh::{Clock, PeerId, identity::peer_id};
use aether_node_api::problem::Problem;
use aether_node_spaces::spaces::routes::open_problem;
use axum::{http::HeaderValue, response::Response};
use serde::{Deserialize, Serialize};

use super::replays;

pub(super) const HEADER: &str = "aether-receipt";

/// A receipt isn't signed, since it allows nothing that a writer couldn't do without it.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Receipt {
    /// When the node first got the write, in milliseconds since 1970.
    pub(super) time: u64,
    /// The incarnation and the length of the node's feed after the write.
    feed: u64,
    length: u64,
    /// The number of peers then. A restored node may have forgotten them.
    peers: u64,
}

impl Receipt {
    pub(super) fn new(time: u64, own: &OwnFeeds) -> Self {
        let feed = own.current.unwrap_or_default();
        let length = own.lengths.get(&feed).copied().unwrap_or_default();
        Self { time, feed, length, peers: own.peers as u64 }
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}.{}", self.time, self.feed, self.length, self.peers)
    }
}

impl TryFrom<String> for Receipt {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.splitn(4, '.').map(str::parse).collect::<Result<Vec<_>, _>>().as_deref() {
            Ok(&[time, feed, length, peers]) => Ok(Self { time, feed, length, peers }),
            _ => Err(format!("invalid receipt {text:?}")),
        }
    }
}

pub(super) fn now() -> u64 {
    Clock::wall_millis()
}

/// Runs a write to a map that removes the keys `removed`, and adds a receipt to its answer.
pub(super) async fn issue(
    space: &Space,
    map: &str,
    removed: Vec<String>,
    write: impl Future<Output = Response>,
) -> Result<Response, Problem> {
    let time = now();
    let absent = replays::absent(space, map, removed).await?;
    let mut response = write.await;
    if response.status().is_success() {
        replays::record(space, map, absent.into_iter().map(|key| (key, time)).collect()).await?;
        let receipt = Receipt::new(time, &space.own_feeds().await.map_err(open_problem)?);
        let receipt = HeaderValue::try_from(receipt.to_string()).expect("a receipt is ASCII");
        response.headers_mut().insert(HEADER, receipt);
    }
    Ok(response)
}

/// What has become of a write.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fate {
    Stored,
    /// The node lacks it, and so do the space's other nodes.
    Lost,
    /// The node lacks it. But it may be revoked, or another node may have it and what replaced it.
    Unknown,
}

pub(super) async fn fates(
    space: &Space,
    node: PeerId,
    receipts: Vec<Receipt>,
) -> Result<Vec<Fate>, Problem> {
    // In this order, the feeds have all that the peers have sent.
    let state = space.sync_state().await.map_err(open_problem)?;
    let own = space.own_feeds().await.map_err(open_problem)?;
    let heard = state.peers.iter().filter(|peer| peer.may_read && !peer.is_denied);
    let heard = heard.filter(|peer| peer.comparisons > 0 && !peer.is_ahead);
    let heard: BTreeSet<_> = heard.map(|peer| peer_id(&peer.key)).collect();
    let nodes = nodes_of(space, &state).await?;
    let has_heard_all = nodes.iter().all(|other| *other == node || heard.contains(other));
    let fate = |Receipt { feed, length, peers, .. }| {
        if own.lengths.get(&feed).copied().unwrap_or_default() >= length {
            Fate::Stored
        } else if has_heard_all && heard.len() as u64 >= peers && !own.revoked.contains(&feed) {
            Fate::Lost
        } else {
            Fate::Unknown
        }
    };
    Ok(receipts.into_iter().map(fate).collect())
}

/// Returns the nodes that have a role in a space, or have written to an open one.
async fn nodes_of(space: &Space, state: &SyncState) -> Result<Vec<PeerId>, Problem> {
    if space.genesis().mode() == Mode::Open {
        return Ok(state.tips.iter().map(|tip| peer_id(&tip.author)).collect());
    }
    let all = space.people().await.map_err(open_problem)?.into_iter();
    let nodes = all.filter(|one| one.person.as_ref().is_none_or(|person| person.id != one.peer));
    Ok(nodes.filter(|one| one.role.is_some()).map(|one| one.peer).collect())
}
