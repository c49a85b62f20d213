//! The middleware that records requests, and the rule for which ones.

use std::time::SystemTime;

use aether_mesh::{access::Role, identity::peer_id};
use aether_node_api::diagnostics::{AuditEntry, AuditKind};
use aether_node_frame::server::{
    serve::ClientAddress,
    tokens::{Caller, CallerSlot},
};
use axum::{
    extract::{Request, State},
    http::{Method, Uri},
    middleware::Next,
    response::Response,
};

use super::Audit;
use crate::diagnostics::{config::AuditLevel, redact::Redactor};

/// The most characters of a path that are recorded.
const MAX_PATH: usize = 256;

/// The segments of the routes by which applications write data, at any rate. A route that isn't
/// known as one of them is recorded as a change.
const DATA: [&str; 17] = [
    "attachments",
    "beat",
    "blobs",
    "documents",
    "drafts",
    "items",
    "keys",
    "lease",
    "maps",
    "presence",
    "query",
    "report",
    "rpc",
    "services",
    "topics",
    "transactions",
    "txn",
];

/// The endings of the routes that only read, but hand out a secret or all of a resource.
const EXPORTS: [&str; 4] = ["/archive", "/backup", "/snapshot", "/ticket"];

/// Returns how a request that its token allows is recorded, if at all.
fn classify(method: &Method, route: &str, needs: Role) -> Option<AuditKind> {
    if method.is_safe() {
        return EXPORTS.iter().any(|end| route.ends_with(end)).then_some(AuditKind::Change);
    }
    let is_push = method == Method::POST && (route == "/v1/tasks" || route.ends_with("/messages"));
    let is_data = is_push || route.split('/').any(|segment| DATA.contains(&segment));
    Some(if is_data && needs < Role::Admin { AuditKind::Write } else { AuditKind::Change })
}

pub(crate) async fn record(
    State(audit): State<Audit>,
    mut request: Request,
    next: Next,
) -> Response {
    let mut pending = Pending {
        audit,
        method: request.method().clone(),
        uri: request.uri().clone(),
        client: request.extensions().get().copied(),
        caller: CallerSlot::default(),
        status: None,
    };
    request.extensions_mut().insert(pending.caller.clone());
    let response = next.run(request).await;
    pending.finish(response.status().as_u16());
    response
}

/// A request in progress. It is recorded on drop, since a client that hangs up cancels the handler
/// but not always its effect.
struct Pending {
    audit: Audit,
    method: Method,
    uri: Uri,
    client: Option<ClientAddress>,
    caller: CallerSlot,
    status: Option<u16>,
}

impl Pending {
    const fn finish(&mut self, status: u16) {
        self.status = Some(status);
    }

    fn entry(&self, kind: AuditKind, caller: &Caller) -> AuditEntry {
        #[expect(clippy::disallowed_methods, reason = "an entry has the time of day")]
        let time = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
        let credential = if caller.is_invite { "invite" } else { "token" };
        let who = caller.key.map(|key| format!("{credential} {}", peer_id(&key)));
        let tokenless = if caller.is_own_account { "account" } else { "anonymous" };
        let path: String = self.uri.path().chars().take(MAX_PATH).collect();
        AuditEntry {
            time,
            kind,
            who: who.unwrap_or_else(|| tokenless.to_owned()),
            role: caller.has.map(|role| role.to_string()),
            client: self.client.map(|ClientAddress(address)| address.to_string()),
            // A client can make a method up.
            method: self.method.as_str().chars().take(16).collect(),
            route: caller.route.to_string(),
            // A ticket may have been given for a name by mistake.
            path: Redactor::default().text(&path),
            status: self.status,
            lost_before: None,
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        // Without a caller, the route is public or the request has not reached it.
        let Some(caller) = self.caller.get() else { return };
        let kind = match caller.is_refused {
            true => Some(AuditKind::Refusal),
            false => classify(&self.method, &caller.route, caller.needs),
        };
        match kind {
            Some(AuditKind::Write) if self.audit.0.level != AuditLevel::Writes => {}
            Some(kind) => self.audit.push(self.entry(kind, caller)),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_operators_do_is_a_change_and_what_applications_do_is_a_write() {
        let kind = |line: &str, needs| {
            let (method, route) = line.split_once(' ').unwrap();
            classify(&method.parse().unwrap(), route, needs)
        };
        for line in [
            "POST /v1/queues/{queue}/pause",
            "DELETE /v1/queues/{queue}/tasks",
            "POST /v1/tasks/{task}/cancel",
            "DELETE /v1/streams/{stream}/messages",
            "PUT /v1/cdn/source",
            "POST /v1/jobs",
            "GET /v1/spaces/{space}/ticket",
            "POST /v1/of-a-later-release",
        ] {
            assert_eq!(kind(line, Role::Writer), Some(AuditKind::Change), "{line}");
        }
        for line in [
            "PUT /v1/stores/{store}/keys/{key}",
            "POST /v1/tasks",
            "POST /v1/tasks/lease",
            "POST /v1/workers/{worker}/beat",
            "POST /v1/topics/{name}/messages",
            "POST /v1/blobs",
        ] {
            assert_eq!(kind(line, Role::Writer), Some(AuditKind::Write), "{line}");
        }
        assert_eq!(kind("DELETE /v1/blobs/{id}", Role::Admin), Some(AuditKind::Change));
        assert_eq!(kind("GET /v1/debug/audit", Role::Admin), None);
    }
}
