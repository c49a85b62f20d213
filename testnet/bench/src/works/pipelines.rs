//! A pipeline on a broker with three durable members in separate processes, compared with bytewax.
//! Both compute the count, mean and maximum for 100 devices, in tumbling windows by event time.
//! An event is about 100 bytes of JSON, and a message has 1,000.
//!
//! - **Events**: 3 million, 100,000 in each window. The time runs from the first publish to the
//!   last result, so it includes storing every event on all members.
//! - **Beside bytewax**: both read these events once they are stored. Aether reads its stream with
//!   one part, and replicates its journal and results. bytewax reads a file with one worker, stores
//!   nothing, and its start isn't timed. All results are checked.
//! - **Latency**: 100,000 live events a second into windows of one second. The longest time from a
//!   window's end to its result at a reader. That includes the last window, which the clock closes.
//!
//! `AETHER_BYTEWAX` names a Python that has bytewax 0.21. The default is `python3`.

mod member;

use std::{
    collections::BTreeMap,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::try_join_all;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

pub(crate) use self::member::host;
use self::member::{Ask, BATCH, DEVICES, Digest, event};
use super::{
    Effort,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{
    process::JsonProcess,
    report::{Report, Row},
};

const WORK: &str = "pipelines";
const TIMEOUT: Duration = Duration::from_secs(600);
/// The start of 2013, in milliseconds since 1970.
const START: u64 = 1_356_998_400_000;
const EVENTS_PER_WINDOW: u64 = 100_000;

const RATE: Figure<Sample> = ("events", "events/s", Sample::rate);
const PUBLISHED: Figure<Sample> = ("published", "events/s", |sample| sample.published_rate);
const LATENCY: Figure<Sample> = ("latency", "ms", |sample| sample.longest_ms);

#[derive(Debug)]
struct Trial {
    is_bytewax: bool,
    /// The number of windows that are replayed.
    windows: u64,
    /// How long live events come.
    seconds: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Sample {
    seconds: f64,
    digest: Digest,
    expected: Digest,
    /// The rate that includes publishing.
    published_rate: f64,
    longest_ms: f64,
}

impl Sample {
    fn rate(&self) -> f64 {
        self.digest.events as f64 / self.seconds
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "gave wrong windows";

    fn is_clean(&self) -> bool {
        self.digest == self.expected
    }

    fn summary(&self) -> String {
        format!("{:.0} events/s", self.rate())
    }
}

/// Writes the events of some windows, and returns the digest of the right results.
fn write_events(path: &Path, windows: u64, seed: u64) -> anyhow::Result<Digest> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut file = File::create(path)?;
    let mut maxima = BTreeMap::new();
    let events = windows * EVENTS_PER_WINDOW;
    for first in (0..events).step_by(BATCH) {
        let mut lines = String::new();
        for number in (first..).take(BATCH) {
            let device = random.next_u64() % DEVICES;
            let hundredths = random.next_u64() % 10_000;
            let max = maxima.entry((number / EVENTS_PER_WINDOW, device)).or_insert(0);
            *max = hundredths.max(*max);
            lines += &event(START + number * 1000 / EVENTS_PER_WINDOW, device, hundredths);
        }
        file.write_all(lines.as_bytes())?;
    }
    file.sync_all()?;
    Ok(Digest { events, windows: maxima.len(), maxima: maxima.values().sum() })
}

async fn run_aether(events: PathBuf, live_seconds: u64) -> anyhow::Result<Sample> {
    let mut members = Vec::new();
    let mut ticket = None;
    for number in 0..3 {
        let data = serde_json::to_string(&events.with_file_name(number.to_string()))?;
        let mut command = Command::new(std::env::current_exe()?);
        let mut member = JsonProcess::start(command.args([WORK, "--host", &data]))?;
        member.tell(&ticket).await?;
        ticket = ticket.or(Some(member.hear::<String>(TIMEOUT).await?));
        members.push(member);
    }
    members[0].tell(&Ask::Replay(events)).await?;
    let (published_rate, seconds, digest) = members[0].hear(TIMEOUT).await?;
    members[0].tell(&Ask::Live(live_seconds)).await?;
    let longest_ms = members[0].hear(TIMEOUT).await?;
    try_join_all(members.into_iter().map(JsonProcess::kill)).await?;
    Ok(Sample { seconds, digest, published_rate, longest_ms, ..Sample::default() })
}

async fn run_bytewax(events: PathBuf) -> anyhow::Result<Sample> {
    let python = std::env::var_os("AETHER_BYTEWAX").unwrap_or_else(|| "python3".into());
    let mut command = Command::new(python);
    command.args(["-c", include_str!("pipelines/peer.py")]).arg(events);
    JsonProcess::start(&mut command)?.hear(TIMEOUT).await
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        let folder = tempfile::tempdir_in(".")?;
        let events = folder.path().join("events.jsonl");
        let expected = write_events(&events, self.windows, seed)?;
        let sample = match self.is_bytewax {
            true => run_bytewax(events).await?,
            false => run_aether(events, self.seconds).await?,
        };
        Ok(Sample { expected, ..sample })
    }
}

/// Runs the benchmarks of pipelines.
pub async fn measure(effort: Effort, report: &mut Report) {
    let seconds = effort.seconds();
    let runs = |is_bytewax| Runs::new(WORK, Trial { is_bytewax, windows: 3 * seconds, seconds });
    let mut all = [false, true].map(runs);
    interleave(effort.runs, &mut all, report).await;
    let [aether, bytewax] = &all;
    let durable = format!("3 members, durable, {}", effort.describe());
    let volatile = format!("1 worker, from a file, no recovery, {}", effort.describe());
    let metric = "events-beside-bytewax";
    let base = bytewax.row("bytewax", metric, &volatile, RATE);
    let published = aether.row("aether", "events-with-publishing", &durable, PUBLISHED);
    compare(report, base, [aether.row("aether", metric, &durable, RATE), published]);
    for (metric, figure, goal) in
        [("events", PUBLISHED, 100_000.0), ("result-latency", LATENCY, 2000.0)]
    {
        let wanted = Row::new(WORK, "wanted", metric, figure.1, Some(goal)).under("the goal");
        compare(report, Some(wanted), [aether.row("aether", metric, &durable, figure)]);
    }
}

/// Replays one window, and publishes live events for a second.
pub(super) async fn smoke(report: &mut Report) {
    runs::check(WORK, Trial { is_bytewax: false, windows: 1, seconds: 1 }, report).await;
}
