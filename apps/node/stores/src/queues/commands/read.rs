//! Broker reads that fall back to the node's local copy when there is no quorum.

use aether_node_api::client::{Client, ClientError};
use aether_node_frame::terminal::{Common, Connected, Output, output};
use serde::Serialize;
use serde_json::Value;

use super::status;

pub(super) struct Reading<T> {
    value: T,
    /// Whether the value is from the node's local copy, which may be arbitrarily stale.
    is_stale: bool,
}

/// Reads from the broker. Without a quorum, prints a warning and reads the node's local copy
/// instead.
pub(super) async fn read<T>(
    node: &Connected,
    request: impl AsyncFn(&Client) -> Result<T, ClientError>,
) -> anyhow::Result<Reading<T>> {
    match request(&node.client).await {
        Err(error) if status(&error) == Some(504) => {
            let value =
                node.explain(request(&node.client.clone().with_stale_broker_reads()).await)?;
            output::note(
                "warning: the broker has no quorum; showing this node's copy, which may be stale: \
                 see `aether queue status`",
            );
            Ok(Reading { value, is_stale: true })
        }
        answer => Ok(Reading { value: node.explain(answer)?, is_stale: false }),
    }
}

impl<T: Serialize> Reading<T> {
    /// Prints the value with `table`, or as JSON. Stale JSON objects get `"stale": true`.
    pub(super) fn print(
        &self,
        common: &Common,
        table: impl FnOnce(&T) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        match common.output {
            Output::Table => table(&self.value),
            Output::Json if self.is_stale => {
                let mut json = serde_json::to_value(&self.value)?;
                mark_stale(&mut json);
                Ok(output::json(&json)?)
            }
            Output::Json => Ok(output::json(&self.value)?),
        }
    }
}

fn mark_stale(json: &mut Value) {
    match json {
        Value::Array(list) => list.iter_mut().for_each(mark_stale),
        object => object["stale"] = true.into(),
    }
}
