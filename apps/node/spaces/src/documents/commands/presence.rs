//! `aether doc presence`.

use std::time::Duration;

use aether_node_api::documents::presence::PresenceEvent;
use aether_node_frame::terminal::{Common, Connected, NoNode, Output, output, watch_for};
use futures::StreamExt as _;
use serde_json::Value;

use super::connect;
use crate::documents::cli::PresenceArgs;

/// The interval for refreshing the presence state, which the node expires after 45 seconds.
const HEARTBEAT: Duration = Duration::from_secs(15);

pub(super) async fn presence(common: &Common, args: &PresenceArgs) -> anyhow::Result<()> {
    let PresenceArgs { paper: doc, say, count, timeout } = args;
    let node = connect(common, doc)?;
    let value = say
        .as_deref()
        .map(|text| serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.to_owned())));
    let work = async {
        tokio::select! {
            // Poll the signal first, so that its handler is installed before the work starts.
            biased;
            _ = tokio::signal::ctrl_c() => Ok(()),
            result = watch(common.output, &node, args, value.as_ref()) => result,
        }
    };
    let done = watch_for(*timeout, *count, "not all presence events arrived", work).await;
    if value.is_some() {
        // Best effort: the state expires anyway.
        let _ = node.client.clear_presence(&doc.space, &doc.name).await;
    }
    done
}

async fn watch(
    form: Output,
    node: &Connected,
    PresenceArgs { paper: doc, count, .. }: &PresenceArgs,
    value: Option<&Value>,
) -> anyhow::Result<()> {
    let events = node.client.watch_presence(&doc.space, &doc.name).await;
    let mut events = node.explain(events)?;
    output::note(&format!("watching presence in {}", output::sanitize(&doc.name)));
    let mut beat = tokio::time::interval(HEARTBEAT);
    let mut left = *count;
    while left != Some(0) {
        let event = tokio::select! {
            event = events.next() => event,
            _ = beat.tick() => {
                if let Some(value) = value {
                    let said = node.client.say_presence(&doc.space, &doc.name, value).await;
                    node.explain(said)?;
                }
                continue;
            }
        };
        let event = event.ok_or_else(|| NoNode("the node has stopped".to_owned()))??;
        match form {
            Output::Json => output::line(&serde_json::to_string(&event)?)?,
            Output::Table => output::line(&format_event(&event))?,
        }
        left = left.map(|left| left - 1);
    }
    Ok(())
}

fn format_event(event: &PresenceEvent) -> String {
    match event {
        PresenceEvent::Says(said) => {
            let text = match &said.value {
                Value::String(text) => text.clone(),
                value => value.to_string(),
            };
            format!("{} {}", said.peer, output::sanitize(&text))
        }
        PresenceEvent::Gone { peer } => format!("{peer} left"),
        PresenceEvent::Missed => "some events were missed".to_owned(),
    }
}
