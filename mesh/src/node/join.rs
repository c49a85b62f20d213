//! Joining another machine's private mesh.

use std::{path::PathBuf, time::Duration};

use aether_core::wire::from_cbor;
use libp2p::{Multiaddr, PeerId};

use super::{Builder, Node, private_mesh::MAX_JOIN_FRAME};
use crate::{
    access::membership_file,
    config::Config,
    gate::Secret,
    private_mesh::{Choice, JoinError, Line, Welcome},
    streams::OpenError,
};

/// The time that the inviter has to answer, once it is reached.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The result of [`Builder::join`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Joined {
    /// The mesh's name.
    pub mesh: String,
    /// The member whose line was used.
    pub inviter: PeerId,
    /// The file that now holds the secret.
    pub secret_file: PathBuf,
    /// Whether the data folder was in a mesh of another name or kind. A running node follows a new
    /// secret within seconds, but such a change takes a restart.
    pub needs_restart: bool,
}

impl Builder {
    /// Fetches a private mesh's secret by a line from [`Node::invite`], and stores it where nodes
    /// with these settings read it. That is durable when this returns, and replaces the secret that
    /// was there. For the default mesh, all nodes of this account on this machine thereby join. The
    /// data folder may be in use.
    pub async fn join(self, line: &str) -> Result<Joined, JoinError> {
        let (line, inviter) = Line::parse(line)?;
        let config = self.config.map_err(|error| JoinError::Network(error.into()))?;
        let has_membership = config.data.as_deref().is_some_and(|it| membership_file(it).exists());
        if has_membership || config.preset.needs_closed() {
            let why = "the node is of a closed mesh: use another data folder and preset".to_owned();
            return Err(JoinError::Conflict { name: line.mesh, why });
        }
        let mut choice = Choice::new(&config);
        let secret_file = choice.prepare_join(&line.mesh)?;
        let mut members = line.addresses(inviter);
        let node = Box::pin(spawn_visitor(&config, &line)).await?;
        let welcome = fetch(&node, &line, inviter).await;
        node.shutdown().await;
        let welcome = welcome.map_err(|why| unreachable(&members, why))?;
        let welcome = welcome.ok_or(JoinError::Refused)?;
        members.extend(welcome.members.iter().filter_map(|address| address.parse().ok()));
        let secret = Secret::new(&welcome.secret);
        let needs_restart = choice.join(&line.mesh, &secret_file, secret, members)?;
        Ok(Joined { mesh: line.mesh, inviter, secret_file, needs_restart })
    }
}

/// Starts a node that stores nothing, listens nowhere, and has a secret that nobody shares.
async fn spawn_visitor(config: &Config, line: &Line) -> Result<Node, JoinError> {
    let builder = Node::builder(config.preset).mesh(&line.mesh).configure(|visitor| {
        visitor.listen.clear();
        visitor.mdns = false;
        visitor.dns_server = config.dns_server;
    });
    let node = builder.secret(&line.to_text()).spawn().await;
    node.map_err(|error| JoinError::Network(error.into()))
}

async fn fetch(node: &Node, line: &Line, inviter: PeerId) -> Result<Option<Welcome>, String> {
    node.dial_all(line.addresses(inviter)).await.map_err(|error| error.to_string())?;
    let stream = match node.open_shared_stream(inviter, Line::STREAM).await {
        Ok(stream) => stream,
        Err(OpenError::NotTaken { .. }) => return Ok(None),
        Err(OpenError::Unreachable { reason, .. }) => {
            tracing::debug!(reason, "failed to reach the inviter");
            return Err("no address answers".to_owned());
        }
        Err(error) => return Err(error.to_string()),
    };
    let (mut writer, mut reader) = stream.into_frames(MAX_JOIN_FRAME);
    writer.send(line.code.to_vec().into()).await.map_err(|error| error.to_string())?;
    let answer = reader.next_unless_stalled(ANSWER_TIMEOUT).await;
    let answer = answer.map_err(|error| error.to_string())?.ok_or("it closed the stream")?;
    from_cbor(&answer).map_err(|error| error.to_string())
}

fn unreachable(addresses: &[Multiaddr], why: String) -> JoinError {
    let bare = addresses.iter().map(|address| crate::discovery::split_peer(address.clone()).0);
    let addresses = bare.map(|address| address.to_string()).collect::<Vec<_>>().join(", ");
    JoinError::Unreachable { addresses, why }
}
