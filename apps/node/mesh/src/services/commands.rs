//! `aether service`.

use aether_node_api::services::{Instance, Item, NodeReply, client};
use aether_node_frame::{
    terminal::{Common, Connected, NoNode, Output, Remote, input::or_stdin, output, until_stopped},
    typed,
};
use anyhow::Context as _;
use comfy_table::{Cell, Color};
use futures::StreamExt as _;

use super::cli::{Service, ServiceCall};

pub(crate) async fn service(common: &Common, command: Service) -> anyhow::Result<()> {
    let work = async {
        match command {
            Service::List(remote) => list(common, &remote).await,
            Service::Call(call) => run(common, *call).await,
        }
    };
    until_stopped(false, work).await
}

async fn list(common: &Common, remote: &Remote) -> anyhow::Result<()> {
    let node = Connected::new(common, remote)?;
    let services = node.explain(node.client.services().await)?;
    if common.output == Output::Json {
        return Ok(output::json(&services)?);
    }
    if services.instances.is_empty() {
        output::note("no services yet");
        return Ok(());
    }
    let mut table = output::table(&["SERVICE", "VERSION", "HEALTH", "LOAD", "ENDPOINTS", "PEER"]);
    for instance in &services.instances {
        table.add_row(row(instance));
    }
    Ok(output::line(&table.trim_fmt())?)
}

fn row(instance: &Instance) -> Vec<Cell> {
    let color = match instance.health.as_str() {
        "serving" => Color::Green,
        "draining" => Color::Yellow,
        _ => Color::Red,
    };
    let load = match instance.capacity {
        0 => instance.in_flight.to_string(),
        capacity => format!("{} of {capacity}", instance.in_flight),
    };
    vec![
        Cell::new(output::sanitize(&instance.service)),
        Cell::new(output::sanitize(&instance.version)),
        Cell::new(output::sanitize(&instance.health)).fg(color),
        Cell::new(load),
        Cell::new(output::sanitize(&instance.endpoints.join(" "))),
        Cell::new(instance.peer),
    ]
}

async fn run(common: &Common, args: ServiceCall) -> anyhow::Result<()> {
    let arguments = typed::json(&or_stdin(args.arguments)?)
        .map_err(anyhow::Error::msg)
        .context("invalid JSON arguments; quote a string as '\"text\"'")?;
    let node = Connected::new(common, &args.remote)?;
    let call = client::ServiceCall {
        service: args.service,
        endpoint: args.endpoint,
        arguments,
        deadline: args.deadline,
        idempotent: args.idempotent,
        owner: args.owner,
    };
    if args.every {
        let replies = node.explain(node.client.call_every(&call).await)?;
        return every(common.output, &replies);
    }
    if args.items {
        return items(&node, &call).await;
    }
    Ok(output::json(&node.explain(node.client.call(&call).await)?)?)
}

/// Prints all replies, and fails if any instance failed.
fn every(form: Output, replies: &[NodeReply]) -> anyhow::Result<()> {
    show(form, replies)?;
    let failed = replies.iter().filter(|reply| reply.error.is_some()).count();
    anyhow::ensure!(failed == 0, "{failed} of {} instances failed", replies.len());
    Ok(())
}

fn show(form: Output, replies: &[NodeReply]) -> anyhow::Result<()> {
    if form == Output::Json {
        return Ok(output::json(&replies)?);
    }
    let mut table = output::table(&["PEER", "REPLY"]);
    for NodeReply { peer, reply, error } in replies {
        let cell = match (reply, error) {
            (Some(reply), _) => Cell::new(output::sanitize(&reply.to_string())),
            (None, error) => {
                Cell::new(output::sanitize(error.as_deref().unwrap_or_default())).fg(Color::Red)
            }
        };
        table.add_row([Cell::new(peer), cell]);
    }
    Ok(output::line(&table.trim_fmt())?)
}

async fn items(node: &Connected, call: &client::ServiceCall) -> anyhow::Result<()> {
    let mut items = node.explain(node.client.call_items(call).await)?;
    while let Some(item) = items.next().await {
        match item? {
            Item::Item { value } => output::line(&value.to_string())?,
            Item::End => return Ok(()),
            Item::Failed { error } => anyhow::bail!("the call failed: {error}"),
        }
    }
    Err(NoNode("the node has stopped".to_owned()).into())
}

#[cfg(test)]
mod tests {
    use aether_mesh::PeerId;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_call_to_all_fails_if_one_does() {
        let reply = |error: Option<&str>| NodeReply {
            peer: PeerId::random(),
            reply: error.is_none().then(|| json!(3)),
            error: error.map(str::to_owned),
        };
        assert!(every(Output::Json, &[reply(None), reply(None)]).is_ok());
        let failed = every(Output::Json, &[reply(None), reply(Some("too much"))]).unwrap_err();
        assert_eq!(failed.to_string(), "1 of 2 instances failed");
    }
}
