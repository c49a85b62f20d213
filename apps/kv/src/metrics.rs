//! Counts and durations of requests to the etcd-compatible API.

use std::sync::Arc;

use aether_mesh::{Node, RequestMetrics};
use tonic::Code;

/// The outcome of a request whose client went away before the response.
pub(crate) const CANCELLED: &str = "cancelled";
const OUTCOMES: [&str; 5] = ["ok", "rejected", "unavailable", "failed", CANCELLED];

/// The requests to all stores of a node, by method.
#[derive(Debug)]
pub(crate) struct EtcdMetrics(pub(crate) RequestMetrics);

impl EtcdMetrics {
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(|registry| {
            let name = "aether_etcd_request";
            let what = "Requests at the etcd listener";
            Self(RequestMetrics::register(registry, name, what, "method", &OUTCOMES))
        })
    }
}

/// Returns the outcome of a request that was answered with this status.
pub(crate) const fn outcome(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded => "unavailable",
        Code::Internal | Code::DataLoss => "failed",
        _ => "rejected",
    }
}
