//! Aether on slow, long and lossy links.
//!
//! Each run has network namespaces of its own, in which `distance/link.py` delays and drops the
//! packets between members. This needs Python 3, `unshare`, `nsenter`, `ip`, `nft`, access to
//! `/dev/net/tun`, and a kernel with BBR.
//!
//! `distance/links.rs` measures the `aether` program on three links. The parts below measure the
//! libraries on the far one: 50 ms, 0.1 % of the packets lost, and TCP with BBR.
//!
//! - **Store**: the members, clients and etcd of [`kv`]. A lone put is measured at each member; the
//!   leader is the one with the lowest median, and the highest is a follower's.
//! - **Group**: the lone command of [`consensus`], and its highest rate beside Malachite.
//! - **Blob**: a download from one provider, beside the bare loop of [`blob`], which at this rate
//!   is as fast as plain TCP.
//! - **Topic**: a message's way to 1,000 nodes, which are simulated and need no namespace.
//! - **Idle**: what one of five nodes at rest sends. One run of ten minutes on each transport,
//!   which is the longest of a node's periods.

mod idle;
mod link;
mod links;
mod topic;

use std::{path::Path, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::link::Link;
use super::{
    Effort, blob, consensus, kv,
    runs::{self, Figure, Runs, compare, interleave},
    transfer,
};
use crate::{
    process::DEADLINE,
    report::{Report, Row},
    subjects::Transport,
};

pub(super) const WORK: &str = "distance";
const AETHER: &str = "aether";

const ROUND_TRIP_MS: f64 = Link::Far.round_trip_ms();
const LIBRARIES: &str = "libraries";

/// The parts that are to run: those whose names contain a text.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts(String);

impl Parts {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let parts = Self(text.to_owned());
        let names: Vec<_> = links::parts().chain([LIBRARIES.to_owned()]).collect();
        match names.iter().any(|name| parts.has(name)) {
            true => Ok(parts),
            false => Err(format!("the parts are {}", names.join(", "))),
        }
    }

    fn has(&self, name: &str) -> bool {
        name.contains(&self.0)
    }
}

pub(crate) async fn measure_parts(
    effort: Effort,
    aether: &Path,
    parts: &Parts,
    report: &mut Report,
) {
    links::measure(effort, aether, parts, report).await;
    if parts.has(LIBRARIES) {
        measure(effort, report).await;
    }
}

/// Runs the benchmarks of the libraries over distance.
pub async fn measure(effort: Effort, report: &mut Report) {
    let conditions =
        format!("{}, TCP by BBR, durable, {}", Link::Far.describe(), effort.describe());
    stores(effort, &conditions, report).await;
    group(effort, &conditions, report).await;
    consensus::load::measure_far(effort, &conditions, report).await;
    blobs(effort, &conditions, report).await;
    topics(effort, report).await;
    at_rest(effort, Transport::Quic, "idle", report).await;
    at_rest(effort, Transport::Tcp, "idle/tcp", report).await;
}

/// Runs the program, a store, a group and a blob behind a link, each for a moment.
pub(super) async fn smoke(aether: &Path, report: &mut Report) {
    links::smoke(aether, report).await;
    let store = kv::trial::Trial { subject: kv::trial::Subject::Aether, seconds: 3, seed: 0 };
    runs::check(WORK, StoreTrial(store), report).await;
    runs::check(WORK, GroupTrial { seconds: 1 }, report).await;
    runs::check(WORK, BlobTrial { transport: Some(Transport::Tcp), bytes: 1 << 20 }, report).await;
}

fn round_trip(metric: &str, conditions: &str) -> Option<Row> {
    Some(Row::new(WORK, "a round trip", metric, "ms", Some(ROUND_TRIP_MS)).under(conditions))
}

