//! Four validators run an EVM chain, and a fifth node follows. Fifty accounts call a contract that
//! counts, each call through another node, and one in ten through two. Meanwhile a validator is
//! killed with SIGKILL and restarted.
//!
//! In the end every node has the same blocks, the count is exact, and each call has one log.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use aether_evm::{Address, Bytes, U256, dev};
use alloy_consensus::TxEip1559;
use alloy_primitives::{TxKind, hex, keccak256};
use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    api::Rpc,
    lab::{Lab, now},
    progress::unless_stalled,
    report::float,
};

const STAGE: &str = "evm";
const CHAIN: &str = "contracts";

/// The number of nodes required: the validators and one follower.
const NODES: usize = 5;
const VALIDATORS: usize = 4;
/// The validator to kill. Node 0 is excluded, because it is the seed node.
const KILLED: usize = 1;

const ACCOUNTS: usize = 50;
const CALLS_EACH: usize = 10;
const CALLS: usize = ACCOUNTS * CALLS_EACH;
/// The key that deploys the contract.
const DEPLOYER: usize = ACCOUNTS;

/// Deploys a contract that adds one to slot 0, and logs that it did.
const COUNTER: &[u8] = &hex!("600a 80 6009 5f 39 5f f3  5f54 6001 01 5f55 5f5f a0");

/// The delay before a transaction is sent to another node.
const PAUSE: Duration = Duration::from_millis(50);

fn counter() -> Address {
    dev::Key::test(DEPLOYER).address().create(0)
}

fn sign(key: usize, nonce: usize, to: TxKind, input: &'static [u8]) -> Bytes {
    dev::Key::test(key).sign(TxEip1559 {
        chain_id: dev::CHAIN_ID,
        nonce: nonce as u64,
        gas_limit: 100_000,
        max_fee_per_gas: 1_000_000_000,
        to,
        input: input.into(),
        ..TxEip1559::default()
    })
}

/// The shared state of the calling accounts.
struct Workload {
    /// The client of each node; `None` while the node is down.
    nodes: RefCell<Vec<Option<Rpc>>>,
    /// The number of final calls.
    done: Cell<usize>,
}

impl Workload {
    /// Sends a transaction until a node has its receipt, starting at `node` and moving on.
    async fn send(&self, raw: &Bytes, first: usize) {
        for node in first.. {
            let rpc = self.nodes.borrow()[node % NODES].clone();
            if let Some(rpc) = rpc {
                // The node may be killed, or refuse a copy: only the receipt counts.
                drop(rpc.call("eth_sendRawTransaction", json!([raw])).await);
                let receipt = rpc.call("eth_getTransactionReceipt", json!([keccak256(raw)])).await;
                if receipt.is_ok_and(|receipt| !receipt.is_null()) {
                    return;
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes all calls of an account, sequentially.
    async fn count(&self, account: usize) {
        for nonce in 0..CALLS_EACH {
            let raw = sign(account, nonce, counter().into(), &[]);
            let copies = if (account + nonce).is_multiple_of(10) { 2 } else { 1 };
            join_all((0..copies).map(|copy| self.send(&raw, account + nonce + copy))).await;
            self.done.set(self.done.get() + 1);
        }
    }

    async fn wait_for(&self, calls: usize) {
        while self.done.get() < calls {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    if !super::has_nodes(lab, STAGE, NODES) {
        return Ok(());
    }
    let nodes = found(lab).await?.into_iter().map(Some).collect();
    let load = Workload { nodes: RefCell::new(nodes), done: Cell::new(0) };
    let started = now();
    let timeout = lab.timeout();
    let work = async {
        load.send(&sign(DEPLOYER, 0, TxKind::Create, COUNTER), 0).await;
        let calls = join_all((0..ACCOUNTS).map(|account| load.count(account)));
        futures::join!(calls, crash_validator(lab, &load)).1
    };
    let Some(done) = unless_stalled(timeout, || load.done.get(), work).await else {
        bail!("no call became final for {timeout:?}; {} are final", load.done.get());
    };
    done?;
    let rate = float(CALLS) / started.elapsed().as_secs_f64().max(0.001);
    lab.report.measure(STAGE, "calls", float(CALLS), "");
    lab.report.measure(STAGE, "rate, with a validator killed", rate, "calls/s");
    check(lab, &load.nodes.take().into_iter().flatten().collect::<Vec<_>>()).await
}

/// Gives the nodes listeners, founds the chain, and returns a client of each node.
async fn found(lab: &mut Lab) -> Result<Vec<Rpc>> {
    for node in 0..NODES {
        let listen = ("AETHER_EVM__LISTEN", "127.0.0.1:0".to_owned());
        super::restart_with(lab, node, &[listen]).await?;
    }
    let funded = |key| (dev::Key::test(key).address().to_string(), 10_u64.pow(18).to_string());
    let accounts = (0..=DEPLOYER).map(funded).collect();
    let nodes = &lab.cluster.nodes()[..NODES];
    let ticket = nodes[0].api()?.create_chain(CHAIN, VALIDATORS, dev::CHAIN_ID, &accounts).await?;
    for (at, node) in nodes.iter().enumerate().skip(1) {
        node.api()?.join_group(&ticket, at >= VALIDATORS).await?;
    }
    let mut clients = Vec::new();
    for (at, node) in nodes.iter().enumerate() {
        super::wait_for(lab, CHAIN, at, |agreed| agreed.height > 0).await?;
        clients.push(node.api()?.rpc(CHAIN).await?);
    }
    Ok(clients)
}

/// Kills a validator after a quarter of the calls, and restarts it after half.
async fn crash_validator(lab: &mut Lab, load: &Workload) -> Result<()> {
    load.wait_for(CALLS / 4).await;
    println!("  kill -9 of node{KILLED}");
    load.nodes.borrow_mut()[KILLED] = None;
    lab.kill(&[KILLED])?;
    load.wait_for(CALLS / 2).await;
    let timeout = lab.timeout();
    lab.cluster.launch(&[KILLED], timeout).await?;
    super::wait_for(lab, CHAIN, KILLED, |agreed| agreed.is_voting).await?;
    let rpc = lab.cluster.nodes()[KILLED].api()?.rpc(CHAIN).await?;
    load.nodes.borrow_mut()[KILLED] = Some(rpc);
    Ok(())
}

/// Checks the count, the logs and the blocks of every node.
async fn check(lab: &mut Lab, nodes: &[Rpc]) -> Result<()> {
    let mut height = 0;
    for node in 0..NODES {
        height = height.max(super::wait_for(lab, CHAIN, node, |_| true).await?.height);
    }
    let mut miscounts = 0;
    let mut all_logs: Vec<Value> = Vec::new();
    for (node, rpc) in nodes.iter().enumerate() {
        super::wait_for(lab, CHAIN, node, |agreed| agreed.height > height).await?;
        let count = rpc.call("eth_getStorageAt", json!([counter(), "0x0", "latest"])).await?;
        let logs = rpc.call("eth_getLogs", json!([{ "fromBlock": "0x0" }])).await?;
        let logged = logs.as_array().context("the logs were refused")?.len();
        let counted: U256 = serde_json::from_value(count)?;
        miscounts += usize::from(counted != U256::from(CALLS) || logged != CALLS);
        all_logs.push(logs);
    }
    lab.report.none(STAGE, "nodes with a wrong count", miscounts);
    // Each log has the hash of its block.
    let forks = all_logs.iter().filter(|logs| **logs != all_logs[0]).count();
    lab.report.none(STAGE, "forks", forks);
    Ok(())
}
