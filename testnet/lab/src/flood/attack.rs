//! The flooder's attacks, which run one at a time.

use std::sync::Arc;

use aether_mesh::proto::{blob, link, service};
use futures::future::{BoxFuture, FutureExt as _, join_all};
use libp2p::Multiaddr;

use super::{
    Tally, Target,
    peer::{flood, half_open},
    stream_plan::{self, HEADER, StreamPlan},
};

/// The number of concurrent connections to attempt: more than a node accepts.
const CONNECTIONS: usize = 256;

/// The number of connections in stream attacks.
const STREAM_CONNECTIONS: usize = 16;

/// The number of streams per connection in stream attacks. The transports allow 256 in total, and
/// the node opens some itself.
const DEPTH: usize = 224;

/// The numbers of connections, and of streams on each, in window attacks. More would be refused,
/// which only wastes the flooder's time.
const WINDOW_CONNECTIONS: usize = 56;
const WINDOW_DEPTH: usize = 4;

/// A kind of flooding attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Attack {
    /// TCP connections that never complete their handshake.
    Handshakes,
    /// Connections over both transports, held open.
    Connections,
    /// Streams of many protocols, either negotiated and left idle or never negotiated.
    Streams,
    /// Maximum-size frames that are missing their last byte.
    Frames,
    /// Blobs that are requested but not read.
    Blobs,
    /// Calls whose responses aren't read, followed by more data, on as many streams as possible.
    Answers,
    /// Like `Answers`, but with a few streams on as many connections as possible, since a
    /// connection's flow control window is larger than a stream's.
    Windows,
    /// Calls to this service with incomplete bodies.
    Bodies(&'static str),
}

impl Attack {
    /// Runs the attack until the future is dropped.
    pub(super) async fn run(self, target: Target, tally: Arc<Tally>) {
        let tally = &*tally;
        let script = |number| self.plan(number, &target);
        let floods: Vec<BoxFuture<'_, ()>> = match self {
            Self::Handshakes => {
                let tcp = target.addresses.iter().find(|address| is_tcp(address));
                let beginnings = [&[][..], HEADER, &HEADER[..7]];
                let floods = tcp.into_iter().flat_map(|address| {
                    (0..CONNECTIONS).map(move |i| (address, beginnings[i % beginnings.len()]))
                });
                floods.map(|(address, prefix)| half_open(address, prefix, tally).boxed()).collect()
            }
            _ => {
                let (count, depth) = match self {
                    Self::Connections => (CONNECTIONS, 0),
                    Self::Windows => (WINDOW_CONNECTIONS, WINDOW_DEPTH),
                    _ => (STREAM_CONNECTIONS, DEPTH),
                };
                let addresses = target.addresses.iter().cycle().take(count);
                addresses.map(|address| flood(address, depth, &script, tally).boxed()).collect()
            }
        };
        join_all(floods).await;
    }

    /// Returns the plan for the stream with this number.
    fn plan(self, number: usize, target: &Target) -> StreamPlan {
        let ours = |name: &str| format!("/aether/{}/{name}", target.mesh);
        match self {
            Self::Handshakes | Self::Connections => stream_plan::idle("/nothing"),
            Self::Streams => match number % 10 {
                0..2 => stream_plan::idle(&ours("service/1")),
                2..4 => stream_plan::idle(&ours("blob/1")),
                4 => stream_plan::idle(&ours("link/1")),
                5 => stream_plan::idle(&ours("kad/1")),
                6 => stream_plan::idle(&ours("stream/nobody")),
                7 => stream_plan::idle("/meshsub/1.2.0"),
                8 => stream_plan::idle("/ipfs/ping/1.0.0"),
                _ => stream_plan::unnegotiated(),
            },
            Self::Frames => match number % 4 {
                0 => stream_plan::unfinished(&ours("link/1"), link::MAX_FRAME),
                1 => stream_plan::unfinished(&ours("blob/1"), blob::frame::MAX_FRAME),
                _ => stream_plan::unfinished(&ours("service/1"), service::frame::MAX_FRAME),
            },
            Self::Blobs => stream_plan::unread_blob(&ours("blob/1"), target.blob),
            Self::Answers | Self::Windows => stream_plan::unread_calls(&ours("service/1")),
            Self::Bodies(service) => stream_plan::half_calls(&ours("service/1"), service),
        }
    }
}

fn is_tcp(address: &Multiaddr) -> bool {
    address.to_string().contains("/tcp/")
}
