//! Requests to a testnet's supervisor: one JSON line each way, over loopback.

use std::{fs, net::SocketAddr, time::Duration};

use anyhow::{Context as _, anyhow};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::layout::Folder;
use crate::terminal::NoNode;

const MAX_LINE: u64 = 64 << 10;

/// The time limit of a request. Stopping a node takes the longest.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Where the supervisor listens. Only the owner of the folder can read the token.
#[derive(Serialize, Deserialize)]
pub(super) struct Contact {
    pub(super) address: SocketAddr,
    pub(super) token: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    Status,
    Add,
    Kill(u8),
    Restart { node: u8, wipe: bool },
    Pause(u8),
    Cut(Vec<u8>),
    Delay(u8, Duration),
    Heal,
    Down,
}

pub(super) type Reply = Result<Vec<NodeState>, String>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Process {
    #[default]
    Stopped,
    Running,
    Paused,
    Killed,
    /// The node has exited by itself.
    Failed,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeState {
    pub(super) node: u8,
    pub(super) process: Process,
    pub(super) pid: Option<u32>,
    /// Nodes reach each other if they are on the same side. It is 0 without a cut.
    pub(super) side: u32,
    pub(super) delay: Duration,
}

pub(super) async fn read<T: DeserializeOwned>(stream: &mut TcpStream) -> anyhow::Result<T> {
    let mut line = String::new();
    BufReader::new(stream.take(MAX_LINE)).read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

pub(super) async fn write(stream: &mut TcpStream, message: &impl Serialize) -> anyhow::Result<()> {
    Ok(stream.write_all((serde_json::to_string(message)? + "\n").as_bytes()).await?)
}

/// Sends a request, and returns the state of all nodes after it.
pub(super) async fn ask(folder: &Folder, request: &Request) -> anyhow::Result<Vec<NodeState>> {
    if !folder.is_running() {
        let path = folder.path().display();
        return Err(NoNode(format!("no testnet runs in {path}: run `aether testnet up`")).into());
    }
    let exchange = async {
        let contact: Contact = serde_json::from_slice(&fs::read(folder.control())?)?;
        let mut stream = TcpStream::connect(contact.address).await?;
        write(&mut stream, &(&contact.token, request)).await?;
        read::<Reply>(&mut stream).await
    };
    let reply = timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into()));
    reply
        .context("the testnet doesn't answer: it may be starting or stopping")?
        .map_err(|why| anyhow!(why))
}
