//! Load generation for consensus groups, and the JSON-lines protocol through which the bench
//! controls the members' processes. All subjects are measured by this code.
//!
//! A process prints its members' details, receives those of all members, and reports when its
//! members are ready. It then answers one [`Ask`] at a time, until stdin closes.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::{StreamExt as _, stream::FuturesUnordered};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines, Stdin},
    task::JoinSet,
};

use crate::{Latencies, now};

/// The size of a command, in bytes. Its content is random.
pub const COMMAND: usize = 512;
/// The interval between batches of commands, limited by timer resolution.
const BATCH_INTERVAL: Duration = Duration::from_millis(2);
/// The most commands that wait for one member. Further ones fail without being made: under
/// overload, making and keeping them would take the cores from the group.
const MAX_WAITING: usize = 1 << 16;
/// The time to wait for outstanding commands after a load.
const PATIENCE: Duration = Duration::from_secs(30);

/// A request from the bench to a process.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ask {
    /// Submit commands. The response is [`Taken`].
    Load(Load),
    /// Report each member's finalized state. The response has one string per member; the strings
    /// are equal if the same commands are final in the same order.
    Standing,
}

/// An open-loop load: commands arrive at a fixed rate, whether or not earlier ones are final.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Load {
    /// Commands per second, summed over the process's members.
    pub rate: f64,
    /// The unmeasured warm-up time, in seconds.
    pub warm_up: f64,
    /// The measured time, in seconds.
    pub seconds: f64,
    /// The seed for the commands.
    pub seed: u64,
}

/// The results of a load, within the measurement window.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Taken {
    /// The number of finalized commands.
    pub in_time: u64,
    /// The number of commands that were refused or whose outcome is unknown.
    pub failed: u64,
    /// A histogram of `(nanoseconds, count)`, from a command's scheduled time to finality on the
    /// submitting member.
    pub latencies: Vec<(u64, u64)>,
    /// CPU time, in seconds.
    pub cpu_seconds: f64,
}

/// A process's handle to a group member.
pub trait Member: Clone + Send + Sync + 'static {
    /// Submits a command and waits for local finality. Returns whether it was finalized.
    fn submit(&self, command: Vec<u8>) -> impl Future<Output = bool> + Send;

    /// See [`Ask::Standing`].
    fn standing(&self) -> impl Future<Output = anyhow::Result<String>> + Send;
}

/// The connection to the controlling bench, over stdin and stdout.
#[derive(Debug)]
pub struct Leader {
    lines: Lines<BufReader<Stdin>>,
}

impl Default for Leader {
    fn default() -> Self {
        Self { lines: BufReader::new(tokio::io::stdin()).lines() }
    }
}

impl Leader {
    /// Sends the details of this process's members, and returns those of all members, including its
    /// own, in an order common to all processes.
    pub async fn introduce<T: Serialize + DeserializeOwned>(
        &mut self,
        own: &[T],
    ) -> anyhow::Result<Vec<T>> {
        crate::print(&own)?;
        self.hear().await?.context("the bench has gone")
    }

    /// Returns the next message, or `None` once the bench has no more.
    pub async fn hear<T: DeserializeOwned>(&mut self) -> anyhow::Result<Option<T>> {
        let line = self.lines.next_line().await?;
        Ok(line.map(|line| serde_json::from_str(&line)).transpose()?)
    }

    /// Reports that the members are ready, and serves requests until the bench has no more. `cpu`
    /// supplies the CPU time.
    pub async fn serve<M: Member>(
        mut self,
        members: &[M],
        cpu: impl Fn() -> anyhow::Result<Duration>,
    ) -> anyhow::Result<()> {
        crate::print(&"ready")?;
        while let Some(ask) = self.hear().await? {
            match ask {
                Ask::Load(load) => crate::print(&take(load, members, &cpu).await?)?,
                Ask::Standing => {
                    let states = members.iter().map(Member::standing);
                    crate::print(&futures::future::try_join_all(states).await?)?;
                }
            }
        }
        Ok(())
    }
}

/// The time span of the load, and its measurement window.
#[derive(Clone, Copy)]
struct Times {
    begin: Instant,
    counted: Instant,
    end: Instant,
}

