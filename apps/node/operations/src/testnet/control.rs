//! Requests to a testnet's supervisor: one JSON line each way, over loopback.

use std::{fs, net::SocketAddr, time::Duration};

use aether_node_api::testnet::TestnetProcess as Process;
use aether_node_frame::terminal::NoNode;
use anyhow::{Context as _, anyhow};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::timeout,
};

use super::layout::Folder;

const MAX_LINE: u64 = 64 << 10;

/// The longest delay. What a node holds back stays delayed after `heal`.
const MAX_DELAY: Duration = Duration::from_secs(10);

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
    Deafen { node: u8, to: Vec<u8> },
    Delay(u8, Duration),
    Fill(u8),
    Heal,
    Down,
}

pub(super) type Reply = Result<Vec<NodeState>, String>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct NodeState {
    pub(super) node: u8,
    pub(super) process: Process,
    pub(super) pid: Option<u32>,
    /// Nodes reach each other if they are on the same side. It is 0 without a cut.
    pub(super) side: u32,
    /// The nodes that this one doesn't hear.
    pub(super) deaf_to: Vec<u8>,
    pub(super) delay: Duration,
    pub(super) disk_full: bool,
}

pub(super) fn check_delay(delay: Duration) -> Result<Duration, String> {
    match delay <= MAX_DELAY {
        true => Ok(delay),
        false => Err(format!("the limit is {MAX_DELAY:?}: for more, use `pause` or `cut`")),
    }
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
    exchange(folder, request).await?.map_err(|why| anyhow!(why))
}

/// Like [`ask`], but tells a request that is refused from a supervisor that doesn't answer.
pub(super) async fn exchange(folder: &Folder, request: &Request) -> anyhow::Result<Reply> {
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
    reply.context("the testnet doesn't answer: it may be starting or stopping")
}
