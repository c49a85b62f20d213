//! An inverted index: for each word, the files that have it. Its map and its reduce are Rust
//! functions, which three nodes in this process run.
//!
//! ```text
//! cargo run --bin index -- docs | grep ^quorum
//! ```
//!
//! Functions can't be sent, so each worker registers them by name. On several machines, each would
//! call `start_worker` once, and only the asker would have the secret key.

use std::{
    io::{self, BufWriter, Write as _},
    path::PathBuf,
};

use aether_jobs::{
    Config, Function, Input, Job, Jobs, Key, Map, Program, Reduce,
    engine::{Emitter, FunctionResult, Functions, Values},
};
use aether_mesh::{Node, Preset, identity};
use aether_queue::{Broker, BrokerSlot, Options};
use clap::Parser;

/// Print each word, and the files that have it.
#[derive(Parser)]
struct Args {
    /// Text files, or folders of them.
    #[arg(required = true)]
    input: Vec<PathBuf>,
}

fn words(file: &str, line: &[u8], out: &mut Emitter) -> FunctionResult {
    let line = String::from_utf8_lossy(line);
    for word in line.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
        out.emit(word.to_lowercase(), file)?;
    }
    Ok(())
}

fn postings(word: &[u8], files: &mut Values, out: &mut Emitter) -> FunctionResult {
    // The values are sorted, so equal ones are neighbours.
    let mut distinct = Vec::new();
    for file in files {
        if distinct.last() != Some(&file) {
            distinct.push(file);
        }
    }
    out.emit(word, distinct.join(&b'\t'))?;
    Ok(())
}

async fn start_worker(node: &Node, broker: BrokerSlot, asker: Key) -> anyhow::Result<Jobs> {
    let mut config = Config::default();
    // The asker may use these functions, but gets no shell.
    config.allowed.jobs.insert(asker);
    config.engine.functions = Functions::default()
        .map(Function::new("words", 1), words)
        .reduce(Function::new("postings", 1), postings);
    Ok(Jobs::start(node, broker, config).await?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Args { input } = Args::parse();
    let key = identity::generate()?;
    let spawn = || Node::builder(Preset::Local).mesh("index").spawn();

    // The first node has the broker, in which the job's coordinator keeps its journal.
    let first = spawn().await?;
    let broker = Broker::create(&first, "index", 1, Options::default()).await?;
    let jobs = start_worker(&first, broker.into(), key.public().into()).await?;
    let mut others = Vec::new();
    for _ in 0..2 {
        let node = spawn().await?;
        let worker = start_worker(&node, BrokerSlot::default(), key.public().into()).await?;
        node.dial(first.addresses().await?.remove(0)).await?;
        others.push((node, worker));
    }

    let map = Map::Function(Function::new("words", 1));
    let mut program = Program::new(map, Some(Reduce::Function(Function::new("postings", 1))));
    program.reducers = 3;
    let job = Job::new(program, Input::Staged(Vec::new()));
    let id = jobs.submit_files(job, &input, &[], &key).await?.id;
    if let Some(failure) = jobs.finished(id).await?.failure {
        anyhow::bail!("job {id} failed: {}", failure.details);
    }

    let index = jobs.output(id).await?;
    let mut out = BufWriter::new(io::stdout());
    let print = move || index.write_to(&mut out).and_then(|()| out.flush());
    Ok(tokio::task::spawn_blocking(print).await??)
}
