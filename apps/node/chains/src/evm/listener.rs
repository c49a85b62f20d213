//! The listener for Ethereum's JSON-RPC.

use aether_evm::{Rpc, Server};
use aether_listener::tls::Source;
use aether_node_api::problem::Problem;
use aether_node_frame::server::Listeners;
use anyhow::Context as _;
use axum::http::StatusCode;
use tokio::net::TcpListener;

use super::{application::ChainMember, config::EvmSettings, first::FirstChain};
use crate::groups::{GroupEntry, Groups, group_problem};

const NO_CHAIN: &str =
    "no chain has started on this node: see `aether evm init` and `aether group list`";

const STRANGER_ADVICE: &str = "to serve everyone who can connect, start it with --evm 0.0.0.0:PORT";

/// Starts the listener, if one is configured, and returns its URL.
pub(super) async fn listen(
    first: &FirstChain,
    settings: EvmSettings,
    listeners: &mut Listeners,
) -> anyhow::Result<Option<String>> {
    let Some(address) = settings.address().map_err(anyhow::Error::msg)? else { return Ok(None) };
    let socket = TcpListener::bind(address).await.with_context(|| {
        format!(
            "failed to bind Ethereum's JSON-RPC to {address}; choose another address with --evm"
        )
    })?;
    listeners.spawn(first.clone().note(listeners.stop()));
    let first = first.clone();
    let server = Server::new(move |name| {
        let first = first.clone();
        async move {
            let entry = match name {
                Some(name) => find(&first.groups, &name).await.map_err(|problem| problem.detail)?,
                None => first.get().await.map_err(|error| error.to_string())?.ok_or(NO_CHAIN)?,
            };
            let rpc = rpc_of(&entry).map_err(|problem| problem.detail)?;
            Ok(rpc.hold_answers(settings.hold_answers))
        }
    });
    let mut server = server.origins(settings.origins).hosts(settings.hosts);
    if address.ip().is_loopback() {
        server = server.guard_dev_chains(STRANGER_ADVICE);
    }
    let mut scheme = "http";
    if let Some(source) = Source::files(settings.certificate.as_deref(), settings.key.as_deref()) {
        server = server.tls(listeners.certificates.add("evm", source, None, |_| ())?);
        scheme = "https";
    }
    let url = format!("{scheme}://{}", socket.local_addr()?);
    listeners.spawn(server.run_until(socket, listeners.stop()));
    Ok(Some(url))
}

/// Returns the group with a name or id.
pub(super) async fn find(groups: &Groups, name: &str) -> Result<GroupEntry, Problem> {
    groups.get(name).await.map_err(group_problem)
}

pub(super) fn rpc_of(entry: &GroupEntry) -> Result<Rpc, Problem> {
    let member = entry.downcast::<ChainMember>().map_err(group_problem)?;
    let other = || format!("{:?} is a {}, not an EVM chain", entry.name(), entry.kind());
    Ok(member.ok_or_else(|| Problem::new(StatusCode::CONFLICT, other()))?.0.clone())
}
