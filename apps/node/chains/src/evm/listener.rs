//! The listener for Ethereum's JSON-RPC.

use aether_evm::{Rpc, Server};
use aether_listener::tls::Source;
use aether_node_api::{problem::Problem, replication::ReplicationKind};
use aether_node_frame::server::Listeners;
use anyhow::Context as _;
use axum::http::StatusCode;
use tokio::net::TcpListener;

use super::{application::ChainMember, config::EvmSettings};
use crate::groups::{GroupEntry, Groups, group_problem};

/// Starts the listener, if one is configured, and returns its URL.
pub(super) async fn listen(
    groups: &Groups,
    settings: EvmSettings,
    listeners: &mut Listeners,
) -> anyhow::Result<Option<String>> {
    let Some(address) = settings.address().map_err(anyhow::Error::msg)? else { return Ok(None) };
    let socket = TcpListener::bind(address).await.with_context(|| {
        format!(
            "failed to bind Ethereum's JSON-RPC to {address}; choose another address with --evm"
        )
    })?;
    let groups = groups.clone();
    let server = Server::new(move |name| {
        let groups = groups.clone();
        async move {
            let found = find(&groups, name.as_deref()).await.and_then(|entry| rpc_of(&entry));
            Ok(found.map_err(|problem| problem.detail)?.hold_answers(settings.hold_answers))
        }
    });
    let mut server = server.origins(settings.origins).hosts(settings.hosts);
    let mut scheme = "http";
    if let Some(source) = Source::files(settings.certificate.as_deref(), settings.key.as_deref()) {
        server = server.tls(listeners.certificates.add("evm", source, None, |_| ())?);
        scheme = "https";
    }
    let url = format!("{scheme}://{}", socket.local_addr()?);
    listeners.spawn(server.run_until(socket, listeners.stop()));
    Ok(Some(url))
}

pub(super) async fn chains(groups: &Groups) -> Vec<GroupEntry> {
    let mut all = groups.list().await;
    all.retain(|entry| entry.kind().id == ReplicationKind::Chain);
    all
}

/// Returns the group with a name or id, or else the node's only chain.
pub(super) async fn find(groups: &Groups, name: Option<&str>) -> Result<GroupEntry, Problem> {
    if let Some(name) = name {
        return groups.get(name).await.map_err(group_problem);
    }
    match &chains(groups).await[..] {
        [only] => Ok(only.clone()),
        [] => Err(Problem::new(
            StatusCode::NOT_FOUND,
            "no chain has started on this node: see `aether evm init` and `aether group list`",
        )),
        several => {
            let paths: Vec<_> = several.iter().map(|entry| format!("/{}", entry.name())).collect();
            let detail = format!("this node has several chains: use {}", paths.join(" or "));
            Err(Problem::new(StatusCode::CONFLICT, detail))
        }
    }
}

pub(super) fn rpc_of(entry: &GroupEntry) -> Result<Rpc, Problem> {
    let member = entry.downcast::<ChainMember>().map_err(group_problem)?;
    let other = || format!("{:?} is a {}, not an EVM chain", entry.name(), entry.kind());
    Ok(member.ok_or_else(|| Problem::new(StatusCode::CONFLICT, other()))?.0.clone())
}
