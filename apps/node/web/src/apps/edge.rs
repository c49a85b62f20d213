//! Visitors of a node that browsers can't reach, such as one at home behind a NAT.
//!
//! The home node keeps a stream open to an edge, which answers with the [`Pattern`] of origins that
//! it has for that node, or with an empty frame. For each request at such an origin, the edge opens
//! a stream back and speaks HTTP/1.1 on it. The home node checks the invite.
//!
//! [`Pattern`]: super::urls::Pattern

mod home;
mod passing;

pub(super) use self::{
    home::{EdgeLink, take_visitors},
    passing::pass_visitors_on,
};

/// The names of the streams to the edge, and from it.
const REGISTER: &str = "app-edge/1";
const VISIT: &str = "app-visit/1";

const MAX_PATTERN: usize = 512;
