//! The interface between a feature's driver and the network.
//!
//! Features send [`Command`]s and define the events that they receive. The network driver knows
//! every feature, and no feature imports it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use aether_core::{MeshId, PublicKey, SecretKey};
use bytes::Bytes;
use futures::stream::BoxStream;
use libp2p::{Multiaddr, PeerId};
use rand::Rng as _;
use tokio::sync::{mpsc, oneshot};

use crate::{
    common::{
        clock::Clock,
        handle::Closed,
        proto::{
            budget::Fault,
            frame_kind,
            gossip::{TopicId, Verdict},
        },
    },
    overlay, streams,
};

/// A command to the network driver.
#[derive(Debug)]
pub(crate) enum Command {
    Join {
        topic: TopicId,
        /// Whether every node joins it, so that any neighbour will do.
        is_everyones: bool,
    },
    Leave {
        topic: TopicId,
    },
    Publish {
        topic: TopicId,
        number: u64,
        envelope: Bytes,
    },
    /// Reports a valid envelope that came from a neighbour's cache, and not by gossip.
    Repaired {
        topic: TopicId,
        envelope: Bytes,
    },
    Verdict {
        id: [u8; 20],
        from: PublicKey,
        verdict: Verdict,
    },
    /// Sends an encoded link frame.
    Send {
        to: PublicKey,
        frame: Vec<u8>,
    },
    /// Sends one as cheaply as the peer allows. A shutdown doesn't wait for it.
    Post {
        to: PublicKey,
        frame: Vec<u8>,
    },
    Penalize {
        peer: PublicKey,
        fault: Fault,
    },
    /// Reports that a peer's clock is `ahead` of ours, in milliseconds; 0 once it is corrected.
    Clock {
        peer: PublicKey,
        ahead: i64,
    },
    /// Reports changes of the roster. Nobody is dialed before the last is known.
    Roster(Vec<RosterChange>),
    /// Adds a layer that has interests.
    Interests {
        reply: oneshot::Sender<overlay::Interests>,
    },
    Dial {
        addresses: Vec<Multiaddr>,
    },
    /// Replaces the outsiders to stay connected to.
    Wanted(Wanted),
    /// Reports that the gate has new terms, and the members that came with the secret.
    Terms {
        members: Vec<Multiaddr>,
    },
    /// Blocks a peer. Replies false if the block list is full.
    Block {
        peer: PeerId,
        reply: oneshot::Sender<bool>,
    },
    Unblock {
        peer: PeerId,
    },
    /// Closes all connections to a peer that isn't admitted.
    Disconnect {
        peer: PublicKey,
        why: String,
    },
    Stream(streams::Request),
    /// Publishes a provider record for this node in the DHT and keeps it refreshed.
    Provide {
        key: ProviderKey,
    },
    StopProviding {
        key: ProviderKey,
    },
    /// Looks up provider records. The reply is dropped if too many searches are running.
    FindProviders {
        key: ProviderKey,
        reply: oneshot::Sender<Vec<PeerId>>,
    },
    Shutdown {
        reply: oneshot::Sender<()>,
    },
}

/// The outsiders that a node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Those to stay connected to, for each open subject.
    pub(crate) peers: BTreeMap<overlay::proto::Subject, BTreeSet<PeerId>>,
    /// The addresses of all participants in those subjects.
    pub(crate) addresses: Vec<(PeerId, Multiaddr)>,
}

/// A change of the roster.
#[derive(Debug)]
pub(crate) enum RosterChange {
    /// A member's signed description of itself.
    Card {
        peer: PublicKey,
        incarnation: u64,
        addresses: Vec<String>,
        /// Whether the member claims to be an admin node.
        admits: bool,
    },
    /// A connected peer's card is that of an unsupported release.
    Outdated {
        peer: PublicKey,
    },
    Tags {
        peer: PublicKey,
        tags: Arc<[u32]>,
    },
    Left {
        peer: PublicKey,
        is_graceful: bool,
    },
}

/// The key of a provider record: a hash that also covers the kind of resource.
pub(crate) type ProviderKey = aether_core::Hash;

impl Command {
    /// Returns the command that sends a link frame of the given [kind](frame_kind).
    pub(crate) fn send(to: PublicKey, kind: u64, body: &impl minicbor::Encode<()>) -> Self {
        Self::Send { to, frame: frame_kind::encode(kind, body) }
    }
}

impl From<streams::Request> for Command {
    fn from(request: streams::Request) -> Self {
        Self::Stream(request)
    }
}

/// Sends and removes all commands, in order.
pub(crate) async fn flush(
    network: &mpsc::Sender<Command>,
    commands: &mut Vec<Command>,
) -> Result<(), Closed> {
    for command in commands.drain(..) {
        network.send(command).await.map_err(|_| Closed)?;
    }
    Ok(())
}

/// An internal topic. Internal topics carry raw bytes for the services and blobs features.
pub(crate) struct InternalTopic {
    pub(crate) publish: Publisher,
    /// Ends when the node stops.
    pub(crate) messages: BoxStream<'static, Gossip>,
}

/// Publishes on an internal topic without waiting. Drops the message if the outbox is full.
pub(crate) type Publisher = Box<dyn Fn(&[u8]) + Send + Sync>;

/// The author and content of a message on an internal topic.
pub(crate) type Gossip = (PublicKey, Result<Bytes, Fault>);

/// Context shared by the drivers of the features.
#[derive(Clone)]
pub(crate) struct DriverContext {
    pub(crate) mesh: MeshId,
    pub(crate) key: SecretKey,
    pub(crate) incarnation: u64,
    pub(crate) clock: Clock,
    pub(crate) network: mpsc::Sender<Command>,
}

/// Draws a seed for the random number generator of a protocol.
#[expect(clippy::disallowed_methods, reason = "the protocols' generators are seeded here")]
pub(crate) fn seed() -> u64 {
    rand::rng().next_u64()
}
