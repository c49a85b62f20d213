//! An operator's drill: a seeded sequence of the guide's own commands, under writes.
//!
//! Four nodes hold a store, a sharded map or a broker, by the seed. The operator gives nodes new
//! disks, replaces and removes them, restores backups, and recovers from the loss of two. Commands
//! are run twice, and interrupted. The operator knows only what the program says: each step starts
//! as soon as the last command has returned, on a node that the status says may be stopped.
//!
//! Two things must hold. While such a node is down, everything still takes reads and writes. And no
//! acknowledged write is lost, except those that the guide gives up: the writes after a backup that
//! is restored, and the last ones before a majority is lost.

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

/// What drills have done.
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
    /// The nodes that are in the subject.
    members: BTreeSet<usize>,
    /// The first ticket since the subject was created, restored or recovered.
    ticket: String,
    writes: Rc<Writes>,
    /// What was done so far, for the report of a failure.
    transcript: Vec<String>,
    tally: Tally,
}

/// Runs the drill of a seed with the programs of another cluster, in a folder of its own.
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
        // However it has ended, one more node may fail, and the rest have everything.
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

    /// Returns the members that run.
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

    /// Points the writer at the members that run.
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

    /// Starts nodes, and has each dial the others that run: its seed may be the one that is gone.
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

    /// Checks that a node finds every write that must be there.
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
