//! What `aether testnet` prints about the nodes.

use std::time::Duration;

use aether_node_api::{
    client::{ApiFile, Client},
    testnet::TestnetProcess as Process,
};
use aether_node_chains::ledgers::commands::dev;
use aether_node_frame::terminal::{Output, output};
use anyhow::Context as _;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{
    control::NodeState,
    examples::EXAMPLES,
    layout::{ACCOUNTS, COINS, Folder, Listener, Manifest},
    shell::Shell,
};

/// How long a node may take to say whether it is ready.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(4);

const HAS_CHAIN: bool = cfg!(feature = "evm");

pub(super) fn client(folder: &Folder, node: u8) -> anyhow::Result<Client> {
    let data = folder.data(node);
    let file = ApiFile::read(&data)?.with_context(|| format!("node {node} is not running"))?;
    Ok(file.client_in(&data)?)
}

/// Returns why a node is not ready, in its own words; nothing if it is.
pub(super) async fn obstacles(folder: &Folder, state: &NodeState) -> Vec<String> {
    if state.process != Process::Running {
        return vec![format!("{:?}", state.process).to_lowercase()];
    }
    let health = async { client(folder, state.node).ok()?.health().await.ok() };
    match timeout(HEALTH_TIMEOUT, health).await {
        Ok(Some(health)) => health.reasons,
        _ => vec!["the node doesn't answer yet".to_owned()],
    }
}

/// Returns the variables that point programs at a node.
pub(super) fn variables(
    folder: &Folder,
    manifest: &Manifest,
    node: u8,
) -> Vec<(&'static str, String)> {
    let listeners = [
        ("ETCDCTL_ENDPOINTS", "http", Listener::Etcd),
        ("NATS_URL", "nats", Listener::Nats),
        ("FAKTORY_URL", "tcp", Listener::Faktory),
        #[cfg(feature = "evm")]
        ("ETH_RPC_URL", "http", Listener::Evm),
        ("API_URL", "http", Listener::Api),
        ("SITE_URL", "http", Listener::Site),
    ];
    let urls = listeners.into_iter().map(|(name, scheme, listener)| {
        // For a listener that the node lacks, programs use the first node's.
        let address = manifest.listening(node, listener).unwrap_or(manifest.address(1, listener));
        (name, format!("{scheme}://{address}"))
    });
    let folders = [
        ("AETHER_TESTNET", folder.path().display().to_string()),
        ("AETHER_DATA", folder.data(node).display().to_string()),
        ("AETHER_PASSWORD", dev::PASSWORD.to_owned()),
    ];
    folders.into_iter().chain(urls).collect()
}

fn node_json(folder: &Folder, manifest: &Manifest, state: &NodeState, reasons: &[String]) -> Value {
    let at = |listener| manifest.listening(state.node, listener);
    let url = |scheme, listener| at(listener).map(|address| format!("{scheme}://{address}"));
    json!({
        "node": state.node,
        "peer": manifest.peer(state.node).to_string(),
        "process": state.process,
        "pid": state.pid,
        "ready": reasons.is_empty(),
        "reasons": reasons,
        "side": state.side,
        "deaf_to": state.deaf_to,
        "delay_ms": state.delay.as_millis(),
        "disk_full": state.disk_full,
        "data": folder.data(state.node),
        "api": url("http", Listener::Api),
        "etcd": url("http", Listener::Etcd),
        "nats": url("nats", Listener::Nats),
        "site": url("http", Listener::Site),
        "faktory": url("tcp", Listener::Faktory),
        "beanstalkd": at(Listener::Beanstalkd),
        "evm": url("http", Listener::Evm).filter(|_| HAS_CHAIN),
    })
}

fn state_text(state: &NodeState, reasons: &[String]) -> String {
    let mut words = vec![match (state.process, reasons) {
        (_, []) => "ready".to_owned(),
        (Process::Running, _) => "not ready".to_owned(),
        _ => reasons.join(", "),
    }];
    words.extend((state.side > 0).then(|| "cut off".to_owned()));
    words.extend((!state.delay.is_zero()).then(|| format!("delayed {:?}", state.delay)));
    let unheard: Vec<_> = state.deaf_to.iter().map(u8::to_string).collect();
    words.extend((!unheard.is_empty()).then(|| format!("deaf to {}", unheard.join(" "))));
    words.extend(state.disk_full.then(|| "disk full".to_owned()));
    words.join(", ")
}

