//! The announcement that a node is up.

use aether_node_frame::{
    feature::{Endpoint, Report},
    settings::{Log, LogFormat, default_data},
    terminal::output,
};

use super::{log_start, run::Running};

/// The line break and indentation for a banner value that spans several lines.
const CONTINUED: &str = "\n           ";

/// Reports the node's addresses, and suggests next steps. Scripts look for the labels.
pub(super) async fn print(running: &Running<'_>) -> anyhow::Result<()> {
    let Running { node, settings, features, api_file } = *running;
    let Report { endpoints, suggestions, .. } = features.report().await;
    let addresses = node.addresses().await?;
    let name = node.config().genesis.name();
    let closed = node.access().map(|own| format!("{name}, closed, as {}", own.role));
    if let Some(warning) = aether_node_mesh::node::doctor::privacy::unclosed(node) {
        tracing::warn!("{warning}");
    }
    if settings.section::<Log>()?.format == LogFormat::Json {
        log_start(running, closed.as_deref().unwrap_or(name), &addresses, &endpoints);
        return Ok(());
    }
    let mesh = closed.unwrap_or_else(|| match node.is_private() {
        true => format!("{name}, private: `aether mesh invite` adds a machine"),
        false => format!("{name}, open: anybody who reaches this node and knows the name can join"),
    });
    let data = &settings.node.data;
    let program = match default_data().is_some_and(|default| default == *data) {
        true => "aether".to_owned(),
        false => format!("aether --data {}", data.display()),
    };
    let mut commands: Vec<_> = suggestions.iter().map(|next| format!("{program} {next}")).collect();
    if commands.is_empty() {
        commands = vec![
            format!("{program} status"),
            format!("{program} topic subscribe greetings"),
            format!("echo hello | {program} topic publish greetings"),
        ];
    }
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    output::note(&format!(
        "\n\
         {endpoints}\
         peer       {peer}\n\
         mesh       {mesh}\n\
         addresses  {addresses}\n\
         interface  {api}\n\
         data       {data}\n\
         \n\
         try        {commands}\n\
         stop       Ctrl-C\n",
        endpoints = endpoints.iter().map(line).collect::<String>(),
        peer = node.id(),
        addresses = addresses.join(CONTINUED),
        api = api_file.api,
        data = data.display(),
        commands = commands.join(CONTINUED),
    ));
    Ok(())
}

fn line(Endpoint { protocol, url, resource }: &Endpoint) -> String {
    match resource {
        Some((kind, name)) => format!("{protocol:<10} {url}, {kind} {name}\n"),
        None => format!("{protocol:<10} {url}\n"),
    }
}
