//! What an app can ask for, and which routes a grant allows. All others are refused.

use std::{fmt, str::FromStr};

use aether_node_api::{
    apps::{AppGrant, AppResource},
    problem::Problem,
};
use axum::http::Method;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::forbidden;

/// The most things that an app may be granted, or ask for.
pub(super) const MAX_GRANTS: usize = 64;
const MAX_NAME: usize = 255;
const NAMELESS: [AppResource; 3] = [AppResource::Blobs, AppResource::Spaces, AppResource::Invites];

/// A thing that an app can ask for. As text: `KIND:NAME`, or a kind that has no names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Target {
    pub kind: AppResource,
    pub name: String,
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, name) = text.split_once(':').unwrap_or((text, ""));
        let is_name = name.len() <= MAX_NAME && !name.contains(char::is_control);
        match serde_json::from_value(kind.into()) {
            Ok(kind) if is_name && name.is_empty() == NAMELESS.contains(&kind) => {
                Ok(Self { kind, name: name.to_owned() })
            }
            _ => Err(format!(
                "invalid grant {text:?}: expected space:NAME, topic:NAME, service:NAME, \
                 ledger:NAME, chain:NAME, pipeline:NAME, blobs, spaces or invites, with a name of \
                 at most {MAX_NAME} bytes"
            )),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.name.is_empty() { "" } else { ":" };
        write!(f, "{}{colon}{}", self.kind, self.name)
    }
}

impl TryFrom<String> for Target {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> Self {
        target.to_string()
    }
}

impl Target {
    pub(super) fn of(grant: &AppGrant) -> Self {
        Self { kind: grant.kind, name: grant.name.clone() }
    }
}

/// Checks that one of the grants allows a request to the API.
pub fn check_route(grants: &[AppGrant], method: &Method, path: &str) -> Result<(), Problem> {
    use AppResource::{Chain, Ledger, Pipeline, Service, Space, Topic};
    let closed = || forbidden(format!("{method} {path} is not offered to apps"));
    let writes = method != Method::GET;
    let parts: Vec<_> = path.strip_prefix("/v1/").ok_or_else(closed)?.split('/').collect();
    let (kind, id, writes) = match parts[..] {
        // Its body names a second space.
        ["spaces", _, "documents", _, "copy"] => return Err(closed()),
        ["spaces", id] | ["spaces", id, "contents" | "standing" | "wait"] if !writes => {
            (Space, id, false)
        }
        ["spaces", id, "maps" | "events" | "documents" | "presence", ..] => (Space, id, writes),
        ["spaces", id, "authors"] => (Space, id, false),
        ["topics", name, "messages"] => (Topic, name, writes),
        ["services", name, _, ..] => (Service, name, true),
        ["ledgers", id, ..] if !writes => (Ledger, id, false),
        ["ledgers", id, "transactions"] => (Ledger, id, true),
        ["chains", id, "query"] => (Chain, id, false),
        ["chains", id] if !writes => (Chain, id, false),
        ["chains", id, "rpc"] => (Chain, id, true),
        ["pipelines", name, "results"] if !writes => (Pipeline, name, false),
        _ => return Err(closed()),
    };
    check(grants, kind, &percent_decode_str(id).decode_utf8().map_err(|_| closed())?, writes)
}

pub(super) fn check(
    grants: &[AppGrant],
    kind: AppResource,
    id: &str,
    writes: bool,
) -> Result<(), Problem> {
    let matching = grants.iter().filter(|grant| grant.kind == kind && grant.id == id);
    match matching.max_by_key(|grant| grant.write) {
        Some(grant) if grant.write || !writes => Ok(()),
        Some(grant) => Err(forbidden(format!("this page may only read {}", Target::of(grant)))),
        None => Err(forbidden(format!(
            "this app is not granted {}: ask for it with `connect({{ wants }})`",
            Target { kind, name: id.to_owned() }
        ))),
    }
}
