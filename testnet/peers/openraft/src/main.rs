//! Runs the same histories on openraft and on Aether's Raft core, in virtual time.
//!
//! Each seed draws one [`Script`] of requests and faults. Each engine runs it in both [`Mode`]s.
//! Every run must be linearizable, serve requests through every voter after healing, and end with
//! equal replicas. The sequential runs must also give the same replies and the same final state.
//!
//! A seed replays exactly on our core. On openraft it fixes only the script: Tokio wakes the
//! receivers of a watch channel in random order, so a failure there may need several runs.

mod check;
mod engine;
mod network;
mod registers;
mod run;
mod script;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;

use crate::{
    engine::{Aether, Engine, Openraft},
    run::{Mode, Outcome, run},
    script::Script,
};

/// Runs the same histories on openraft and on Aether's Raft core.
#[derive(Parser)]
struct Args {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// Plants a bug that must be detected: reads are served locally, without ReadIndex.
    #[arg(long)]
    local_reads: bool,
}

/// An engine's row in the table.
#[derive(Default)]
struct Totals {
    completed: usize,
    unknown: usize,
    sequential: usize,
    snapshots: usize,
}

impl Totals {
    /// Runs a script in both modes, and returns the sequential outcome.
    fn add<E: Engine>(&mut self, script: &Script, local_reads: bool) -> Result<Outcome> {
        let run = |mode| {
            run::<E>(script, mode, local_reads).with_context(|| format!("{}, {mode:?}", E::NAME))
        };
        let (concurrent, sequential) = (run(Mode::Concurrent)?, run(Mode::Sequential)?);
        let completed = concurrent.history.replies().len();
        self.completed += completed;
        self.unknown += concurrent.history.calls() - completed;
        self.sequential += sequential.history.replies().len();
        self.snapshots += concurrent.snapshots + sequential.snapshots;
        Ok(sequential)
    }
}

fn compare(seed: u64, local_reads: bool, totals: &mut [Totals; 2]) -> Result<()> {
    let script = Script::draw(seed);
    let ours = totals[0].add::<Aether>(&script, local_reads)?;
    let theirs = totals[1].add::<Openraft>(&script, local_reads)?;
    let replies = (ours.history.replies(), theirs.history.replies());
    ensure!(replies.0 == replies.1, "the replies differ: {replies:?}");
    let states = (ours.registers, theirs.registers);
    ensure!(states.0 == states.1, "the final states differ: {states:?}");
    Ok(())
}

fn main() -> Result<()> {
    let Args { first, seeds, local_reads } = Args::parse();
    let mut totals = [Totals::default(), Totals::default()];
    for seed in first..first.saturating_add(seeds) {
        // Tokio would swallow a task's panic, and the node's next restart would hide it.
        std::panic::set_hook(Box::new(move |panic| {
            eprintln!("Error: seed {seed}: {panic}");
            std::process::exit(1);
        }));
        compare(seed, local_reads, &mut totals).with_context(|| format!("seed {seed}"))?;
    }
    println!("engine    seeds  concurrent  unanswered  sequential  snapshots");
    for (name, totals) in [Aether::NAME, Openraft::NAME].into_iter().zip(totals) {
        let Totals { completed, unknown, sequential, snapshots } = totals;
        println!("{name:8} {seeds:6} {completed:11} {unknown:11} {sequential:11} {snapshots:10}");
    }
    Ok(())
}

#[test]
fn local_reads_are_detected_on_both_engines() {
    for run in [run::<Aether>, run::<Openraft>] {
        let failure = |seed| run(&Script::draw(seed), Mode::Concurrent, true).err();
        let error = (0..5).find_map(failure).expect("the bug is detected");
        assert!(error.to_string().contains("not linearizable"), "{error}");
    }
}
