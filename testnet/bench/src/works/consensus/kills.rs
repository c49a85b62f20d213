//! Crash test: four validator processes run at full load, and every few seconds one, two or all of
//! them are killed. Checks that each acknowledged command is applied exactly once, in order.
//!
//! Killing a process leaves the OS page cache intact. Power loss is covered by the simulation.

use std::{path::Path, time::Duration};

use peer_sample::now;
use rand::{RngExt as _, SeedableRng as _, seq::SliceRandom as _};
use rand_chacha::ChaCha8Rng;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::{process::Command, time::sleep};

use super::{
    VALIDATORS,
    member::Host,
    writers::{Acknowledged, Ask, Audit},
};
use crate::process::JsonProcess;

/// The time limit for a member to start and catch up.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The number of members to kill in each round. The sequence repeats.
const VICTIMS: [usize; 4] = [VALIDATORS, 1, 2, 1];
const ALL: [usize; VALIDATORS] = [0, 1, 2, 3];

struct Members<'a> {
    folder: &'a Path,
    processes: [Option<JsonProcess>; VALIDATORS],
    addresses: [Value; VALIDATORS],
}

impl Members<'_> {
    fn process(&mut self, index: usize) -> &mut JsonProcess {
        self.processes[index].as_mut().expect("the member runs")
    }

    /// Starts some members, and waits until they have caught up.
    async fn start(&mut self, some: &[usize]) -> anyhow::Result<()> {
        for &index in some {
            let data = Some(self.folder.join(index.to_string()));
            let host = serde_json::to_string(&Host { nodes: 1, data, is_encrypted: true })?;
            let mut command = Command::new(std::env::current_exe()?);
            let mut process = JsonProcess::start(command.args(["kills", "--host", &host]))?;
            [self.addresses[index]] = process.hear::<[Value; 1]>(TIMEOUT).await?;
            self.processes[index] = Some(process);
        }
        let addresses = self.addresses.clone();
        self.ask::<Value>(some, &addresses).await.map(drop)
    }

    async fn ask<T: DeserializeOwned>(
        &mut self,
        some: &[usize],
        what: &impl serde::Serialize,
    ) -> anyhow::Result<Vec<T>> {
        for &index in some {
            self.process(index).tell(what).await?;
        }
        let mut answers = Vec::new();
        for &index in some {
            answers.push(self.process(index).hear(TIMEOUT).await?);
        }
        Ok(answers)
    }

    /// Waits until the first member has acknowledged a command.
    async fn first_command(&mut self) -> anyhow::Result<()> {
        let began = now();
        while self.ask::<Acknowledged>(&[0], &Ask::Acknowledged).await?[0].is_empty() {
            anyhow::ensure!(began.elapsed() < TIMEOUT, "no command was final within {TIMEOUT:?}");
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Kills the given members, and returns the commands that they had acknowledged just before.
    async fn kill(&mut self, some: &[usize]) -> anyhow::Result<Acknowledged> {
        let told: Vec<Acknowledged> = self.ask(some, &Ask::Acknowledged).await?;
        let victims = some.iter().filter_map(|index| self.processes[*index].take());
        futures::future::try_join_all(victims.map(JsonProcess::kill)).await?;
        Ok(told.into_iter().flatten().collect())
    }
}

/// Runs the crash test for `length`. Returns `true` if no command was lost, repeated or reordered.
pub async fn measure(length: Duration) -> anyhow::Result<bool> {
    let folder = tempfile::tempdir_in(".")?;
    let (processes, addresses) = Default::default();
    let mut members = Members { folder: folder.path(), processes, addresses };
    let (mut draw, mut victims) = (ChaCha8Rng::seed_from_u64(0), ALL.to_vec());
    let (mut all, mut kills, mut is_whole) = (Acknowledged::new(), 0, true);
    members.start(&ALL).await?;
    let began = now();
    for (round, count) in (0..).zip(VICTIMS.into_iter().cycle()) {
        members.ask::<()>(&victims, &Ask::Write { round }).await?;
        if round == 0 {
            // A short run on a slow machine would otherwise have nothing to check.
            members.first_command().await?;
        }
        sleep(Duration::from_millis(draw.random_range(2_000..10_000)).min(length)).await;
        let is_last = began.elapsed() >= length;
        victims = ALL.to_vec();
        victims.shuffle(&mut draw);
        victims.truncate(if is_last { VALIDATORS } else { count });
        let mut expected = members.kill(&victims).await?;
        kills += victims.len();
        all.extend(&expected);
        if is_last {
            expected.clone_from(&all);
        } else if count == 1 {
            // Let the killed member fall behind the running ones.
            sleep(Duration::from_millis(draw.random_range(0..8_000))).await;
        }
        let restarted = now();
        members.start(&victims).await?;
        let took = restarted.elapsed();
        let audits: Vec<Audit> = members.ask(&victims, &Ask::Audit(expected)).await?;
        is_whole &= audits.iter().all(Audit::is_clean);
        println!("{:>4.0?} killed {victims:?}, back in {took:.1?}: {}", began.elapsed(), audits[0]);
        if is_last {
            break;
        }
    }
    let commands: u64 = all.values().sum();
    let rate = commands as f64 / began.elapsed().as_secs_f64();
    let verdict = if is_whole { "all applied, once and in order" } else { "NOT WHOLE" };
    println!("{kills} kills, {commands} commands acknowledged, {rate:.0} a second: {verdict}");
    members.kill(&ALL).await?;
    Ok(is_whole && commands > 0)
}
