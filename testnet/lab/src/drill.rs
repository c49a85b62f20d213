//! An operations drill: runs a seeded random sequence of the guide's commands while a client
//! writes.
//!
//! Four nodes run a store, a sharded map or a broker, depending on the seed. A simulated operator
//! replaces disks, replaces and removes nodes, restores backups, and recovers from the loss of two
//! nodes. Commands are sometimes repeated or interrupted. The operator relies only on the CLI's
//! output: each step starts as soon as the previous command returns, on a node that the status
//! reports as safe to stop.
//!
//! The drill checks two properties. First, reads and writes keep working while a node that was safe
//! to stop is down. Second, no acknowledged write is lost, with the exceptions that the guide
//! documents: writes made after a restored backup was taken, and the last writes before a majority
//! is lost.

mod commands;
mod steps;
mod subject;
mod writes;

use std::{collections::BTreeSet, path::Path, rc::Rc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

use self::{subject::Subject, writes::Writes};
use crate::{cluster::Cluster, lab::now};

const NODES: usize = 4;
/// The number of steps in a drill.
const STEPS: usize = 4;
/// The time limit for any wait. Only a bug exceeds it.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// Statistics of the drills that have run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) stops: usize,
    pub(crate) new_disks: usize,
    pub(crate) replacements: usize,
    pub(crate) removals: usize,
    pub(crate) restores: usize,
    pub(crate) recoveries: usize,
    pub(crate) repeats: usize,
    pub(crate) interruptions: usize,
    pub(crate) writes: usize,
}

/// One drill.
struct Drill {
    subject: Subject,
    cluster: Cluster,
    rng: ChaCha12Rng,
    /// The nodes that are members of the store, map or broker under test.
    members: BTreeSet<usize>,
    /// The first join ticket issued since the system under test was created, restored or recovered.
    ticket: String,
    writes: Rc<Writes>,
    /// A log of the actions so far, for failure reports.
    transcript: Vec<String>,
    tally: Tally,
}

/// Runs the drill for `seed` in its own folder, using the same executables as `programs`.
pub(crate) async fn run(programs: &Cluster, seed: u64, folder: &Path) -> Result<Tally> {
    let mesh = format!("{}-drill-{seed}", programs.mesh());
    let (aether, leash) = (programs.aether().to_owned(), programs.leash().to_owned());
    let subject = Subject::of(seed);
    let writes = Rc::new(Writes::new(subject, programs.http().clone()));
    let mut drill = Drill {
        subject,
        cluster: Cluster::new(NODES, &mesh, aether, leash, Some(folder))?,
        rng: ChaCha12Rng::seed_from_u64(seed),
        members: BTreeSet::new(),
        ticket: String::new(),
        writes: Rc::clone(&writes),
        transcript: Vec::new(),
        tally: Tally::default(),
    };
    let result = tokio::select! {
        result = Box::pin(drill.perform()) => result,
        () = writes.run() => unreachable!("the writer never ends"),
    };
    result.with_context(|| {
        format!("after these steps:\n    {}\n", drill.transcript.join("\n    "))
    })?;
    Ok(Tally { writes: writes.acknowledged(), ..drill.tally })
}

impl Drill {
    async fn perform(&mut self) -> Result<()> {
        self.cluster.start(TIMEOUT).await?;
        self.found().await?;
        for _ in 0..STEPS {
            Box::pin(self.step()).await?;
            self.cluster.check()?;
        }
        // After any drill, the system must survive one more node failure without losing data.
        self.stop_one().await?;
        let survivor = self.draw_running();
        self.audit(survivor).await
    }

    fn note(&mut self, what: String) {
        self.transcript.push(what);
    }

    /// Returns a seeded random number below `bound`.
    fn draw(&mut self, bound: usize) -> usize {
        self.rng.next_u32() as usize % bound
    }

    /// Returns the running members.
    fn running(&self) -> Vec<usize> {
        let runs = |node: &usize| self.cluster.nodes()[*node].pid().is_some();
        self.members.iter().copied().filter(runs).collect()
    }

    fn draw_running(&mut self) -> usize {
        let running = self.running();
        running[self.draw(running.len())]
    }

    fn peer(&self, node: usize) -> String {
        self.cluster.nodes()[node].peer.clone()
    }

    /// Directs the client's writes to the running members.
    fn serve(&self) {
        let api = |node: usize| Some(self.cluster.nodes()[node].api().ok()?.url().to_owned());
        self.writes.set_urls(self.running().into_iter().filter_map(api).collect());
    }

    fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        self.note(format!("kill -9 {nodes:?}"));
        self.cluster.kill(nodes)?;
        self.serve();
        Ok(())
    }

    /// Starts nodes and connects each to the other running nodes, since its seed node may be down.
    async fn start(&mut self, nodes: &[usize]) -> Result<()> {
        self.note(format!("start {nodes:?}"));
        self.cluster.launch(nodes, TIMEOUT).await?;
        let all = self.cluster.nodes();
        for node in nodes.iter().map(|node| &all[*node]) {
            for other in all.iter().filter(|other| other.pid().is_some() && other.peer != node.peer)
            {
                node.api()?.dial(&other.addresses[0]).await?;
            }
        }
        self.serve();
        Ok(())
    }

    /// Checks that a node can read every write that must have survived.
    async fn audit(&mut self, node: usize) -> Result<()> {
        self.note(format!("audit at {node}"));
        let url = self.cluster.nodes()[node].api()?.url();
        let lost = until(async || self.writes.find_lost(url).await).await?;
        ensure!(lost.is_empty(), "the acknowledged writes {lost:?} are lost");
        Ok(())
    }
}

/// Repeats an attempt until it succeeds.
async fn until<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started = now();
    loop {
        match attempt().await {
            Err(_) if started.elapsed() < TIMEOUT => tokio::time::sleep(POLL).await,
            result => return result.with_context(|| format!("timed out after {TIMEOUT:?}")),
        }
    }
}
