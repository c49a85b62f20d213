//! `aether testnet tour`: takes five nodes through faults, by the commands that a user would type.

#[cfg(feature = "evm")]
mod chain;
mod runner;

use std::env;

use aether_node_frame::{
    system::Signals,
    terminal::{Interrupted, Output, output},
};
use anyhow::{Context as _, ensure};

use self::runner::Runner;
use super::{layout::COINS, shell::Shell};

const PAYMENTS: u8 = 40;

pub(super) async fn tour(format: Output) -> anyhow::Result<()> {
    let mut signals = Signals::catch()?;
    let mut runner = Runner::new(format)?;
    let outcome = tokio::select! {
        biased;
        _ = signals.next() => Err(Interrupted.into()),
        outcome = Box::pin(all_steps(&mut runner)) => outcome.context("the tour failed"),
    };
    if outcome.as_ref().is_err_and(|error| !error.is::<Interrupted>()) {
        runner.print_warnings().await;
    }
    let stopped = runner.down().await;
    outcome.and(stopped)?;
    if format == Output::Table {
        let program = match cfg!(windows) {
            true => "aether".to_owned(),
            false => Shell::Sh.quote(&env::args_os().next().unwrap_or_default().to_string_lossy()),
        };
        output::line(&format!("\nAll held. To keep a testnet up: {program} testnet up"))?;
    }
    Ok(())
}

async fn all_steps(runner: &mut Runner) -> anyhow::Result<()> {
    runner.up().await?;
    let chain = if cfg!(feature = "evm") { "an EVM chain, " } else { "" };
    runner.say(&format!(
        "started five nodes: they founded a ledger, {chain}a store, a broker, a space and a site"
    ))?;
    run_job(runner).await?;
    kill(runner).await?;
    #[cfg(feature = "evm")]
    chain::transfer(runner).await?;
    cut(runner).await?;
    pause(runner).await?;
    wipe(runner).await?;
    restart(runner).await
}

async fn run_job(runner: &Runner) -> anyhow::Result<()> {
    let errors = runner.run(2, &["job", "run", "--on", "logs", "--grep", " 500 "]).await?;
    ensure!(errors.lines().count() == 5, "expected 5 lines from the job, got {errors:?}");
    runner.say("ran a job: each node searched its own log, and together they had 5 server errors")
}

async fn kill(runner: &Runner) -> anyhow::Result<()> {
    let pipeline = "pipeline create temps --from sensors.> --time at --value celsius --window 1h \
                    --fold max --idle 1h";
    runner.on(2, pipeline).await?;
    runner.publish_reading("00:10:00", 22).await?;
    for payment in 1..=PAYMENTS {
        if payment == PAYMENTS / 2 {
            runner.testnet("kill 2").await?;
        }
        // With an id, a payment can be repeated until its outcome is known.
        let send = format!("ledger send dev bob 1 --from alice --id tour-{payment}");
        runner.insist(3 + payment % 3, &send).await?;
    }
    expect_payments(runner, 1).await?;
    runner.say(&format!(
        "killed node 2: the ledger went on, {PAYMENTS} of {PAYMENTS} payments final"
    ))?;

    runner.publish_reading("00:40:00", 20).await?;
    runner.publish_reading("02:00:00", 18).await?;
    let hour =
        r#"{"start":"2026-01-01T00:00:00Z","end":"2026-01-01T01:00:00Z","count":2,"max":22}"#;
    runner.expect(3, "pipeline tail temps --all --count 1 --timeout 30s", hour).await?;
    runner.say("a pipeline went on too: its window has the readings from before and after the kill")
}

async fn cut(runner: &Runner) -> anyhow::Result<()> {
    runner.testnet("cut 5").await?;
    runner.insist(1, "kv put leader ada").await?;
    let read = runner.on(5, "kv get leader").await;
    ensure!(read.is_err(), "node 5 read the store without a majority");
    runner
        .say("cut off node 5: the other three wrote to the store, and node 5 refused to guess")?;

    runner.on(1, "map put notes shopping tea 1").await?;
    runner.on(5, "map put notes shopping milk 2").await?;
    ensure!(runner.on(5, "map get notes shopping tea").await.is_err(), "a write crossed the cut");
    runner.testnet("heal").await?;
    runner.expect(2, "map get notes shopping milk", "2").await?;
    runner.expect(5, "map get notes shopping tea", "1").await?;
    runner.say("healed the cut: what both sides wrote to a space meanwhile has merged")
}

async fn pause(runner: &Runner) -> anyhow::Result<()> {
    runner.testnet("pause 4").await?;
    runner.testnet("delay 3 100ms").await?;
    runner.insist(3, "kv put leader grace").await?;
    runner.testnet("heal").await?;
    runner.expect(4, "kv get leader", "grace").await?;
    runner.say("paused node 4 and delayed node 3: the store went on, and node 4 caught up")
}

async fn wipe(runner: &Runner) -> anyhow::Result<()> {
    runner.testnet("restart 1 --wipe").await?;
    runner.expect(1, "kv get leader", "grace").await?;
    expect_payments(runner, 1).await?;
    #[cfg(feature = "evm")]
    chain::expect_transfer(runner, 1).await?;
    runner.say("deleted the disk of node 1: it took its place again, with all the data")
}

async fn restart(runner: &mut Runner) -> anyhow::Result<()> {
    runner.down().await?;
    runner.up().await?;
    runner.expect(3, "kv get leader", "grace").await?;
    runner.expect(1, "map get notes shopping milk", "2").await?;
    expect_payments(runner, 2).await?;
    #[cfg(feature = "evm")]
    chain::expect_transfer(runner, 2).await?;
    runner.say("stopped and started all nodes: nothing was lost")
}

async fn expect_payments(runner: &Runner, node: u8) -> anyhow::Result<()> {
    runner.expect(node, "ledger balance dev bob", &(COINS + u64::from(PAYMENTS)).to_string()).await
}
