//! How the Faktory and beanstalkd listeners behave while their node is not a member of a broker.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use aether_mesh::Clock;

use crate::broker::{Broker, BrokerSlot};

pub(crate) const REASON: &str =
    "this node is not a member of a broker: run `aether queue create` or `aether queue join`";

/// Logs why a listener can't serve its clients. Clients keep retrying, so this logs at most once a
/// minute.
pub(crate) fn warn(listener: &str) {
    static LAST_MINUTE: AtomicU64 = AtomicU64::new(0);
    let minute = Clock::wall_millis() / 60_000;
    if LAST_MINUTE.swap(minute, Relaxed) != minute {
        tracing::warn!(door = listener, "clients can't push or fetch jobs: {REASON}");
    }
}

impl BrokerSlot {
    /// Waits, without a timeout, until the node is a member of a broker.
    pub(crate) async fn filled(&self) -> Broker {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(broker) = self.get() {
                return broker;
            }
            changes.changed().await.expect("the slot keeps the channel open");
        }
    }
}
