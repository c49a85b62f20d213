//! Routes HTTP requests to the handlers of etcd's methods.

use std::net::SocketAddr;

use aether_listener::Accepted;
use futures::FutureExt as _;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use serde_json::json;
use tonic::{Code, Status, body::Body};

use super::{
    cluster, election,
    exchange::{CallMemory, Caller, Exchange},
    health, kv,
    observation::Observation,
    responses::{json_response, refusal},
    status::{etcd, no_leader},
    watch,
};
use crate::{
    machine::meter::Cost,
    rpc::server::{Done, Empty},
    store::Store,
};

/// The etcd version that the server reports. From 3.5.13 on, kube-apiserver trusts progress
/// notifications and serves consistent lists from its cache.
pub(super) const VERSION: &str = "3.5.21";

/// The paths of the JSON gateway, below `/v3`, with the gRPC methods that they stand for.
const GATEWAY: &[(&str, &str)] = &[
    ("kv/range", "Range"),
    ("kv/put", "Put"),
    ("kv/deleterange", "DeleteRange"),
    ("kv/txn", "Txn"),
    ("kv/compaction", "Compact"),
    ("watch", "Watch"),
    ("lease/grant", "LeaseGrant"),
    ("lease/revoke", "LeaseRevoke"),
    ("kv/lease/revoke", "LeaseRevoke"),
    ("lease/keepalive", "LeaseKeepAlive"),
    ("lease/timetolive", "LeaseTimeToLive"),
    ("kv/lease/timetolive", "LeaseTimeToLive"),
    ("lease/leases", "LeaseLeases"),
    ("kv/lease/leases", "LeaseLeases"),
    ("lock/lock", "Lock"),
    ("lock/unlock", "Unlock"),
    ("election/campaign", "Campaign"),
    ("election/proclaim", "Proclaim"),
    ("election/leader", "Leader"),
    ("election/observe", "Observe"),
    ("election/resign", "Resign"),
    ("cluster/member/list", "MemberList"),
    ("cluster/member/add", "MemberAdd"),
    ("cluster/member/remove", "MemberRemove"),
    ("cluster/member/update", "MemberUpdate"),
    ("cluster/member/promote", "MemberPromote"),
    ("maintenance/status", "Status"),
    ("maintenance/alarm", "Alarm"),
    ("maintenance/defragment", "Defragment"),
    ("maintenance/hash", "Hash"),
    ("maintenance/hashkv", "HashKV"),
    ("maintenance/snapshot", "Snapshot"),
    ("maintenance/transfer-leadership", "MoveLeader"),
    ("auth/status", "AuthStatus"),
    ("auth/authenticate", "Authenticate"),
];

/// Returns the name of the method that a path stands for. Names are unique across etcd's services.
pub(super) fn method_of(path: &str, is_grpc: bool) -> Option<&str> {
    let (first, rest) = path.strip_prefix('/')?.split_once('/')?;
    if is_grpc && first == "grpc.health.v1.Health" {
        let methods = [("Check", "HealthCheck"), ("Watch", "HealthWatch")];
        return methods.into_iter().find_map(|(name, method)| (name == rest).then_some(method));
    }
    if is_grpc {
        let package = first.split('.').next()?;
        return ["etcdserverpb", "v3lockpb", "v3electionpb"].contains(&package).then_some(rest);
    }
    let found = GATEWAY.iter().find(|(path, _)| *path == rest);
    found.filter(|_| ["v3", "v3beta", "v3alpha"].contains(&first)).map(|(_, method)| *method)
}

/// Returns a method's name for spans and metrics. A gRPC client can make up any name.
fn label_of(method: &str) -> &'static str {
    let mut known = GATEWAY.iter().map(|(_, name)| *name).chain(["HealthCheck", "HealthWatch"]);
    known.find(|name| *name == method).unwrap_or("other")
}

