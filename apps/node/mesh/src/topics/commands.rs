//! `aether topic`.

use std::{io, time::Duration};

use aether_node_api::{
    client::{ClientError, Events},
    topics::TopicEvent,
};
use aether_node_frame::terminal::{
    Common, Connected, NoNode, Output, Remote, output, until_stopped, watch_for,
};
use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::cli::Topic;

pub(crate) async fn topic(common: &Common, command: Topic) -> anyhow::Result<()> {
    let only_watches = matches!(command, Topic::Subscribe { .. });
    let work = async {
        match command {
            Topic::Publish { name, remote, wait, timeout, client_id } => {
                let node = connect(common, &remote, client_id)?;
                publish(&node, common.output, &name, wait, timeout).await
            }
            Topic::Subscribe { name, remote, count, timeout, client_id } => {
                let node = connect(common, &remote, client_id)?;
                subscribe(&node, common.output, &name, count, timeout).await
            }
        }
    };
    until_stopped(only_watches, work).await
}

fn connect(common: &Common, remote: &Remote, id: Option<String>) -> anyhow::Result<Connected> {
    let mut node = Connected::new(common, remote)?;
    if let Some(id) = id {
        node.client = node.client.client_id(&id);
    }
    Ok(node)
}

async fn publish(
    node: &Connected,
    form: Output,
    name: &str,
    wait: usize,
    timeout: Duration,
) -> anyhow::Result<()> {
    let input = BufReader::new(tokio::io::stdin()).lines();
    let lines = stream::try_unfold(input, |mut input| async move {
        Ok::<_, io::Error>(input.next_line().await?.map(|line| (line, input)))
    });
    let published = node.client.publish(name, lines, wait, timeout).await;
    let before = match &published {
        Err(ClientError::Refused(problem)) => problem.published,
        _ => None,
    };
    let published = node.explain(published);
    let published = match before {
        // Report the count, so that the user knows where to resume publishing.
        Some(count) => {
            published.with_context(|| format!("failed after publishing {count} messages"))?
        }
        None => published?,
    };
    if form == Output::Json {
        return Ok(output::json(&published)?);
    }
    match published.neighbours {
        0 => output::note(&format!(
            "{} published; no subscriber of {name} is connected yet, so they are held until one is",
            published.published
        )),
        readers => {
            output::note(&format!("{} published to {readers} neighbours", published.published));
        }
    }
    Ok(())
}

async fn subscribe(
    node: &Connected,
    form: Output,
    name: &str,
    count: Option<u64>,
    timeout: Option<Duration>,
) -> anyhow::Result<()> {
    let events = node.explain(node.client.subscribe(name).await)?;
    output::note(&format!("subscribed to {name}"));
    watch_for(timeout, count, "not all messages arrived", print(events, form, count)).await
}

async fn print(
    mut events: Events<TopicEvent>,
    form: Output,
    count: Option<u64>,
) -> anyhow::Result<()> {
    let mut left = count;
    while left != Some(0) {
        let Some(event) = events.next().await else {
            return Err(NoNode("the node has stopped".to_owned()).into());
        };
        let event = event?;
        match (&event, form) {
            (event, Output::Json) => output::line(&serde_json::to_string(event)?)?,
            (TopicEvent::Message { value, .. }, _) => output::line(&output::sanitize(value))?,
            (TopicEvent::Missed { count }, _) => output::note(&format!("missed {count} messages")),
            (TopicEvent::Undecodable { author, error, .. }, _) => {
                let error = output::sanitize(error);
                output::note(&format!("a message from {author} is not valid text: {error}"));
            }
            (TopicEvent::Unpulled { author, blob, error, .. }, _) => {
                let blob = output::sanitize(blob);
                let error = output::sanitize(error);
                output::note(&format!(
                    "missed a message from {author}: failed to fetch blob {blob}: {error}"
                ));
            }
        }
        if matches!(event, TopicEvent::Message { .. }) {
            left = left.map(|left| left - 1);
        }
    }
    Ok(())
}