async fn take<M: Member>(
    load: Load,
    members: &[M],
    cpu: &impl Fn() -> anyhow::Result<Duration>,
) -> anyhow::Result<Taken> {
    let begin = now();
    let counted = begin + Duration::from_secs_f64(load.warm_up);
    let times = Times { begin, counted, end: counted + Duration::from_secs_f64(load.seconds) };
    let mut offering = JoinSet::new();
    for (number, member) in (0..).zip(members) {
        let mut draw = ChaCha8Rng::seed_from_u64(load.seed);
        draw.set_stream(number);
        let rate = load.rate / members.len() as f64;
        offering.spawn(offer(member.clone(), rate, times, draw));
    }
    tokio::time::sleep_until(counted.into()).await;
    let before = cpu()?;
    tokio::time::sleep_until(times.end.into()).await;
    let cpu_seconds = cpu()?.saturating_sub(before).as_secs_f64();
    let (mut taken, mut latencies) = (Taken { cpu_seconds, ..Taken::default() }, Latencies::new()?);
    while let Some(offered) = offering.join_next().await {
        let Taken { in_time, failed, latencies: counts, .. } = offered??;
        taken.in_time += in_time;
        taken.failed += failed;
        latencies.add(&counts)?;
    }
    taken.latencies = latencies.counts();
    Ok(taken)
}

/// Submits commands to a member at a fixed rate, then waits a while for outstanding ones.
async fn offer<M: Member>(
    member: M,
    rate: f64,
    times: Times,
    mut draw: ChaCha8Rng,
) -> anyhow::Result<Taken> {
    let (mut taken, mut latencies) = (Taken::default(), Latencies::new()?);
    let mut note = |due: Instant, done: Option<Instant>| {
        let is_counted = |at| (times.counted..times.end).contains(&at);
        taken.in_time += u64::from(done.is_some_and(is_counted));
        match done.filter(|_| is_counted(due)) {
            Some(done) => latencies.record(done - due),
            None => {
                taken.failed += u64::from(done.is_none() && is_counted(due));
                Ok(())
            }
        }
    };
    let (mut waiting, mut sent) = (FuturesUnordered::new(), 0);
    let mut batches = tokio::time::interval_at(times.begin.into(), BATCH_INTERVAL);
    loop {
        tokio::select! {
            biased;
            // A late batch is still timed from when it was due.
            due = batches.tick() => {
                let due = due.into_std();
                if due >= times.end {
                    break;
                }
                let wanted = ((due - times.begin).as_secs_f64() * rate) as u64;
                for _ in sent..wanted {
                    if waiting.len() == MAX_WAITING {
                        note(due, None)?;
                        continue;
                    }
                    let mut command = vec![0; COMMAND];
                    draw.fill_bytes(&mut command);
                    let done = member.submit(command);
                    waiting.push(async move { (due, done.await.then(now)) });
                }
                sent = wanted;
            }
            Some((due, done)) = waiting.next() => note(due, done)?,
        }
    }
    let late = times.end + PATIENCE;
    while let Ok(Some((due, done))) = tokio::time::timeout_at(late.into(), waiting.next()).await {
        note(due, done)?;
    }
    taken.failed += waiting.len() as u64;
    taken.latencies = latencies.counts();
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member that takes 3 ms per command, and refuses those whose first byte is below 64.
    #[derive(Clone)]
    struct Slow;

    impl Member for Slow {
        async fn submit(&self, command: Vec<u8>) -> bool {
            tokio::time::sleep(Duration::from_millis(3)).await;
            command.len() == COMMAND && command[0] >= 64
        }

        async fn standing(&self) -> anyhow::Result<String> {
            Ok(String::new())
        }
    }

    #[tokio::test]
    async fn commands_come_at_their_rate_and_only_those_in_time_count() {
        let load = Load { rate: 2000.0, warm_up: 0.1, seconds: 0.5, seed: 7 };
        let taken = take(load, &[Slow, Slow], &|| Ok(crate::cpu_time())).await.unwrap();
        let done: u64 = taken.latencies.iter().map(|(_, count)| count).sum();
        // Commands come in batches of two, and a batch may fall on either side of a boundary.
        assert!((996..=1004).contains(&(done + taken.failed)), "{taken:?}");
        assert!(taken.failed > 150 && done > 600 && taken.in_time <= done + 10, "{taken:?}");
        assert!(taken.latencies.iter().all(|(nanos, _)| *nanos >= 2_990_000), "{taken:?}");
    }

    #[tokio::test]
    async fn commands_fail_while_too_many_wait() {
        // The second batch is the last, and has twice as many commands as may wait.
        let interval = BATCH_INTERVAL.as_secs_f64();
        let rate = (2 * MAX_WAITING) as f64 / interval;
        let load = Load { rate, warm_up: 0.0, seconds: 1.5 * interval, seed: 7 };
        let taken = take(load, &[Slow], &|| Ok(crate::cpu_time())).await.unwrap();
        let done: u64 = taken.latencies.iter().map(|(_, count)| count).sum();
        assert!(done > 0 && done <= MAX_WAITING as u64 && taken.failed > done, "{done}");
    }
}