/// Answers a request. With a `denial`, only the version and the health checks are served.
pub(super) async fn route(
    store: Result<Store, String>,
    scheme: &str,
    local: SocketAddr,
    denial: Option<String>,
    accepted: Accepted,
    request: Request<Incoming>,
) -> Response<Body> {
    let (head, body) = request.into_parts();
    let text = |name: &str| head.headers.get(name).and_then(|value| value.to_str().ok());
    let is_grpc = text("content-type").is_some_and(|value| value.starts_with("application/grpc"));
    if head.headers.contains_key(header::ORIGIN) {
        return refusal(
            Status::permission_denied("requests from web pages are not allowed"),
            is_grpc,
        );
    }
    let path = head.uri.path();
    if path == "/version" {
        return json_response(&json!({"etcdserver": VERSION, "etcdcluster": "3.5.0"}));
    }
    if let Some(probe) = health::Probe::of(&head.uri) {
        let response = Box::pin(probe.answer(store)).await;
        return response.map(|body| if head.method == Method::HEAD { Body::empty() } else { body });
    }
    if let Some(why) = denial {
        return refusal(Status::permission_denied(why), is_grpc);
    }
    let Some(method) = method_of(path, is_grpc) else {
        let code = if is_grpc { Code::Unimplemented } else { Code::NotFound };
        let text = format!("unknown or unsupported etcd v3 endpoint: {} {path}", head.method);
        return refusal(Status::new(code, text), is_grpc);
    };
    if head.method != Method::POST {
        return wrong_method(&head.method, is_grpc);
    }
    if let Some(name) = text("grpc-encoding").filter(|name| is_grpc && *name != "identity") {
        let text = format!("unsupported grpc-encoding {name}: disable compression");
        return refusal(Status::unimplemented(text), is_grpc);
    }
    let store = match store {
        Ok(store) => store,
        Err(reason) => return refusal(etcd(Code::Unavailable, reason), is_grpc),
    };
    let observation = Observation::begin(&store, label_of(method), &head.headers);
    let needs_leader = text("hasleader").or_else(|| text("grpc-metadata-hasleader"))
        == Some("true")
        && !method.starts_with("Health");
    if needs_leader && store.0.group.status().is_ok_and(|status| status.leader.is_none()) {
        return observation.end(refusal(no_leader(), is_grpc));
    }
    // etcd's Go client sends made-up authorities that can't be dialed, so use the local address
    // unless the authority has a port.
    let url = method.starts_with("Member").then(|| {
        let host =
            head.uri.authority().map(|authority| authority.as_str()).or_else(|| text("host"));
        let has_port =
            |host: &&str| host.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_ok());
        let host = host.filter(has_port);
        format!("{scheme}://{}", host.map_or_else(|| local.to_string(), str::to_owned))
    });
    let once = head.headers.get("idempotency-key").cloned();
    let cost = if is_grpc { Cost::PROTOBUF } else { Cost::JSON };
    let memory = CallMemory::default();
    let caller = Caller { store, accepted, url, needs_leader, once, cost, memory };
    let response = observation.span.scope(call(method, Exchange { caller, is_grpc, body })).await;
    observation.end(response)
}

fn wrong_method(method: &Method, is_grpc: bool) -> Response<Body> {
    let text = format!("method {method} not allowed: use POST");
    let mut response = refusal(Status::unimplemented(text), is_grpc);
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("POST"));
    response
}

async fn call(method: &str, exchange: Exchange) -> Response<Body> {
    let refuse = |exchange: Exchange, code, text| refusal(etcd(code, text), exchange.is_grpc);
    let answer = match method {
        "Range" => exchange.unary(kv::range).boxed(),
        "Put" => exchange.unary(kv::put).boxed(),
        "DeleteRange" => exchange.unary(kv::delete_range).boxed(),
        "Txn" => exchange.unary(kv::txn).boxed(),
        "Compact" => exchange.unary(kv::compact).boxed(),
        "Watch" => exchange.streaming(watch::serve).boxed(),
        "LeaseGrant" => exchange.unary(kv::grant).boxed(),
        "LeaseRevoke" => exchange.unary(kv::revoke).boxed(),
        "LeaseKeepAlive" => exchange.streaming(kv::keep_alive).boxed(),
        "LeaseTimeToLive" => exchange.unary(kv::time_to_live).boxed(),
        "LeaseLeases" => exchange.unary(kv::leases).boxed(),
        "Lock" => exchange.waiting(election::lock).boxed(),
        "Unlock" => exchange.unary(election::unlock).boxed(),
        "Campaign" => exchange.waiting(election::campaign).boxed(),
        "Proclaim" => exchange.unary(election::proclaim).boxed(),
        "Leader" => exchange.unary(election::leader).boxed(),
        "Observe" => exchange.streaming(election::observe).boxed(),
        "Resign" => exchange.unary(election::resign).boxed(),
        "MemberList" => exchange.unary(cluster::member_list).boxed(),
        "MemberRemove" => exchange.unary(cluster::member_remove).boxed(),
        "Status" => exchange.unary(cluster::status).boxed(),
        "Alarm" => exchange.unary(cluster::alarm).boxed(),
        "Hash" | "HashKV" => exchange.unary(cluster::hash).boxed(),
        "Snapshot" => exchange.streaming(cluster::snapshot).boxed(),
        "MoveLeader" => exchange.unary(cluster::move_leader).boxed(),
        "HealthCheck" => exchange.unary(health::check).boxed(),
        "HealthWatch" => exchange.streaming(health::watch).boxed(),
        // The storage engine reclaims space automatically, and authentication is always off.
        "Defragment" => exchange.unary(|_, _: Empty| async { Ok(Done::default()) }).boxed(),
        "AuthStatus" => exchange.unary(cluster::done).boxed(),
        "Authenticate" => {
            return refuse(exchange, Code::FailedPrecondition, "authentication is not enabled");
        }
        "MemberAdd" | "MemberUpdate" | "MemberPromote" => {
            let text = "not supported: add members with `aether kv join`; promotion is automatic";
            return refuse(exchange, Code::Unimplemented, text);
        }
        _ if ["Auth", "User", "Role"].iter().any(|prefix| method.starts_with(prefix)) => {
            let text = "users and roles are not supported: use client certificates";
            return refuse(exchange, Code::Unimplemented, text);
        }
        _ => return refuse(exchange, Code::Unimplemented, "this method is not supported"),
    };
    answer.await
}
