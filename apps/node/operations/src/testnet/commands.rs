//! `aether testnet`.

use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::{BufRead as _, BufReader},
    process::Stdio,
    time::Duration,
};

use aether_node_api::{sites::SiteSource, testnet::TestnetProcess as Process};
use aether_node_frame::terminal::{
    Common, Interrupted, Output, TimedOut, output, unchanged, until_stopped,
};
use aether_node_mesh::blobs::commands::follow;
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::{
    cli::{Shape, Testnet, TestnetCommand, Up},
    control::{NodeState, Request, ask},
    examples,
    layout::{self, Folder, Manifest},
    shell::Shell,
    summary::{self, obstacles, print_nodes},
    supervisor::Supervisor,
    tour,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const READY_TIMEOUT: Duration = Duration::from_secs(240);

const HOME_PAGE: &str = "<!doctype html>\n<title>Aether testnet</title>\n<h1>It works</h1>\n\
    <p>Replace this page with <code>aether cdn publish FOLDER</code>.</p>\n";

pub(crate) async fn testnet(common: &Common, args: Testnet) -> anyhow::Result<()> {
    if matches!(args.command, TestnetCommand::Tour) {
        return tour::tour(common.output).await;
    }
    let folder = &Folder::new(args.dir)?;
    let format = common.output;
    let request = match args.command {
        TestnetCommand::Up(args) => return up(format, folder, &args).await,
        TestnetCommand::Supervise(shape) => {
            Supervisor::start(folder, shape).await?.run().await;
            return Ok(());
        }
        TestnetCommand::Node => unreachable!("the program runs the node"),
        TestnetCommand::Tour => unreachable!("the tour has a folder of its own"),
        TestnetCommand::Env { node, shell } => {
            return print_variables(format, folder, node, shell.unwrap_or_else(Shell::usual));
        }
        TestnetCommand::Logs { node, follow } => {
            return until_stopped(true, logs(format, folder, node, follow)).await;
        }
        TestnetCommand::Down => {
            let was_running = down(folder).await?;
            return conclude(format, was_running, "stopped; the data is kept", "no testnet runs");
        }
        TestnetCommand::Reset => {
            down(folder).await?;
            let existed = folder.clear()?;
            return conclude(format, existed, "the testnet is deleted", "there is no testnet");
        }
        TestnetCommand::Status => Request::Status,
        TestnetCommand::Add => Request::Add,
        TestnetCommand::Kill { node } => Request::Kill(node),
        TestnetCommand::Restart { node, wipe } => {
            if wipe {
                check_wipe(&folder.manifest()?, node)?;
            }
            Request::Restart { node, wipe }
        }
        TestnetCommand::Pause { node } => Request::Pause(node),
        TestnetCommand::Cut { nodes } => Request::Cut(nodes),
        TestnetCommand::Delay { node, time } => Request::Delay(node, time),
        TestnetCommand::Deafen { node, to } => Request::Deafen { node, to },
        TestnetCommand::Fill { node } => Request::Fill(node),
        TestnetCommand::Heal => Request::Heal,
    };
    let before = match request {
        Request::Status => None,
        _ => unchanged::look(ask(folder, &Request::Status)).await,
    };
    let mut states = ask(folder, &request).await?;
    unchanged::note_if(before.as_ref() == Some(&states), "the nodes were already in this state");
    if matches!(request, Request::Add | Request::Restart { .. } | Request::Heal)
        && states.iter().all(is_sound)
    {
        states = until_ready(folder).await?;
    }
    print_nodes(format, folder, &states).await
}

/// Whether a node is free of faults, with which it may never get ready.
fn is_sound(state: &NodeState) -> bool {
    state.process == Process::Running
        && state.side == 0
        && state.deaf_to.is_empty()
        && state.delay.is_zero()
        && !state.disk_full
}

/// Refuses to wipe a founder whose loss the others can't make up for.
fn check_wipe(manifest: &Manifest, node: u8) -> anyhow::Result<()> {
    let founders = manifest.founders;
    ensure!(
        founders >= 4 || node > founders || manifest.nodes == 1,
        "wiping node {node} would stop the ledger until `aether ledger recover`: going on takes \
         four founders, and this testnet has {founders}; see `aether testnet reset` and `up -n 4`"
    );
    Ok(())
}

fn conclude(format: Output, has_changed: bool, done: &str, not_done: &str) -> anyhow::Result<()> {
    match format {
        Output::Json => output::json(&json!({ "changed": has_changed }))?,
        Output::Table => output::note(if has_changed { done } else { not_done }),
    }
    Ok(())
}

async fn up(format: Output, folder: &Folder, args: &Up) -> anyhow::Result<()> {
    folder.create()?;
    if folder.is_running() {
        let mut states = ask(folder, &Request::Status).await?;
        let port = folder.plan(Shape { port: None, ..args.shape })?.port;
        ensure!(
            args.shape.port.is_none_or(|wanted| wanted == 0 || wanted == port),
            "the testnet is running with --port {port}: to move it, run `aether testnet down` first"
        );
        output::note("the testnet is already running, and was left as it is");
        if states.iter().all(is_sound) {
            // The command that started it may have been killed.
            states = until_ready(folder).await?;
            publish_home_page(folder).await.context("failed to publish the site")?;
        }
        return print_nodes(format, folder, &states).await;
    }
    let announce = async {
        let announced = announce(format, folder, args.detach).await;
        if announced.is_err() {
            down(folder).await?;
        }
        announced
    };
    if args.detach {
        let starting = async {
            detach(folder, args.shape).await?;
            announce.await
        };
        let started = until_stopped(false, starting).await;
        if started.as_ref().is_err_and(|error| error.is::<Interrupted>()) {
            // The supervisor may not have taken its lock yet.
            let _ = timeout(Duration::from_secs(2), until_running(folder)).await;
            down(folder).await?;
        }
        return started;
    }
    let supervisor = Supervisor::start(folder, args.shape).await?;
    tokio::join!(supervisor.run(), announce).1
}

async fn until_running(folder: &Folder) {
    while !folder.is_running() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Starts the supervisor in the background, and waits until it answers.
async fn detach(folder: &Folder, shape: Shape) -> anyhow::Result<()> {
    let mut command = Command::new(env::current_exe()?);
    command.args(["testnet", "supervise", "--dir"]).arg(folder.path());
    command.args(shape.nodes.map(|nodes| format!("--nodes={nodes}")));
    command.args(shape.port.map(|port| format!("--port={port}")));
    let log = aether_store::files::private_options()
        .create(true)
        .write(true)
        .truncate(true)
        .open(folder.supervisor_log())?;
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    let mut supervisor =
        aether_process::spawn_detached(&mut command).context("can't start the testnet")?;
    while ask(folder, &Request::Status).await.is_err() {
        if supervisor.try_wait()?.is_some() {
            let said = fs::read_to_string(folder.supervisor_log())?;
            bail!("{}", said.trim().trim_start_matches("error: "));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn announce(format: Output, folder: &Folder, is_detached: bool) -> anyhow::Result<()> {
    let states = until_ready(folder).await?;
    publish_home_page(folder).await.context("failed to publish the site")?;
    print_nodes(format, folder, &states).await?;
    match format {
        Output::Json => Ok(()),
        Output::Table => summary::print_advice(folder, is_detached),
    }
}

/// Waits until all nodes are ready, and serve the example apps.
async fn until_ready(folder: &Folder) -> anyhow::Result<Vec<NodeState>> {
    let mut waiting_for = String::new();
    let ready = timeout(READY_TIMEOUT, async {
        loop {
            let states = ask(folder, &Request::Status).await?;
            if let Some(failed) = states.iter().find(|state| state.process == Process::Failed) {
                let log = fs::read_to_string(folder.log(failed.node))?;
                bail!("node {} has exited: {}", failed.node, log.lines().last().unwrap_or(""));
            }
            match first_obstacle(folder, &states).await {
                Some(obstacle) => waiting_for = obstacle,
                None => {
                    examples::install(folder).await.context("failed to serve the examples")?;
                    return Ok(states);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    });
    let ready = ready.await;
    let late =
        format!("not ready after {READY_TIMEOUT:?}; {waiting_for}; see `aether testnet logs`");
    ready.unwrap_or_else(|_| Err(TimedOut(late).into()))
}

/// Names the first node that isn't ready, and why. Asking all at once would slow their start.
async fn first_obstacle(folder: &Folder, states: &[NodeState]) -> Option<String> {
    for state in states {
        if let Some(why) = obstacles(folder, state).await.first() {
            return Some(format!("node {}: {why}", state.node));
        }
    }
    None
}

/// Gives the site a page, unless it has a source.
async fn publish_home_page(folder: &Folder) -> anyhow::Result<()> {
    let client = summary::client(folder, 1)?;
    if client.site(None).await?.source.is_none() {
        fs::create_dir_all(folder.site())?;
        fs::write(folder.site().join("index.html"), HOME_PAGE)?;
        let added = follow(client.add_blob(&folder.site(), Some("site")).await?, "adding").await?;
        client.set_source(None, &SiteSource::Files(added.id)).await?;
    }
    Ok(())
}

/// Stops the testnet, and returns whether it was running.
async fn down(folder: &Folder) -> anyhow::Result<bool> {
    let was_running = folder.is_running();
    let stopped = async {
        while folder.is_running() {
            // A supervisor that is starting or stopping doesn't answer.
            let _ = ask(folder, &Request::Down).await;
            sleep(POLL_INTERVAL).await;
        }
    };
    let late = |_| TimedOut(format!("the testnet has not stopped within {READY_TIMEOUT:?}"));
    timeout(READY_TIMEOUT, stopped).await.map_err(late)?;
    Ok(was_running)
}

fn print_variables(format: Output, folder: &Folder, node: u8, shell: Shell) -> anyhow::Result<()> {
    let manifest = folder.manifest()?;
    manifest.check_node(node)?;
    let variables = summary::variables(folder, &manifest, node);
    if format == Output::Json {
        return Ok(output::json(&BTreeMap::from_iter(variables))?);
    }
    for (name, value) in variables {
        output::line(&shell.set(name, &value))?;
    }
    Ok(())
}

async fn logs(
    format: Output,
    folder: &Folder,
    only: Option<u8>,
    follow: bool,
) -> anyhow::Result<()> {
    let manifest = folder.manifest()?;
    only.map_or(Ok(()), |node| manifest.check_node(node))?;
    let mut readers = Vec::new();
    for node in (1..=manifest.nodes).filter(|node| only.is_none_or(|only| only == *node)) {
        readers.push((node, BufReader::new(File::open(folder.log(node))?), Vec::new()));
    }
    loop {
        for (node, reader, line) in &mut readers {
            // An incomplete line stays in the buffer until its end has been written.
            while reader.read_until(b'\n', line)? > 0 && line.ends_with(b"\n") {
                let text = output::sanitize(String::from_utf8_lossy(line).trim_end());
                match format {
                    Output::Json => output::json(&json!({ "node": node, "line": text }))?,
                    Output::Table => output::line(&format!("{} | {text}", layout::name(*node)))?,
                }
                line.clear();
            }
        }
        if !follow {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}
