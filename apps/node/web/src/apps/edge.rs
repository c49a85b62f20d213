//! Visitors of a node that browsers can't reach, such as one at home behind a NAT.
//!
//! The home node keeps a stream open to an edge, which answers with the [`Pattern`] of origins that
//! it has for that node, or with an empty frame. For each request at such an origin, the edge opens
//! a tunnel back and speaks HTTP/1.1 in it. The home node checks the invite.
//!
//! A connection between nodes has only 100 streams, so all tunnels share one: each is a `CONNECT`
//! of HTTP/2.
//!
//! Each of the two names the other in its settings, so they may be in different private meshes.
//!
//! [`Pattern`]: super::urls::Pattern

mod home;
mod passing;
mod tunnels;

use aether_mesh::{Node, PeerId, Share, overlay::proto::Subject};

pub(super) use self::{
    home::{EdgeLink, take_visitors},
    passing::pass_visitors_on,
};

/// The names of the streams to the edge, and from it.
const REGISTER: &str = "app-edge/1";
const TUNNELS: &str = "app-visit/2";

const MAX_PATTERN: usize = 512;

/// Returns what keeps an edge and a home node connected. No other node takes part in it.
fn share(node: &Node, edge: PeerId, home: PeerId) -> Share {
    node.share(Subject::new("app edge", &[edge.to_bytes(), home.to_bytes()].concat()))
}
