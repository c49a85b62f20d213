//! A single run of the chain's benchmark.

use std::{
    io,
    net::SocketAddr,
    process::Stdio,
    time::{Duration, Instant},
};

use aether_evm::{Address, Bytes, Chain};
use anyhow::Context as _;
use futures::future::try_join_all;
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{net::TcpListener, process::Command, task::JoinSet, time::sleep};

use super::{
    client::Client,
    heavy,
    load::{self, Phase, Senders},
    members::{Members, start},
};
use crate::{report::median, works::runs};

const VALIDATORS: usize = 4;
/// The number of transactions whose receipts are timed.
const LONE: usize = 100;

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The number of transfers of each kind.
    pub transactions: u64,
    /// How long heavy calls go on, in seconds.
    pub seconds: u64,
    /// The random seed.
    pub seed: u64,
}

/// Transactions of one kind per second.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rates {
    /// Of the four validators.
    pub aether: f64,
    /// Of four threads that each only recover the senders and run revm.
    pub unavoidable: f64,
    /// Of anvil, or 0 if it isn't installed.
    pub anvil: f64,
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// Transfers of ether.
    pub ether: Rates,
    /// Transfers of a token.
    pub token: Rates,
    /// Transfers of ether per second, each with a gas limit of nine million.
    pub generous: f64,
    /// Transfers of ether per second, all sent to one follower.
    pub through_follower: f64,
    /// The median seconds until a lone transaction's receipt.
    pub receipt: f64,
    /// The seconds that the slowest full block took.
    pub slowest_block: f64,
    /// What that block was full of.
    pub slowest_operation: String,
    /// The views that ended without a block, during slow blocks and heavy calls.
    pub views_lost: u64,
    /// Whether all validators have the same last block.
    pub is_intact: bool,
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "disagreed";

    fn is_clean(&self) -> bool {
        self.is_intact
    }

    fn summary(&self) -> String {
        let Self { ether, token, slowest_block, slowest_operation, views_lost, .. } = self;
        format!(
            "ether {ether:.0?}, token {token:.0?}, generous limits {:.0}, through a follower \
             {:.0}, receipt {:.1} ms, a block of {slowest_operation} {slowest_block:.1} s, \
             {views_lost} views lost",
            self.generous,
            self.through_follower,
            self.receipt * 1e3
        )
    }
}

#[expect(clippy::disallowed_methods, reason = "a bench measures time")]
pub(super) fn now() -> Instant {
    Instant::now()
}

/// Runs one trial.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    let mut senders = Senders::new(trial.seed);
    let phases = senders.phases(trial.transactions)?;
    let unavoidable = unavoidable(&phases)?;
    let anvil = anvil(&phases).await?;
    let through_follower = through_follower(&phases[..3]).await?;
    let folder = tempfile::tempdir_in(".")?;
    let mut servers = JoinSet::new();
    let Members { chains, addresses, .. } =
        start(folder.path(), VALIDATORS, 0, &mut servers).await?;
    let aether = time_phases(&addresses, &phases).await?;
    let rate = |seconds: f64| if seconds > 0.0 { trial.transactions as f64 / seconds } else { 0.0 };
    let rates = |phase: usize| Rates {
        aether: rate(aether[phase]),
        unavoidable: rate(unavoidable[phase]),
        anvil: rate(anvil[phase]),
    };
    let generous = play(&addresses, &senders.generous(trial.transactions)).await?;
    let receipt = lone_receipts(addresses[0], &mut senders).await?;

    let repeater = senders.deploy(heavy::REPEATER)?;
    play(&addresses, &senders.phase()).await?;
    let before = empty_views(&chains[0]).await?;
    let (slowest_block, operation) = slow_blocks(&addresses, &mut senders, repeater).await?;
    heavy_calls(&addresses, &mut senders, repeater, trial.seconds).await?;
    Ok(Sample {
        ether: rates(2),
        token: rates(3),
        generous: rate(generous),
        through_follower: rate(through_follower[2]),
        receipt,
        slowest_block,
        slowest_operation: operation.to_owned(),
        views_lost: empty_views(&chains[0]).await?.saturating_sub(before),
        is_intact: agree(&addresses).await?,
    })
}

/// Returns the seconds that each phase takes if a follower gets all requests. The chain is another
/// one, so that the follower takes no processor from the other measurements.
async fn through_follower(phases: &[Phase]) -> anyhow::Result<Vec<f64>> {
    let folder = tempfile::tempdir_in(".")?;
    let mut servers = JoinSet::new();
    let members = start(folder.path(), VALIDATORS, 1, &mut servers).await?;
    let seconds = time_phases(&members.addresses[VALIDATORS..], phases).await;
    for node in members.nodes {
        node.shutdown().await;
    }
    seconds
}

