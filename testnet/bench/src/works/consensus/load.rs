//! Groups under load: the subjects, their configurations, and the resulting rows.

use std::{path::Path, time::Duration};

use anyhow::Context as _;
use peer_sample::group::COMMAND;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::{AETHER, VALIDATORS, WORK, controller::Processes, member::Host};
use crate::{
    process::{output, peer},
    report::{Report, Row},
    works::{
        Effort, distance, replication,
        runs::{self, Figure, Runs, compare, interleave},
    },
};

const MALACHITE: &str = "peer-malachite";
const ETCD: &str = "peer-etcd";
const NOT_BUILT: &str = "it isn't built; testnet/peers/build.sh builds it";

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Subject {
    Aether,
    /// Malachite, sending its messages by gossipsub or directly to each validator.
    Malachite {
        value_bytes: usize,
        is_gossiped: bool,
    },
    Etcd,
}

/// The Malachite settings to try: the maximum value size in bytes, and whether to use gossipsub.
const MALACHITE_SETTINGS: [(usize, bool); 4] =
    [(256 << 10, false), (1 << 20, false), (2 << 20, false), (1 << 20, true)];

/// The targets for a single-process group that is neither durable nor encrypted: the maximum
/// sustained commands per second, a lower rate, and the median latency at that rate in
/// milliseconds.
const TARGETS: (f64, u64, f64) = (60_000.0, 20_000, 15.0);
/// The target median latency of a durable, encrypted group, at the lower rate in `TARGETS`.
const DURABLE_LATENCY: f64 = 10.0;
/// The target CPU seconds per 1,000 commands, for a durable, encrypted group in four processes.
const CPU_BUDGET: f64 = 0.013;

/// The warm-up and measurement times of a short run, in seconds.
const QUICK_SECONDS: (f64, f64) = (1.0, 3.0);

/// The parameters of one run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Trial {
    subject: Subject,
    /// Whether finalized commands are persisted to disk.
    is_durable: bool,
    /// Whether the traffic between validators is encrypted.
    is_encrypted: bool,
    /// Whether each validator runs in its own process.
    is_multiprocess: bool,
    /// Whether the validators are behind the link of [`distance`].
    is_far: bool,
    /// Commands per second; `None` searches for the highest sustained rate.
    rate: Option<u64>,
    /// The warm-up and measurement times at the reported rate, in seconds.
    seconds: (f64, f64),
}

/// The measurements of one run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// Finalized commands per second.
    pub(super) rate: f64,
    /// The median time from submission to finality on the submitting member, in milliseconds.
    pub(super) p50: f64,
    /// The 99th percentile of that time.
    pub(super) p99: f64,
    /// CPU seconds per 1,000 commands, over all processes.
    pub(super) cpu: f64,
    /// Whether no command was refused.
    pub(super) is_intact: bool,
    /// Whether the members ended with different command sequences.
    pub(super) has_diverged: bool,
}

const FIGURES: [Figure<Sample>; 4] = [
    ("knee", "commands/s", |sample| sample.rate),
    ("p50", "ms, median", |sample| sample.p50),
    ("p99", "ms, 99 %", |sample| sample.p99),
    ("cpu", "s/1000 commands", |sample| sample.cpu),
];

/// Measures Aether in every configuration, and each baseline in the configurations it supports.
pub(super) async fn measure(effort: Effort, report: &mut Report) {
    let malachite = best_malachite(Trial::usual(effort)).await;
    let etcd = find_etcd().await;
    let mut all = Vec::new();
    for terms in 0..8 {
        let [is_durable, is_encrypted, is_multiprocess] = [4, 2, 1].map(|bit| terms & bit == 0);
        let aether = Trial { is_durable, is_encrypted, is_multiprocess, ..Trial::usual(effort) };
        all.push(aether);
        let etcd = etcd.as_ref().ok().filter(|_| is_durable && is_multiprocess);
        let baseline = if is_encrypted { malachite.as_ref().ok() } else { etcd };
        all.extend(baseline.map(|subject| Trial { subject: *subject, ..aether }));
    }
    let is_timed = |it: &&Trial| {
        it.subject == Subject::Aether && !it.is_multiprocess && it.is_durable == it.is_encrypted
    };
    let timed = all.iter().filter(is_timed).map(|trial| Trial { rate: Some(TARGETS.1), ..*trial });
    all.extend(timed.collect::<Vec<_>>());
    let mut all: Vec<Runs<Trial>> = all.into_iter().map(|it| Runs::new(WORK, it)).collect();
    let mut bare = [Runs::new(WORK, bare_loop(effort))];
    for _ in 0..effort.runs {
        interleave(1, &mut all, report).await;
        interleave(1, &mut bare, report).await;
    }

    for aether in all.iter().filter(|runs| runs.trial().subject == Subject::Aether) {
        let baseline = all.iter().find(|runs| {
            let subject = runs.trial().subject;
            subject != Subject::Aether && Trial { subject, ..*aether.trial() } == *runs.trial()
        });
        rows(aether, baseline, effort, report);
    }
    let (usual, cpu) = (&all[0], FIGURES[3]);
    let conditions = usual.trial().conditions(effort);
    let budget = Row::new(WORK, "asked for", "cpu-budget", cpu.1, Some(CPU_BUDGET));
    let used = usual.row(AETHER, "cpu-budget", &conditions, cpu);
    compare(report, Some(budget.under(&conditions)), [used]);
    let base =
        bare[0].row(replication::SUBJECT, "knee-beside-bare-loop", &conditions, replication::RATE);
    compare(report, base, [usual.row(AETHER, "knee-beside-bare-loop", &conditions, FIGURES[0])]);
    for (name, why) in [(MALACHITE, malachite.err()), (ETCD, etcd.err())] {
        if let Some(why) = why {
            report.omit(name, &why);
            let row = Row::new(WORK, name, "knee-beside", FIGURES[0].1, None);
            report.push(row.under(&format!("left out: {why}")));
        }
    }
}