async fn stores(effort: Effort, conditions: &str, report: &mut Report) {
    const LEADER: Figure<StoreSample> = ("leader", "ms", |sample| sample.leader_ms);
    const FOLLOWER: Figure<StoreSample> = ("follower", "ms", |sample| sample.follower_ms);
    const PUTS: Figure<StoreSample> = ("puts", "puts/s", |sample| sample.puts);
    const GETS: Figure<StoreSample> = ("gets", "gets/s", |sample| sample.gets);
    let trial = |subject| kv::trial::Trial { subject, seconds: effort.seconds(), seed: 0 };
    let subjects = [kv::trial::Subject::Aether, kv::trial::Subject::Etcd];
    let mut both = subjects.map(|subject| Runs::new(WORK, StoreTrial(trial(subject))));
    interleave(effort.runs, &mut both, report).await;
    let [aether, etcd] = &both;
    let metric = "put-at-leader";
    compare(
        report,
        round_trip(metric, conditions),
        [aether.row(AETHER, metric, conditions, LEADER)],
    );
    compare(report, None, [etcd.row("etcd", metric, conditions, LEADER)]);
    for (metric, figure) in
        [("put-at-follower", FOLLOWER), ("puts-by-256", PUTS), ("gets-by-256", GETS)]
    {
        let base = etcd.row("etcd", metric, conditions, figure);
        compare(report, base, [aether.row(AETHER, metric, conditions, figure)]);
    }
}

async fn group(effort: Effort, conditions: &str, report: &mut Report) {
    const FINALITY: Figure<consensus::trial::Sample> = ("final", "ms", |sample| sample.p50 * 1e3);
    let mut runs = [Runs::new(WORK, GroupTrial { seconds: effort.seconds() })];
    interleave(effort.runs, &mut runs, report).await;
    let row = runs[0].row(AETHER, "command", conditions, FINALITY);
    compare(report, round_trip("command", conditions), [row]);
}

async fn blobs(effort: Effort, conditions: &str, report: &mut Report) {
    const SPEED: Figure<transfer::Sample> = transfer::FIGURES[0];
    let bytes = if effort.quick { 8 << 20 } else { 64 << 20 };
    let transports = [None, Some(Transport::Tcp), Some(Transport::Quic)];
    let mut all = transports.map(|transport| Runs::new(WORK, BlobTrial { transport, bytes }));
    interleave(effort.runs, &mut all, report).await;
    let [bare, tcp, quic] = &all;
    for (metric, aether) in [("blob/tcp", tcp), ("blob/quic", quic)] {
        let base = bare.row("bare loop", metric, conditions, SPEED);
        compare(report, base, [aether.row(AETHER, metric, conditions, SPEED)]);
    }
}

async fn topics(effort: Effort, report: &mut Report) {
    const NODES: usize = 1000;
    const P99: Figure<topic::Sample> = ("p99", "ms, 99 %", |sample| sample.p99_ms);
    const COPIES: Figure<topic::Sample> = ("copies", "copies", |sample| sample.copies);
    let latency = Duration::from_secs_f64(ROUND_TRIP_MS / 2e3);
    let trial = |(message_bytes, silent)| topic::Trial {
        nodes: NODES,
        message_bytes,
        silent,
        latency,
        seed: 0,
    };
    let mut all =
        [(64, 0), (16 << 10, 0), (64, NODES / 10)].map(|kind| Runs::new(WORK, trial(kind)));
    interleave(effort.runs, &mut all, report).await;
    let conditions = format!(
        "{NODES} simulated nodes, round trips of {ROUND_TRIP_MS} ms, {}",
        effort.describe()
    );
    for (kind, runs) in ["64", "16k", "64-a-tenth-silent"].into_iter().zip(&all) {
        for (figure, allowed) in [(P99, 1000.0), (COPIES, 2.0)] {
            let metric = format!("topic-{}-{kind}", figure.0);
            let base = Row::new(WORK, "allowed", &metric, figure.1, Some(allowed));
            let row = runs.row(AETHER, &metric, &conditions, figure);
            compare(report, Some(base.under(&conditions)), [row]);
        }
    }
}

async fn at_rest(effort: Effort, transport: Transport, metric: &str, report: &mut Report) {
    const UNIT: &str = "B/s";
    let length = Duration::from_secs(if effort.quick { 60 } else { 600 });
    let conditions =
        format!("5 nodes, {}, with IP headers, one run of {length:?}", transport.name());
    let deadline = DEADLINE + idle::WARM_UP + length;
    let sent = Link::Far.run(deadline, WORK, &Trial::Idle(transport, length), 0).await;
    let sent = sent.inspect_err(|error| eprintln!("{WORK}: idle: {error:#}")).ok();
    let row =
        |subject, value| Row::new(WORK, subject, metric, UNIT, Some(value)).under(&conditions);
    compare(report, Some(row("allowed", 500.0)), [sent.map(|sent| row(AETHER, sent))]);
}

