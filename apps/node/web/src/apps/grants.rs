//! What an app can ask for, and which routes a grant allows. All others are refused.

use std::{fmt, str::FromStr};

use aether_node_api::{
    apps::{AppGrant, AppResource},
    problem::Problem,
};
use axum::http::Method;
use percent_encoding::percent_decode_str;
use reqwest::Url;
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
            Ok(kind @ AppResource::Origin) => Ok(Self { kind, name: outside_origin(name)? }),
            Ok(kind) if is_name && name.is_empty() == NAMELESS.contains(&kind) => {
                Ok(Self { kind, name: name.to_owned() })
            }
            _ => Err(format!(
                "invalid grant {text:?}: expected space:NAME, topic:NAME, service:NAME, \
                 ledger:NAME, chain:NAME, pipeline:NAME, origin:URL, blobs, spaces or invites, \
                 with a name of at most {MAX_NAME} bytes"
            )),
        }
    }
}

/// Checks an origin, which becomes part of a header. Pages ask for it as it is written.
fn outside_origin(text: &str) -> Result<String, String> {
    let check = || {
        let plain = text.replacen("://*.", "://", 1);
        let url = Url::parse(&plain).ok()?;
        let host = url.host_str()?;
        let is_host =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
        let is_narrow = plain == text || url.domain().is_some_and(|domain| domain.contains('.'));
        let is_safe = match url.scheme() {
            "https" | "wss" => true,
            "http" | "ws" => matches!(host, "localhost" | "127.0.0.1"),
            _ => false,
        };
        let is_origin = url.origin().ascii_serialization() == plain && text.len() <= MAX_NAME;
        (is_host && is_narrow && is_safe && is_origin).then(|| text.to_owned())
    };
    check().ok_or_else(|| {
        format!(
            "invalid origin {text:?}: expected https://HOST or wss://HOST in lower case, without \
             a path or the default port; HOST may start with \"*.\", and only localhost may use \
             http"
        )
    })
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

/// Checks that one of the grants allows a request to the API. Returns whether it writes.
pub fn check_route(grants: &[AppGrant], method: &Method, path: &str) -> Result<bool, Problem> {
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
        ["spaces", id, "changes", _] if !writes => (Space, id, false),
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
    check(grants, kind, &percent_decode_str(id).decode_utf8().map_err(|_| closed())?, writes)?;
    Ok(writes)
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