pub(super) async fn print_nodes(
    format: Output,
    folder: &Folder,
    states: &[NodeState],
) -> anyhow::Result<()> {
    let manifest = &folder.manifest()?;
    let reasons = join_all(states.iter().map(|state| obstacles(folder, state))).await;
    let nodes = states.iter().zip(&reasons);
    if format == Output::Json {
        let nodes = nodes.map(|(state, reasons)| node_json(folder, manifest, state, reasons));
        let account = |name| json!({ "name": name, "address": dev::address(name) });
        return Ok(output::json(&json!({
            "dir": folder.path(),
            "nodes": nodes.collect::<Vec<_>>(),
            "accounts": ACCOUNTS.map(account),
        }))?);
    }
    let header = ["NODE", "API", "ETCD", "NATS", "SITE", "FAKTORY", "BEANSTALKD", "EVM", "STATE"];
    let mut table = output::table(&header);
    for (state, reasons) in nodes {
        use Listener::{Api, Beanstalkd, Etcd, Faktory, Nats, Site};
        let port = |listener| match manifest.listening(state.node, listener) {
            Some(address) => address.port().to_string(),
            None => "-".to_owned(),
        };
        let ports = [Api, Etcd, Nats, Site, Faktory, Beanstalkd].map(port);
        let evm = if HAS_CHAIN { port(Listener::Evm) } else { "-".to_owned() };
        let row = [state.node.to_string()].into_iter().chain(ports);
        table.add_row(row.chain([evm, state_text(state, reasons)]));
    }
    Ok(output::line(&table.trim_fmt())?)
}

/// Prints what the testnet has, and the first things to paste.
pub(super) fn print_advice(folder: &Folder, is_detached: bool) -> anyhow::Result<()> {
    let manifest = folder.manifest()?;
    let shell = Shell::usual();
    let program = match Folder::new(None).is_ok_and(|usual| usual.path() == folder.path()) {
        true => "aether testnet".to_owned(),
        false => format!("aether testnet --dir {}", shell.quote(&folder.path().to_string_lossy())),
    };
    let set_variables = shell.evaluate(&format!("{program} env"));
    let job = match cfg!(windows) {
        true => r#"--grep " 500 ""#,
        false => r#"--map "cut -d' ' -f9" --fold count"#,
    };
    let accounts = ACCOUNTS.join(", ");
    let api = manifest.address(1, Listener::Api);
    let site = manifest.address(1, Listener::Site);
    let apps = EXAMPLES.iter().map(|app| format!("http://{}.localhost:{}", app.name, api.port()));
    let apps = apps.collect::<Vec<_>>().join("  ");
    let stop = if is_detached { format!("{program} down") } else { "Ctrl-C".to_owned() };
    let chain = match HAS_CHAIN {
        true => "\nTheir EVM chain has the id 31337, and anvil's ten test accounts.",
        false => "",
    };
    let others = match (1..=manifest.nodes).find(|node| !manifest.is_server(*node)) {
        Some(first) => {
            format!("\nFrom node {first} on, the nodes have only their API and the spaces.")
        }
        None => String::new(),
    };
    Ok(output::line(&format!(
        "\n\
         All ports are on 127.0.0.1. The nodes share a store, a broker, a site, the space notes\n\
         and the ledger dev, where {accounts} started with {COINS} coins each.{chain}{others}\n\
         \n\
         dashboard  http://{api}/\n\
         explorer   http://{api}/explorer\n\
         apps       {apps}\n\
         try        {set_variables}\n\
         \x20          aether ledger send dev bob 5 --from alice\n\
         \x20          aether job run --on logs {job}\n\
         \x20          etcdctl put greeting hello\n\
         \x20          nats pub greetings hello\n\
         \x20          curl http://{site}/\n\
         stop       {stop}"
    ))?)
}
