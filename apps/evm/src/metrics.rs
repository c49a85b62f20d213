//! The metrics of JSON-RPC, which all chains of a node share.

use std::{sync::Arc, time::Duration};

use aether_mesh::{Node, RequestMetrics};

/// How a request has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Ok,
    Reverted,
    /// The request is wrong, or asks for what doesn't exist.
    Refused,
    Limited,
    /// This member can't serve.
    Unavailable,
}

/// In the order of [`Outcome`].
const OUTCOMES: &[&str] = &["ok", "reverted", "refused", "limited", "unavailable"];

#[derive(Debug)]
pub(crate) struct Metrics(RequestMetrics);

impl Metrics {
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(|registry| {
            let name = "aether_evm_rpc_request";
            Self(RequestMetrics::register(registry, name, "JSON-RPC requests", "method", OUTCOMES))
        })
    }

    /// Counts a request. No client chooses a static name, so the labels are bounded.
    pub(crate) fn record(&self, method: Option<&'static str>, outcome: Outcome, took: Duration) {
        self.0.series(method.unwrap_or("other")).record(OUTCOMES[outcome as usize], took);
    }
}
