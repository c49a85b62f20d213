//! The `aether` program with the preset `internet` on each [`Link`], beside its peers.
//!
//! Each node has a host of its own, whose TCP defaults to CUBIC. Clients are beside their nodes.

mod busy;
mod downloads;
mod group;
mod hosts;
mod messages;
mod store;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use self::{
    Baseline::{Limit, Measured, RoundTrip},
    Load::{Blob, Busy, Etcd, Group, IrohBlobs, IrohGossip, Punched, Store, Tcp, Topic},
    hosts::Hosts,
};
use super::{AETHER, Parts, WORK, link::Link};
use crate::{
    report::{Report, Row, median},
    works::{
        Effort,
        gossip::iroh,
        runs::{self, Runs, compare, interleave},
    },
};

const DEADLINE: Duration = Duration::from_secs(600);

/// What one run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Load {
    Store,
    Etcd,
    Group,
    Busy,
    Blob,
    Punched,
    Tcp,
    IrohBlobs,
    Topic,
    IrohGossip,
}

/// The loads that are compared with each other, by the name of their part.
const PARTS: [(&str, &[Load]); 5] = [
    ("store", &[Store, Etcd]),
    ("group", &[Group]),
    ("busy", &[Busy]),
    ("blob", &[Blob, Tcp, Punched, IrohBlobs]),
    ("topic", &[Topic, IrohGossip]),
];

#[derive(Clone, Copy)]
enum Baseline {
    /// A subject's name, its load, and the figure.
    Measured(&'static str, Load, &'static str),
    Limit(f64),
    RoundTrip,
}

/// Each metric with its unit, the load and the figure that it shows, and its baseline.
const METRICS: &[(&str, &str, Load, &str, Baseline)] = &[
    ("large-puts", "MB/s", Store, "large", Measured("etcd", Etcd, "large")),
    ("small-puts", "puts/s", Store, "small", Measured("etcd", Etcd, "small")),
    ("completed-puts", "%", Store, "completed", Measured("etcd", Etcd, "completed")),
    ("terms", "terms", Store, "terms", Limit(1.0)),
    ("put-bytes", "B/needed B", Store, "bytes", Limit(1.2)),
    ("largest-command", "s", Group, "seconds", Measured("the uplink", Group, "uplink")),
    ("busy-put", "ms, 99 %", Busy, "busy put", Measured("idle", Busy, "idle put")),
    ("busy-payment", "ms, 99 %", Busy, "busy payment", Measured("idle", Busy, "idle payment")),
    ("busy-keystroke", "ms, 99 %", Busy, "busy key", Measured("idle", Busy, "idle key")),
    ("push", "ms", Busy, "push", RoundTrip),
    ("blob", "MiB/s", Blob, "rate", Measured("TCP with BBR", Tcp, "rate")),
    ("blob-beside-iroh", "MiB/s", Blob, "rate", Measured("iroh-blobs", IrohBlobs, "rate")),
    ("punched", "MiB/s", Punched, "rate", Measured("iroh-blobs", IrohBlobs, "rate")),
    ("punched-twice", "MiB/s", Punched, "connections", Measured("once", Punched, "rate")),
    ("punched-from-2", "MiB/s", Punched, "providers", Measured("from 1", Punched, "rate")),
    ("messages", "messages/s", Topic, "rate", Measured("iroh-gossip", IrohGossip, "rate")),
    ("lone-message", "ms", Topic, "delay", Measured("iroh-gossip", IrohGossip, "delay")),
];

/// Returns the names of the parts, such as `home/store`.
pub(super) fn parts() -> impl Iterator<Item = String> {
    Link::ALL.into_iter().flat_map(|link| PARTS.map(|(part, _)| format!("{}/{part}", link.name())))
}

pub(super) async fn measure(effort: Effort, aether: &Path, parts: &Parts, report: &mut Report) {
    for link in Link::ALL {
        let conditions = format!("{}, {}", link.describe(), effort.describe());
        for (part, loads) in PARTS {
            if !parts.has(&format!("{}/{part}", link.name())) {
                continue;
            }
            let trial =
                |load| Trial { link, load, aether: aether.into(), seconds: effort.seconds() };
            let mut all: Vec<_> = loads.iter().map(|load| Runs::new(WORK, trial(*load))).collect();
            interleave(effort.runs, &mut all, report).await;
            add_rows(link, &all, &conditions, report);
        }
    }
}

