//! Control of a group's processes, and the search for the highest rate that they sustain.

use std::{ops::Range, time::Duration};

use peer_sample::{
    Latencies,
    group::{Ask, Load, Taken},
};
use serde_json::Value;
use tokio::process::Command;

use super::load::Sample;
use crate::{process::JsonProcess, works::runs::Sample as _};

/// The rates to try, in commands per second.
const RATES: [u64; 28] = [
    1_000, 1_500, 2_000, 2_500, 3_000, 4_000, 5_000, 6_000, 8_000, 10_000, 12_500, 15_000, 17_500,
    20_000, 25_000, 30_000, 35_000, 40_000, 50_000, 60_000, 70_000, 80_000, 90_000, 100_000,
    110_000, 125_000, 150_000, 200_000,
];
/// How often the gap between the highest sustained rate and the next of [`RATES`] is halved.
const BISECTIONS: usize = 2;
/// The fraction of commands that must be finalized during the load for a rate to be sustained.
const MIN_FINALIZED: f64 = 0.95;
/// The time limit for a group to start, or to finish its outstanding work.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The processes of a group.
pub(super) struct Processes(Vec<JsonProcess>);

impl Processes {
    /// Spawns the processes and introduces their members to each other.
    pub(super) async fn start(commands: Vec<Command>) -> anyhow::Result<Self> {
        let mut all = Vec::new();
        for mut command in commands {
            all.push(JsonProcess::start(&mut command)?);
        }
        let mut members: Vec<Value> = Vec::new();
        for process in &mut all {
            members.extend(process.hear::<Vec<Value>>(TIMEOUT).await?);
        }
        for process in &mut all {
            process.tell(&members).await?;
        }
        for process in &mut all {
            process.hear::<Value>(TIMEOUT).await?;
        }
        Ok(Self(all))
    }

    /// Finds the highest rate that the group sustains for a full measurement. Short probes narrow
    /// it down first: every fifth rate until one fails, then every rate until two in a row fail.
    pub(super) async fn knee(&mut self, seconds: (f64, f64), seed: u64) -> anyhow::Result<Sample> {
        const PROBE: (f64, f64) = (0.5, 1.5);
        const STRIDE: usize = 5;
        eprintln!();
        let mut sustained = 0;
        while let Some(rate) = RATES.get(sustained + STRIDE - 1)
            && self.try_rate(*rate, PROBE, seed).await?.is_some()
        {
            sustained += STRIDE;
        }
        for (tried, rate) in (1..).zip(RATES).skip(sustained) {
            if self.try_rate(rate, PROBE, seed).await?.is_some() {
                sustained = tried;
            } else if tried > sustained + 1 {
                break;
            }
        }
        for (index, rate) in RATES.into_iter().enumerate().take(sustained).rev() {
            if let Some(sample) = self.try_rate(rate, seconds, seed).await? {
                let Some(next) = RATES.get(index + 1) else { return Ok(sample) };
                return self.bisect(rate..*next, sample, seconds, seed).await;
            }
        }
        anyhow::bail!("the group cannot sustain the lowest rate")
    }

    /// Looks for a higher sustained rate within `gap`, whose start was measured as `best`.
    async fn bisect(
        &mut self,
        mut gap: Range<u64>,
        mut best: Sample,
        seconds: (f64, f64),
        seed: u64,
    ) -> anyhow::Result<Sample> {
        for _ in 0..BISECTIONS {
            let rate = gap.start.midpoint(gap.end);
            match self.try_rate(rate, seconds, seed).await? {
                // A later run must not hide that an earlier one has lost commands.
                Some(sample) if sample.is_intact && best.is_intact => {
                    gap.start = rate;
                    best = sample;
                }
                _ => gap.end = rate,
            }
        }
        Ok(best)
    }

    /// Measures a rate, and returns the sample if the group sustains it.
    async fn try_rate(
        &mut self,
        rate: u64,
        seconds: (f64, f64),
        seed: u64,
    ) -> anyhow::Result<Option<Sample>> {
        let step = self.step(rate, seconds, seed).await?;
        eprintln!("  {rate}/s for {} s: {}", seconds.1, step.summary());
        Ok((step.rate >= MIN_FINALIZED * rate as f64).then_some(step))
    }

    /// Applies load at a fixed rate and returns the measurements.
    pub(super) async fn step(
        &mut self,
        rate: u64,
        (warm_up, seconds): (f64, f64),
        seed: u64,
    ) -> anyhow::Result<Sample> {
        let share = rate as f64 / self.0.len() as f64;
        for (process, index) in self.0.iter_mut().zip(0..) {
            // Give each process a distinct seed.
            let seed = seed << 8 | index;
            process.tell(&Ask::Load(Load { rate: share, warm_up, seconds, seed })).await?;
        }
        let within = TIMEOUT + Duration::from_secs_f64(warm_up + seconds);
        let (mut all, mut latencies) = (Taken::default(), Latencies::new()?);
        for process in &mut self.0 {
            let taken: Taken = process.hear(within).await?;
            all.in_time += taken.in_time;
            all.failed += taken.failed;
            all.cpu_seconds += taken.cpu_seconds;
            latencies.add(&taken.latencies)?;
        }
        Ok(Sample {
            rate: all.in_time as f64 / seconds,
            p50: latencies.millis(0.5),
            p99: latencies.millis(0.99),
            cpu: all.cpu_seconds * 1e3 / all.in_time as f64,
            is_intact: all.failed == 0,
            has_diverged: false,
        })
    }

    /// Whether all members converge to the same state.
    pub(super) async fn agrees(&mut self) -> anyhow::Result<bool> {
        for _ in 0..100 {
            let mut states: Vec<String> = Vec::new();
            for process in &mut self.0 {
                process.tell(&Ask::Standing).await?;
                states.extend(process.hear::<Vec<String>>(TIMEOUT).await?);
            }
            if states.windows(2).all(|two| two[0] == two[1]) {
                return Ok(true);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(false)
    }

    /// Stops all processes and checks that they exit successfully.
    pub(super) async fn stop(self) -> anyhow::Result<()> {
        // Stop the processes concurrently, since each waits until its peers know that it is
        // leaving.
        futures::future::try_join_all(self.0.into_iter().map(JsonProcess::end)).await?;
        Ok(())
    }
}
