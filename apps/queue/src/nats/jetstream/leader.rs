//! The leader step-down requests. The broker's Raft leader leads all streams and consumers.

use std::time::Duration;

use aether_core::PublicKey;
use aether_mesh::identity::peer_id;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{JetStream, error::ApiError, json::Fields};

/// How long a voter gets to take over before the next one is tried.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

impl JetStream {
    /// Transfers leadership to another voter, or to the preferred one if the request names one, and
    /// waits until the transfer is complete.
    pub(super) async fn step_down(
        &self,
        stream: &str,
        consumer: Option<&str>,
        mut body: Fields,
    ) -> Result<Value, ApiError> {
        let mut placement = body.object("placement")?;
        let preferred: Option<String> = placement.take("preferred")?;
        placement.finish()?;
        body.finish()?;
        let stream = self.broker.stream(stream);
        match consumer {
            Some(name) => drop(stream.consumer(name).status().await?),
            None => drop(stream.status().await?),
        }
        let status = self.broker.status()?.group;
        let others = status.membership.voters.iter().filter(|voter| Some(**voter) != status.leader);
        let is_wanted = |node: &PublicKey| {
            preferred.as_ref().is_none_or(|name| *name == peer_id(node).to_string())
        };
        let mut candidates: Vec<_> = others.map(|voter| voter.node).filter(is_wanted).collect();
        if candidates.is_empty() {
            let wanted = preferred.map(|name| format!(" named {name}")).unwrap_or_default();
            let text = format!("cannot transfer leadership: the broker has no other voter{wanted}");
            return Err(ApiError::bad(text));
        }
        // Try this node first, since it is known to be up.
        candidates.sort_by_key(|node| *node != status.me.node);
        for node in candidates {
            let transfer = self.broker.0.group.transfer_leadership(&node);
            if matches!(timeout(TRANSFER_TIMEOUT, transfer).await, Ok(Ok(()))) {
                return Ok(json!({"success": true}));
            }
        }
        let text =
            "leadership transfer failed: no other voter took over; see `aether queue status`";
        Err(ApiError::new(503, 10008, text))
    }
}
