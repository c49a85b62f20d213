//! `--smoke` for the workloads that have peers: one small trial of Aether, whose result is checked.

use std::{path::Path, time::Duration};

use super::{
    blob, cdn, consensus, crdt, distance, documents, gossip, jobs, kv, ledger, pipelines, queue,
    runs, service,
};
use crate::{
    report::Report,
    subjects::{Subject, Transport},
};

/// How long `kills` runs, and `soak` writes to each subject.
pub(crate) const LENGTH: Duration = Duration::from_secs(4);

pub(crate) async fn check(
    work: &'static str,
    aether: &Path,
    report: &mut Report,
) -> anyhow::Result<()> {
    let transport = Transport::Tcp;
    let seconds = 1;
    let seed = 0;
    match work {
        "gossip" => {
            let subject = Subject::Aether;
            let load = gossip::trial::Load::Latency { messages: 20, rate: 100, express: false };
            let trial = gossip::trial::Trial { subject, transport, nodes: 3, size: 64, load, seed };
            runs::check(work, trial, report).await;
        }
        "service" => {
            let subject = service::trial::Subject::Aether;
            let trial = service::trial::Trial {
                subject,
                transport,
                depth: 8,
                size: 64,
                seconds: 0.5,
                seed,
            };
            runs::check(work, trial, report).await;
        }
        "blob" => {
            let subject = blob::trial::Subject::Aether;
            let trial =
                blob::trial::Trial { subject, transport, providers: 1, bytes: 1 << 20, seed };
            runs::check(work, trial, report).await;
        }
        "crdt" => {
            let subject = crdt::trial::Subject::Single;
            runs::check(work, crdt::trial::Trial { subject, operations: 640, seed }, report).await;
            crdt::fetch::smoke(report).await;
        }
        "documents" => {
            let subject = documents::trial::Subject::Apply;
            let trial =
                documents::trial::Trial { subject, count: 300, trace: None, folder: None, seed };
            runs::check(work, trial, report).await;
        }
        "consensus" => {
            let subject = consensus::trial::Subject::Idle;
            let trial = consensus::trial::Trial { subject, seconds, blocks: 0, seed };
            runs::check(work, trial, report).await;
        }
        "ledger" => {
            runs::check(work, ledger::trial::Trial { payments: 256, seconds, seed }, report).await;
        }
        "evm" => report.omit("evm-smoke", "full blocks are slow: run `evm-growth --smoke`"),
        "kv" => store().await?,
        "queue" => {
            let subject = queue::trial::Subject::Aether;
            runs::check(work, queue::trial::Trial { subject, seconds, seed }, report).await;
        }
        "cdn" => {
            let subject = cdn::trial::Subject::Aether;
            let trial = cdn::trial::Trial { subject, pages: 1, bytes: 1024, seconds, seed };
            runs::check(work, trial, report).await;
        }
        "jobs" => jobs::smoke(aether, report).await?,
        "pipelines" => pipelines::smoke(report).await,
        "distance" => distance::smoke(aether, report).await,
        other => anyhow::bail!("unknown workload {other}"),
    }
    Ok(())
}

/// Puts and gets. The store's whole trial would also found 100 stores.
async fn store() -> anyhow::Result<()> {
    let trial = kv::trial::Trial { subject: kv::trial::Subject::Aether, seconds: 1, seed: 0 };
    let store = kv::trial::Members::start(&trial).await?;
    let puts = store.puts(&trial).await?;
    eprintln!("kv: {puts:.0} puts/s, {:.0} gets/s", store.gets(&trial).await?);
    Ok(())
}
