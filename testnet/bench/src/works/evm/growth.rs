//! A chain that grows to ten million transactions, on one durable and encrypted validator.
//!
//! Every other transaction moves a token, and the others ether. One in ten pays a new account, so
//! the state grows too. After each tenth the chain rests, and its memory and some calls are
//! measured. Each call asks for something old, drawn from all that the chain has.

use std::{net::SocketAddr, time::Duration};

use aether_evm::{Address, B256};
use alloy_primitives::keccak256;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use super::{
    client::Client,
    load::{ACCOUNTS, Phase, Senders, input},
    members::start,
    trial::{now, play},
};
use crate::{
    process::memory,
    report::{Report, Row, median},
    works::Size,
};

const STEPS: u64 = 10;
/// The number of transactions that are signed at a time.
const ROUND: u64 = 10_000;
/// The number of times that each call is timed.
const PROBES: usize = 500;
/// The factor by which memory and the time of a call may grow after the first step.
const MAX_GROWTH: f64 = 1.5;
const TRANSFER: &str = "Transfer(address,address,uint256)";

/// What a call can ask about later: a transaction, and a holder of the token.
struct Landmark {
    transaction: B256,
    holder: Address,
}

fn payee(serial: u64) -> Address {
    let is_new = serial % 20 < 2;
    Address::from_word(keccak256(if is_new { serial } else { serial % 20 }.to_be_bytes()))
}

/// Signs the transactions from a serial number on.
fn round(senders: &mut Senders, token: Address, first: u64, count: u64) -> (Phase, Vec<Landmark>) {
    for (sender, serial) in (0..ACCOUNTS).cycle().zip(first..first + count) {
        senders.transfer(
            sender,
            serial.is_multiple_of(2).then_some((token, 60_000)),
            payee(serial),
        );
    }
    let phase = senders.phase();
    let holders = (first..).step_by(20).map(payee);
    let landmark = |(raw, holder)| Landmark { transaction: keccak256(raw), holder };
    let landmarks = phase.lanes[0].iter().step_by(100).zip(holders).map(landmark).collect();
    (phase, landmarks)
}

/// Returns the median milliseconds of `eth_call`, of the same at an old block, of a receipt, and of
/// one holder's logs in the whole chain.
async fn probe(
    address: SocketAddr,
    token: Address,
    landmarks: &[Landmark],
) -> anyhow::Result<[f64; 4]> {
    let mut client = Client::connect(address).await?;
    let mut times: [Vec<f64>; 4] = Default::default();
    let mut time = async |kind: usize, method, params: Value| {
        let began = now();
        let result = client.call(method, params).await?;
        times[kind].push(began.elapsed().as_secs_f64() * 1e3);
        anyhow::Ok(result)
    };
    for Landmark { transaction, holder } in
        landmarks.iter().step_by(landmarks.len().div_ceil(PROBES))
    {
        let receipt = time(2, "eth_getTransactionReceipt", json!([transaction])).await?;
        ensure!(receipt["status"] == "0x1", "transaction {transaction} failed: {receipt}");
        let call =
            json!({ "to": token, "data": input("balanceOf(address)", &[holder.into_word()]) });
        let balance = time(0, "eth_call", json!([call, "latest"])).await?;
        ensure!(balance == json!(B256::with_last_byte(1)), "{holder} has {balance}");
        time(1, "eth_call", json!([call, receipt["blockNumber"]])).await?;
        let topics = json!([keccak256(TRANSFER), null, holder.into_word()]);
        let filter = json!({ "fromBlock": "earliest", "address": token, "topics": topics });
        let logs = time(3, "eth_getLogs", json!([filter])).await?;
        ensure!(logs.as_array().is_some_and(|logs| logs.len() == 1), "{holder} has logs {logs}");
    }
    Ok(times.map(|times| median(times).unwrap_or_default()))
}

/// Runs the benchmark. Memory that grows is a failure, and a call that gets slower misses a goal.
pub(crate) async fn measure(size: Size, report: &mut Report) -> anyhow::Result<()> {
    let (step_count, rounds, per_round) = match size {
        Size::Full => (STEPS, 100, ROUND),
        Size::Quick => (STEPS, 1, ROUND),
        Size::Smoke => (2, 1, ROUND / 20),
    };
    let folder = tempfile::tempdir_in(".")?;
    let mut servers = JoinSet::new();
    let addresses = start(folder.path(), 1, 0, &mut servers).await?.addresses;
    let mut senders = Senders::new(0);
    let (token, funding) = senders.fund()?;
    for phase in &funding {
        play(&addresses, phase).await?;
    }
    println!("transactions  per second  memory, MiB  peak  call, ms  old call  receipt  logs");
    let mut landmarks = Vec::new();
    let mut steps = Vec::new();
    let (mut phase, mut new) = round(&mut senders, token, 0, per_round);
    let mut sent = 0;
    for _ in 0..step_count {
        let began = now();
        for _ in 0..rounds {
            sent += per_round;
            let signing = tokio::task::spawn_blocking(move || {
                (round(&mut senders, token, sent, per_round), senders)
            });
            play(&addresses, &phase).await?;
            landmarks.append(&mut new);
            ((phase, new), senders) = signing.await?;
        }
        let rate = (rounds * per_round) as f64 / began.elapsed().as_secs_f64();
        sleep(Duration::from_secs(3)).await;
        let [call, old_call, receipt, logs] = probe(addresses[0], token, &landmarks).await?;
        let memory = memory()?;
        let resident = memory.resident >> 20;
        let peak = memory.peak >> 20;
        println!(
            "{sent:>12} {rate:>11.0} {resident:>12} {peak:>5} {call:>9.2} {old_call:>9.2} \
             {receipt:>8.2} {logs:>5.2}"
        );
        steps.push([resident as f64, call, old_call, receipt, logs]);
    }
    let (first, last) = steps.first().zip(steps.last()).context("nothing was measured")?;
    let [memory, calls @ ..] = [0, 1, 2, 3, 4].map(|figure| last[figure] / first[figure]);
    let conditions = format!("at {sent} transactions, against {}, one run", rounds * per_round);
    for (metric, growth) in ["call", "old-call", "receipt", "logs"].into_iter().zip(calls) {
        let row = Row::new("evm-growth", "aether", metric, "times", Some(growth));
        report.push_limited(row.under(&conditions), MAX_GROWTH);
    }
    if memory >= MAX_GROWTH {
        report
            .fail(format!("evm-growth: memory grew {memory:.2} times, the limit is {MAX_GROWTH}"));
    }
    Ok(())
}
