//! The members of a chain, in this process.

use std::{future::pending, net::SocketAddr, path::Path, time::Duration};

use aether_consensus::{Genesis, Options, Validator, Validators};
use aether_evm::{Chain, ChainConfig, Rpc, Server, U256, dev};
use aether_mesh::{Node, Preset};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};

use super::load::ETHER;

/// The validators come first, and then the followers.
pub(super) struct Members {
    pub(super) nodes: Vec<Node>,
    pub(super) chains: Vec<Chain>,
    /// The addresses of their listeners.
    pub(super) addresses: Vec<SocketAddr>,
}

/// Starts a chain, and waits until all members are linked to the validators.
pub(super) async fn start(
    folder: &Path,
    validators: usize,
    followers: usize,
    servers: &mut JoinSet<()>,
) -> anyhow::Result<Members> {
    let mut nodes = Vec::new();
    let mut seeds = Vec::new();
    for index in 0..validators + followers {
        let data = folder.join(index.to_string());
        let builder = Node::builder(Preset::Local).mesh("bench").data(data).seeds(seeds.clone());
        let node = builder.spawn().await?;
        seeds.extend(node.addresses().await?);
        nodes.push(node);
    }
    let mut config = ChainConfig::new(dev::CHAIN_ID);
    config.accounts.insert(dev::Key::test(0).address(), U256::from(10_000 * ETHER));
    let validator = |node: &Node| Validator { key: node.secret_key().public(), stake: 1 };
    let genesis = Genesis {
        mesh: nodes[0].mesh(),
        name: "bench".to_owned(),
        time: 0,
        validators: Validators::new(nodes[..validators].iter().map(validator))?,
        application: config.encode(),
    };
    let mut chains = Vec::new();
    let mut addresses = Vec::new();
    for node in &nodes {
        let chain = Chain::open(node, &genesis, Options::default()).await?;
        let socket = TcpListener::bind("127.0.0.1:0").await?;
        addresses.push(socket.local_addr()?);
        servers.spawn(Server::single(Rpc::new(chain.clone())).run_until(socket, pending()));
        chains.push(chain);
    }
    for chain in &chains {
        while chain.block_number().is_none()
            || chain.group().status().await?.linked.len() < validators - 1
        {
            sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(Members { nodes, chains, addresses })
}