/// Sends a phase's transactions, and returns the seconds until every node has executed all.
pub(super) async fn play(addresses: &[SocketAddr], phase: &Phase) -> anyhow::Result<f64> {
    let began = now();
    let send = async |(lane, address): (&Vec<Bytes>, &SocketAddr)| {
        Client::connect(*address).await?.send(lane).await
    };
    try_join_all(phase.lanes.iter().zip(addresses.iter().cycle()).map(send)).await?;
    let wait = async |address: &SocketAddr| {
        let mut client = Client::connect(*address).await?;
        for (account, nonce) in &phase.nonces {
            client.until_nonce(*account, *nonce).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(addresses.iter().map(wait)).await?;
    Ok(began.elapsed().as_secs_f64())
}

async fn time_phases(addresses: &[SocketAddr], phases: &[Phase]) -> anyhow::Result<Vec<f64>> {
    let mut seconds = Vec::new();
    for phase in phases {
        seconds.push(play(addresses, phase).await?);
    }
    Ok(seconds)
}

/// Returns the seconds that each phase takes if each validator does only what it must.
fn unavoidable(phases: &[Phase]) -> anyhow::Result<Vec<f64>> {
    let mut states = vec![load::first_state(); VALIDATORS];
    let time = |phase| {
        let began = now();
        std::thread::scope(|scope| {
            let threads =
                states.iter_mut().map(|state| scope.spawn(move || load::execute(state, phase)));
            let threads: Vec<_> = threads.collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().ok().context("revm panicked")?)
        })?;
        Ok(began.elapsed().as_secs_f64())
    };
    phases.iter().map(time).collect()
}

/// Returns the seconds that anvil takes for each phase, or zeros if it isn't installed.
async fn anvil(phases: &[Phase]) -> anyhow::Result<Vec<f64>> {
    let address = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    let mut command = Command::new("anvil");
    // Mining at intervals is far faster than mining each transaction. Without a base fee, full
    // blocks don't raise the price.
    command.args([
        "--silent",
        "--block-time",
        "0.05",
        "--base-fee",
        "0",
        "--disable-min-priority-fee",
    ]);
    command.arg(format!("--port={}", address.port())).stdout(Stdio::null()).kill_on_drop(true);
    let mut child = match command.spawn() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(vec![0.0; phases.len()]);
        }
        spawned => spawned?,
    };
    while Client::connect(address).await.is_err() {
        anyhow::ensure!(child.try_wait()?.is_none(), "anvil has exited");
        sleep(Duration::from_millis(50)).await;
    }
    let seconds = time_phases(&[address], phases).await;
    // npm's `anvil` is a script that passes this signal on. Killing it would leave anvil running.
    #[cfg(unix)]
    if let Some(process) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
        kill_process(process, Signal::TERM)?;
        child.wait().await?;
    }
    seconds
}

async fn lone_receipts(address: SocketAddr, senders: &mut Senders) -> anyhow::Result<f64> {
    let mut client = Client::connect(address).await?;
    let mut times = Vec::new();
    (0..LONE).for_each(|_| senders.sign(0, Address::ZERO.into(), 21_000, 1, Bytes::new()));
    for raw in &senders.phase().lanes[0] {
        sleep(Duration::from_millis(30)).await;
        let began = now();
        let hash = client.call("eth_sendRawTransaction", json!([raw])).await?;
        while client.call("eth_getTransactionReceipt", json!([hash])).await?.is_null() {}
        times.push(began.elapsed().as_secs_f64());
    }
    median(times).context("no receipt was timed")
}

/// Returns the number of views that have ended without a block, once the group is at rest.
async fn empty_views(chain: &Chain) -> anyhow::Result<u64> {
    sleep(Duration::from_secs(5)).await;
    let status = chain.group().status().await?;
    Ok(status.view - status.height)
}

/// Fills a block with each slow precompile. Returns the longest time, and its precompile.
async fn slow_blocks(
    addresses: &[SocketAddr],
    senders: &mut Senders,
    repeater: Address,
) -> anyhow::Result<(f64, &'static str)> {
    let mut slowest = (0.0, "");
    for (name, input) in heavy::inputs() {
        (0..2).for_each(|_| senders.sign(0, repeater.into(), 15_000_000, 0, input.clone()));
        let seconds = play(addresses, &senders.phase()).await?;
        if seconds > slowest.0 {
            slowest = (seconds, name);
        }
    }
    Ok(slowest)
}

/// Keeps all nodes busy with calls, while transactions go on.
async fn heavy_calls(
    addresses: &[SocketAddr],
    senders: &mut Senders,
    repeater: Address,
    seconds: u64,
) -> anyhow::Result<()> {
    let end = now() + Duration::from_secs(seconds);
    let (_, input) = heavy::inputs().swap_remove(0);
    let call = async |address: &SocketAddr| {
        let mut client = Client::connect(*address).await?;
        while now() < end {
            client.respond("eth_call", json!([{ "to": repeater, "data": input }])).await?;
        }
        anyhow::Ok(())
    };
    let pay = async {
        while now() < end {
            senders.sign(0, Address::ZERO.into(), 21_000, 1, Bytes::new());
            play(addresses, &senders.phase()).await?;
        }
        Ok(())
    };
    let calls = addresses.iter().cycle().take(4 * VALIDATORS).map(call);
    tokio::try_join!(try_join_all(calls), pay).map(drop)
}

async fn agree(addresses: &[SocketAddr]) -> anyhow::Result<bool> {
    let last = Client::connect(addresses[0]).await?.call("eth_blockNumber", json!([])).await?;
    let block = async |address: &SocketAddr| {
        Client::connect(*address).await?.call("eth_getBlockByNumber", json!([last, false])).await
    };
    let blocks = try_join_all(addresses.iter().map(block)).await?;
    Ok(blocks.iter().all(|block| *block == blocks[0]))
}
