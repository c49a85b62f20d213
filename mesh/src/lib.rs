//! Peer-to-peer discovery and messaging, without a central server.
//!
//! A program embeds a [`Node`]. Nodes of one mesh discover each other and track which members are
//! alive. They publish typed, signed messages on [`Topic`]s, offer and call [`Service`]s, fetch
//! [`Blobs`] from any peer that has them, and open [`Stream`]s to each other.
//!
//! ```
//! # #[cfg(feature = "net")]
//! # mod doctest {
//! use aether_mesh::{Node, Preset};
//!
//! # pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let alice = Node::spawn(Preset::Local).await?;
//! let bob = Node::builder(Preset::Local).seeds(alice.addresses().await?).spawn().await?;
//!
//! let mut inbox = bob.topic::<String>("greetings").await?.subscribe().await?;
//! alice.topic("greetings").await?.publish(&"hello".to_owned()).await?;
//!
//! let message = inbox.next().await.expect("bob is running");
//! assert_eq!(message.value, "hello");
//! assert_eq!(message.author, alice.id());
//! # Ok(())
//! # }
//! # }
//! # #[cfg(feature = "net")]
//! # tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
//! #     .block_on(doctest::main()).unwrap();
//! ```
//!
//! In reading order:
//!
//! - [`Node`], [`Preset`], [`Builder`] and [`Config`]: startup and shutdown.
//! - [`Topic`], [`Receipt`], [`Subscription`], [`Message`]: publish and subscribe.
//! - [`Service`], [`Call`], [`ServiceHandle`]: serving calls.
//! - [`Client`], [`CallBuilder`]: making calls.
//! - [`Blobs`], [`BlobId`]: content-addressed data.
//! - [`Stream`], [`Incoming`]: bidirectional byte streams between two nodes.
//! - [`Member`], [`MemberEvents`]: membership.
//! - [`NetworkStatus`], [`MetricsRegistry`] and [`traces`]: monitoring.
//! - [`identity`]: key files.
//! - [`memory`]: limits on the memory used for requests and responses.
//! - [`private_mesh`]: the default mesh, which is one owner's machines.
//! - [`access`]: closed meshes, where only members connect.
//!
//! The wire carries libp2p's own protocols, including gossipsub; Aether's signed envelope inside
//! gossipsub messages; a link between two nodes, for repair and membership; sessions for service
//! calls; and blob streams. A program in another language needs libp2p and the envelope to take
//! part in a topic. Each feature's `proto` module describes its format, such as
//! `pubsub/proto/envelope.rs`.
//!
//! Limitations: only a few megabytes of recent messages are stored, so a node that was offline for
//! long doesn't receive what it missed. A mesh with an explicit name is open: anyone who knows the
//! name can join it, unlike a [private](private_mesh) or a [closed](access) one.
//!
//! # Source layout
//!
//! A module imports only from modules in earlier rows of the table. Within a feature, `proto` is
//! the pure protocol with its wire format, and `task` is the driver that runs it.
//!
//! | module | job |
//! |---|---|
//! | `common` | clocks, per-peer budgets, and other parts that every feature uses |
//! | `identity` | key files and peer ids |
//! | `gate` | private meshes: telling members from outsiders by a proof of the secret |
//! | `memory` | the process's memory limit, and the budget for requests |
//! | `metrics` | the metrics registry |
//! | `requests` | counts and durations of requests, by a bounded label |
//! | `traces` | trace contexts, spans, and the sink that records them |
//! | `overlay` | the planner, which decides whom to dial and which connections to close |
//! | `discovery` | address sources, NAT detection and relay selection |
//! | `streams` | named byte streams, and frames on them |
//! | `driver` | the commands that features send to the network |
//! | `contacts` | the outsiders with which something is shared, and their addresses |
//! | `access` | closed meshes: admission, renewal and revocation |
//! | `blobs` | storing, finding, fetching and serving content |
//! | `services` | offering, discovering and calling services |
//! | `membership` | the roster and failure detection |
//! | `link` | direct frames between neighbours |
//! | `pubsub` | topics: sealing, ordering and repairing messages |
//! | `config` | presets and settings |
//! | `private_mesh` | the secret's files, the folder's record of its mesh, and lines for joining |
//! | `net` | transports, the swarm, and routing its events to the features |
//! | `node` | the node handle, startup and shutdown |
//! | `proto` | re-exports of all pure protocols |

pub mod access;
pub mod blobs;
mod common;
mod link;
mod membership;
#[doc(hidden)]
pub mod overlay;
#[doc(hidden)]
pub mod proto;
mod pubsub;
pub mod services;
pub mod traces;

#[cfg(feature = "net")]
mod config;
#[cfg(feature = "net")]
mod contacts;
#[cfg(feature = "net")]
mod discovery;
#[cfg(feature = "net")]
mod driver;
#[cfg(feature = "net")]
mod gate;
#[cfg(feature = "net")]
pub mod identity;
#[cfg(feature = "net")]
pub mod memory;
#[cfg(feature = "net")]
mod metrics;
#[cfg(feature = "net")]
mod net;
#[cfg(feature = "net")]
mod node;
#[cfg(feature = "net")]
pub mod private_mesh;
#[cfg(feature = "net")]
mod requests;
#[cfg(feature = "net")]
mod streams;

#[cfg(feature = "net")]
#[doc(hidden)]
pub use self::contacts::Share;
#[cfg(feature = "bench")]
#[doc(hidden)]
pub use self::net::transport::simulated::simulated_gossip;
#[cfg(feature = "net")]
pub use self::{
    blobs::{BlobStore, Blobs, GetError},
    common::{clock::Clock, handle::Closed},
    config::{
        AccessConfig, BlobsConfig, Config, InboxConfig, Limits, OutboxConfig, Preset, RelayConfig,
        Roles, RosterConfig, ServicesConfig,
    },
    discovery::{
        dns::NameServer,
        nat::{Egress, Reachability},
        relays::Reservation,
    },
    membership::{Member, MemberEvent, MemberEvents},
    metrics::MetricsRegistry,
    net::{
        CircuitLimits, Connection, Direction, Missing, NetworkStatus, WrongClock,
        transport::tcp_congestion_control,
    },
    node::{AccessError, BlockError, Builder, Joined, Node, Running, SpawnError},
    pubsub::{
        Arrival, Arrivals, Event, Hop, MAX_INLINE, MAX_MESSAGE, MAX_TOPIC_NAME, Message,
        PublishError, PullError, Receipt, Subscription, Topic, TopicError, TopicStatus, Unsent,
    },
    requests::{RequestMetrics, RequestSeries},
    services::{
        Announced, Call, CallBuilder, CallFailed, Client, Context, Failure, Hedge, Items, Replies,
        ServeError, Service, ServiceHandle,
    },
    streams::{
        AcceptError, ByteCount, FrameReader, FrameWriter, Incoming, MAX_STREAM_NAME, OpenError,
        Stream,
    },
};
pub use aether_core::BlobId;
#[cfg(feature = "net")]
pub use libp2p::{Multiaddr, PeerId};
