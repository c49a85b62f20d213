//! What a mesh costs its nodes as it grows: `aether` processes beside Serf agents.
//!
//! Each mesh runs once, in a network namespace of its own. The nodes talk over IPv4 and are asked
//! over IPv6, so the kernel's count of IPv4 bytes is their traffic, with all headers. What an event
//! costs is the traffic that follows it, less that of an idle mesh.

mod nodes;
pub(crate) mod plot;
mod trial;

use std::{path::Path, time::Duration};

pub(crate) use self::trial::Trial;
use self::{nodes::Subject, trial::Sample};
use super::{Size, runs::compare};
use crate::{
    process::output_within,
    report::{GOALS, Report, Row},
};

const WORK: &str = "mesh";
const DEADLINE: Duration = Duration::from_secs(30 * 60);

/// The usual numbers of nodes.
pub(crate) const SIZES: [u16; 3] = [5, 60, 200];

/// The metrics in the order of the table, their units, and their limits.
const METRICS: &[(&str, &str, Option<f64>)] = &[
    ("idle-bytes", "B/s a node", None),
    ("idle-cpu", "ms/s a node", None),
    ("resident", "MB", None),
    ("private", "MB", Some(25.0)),
    ("threads", "threads", None),
    ("descriptors", "descriptors", None),
    ("connections", "at most", Some(24.0)),
    ("forming", "MB in all", None),
    ("join", "MB in all", Some(0.5)),
    ("restart", "MB in all", None),
    ("frozen", "s", Some(20.0)),
    ("message-bytes", "B a node", None),
    ("message-time", "ms to all", None),
    ("write-bytes", "B a replica", Some(1200.0)),
    ("write-time", "ms to all", None),
    ("busy-write-bytes", "B a replica", None),
];

/// Measures meshes of these sizes.
pub(crate) async fn measure(
    size: Size,
    sizes: &[u16],
    aether: &Path,
    report: &mut Report,
) -> anyhow::Result<()> {
    anyhow::ensure!(aether.is_file(), "there is no program {}: build it", aether.display());
    let has_serf = std::process::Command::new("serf").arg("version").output().is_ok();
    if !has_serf && size != Size::Smoke {
        report.omit("serf", "install Debian's package serf");
    }
    let (sizes, seconds) = match size {
        Size::Full => (sizes, 30),
        Size::Quick => (sizes, 10),
        Size::Smoke => (&[3][..], 1),
    };
    for nodes in sizes.iter().copied() {
        let trial = |subject| Trial { subject, nodes, seconds };
        let ours = run(&trial(Subject::Aether(aether.to_owned()))).await?;
        let theirs = match has_serf && size != Size::Smoke {
            true => run(&trial(Subject::Serf)).await?,
            false => Sample::new(),
        };
        push_rows(report, &trial(Subject::Serf), &ours, &theirs);
    }
    Ok(())
}

async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    eprintln!("{WORK}: {trial:?}");
    // With a process namespace, all nodes end with a run that is killed.
    let namespaces = ["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"];
    let mut arguments: Vec<_> = namespaces.map(str::to_owned).into();
    arguments.push(std::env::current_exe()?.display().to_string());
    arguments.extend([WORK.to_owned(), "--trial".to_owned(), serde_json::to_string(trial)?]);
    output_within(DEADLINE, Path::new("unshare"), &arguments).await
}

fn push_rows(report: &mut Report, trial: &Trial, ours: &Sample, theirs: &Sample) {
    let Trial { nodes, seconds, .. } = trial;
    let conditions = format!("{nodes} nodes, one run, idle for {seconds} s");
    for (name, unit, limit) in METRICS {
        let metric = format!("{name}/{nodes}");
        let row = |subject, value: Option<&f64>| {
            Some(Row::new(WORK, subject, &metric, unit, Some(*value?)).under(&conditions))
        };
        let own = row("aether", ours.get(*name));
        // Serf has no writes. Its events stand in for them.
        let serf =
            row("serf", theirs.get(if *name == "write-time" { "message-time" } else { name }));
        let has_goal = GOALS.iter().any(|goal| goal.id == format!("{WORK}/{metric}"));
        match own.clone().zip(limit.filter(|_| has_goal)) {
            Some((own, limit)) => {
                report.push_limited(own, limit);
                serf.into_iter().for_each(|row| report.push(row));
            }
            None => compare(report, serf, [own]),
        }
    }
}
