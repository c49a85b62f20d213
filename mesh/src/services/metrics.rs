//! Service metrics.

use std::sync::Arc;

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

use super::proto::{balancer::Decision, frame::Code, session::server::Ending};
use crate::{
    metrics::{Reason, Registrar},
    requests::RequestMetrics,
};

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    calls: Family<Reason, Counter>,
    decisions: Family<Reason, Counter>,
    handled: Family<Reason, Counter>,
    refused: Family<Reason, Counter>,
    /// The calls that this node makes, by service.
    pub(super) client: Arc<RequestMetrics>,
    /// The calls that this node handles, by service.
    pub(super) server: Arc<RequestMetrics>,
    pub(super) call_seconds: Histogram,
    pub(super) instances: Gauge,
    pub(super) sessions: Gauge,
    pub(super) held_bytes: Gauge,
}

/// Labels for the outcome of a client's call.
const CALLS: [&str; 8] = [
    "ok",
    "application_error",
    "no_instance",
    "overloaded",
    "unavailable",
    "deadline",
    "cancelled",
    "failed",
];
const DECISIONS: [&str; 8] = [
    "picked",
    "retried",
    "hedged",
    "budget_empty",
    "breaker_opened",
    "breaker_half_opened",
    "breaker_closed",
    "left_out",
];
const HANDLED: [&str; 5] = ["replied", "failed", "cancelled", "deadline", "lost"];
const REFUSED: [&str; 3] = ["not_found", "overloaded", "malformed"];
const SECONDS: [f64; 9] = [1e-4, 3e-4, 1e-3, 3e-3, 1e-2, 3e-2, 0.1, 1.0, 10.0];

impl Metrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let registry = registry.sub_registry_with_prefix("aether_service");
        let mut by_service = |name, what, outcomes| {
            Arc::new(RequestMetrics::register(registry, name, what, "service", outcomes))
        };
        let client = by_service("client_call", "Calls made by this node", &CALLS[..]);
        let server = by_service("server_call", "Calls handled by this node", &HANDLED[..]);
        let mut new = Registrar(registry);
        Self {
            client,
            server,
            calls: new.family("calls", "Calls made by this node, by outcome", &CALLS),
            decisions: new.family("decisions", "Load balancer decisions, by kind", &DECISIONS),
            handled: new.family("handled", "Incoming calls accepted, by outcome", &HANDLED),
            refused: new.family("refused", "Incoming calls rejected, by reason", &REFUSED),
            call_seconds: new.seconds("call", "Call duration, including retries", SECONDS),
            instances: new.gauge("instances", "Known live instances of all services"),
            sessions: new.gauge("sessions", "Open inbound service sessions"),
            held_bytes: new.bytes("room", "Size of buffered requests and replies"),
        }
    }

    pub(super) fn called(&self, reason: &'static str) {
        self.calls.get_or_create(&Reason { reason }).inc();
    }

    pub(super) fn refused(&self, code: Code) {
        let reason = match code {
            Code::NotFound => "not_found",
            Code::Overloaded => "overloaded",
            _ => "malformed",
        };
        self.refused.get_or_create(&Reason { reason }).inc();
    }

    pub(super) fn handled(&self, reason: &'static str) {
        self.handled.get_or_create(&Reason { reason }).inc();
    }

    pub(super) fn decided(&self, decision: Decision) {
        let (reason, count) = match decision {
            Decision::Picked { .. } => ("picked", 1),
            Decision::Retried { .. } => ("retried", 1),
            Decision::Hedged { .. } => ("hedged", 1),
            Decision::BudgetEmpty { .. } => ("budget_empty", 1),
            Decision::BreakerOpened { .. } => ("breaker_opened", 1),
            Decision::BreakerHalfOpened { .. } => ("breaker_half_opened", 1),
            Decision::BreakerClosed { .. } => ("breaker_closed", 1),
            Decision::InstancesLeftOut { count } => ("left_out", count as u64),
        };
        self.decisions.get_or_create(&Reason { reason }).inc_by(count);
    }
}

/// Returns the label for the outcome of a handled call.
pub(super) const fn outcome(ending: Ending) -> &'static str {
    match ending {
        Ending::Replied => "replied",
        Ending::Failed => "failed",
        Ending::Cancelled => "cancelled",
        Ending::DeadlineExceeded => "deadline",
        Ending::Lost => "lost",
    }
}