/// Returns the bare loop, with a full block in each round.
fn bare_loop(effort: Effort) -> replication::Trial {
    let length = Duration::from_secs(effort.seconds());
    replication::Trial { members: VALIDATORS, size: COMMAND, in_flight: 1000, keys: None, length }
}

/// Measures the highest sustained rate behind the link of [`distance`], beside Malachite.
pub(in crate::works) async fn measure_far(effort: Effort, conditions: &str, report: &mut Report) {
    const METRIC: &str = "commands";
    let aether = Trial { is_far: true, ..Trial::usual(effort) };
    let malachite = best_malachite(aether).await;
    let malachite = malachite.inspect_err(|why| report.omit(MALACHITE, why));
    let subjects = [Subject::Aether].into_iter().chain(malachite.ok());
    let runs = |subject| Runs::new(distance::WORK, Trial { subject, ..aether });
    let mut all: Vec<_> = subjects.map(runs).collect();
    interleave(effort.runs, &mut all, report).await;
    let row =
        |runs: &Runs<Trial>| runs.row(runs.trial().subject.name(), METRIC, conditions, FIGURES[0]);
    compare(report, all.get(1).and_then(row), [row(&all[0])]);
}

/// Adds a trial's figures to the report, compared with a baseline in the same configuration, or
/// else with the targets.
fn rows(aether: &Runs<Trial>, baseline: Option<&Runs<Trial>>, effort: Effort, report: &mut Report) {
    let trial = aether.trial();
    let conditions = trial.conditions(effort);
    // A fixed-rate trial doesn't measure the maximum rate.
    for figure in FIGURES.into_iter().skip(usize::from(trial.rate.is_some())) {
        let (name, unit, _) = figure;
        let metric = trial.metric(name);
        let base = match baseline {
            Some(baseline) => {
                let subject = baseline.trial().subject.name();
                baseline.row(subject, &metric, &baseline.trial().conditions(effort), figure)
            }
            None => target(&metric).map(|value| {
                Row::new(WORK, "asked for", &metric, unit, Some(value)).under(&conditions)
            }),
        };
        compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
    }
}

/// Returns the target value of a metric, if any.
fn target(metric: &str) -> Option<f64> {
    match metric {
        "knee/volatile-plain-1" => Some(TARGETS.0),
        "p50-at-20k/volatile-plain-1" => Some(TARGETS.2),
        "p50-at-20k/durable-encrypted-1" => Some(DURABLE_LATENCY),
        _ => None,
    }
}

/// Returns Malachite with its fastest settings, or the reason why it is unavailable.
async fn best_malachite(like: Trial) -> Result<Subject, String> {
    if peer(MALACHITE).is_none() {
        return Err(NOT_BUILT.to_owned());
    }
    let (mut best, mut fastest) = (None, 0.0);
    for (value_bytes, is_gossiped) in MALACHITE_SETTINGS {
        let subject = Subject::Malachite { value_bytes, is_gossiped };
        let trial = Trial { subject, seconds: QUICK_SECONDS, ..like };
        let mut runs = Runs::new(WORK, trial);
        runs.run_once().await;
        let speed = runs.clean().map(FIGURES[0].2).next().unwrap_or(0.0);
        if speed > fastest {
            (best, fastest) = (Some(subject), speed);
        }
    }
    best.ok_or_else(|| "no run of it came to its end".to_owned())
}

/// Returns the etcd subject, or the reason why it is unavailable.
async fn find_etcd() -> Result<Subject, String> {
    let program = peer(ETCD).ok_or_else(|| NOT_BUILT.to_owned())?;
    let found: anyhow::Result<String> = output(&program, &["--find".to_owned()]).await;
    match found {
        Ok(_) => Ok(Subject::Etcd),
        Err(_) => Err("etcd isn't installed; `apt-get install etcd-server` installs it".to_owned()),
    }
}