/// A trial of this workload's own. The others are those of `consensus` and `blob`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Trial {
    Store(kv::trial::Trial),
    Group(consensus::load::Trial, u64),
    Topic(topic::Trial),
    Idle(Transport, Duration),
    Link(links::Trial),
}

impl Trial {
    /// Runs the trial in this process, and returns its sample as JSON.
    pub(crate) async fn sample(&self) -> anyhow::Result<String> {
        Ok(match self {
            Self::Store(trial) => serde_json::to_string(&StoreSample::of(trial).await?)?,
            Self::Group(trial, seed) => {
                serde_json::to_string(&runs::Trial::run(trial, *seed).await?)?
            }
            Self::Topic(trial) => serde_json::to_string(&trial.sample().await?)?,
            Self::Link(trial) => serde_json::to_string(&trial.sample().await?)?,
            Self::Idle(transport, length) => {
                serde_json::to_string(&idle::bytes_per_second(*transport, *length).await?)?
            }
        })
    }
}

/// Runs a workload's trial in a fresh process of this program, behind the link.
async fn far<S: DeserializeOwned>(
    work: &str,
    trial: &impl Serialize,
    seed: u64,
) -> anyhow::Result<S> {
    Link::Far.run(DEADLINE, work, trial, seed).await
}

/// Searches for a group's highest rate behind the link.
pub(super) async fn far_group(
    trial: consensus::load::Trial,
    seed: u64,
) -> anyhow::Result<consensus::load::Sample> {
    Link::Far.run(Duration::from_secs(900), WORK, &Trial::Group(trial, seed), seed).await
}

#[derive(Debug)]
struct StoreTrial(kv::trial::Trial);

impl runs::Trial for StoreTrial {
    type Sample = StoreSample;

    async fn run(&self, seed: u64) -> anyhow::Result<StoreSample> {
        far(WORK, &Trial::Store(kv::trial::Trial { seed, ..self.0 }), seed).await
    }

    fn is_peer(&self) -> bool {
        self.0.subject != kv::trial::Subject::Aether
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct StoreSample {
    /// The median time of a lone put at the leader.
    leader_ms: f64,
    /// The same at the slower follower.
    follower_ms: f64,
    puts: f64,
    gets: f64,
}

impl StoreSample {
    async fn of(trial: &kv::trial::Trial) -> anyhow::Result<Self> {
        let store = kv::trial::Members::start(trial).await?;
        let (mut leader_ms, mut follower_ms) = (f64::INFINITY, 0.0_f64);
        for client in store.one_client_each() {
            let median = kv::trial::lone_put_ms(trial, &[client]).await?;
            (leader_ms, follower_ms) = (leader_ms.min(median), follower_ms.max(median));
        }
        let (puts, gets) = (store.puts(trial).await?, store.gets(trial).await?);
        Ok(Self { leader_ms, follower_ms, puts, gets })
    }
}

impl runs::Sample for StoreSample {
    const TROUBLE: &str = "did nothing";

    fn is_clean(&self) -> bool {
        self.puts > 0.0 && self.gets > 0.0
    }

    fn summary(&self) -> String {
        let Self { leader_ms, puts, gets, .. } = self;
        format!("{puts:.0} puts/s, {gets:.0} gets/s, one at the leader in {leader_ms:.1} ms")
    }
}

#[derive(Debug)]
struct GroupTrial {
    seconds: u64,
}

impl runs::Trial for GroupTrial {
    type Sample = consensus::trial::Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Self::Sample> {
        let subject = consensus::trial::Subject::Idle;
        let trial = consensus::trial::Trial { subject, seconds: self.seconds, blocks: 0, seed };
        far("consensus", &trial, seed).await
    }
}

#[derive(Debug)]
struct BlobTrial {
    /// `None` for the bare loop.
    transport: Option<Transport>,
    bytes: u64,
}

impl runs::Trial for BlobTrial {
    type Sample = transfer::Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Self::Sample> {
        let Some(transport) = self.transport else {
            return far("blob", &blob::bare::Trial::new(self.bytes, seed), seed).await;
        };
        let subject = blob::trial::Subject::Aether;
        let trial =
            blob::trial::Trial { subject, transport, providers: 1, bytes: self.bytes, seed };
        far("blob", &trial, seed).await
    }
}