fn add_rows(link: Link, all: &[Runs<Trial>], conditions: &str, report: &mut Report) {
    let value = |load, figure: &str| {
        let runs = all.iter().find(|runs| runs.trial().load == load)?;
        median(runs.clean().filter_map(|figures| figures.0.get(figure).copied()).collect())
    };
    for &(metric, unit, load, figure, baseline) in METRICS {
        let Some(ours) = value(load, figure) else { continue };
        let metric = format!("{}/{metric}", link.name());
        let row = |subject, value| Row::new(WORK, subject, &metric, unit, value).under(conditions);
        let base = match baseline {
            Measured(subject, load, figure) => row(subject, value(load, figure)),
            Limit(limit) => row("allowed", Some(limit)),
            RoundTrip => row("a round trip", Some(link.round_trip_ms())),
        };
        compare(report, Some(base), [Some(row(AETHER, Some(ours)))]);
    }
}

/// Runs the load that uses most of the program, for a moment.
pub(super) async fn smoke(aether: &Path, report: &mut Report) {
    let trial = Trial { link: Link::Home, load: Busy, aether: aether.into(), seconds: 1 };
    runs::check(WORK, trial, report).await;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    link: Link,
    load: Load,
    aether: PathBuf,
    /// About how long a step lasts.
    seconds: u64,
}

impl Trial {
    /// Runs the trial in this process, which is behind the link.
    pub(super) async fn sample(&self) -> Result<Figures> {
        let Self { link, seconds, .. } = *self;
        let length = Duration::from_secs(seconds);
        let hosts = &mut Hosts::new(&self.aether)?;
        let by_tcp = link.bytes_in(2 * length);
        // With CUBIC, QUIC is no faster on the far link than at home.
        let by_quic = by_tcp.min(Link::Home.bytes_in(2 * length));
        let figures = match self.load {
            Store => store::aether(hosts, link, seconds).await,
            Etcd => store::etcd(hosts, link, seconds).await,
            Group => Box::pin(group::largest_command(link)).await,
            Busy => Box::pin(busy::measure(hosts, link, length)).await,
            Blob => downloads::dialed(hosts, by_tcp).await,
            Tcp => downloads::peer("peer-tcp", by_tcp).await,
            Punched => downloads::punched(hosts, by_quic).await,
            IrohBlobs => downloads::peer("peer-iroh-blobs", by_quic).await,
            Topic => messages::measure(hosts, length).await,
            IrohGossip => {
                let trial = iroh::Trial { nodes: messages::NODES.into(), seconds };
                let iroh::Sample { rate, delay } = runs::Trial::run(&trial, 0).await?;
                Ok(Figures::from([("rate", rate), ("delay", delay)]))
            }
        };
        figures.inspect_err(|_| hosts.print_logs())
    }
}

impl runs::Trial for Trial {
    type Sample = Figures;

    async fn run(&self, seed: u64) -> Result<Figures> {
        self.link.run(DEADLINE, WORK, &super::Trial::Link(self.clone()), seed).await
    }

    fn is_peer(&self) -> bool {
        matches!(self.load, Etcd | Tcp | IrohBlobs | IrohGossip)
    }
}

/// The measurements of one run, by name.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Figures(BTreeMap<String, f64>);

impl<const N: usize> From<[(&str, f64); N]> for Figures {
    fn from(figures: [(&str, f64); N]) -> Self {
        Self(figures.map(|(name, value)| (name.to_owned(), value)).into())
    }
}

impl runs::Sample for Figures {
    const TROUBLE: &str = "did nothing";

    fn is_clean(&self) -> bool {
        self.0.values().all(|value| *value > 0.0)
    }

    fn summary(&self) -> String {
        let figures = self.0.iter().map(|(name, value)| format!("{name} {value:.3}"));
        figures.collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::GOALS;

    #[test]
    fn each_goal_on_a_link_has_a_metric_whose_loads_run_together() {
        for link in Link::ALL {
            let prefix = format!("{WORK}/{}/", link.name());
            for goal in GOALS.iter().filter_map(|goal| goal.id.strip_prefix(&prefix)) {
                let (.., load, _, baseline) = METRICS.iter().find(|row| row.0 == goal).expect(goal);
                let (_, loads) = PARTS.iter().find(|(_, loads)| loads.contains(load)).expect(goal);
                assert!(
                    !matches!(baseline, Measured(_, base, _) if !loads.contains(base)),
                    "{goal}"
                );
            }
        }
    }
}