impl Subject {
    fn name(self) -> &'static str {
        match self {
            Self::Aether => AETHER,
            Self::Malachite { .. } => "malachite",
            Self::Etcd => "etcd",
        }
    }
}

impl Trial {
    /// Returns the search for Aether's highest rate: durable, encrypted, in four processes.
    const fn usual(effort: Effort) -> Self {
        Self {
            subject: Subject::Aether,
            is_durable: true,
            is_encrypted: true,
            is_multiprocess: true,
            is_far: false,
            rate: None,
            seconds: if effort.quick { QUICK_SECONDS } else { (10.0, 30.0) },
        }
    }

    fn metric(&self, figure: &str) -> String {
        let durable = if self.is_durable { "durable" } else { "volatile" };
        let encrypted = if self.is_encrypted { "encrypted" } else { "plain" };
        let processes = if self.is_multiprocess { VALIDATORS } else { 1 };
        let at = self.rate.map_or_else(String::new, |rate| format!("-at-{}k", rate / 1000));
        format!("{figure}{at}/{durable}-{encrypted}-{processes}")
    }

    fn conditions(&self, effort: Effort) -> String {
        let members = match (self.subject, self.is_multiprocess) {
            (Subject::Etcd, _) => "3 nodes in a process each, their client in another",
            (_, true) => "4 validators in a process each",
            (_, false) => "4 validators in one process",
        };
        let encrypted = if self.is_encrypted { "encrypted" } else { "not encrypted" };
        let durable = if self.is_durable { "durable" } else { "in memory" };
        let subject = match self.subject {
            Subject::Aether => "votes verified".to_owned(),
            Subject::Malachite { value_bytes, is_gossiped } => {
                let way = if is_gossiped { "gossipsub" } else { "its broadcast" };
                format!("votes verified, values of {} KiB at most by {way}", value_bytes / 1024)
            }
            Subject::Etcd => "crashes survived and lies not, a put for each command".to_owned(),
        };
        let (warm_up, seconds) = self.seconds;
        format!(
            "{members}, loopback tcp, {encrypted}, {durable}, {subject}, 512 B opaque commands in \
             an open loop, {seconds} s after {warm_up}, {}",
            effort.describe()
        )
    }

    /// Returns the commands that run this trial, each hosting some or all of the validators.
    fn commands(&self, folder: &Path) -> anyhow::Result<Vec<Command>> {
        // For etcd, a single client process starts all nodes.
        let is_multiprocess = self.is_multiprocess && self.subject != Subject::Etcd;
        let (count, nodes) = if is_multiprocess { (VALIDATORS, 1) } else { (1, VALIDATORS) };
        (0..count).map(|index| self.command(index, nodes, folder)).collect()
    }

    fn command(&self, index: usize, nodes: usize, folder: &Path) -> anyhow::Result<Command> {
        let peer = |name| peer(name).with_context(|| format!("{name} isn't built"));
        let mut command = match self.subject {
            Subject::Aether => {
                let data = self.is_durable.then(|| folder.join(index.to_string()));
                let host = Host { nodes, data, is_encrypted: self.is_encrypted };
                let mut command = Command::new(std::env::current_exe()?);
                command.args([WORK, "--host", &serde_json::to_string(&host)?]);
                command
            }
            Subject::Malachite { value_bytes, is_gossiped } => {
                let mut command = Command::new(peer(MALACHITE)?);
                let numbers = [("--place", index), ("--nodes", nodes), ("--value", value_bytes)];
                for (name, number) in numbers {
                    command.arg(name).arg(number.to_string());
                }
                command.args(is_gossiped.then_some("--gossip"));
                command.args((!self.is_durable).then_some("--volatile"));
                command
            }
            Subject::Etcd => Command::new(peer(ETCD)?),
        };
        command.env("TMPDIR", folder);
        Ok(command)
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        if self.is_far {
            return distance::far_group(Self { is_far: false, ..*self }, seed).await;
        }
        let folder = tempfile::tempdir_in(if self.is_durable { "." } else { "/dev/shm" })?;
        let mut group = Processes::start(self.commands(&folder.path().canonicalize()?)?).await?;
        let mut sample = match self.rate {
            Some(rate) => group.step(rate, self.seconds, seed).await?,
            None => group.knee(self.seconds, seed).await?,
        };
        sample.has_diverged = !group.agrees().await?;
        group.stop().await?;
        Ok(sample)
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &'static str = "refused commands or disagreed";

    fn is_clean(&self) -> bool {
        self.is_intact && !self.has_diverged
    }

    fn is_wrong(&self) -> bool {
        self.has_diverged
    }

    fn summary(&self) -> String {
        let Self { rate, p50, p99, cpu, .. } = self;
        format!("{rate:.0}/s, p50 {p50:.1} ms, p99 {p99:.1} ms, {cpu:.3} CPU s per 1,000")
    }
}
