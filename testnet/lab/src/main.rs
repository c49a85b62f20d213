//! `aether-lab`: starts nodes, runs the test stages, prints a report, and cleans up.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use aether_lab::{Lab, Options, Stage, TOPIC, leash, tour};
use anyhow::{Context as _, Result, bail};
use clap::Parser;

/// Starts aether nodes on this machine and runs end-to-end scenarios on them.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// Number of nodes
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = parse_nodes)]
    nodes: usize,
    /// Repeat an earlier run's random choices: which nodes are killed, and for how long
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Text file whose lines are published [default: the project's README.md]
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Write the measurements to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Leave the nodes running after the last stage, until Ctrl-C
    #[arg(long)]
    keep: bool,
    /// Stages to run [default: all but outage, shards, queue, drill and chaos; churn from 25
    /// nodes, flood on Linux]
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    stages: Vec<Stage>,
    /// Keep data folders and logs in this folder, which should be empty
    #[arg(long, value_name = "FOLDER")]
    data: Option<PathBuf>,
    /// The node executable [default: aether next to this program]
    #[arg(long, value_name = "FILE")]
    aether: Option<PathBuf>,
}

impl Args {
    fn stages(&self) -> Vec<Stage> {
        if self.stages.is_empty() { Stage::tour(self.nodes) } else { self.stages.clone() }
    }
}

fn parse_nodes(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes @ 2..=200) => Ok(nodes),
        _ => Err("the number of nodes must be from 2 to 200".to_owned()),
    }
}

fn main() -> ExitCode {
    let mut args = env::args_os().skip(1);
    if args.next().is_some_and(|first| first == leash::COMMAND) {
        let Err(error) = leash::run(args);
        return fail(&format!("failed to execute the node: {error}"));
    }
    let args = Args::parse();
    // Single-threaded: the nodes need the CPUs, and the thread that spawns them must stay alive.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result =
        runtime.context("can't start").and_then(|runtime| runtime.block_on(until_signal(args)));
    result.unwrap_or_else(|error| fail(&format!("{error:#}")))
}

fn fail(error: &str) -> ExitCode {
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

/// Runs until completion or a signal. Either way the lab is dropped here, which kills its nodes.
#[cfg(unix)]
async fn until_signal(args: Args) -> Result<ExitCode> {
    use futures::{StreamExt as _, stream::FuturesUnordered};
    use tokio::signal::unix::{SignalKind, signal};

    let stops = [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()];
    let mut signals = FuturesUnordered::new();
    for stop in stops {
        let mut signal = signal(stop)?;
        signals.push(async move { signal.recv().await.map(|()| stop) });
    }
    let kind = tokio::select! {
        result = run(args) => return result,
        Some(Some(kind)) = signals.next() => kind,
    };
    eprintln!("stopped by a signal; the nodes have ended");
    // Shell convention: 128 plus the signal number.
    Ok(ExitCode::from(u8::try_from(128 + kind.as_raw_value())?))
}

#[cfg(windows)]
async fn until_signal(args: Args) -> Result<ExitCode> {
    run(args).await
}

async fn run(args: Args) -> Result<ExitCode> {
    if cfg!(windows) {
        bail!("the lab needs Linux or macOS: run it in WSL, or run `aether testnet tour`");
    }
    let seed = match args.seed {
        Some(seed) => seed,
        None => getrandom::u64().context("failed to generate a seed")? >> 32,
    };
    let stages = args.stages();
    if args.stages.is_empty() && !stages.contains(&Stage::Flood) {
        aether_checks::omit("lab/flood", "measuring a flooded node's memory needs Linux");
    }
    let leash = env::current_exe()?;
    let options = Options {
        aether: args.aether.unwrap_or_else(|| leash.with_file_name("aether")),
        leash,
        nodes: args.nodes,
        seed,
        lines: read_lines(args.input.as_deref())?,
        data: args.data,
    };
    println!("{} nodes, seed {seed}", args.nodes);
    let mut lab = Lab::new(options)?;
    tour(&mut lab, &stages).await;
    println!("\n{}", lab.table());
    if let Some(json) = &args.json {
        lab.report.write_json(json).with_context(|| format!("can't write {}", json.display()))?;
    }
    let ok = lab.report.is_ok();
    if !ok {
        let names: Vec<&str> = stages.iter().map(|stage| stage.name()).collect();
        let (nodes, names) = (args.nodes, names.join(","));
        let again = format!("testnet/run.sh --nodes {nodes} --seed {seed} --stages {names}");
        println!("\nFAILED; to try again: {again}");
        match lab.cluster.keep_logs() {
            Ok(folder) => println!("the nodes' logs are in {}", folder.display()),
            Err(error) => eprintln!("failed to keep the nodes' logs: {error}"),
        }
        // Repeat the failures at the end, where they survive log truncation.
        for row in lab.report.failed() {
            println!("  {}: {}", row.stage, row.to_string().trim());
        }
    }
    if args.keep {
        keep_running(&lab).await?;
    }
    Ok(if ok { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the non-blank lines of the input.
fn read_lines(input: Option<&Path>) -> Result<Vec<String>> {
    let readme = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../README.md"));
    let input = input.unwrap_or(readme);
    let text = fs::read(input).with_context(|| {
        format!("can't read {}; name a text file with --input", input.display())
    })?;
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<String> =
        text.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect();
    if lines.is_empty() {
        bail!("{} has no lines to publish", input.display());
    }
    Ok(lines)
}

/// Prints commands to try, and waits until a signal stops the lab.
async fn keep_running(lab: &Lab) -> Result<()> {
    let nodes = lab.cluster.nodes();
    let running = |node: &&aether_lab::Node| node.pid().is_some();
    let first = nodes.iter().find(running).context("no node is running")?;
    let last = nodes.iter().rfind(running).context("no node is running")?;
    let (one, other) = (first.api()?.url(), last.api()?.url());
    let aether = lab.cluster.aether().display();
    println!("\nThe nodes run until Ctrl-C. In another terminal:\n");
    println!("  {aether} status --api {one}");
    println!("  {aether} peers --api {other}");
    println!("  {aether} topic subscribe {TOPIC} --api {other}");
    println!("  echo hello | {aether} topic publish {TOPIC} --api {one}");
    println!("  curl -N {other}/v1/topics/{TOPIC}/messages");
    if let Some(pid) = last.pid() {
        println!("  kill -9 {pid}    # and look at the peers again");
    }
    std::future::pending().await
}
