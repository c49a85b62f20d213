//! A malicious peer floods one node with each kind of exchange that a peer can start and leave
//! unfinished. The node's memory stays below a limit that an operator might set. Meanwhile honest
//! nodes are served, some through that node, and afterwards a new node joins through it.
//!
//! The limit is not a hard cap. Above `network.max_memory` a node neither dials nor accepts
//! connections, and it sizes QUIC's windows to fit the number of connections. Existing connections
//! are constrained only by per-connection and per-protocol bounds, which don't depend on the limit.
//! Also, not all freed memory is returned to the OS. So this stage only shows the memory cost of a
//! few seconds of each attack, not of attacks of any duration. `AETHER_FLOOD_SECONDS` lengthens
//! each attack.

use std::{
    cell::{Cell, RefCell},
    sync::atomic::Ordering,
    time::Duration,
};

use aether_mesh::Multiaddr;
use anyhow::{Context as _, Result, bail};

use super::{form, serve};
use crate::{
    api::{Api, CallError},
    flood::{Attack, Flood, Target},
    lab::{Lab, now},
    memory,
    report::{float, percentile},
    workers::Workers,
};

const STAGE: &str = "flood";

/// The node to flood. It isn't node 0, which is the seed for the others.
const VICTIM: usize = 1;

/// The workers' names. The second worker is flooded.
const WORKERS: [&str; 2] = ["w0", "w1"];

const MIB: usize = 1024 * 1024;

/// The node's memory limit, in MiB. It uses about 35 when idle, and 230 under the worst attack.
const LIMIT: usize = 320;

/// The node's connection limit.
const CONNECTIONS: usize = 64;

/// The size of the blob that the flooder requests, in bytes.
const BLOB: usize = 16 * MIB;

/// The duration of each attack, unless [`SECONDS`] overrides it.
const ATTACK_TIME: Duration = Duration::from_millis(2500);

/// The environment variable that sets the duration of each attack, in seconds.
const SECONDS: &str = "AETHER_FLOOD_SECONDS";

/// The deadline for each call and message.
const DEADLINE: Duration = Duration::from_secs(60);

/// The interval between calls, between messages, and between polls of the node.
const PAUSE: Duration = Duration::from_millis(50);

const ATTACKS: [(Attack, &str); 8] = [
    (Attack::Handshakes, "half-open handshakes"),
    (Attack::Connections, "connections"),
    (Attack::Streams, "streams"),
    (Attack::Answers, "unread answers"),
    (Attack::Windows, "filled windows"),
    (Attack::Frames, "unfinished frames"),
    (Attack::Blobs, "unread blobs"),
    (Attack::Bodies(serve::SERVICE), "unfinished bodies"),
];

/// The results of honest traffic during the flood.
#[derive(Debug, Default)]
struct HonestStats {
    calls: Vec<Duration>,
    failed: Vec<String>,
    messages: Vec<Duration>,
    late: usize,
}

/// A flood target and its process id.
struct Victim {
    target: Target,
    pid: u32,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let bytes = (LIMIT * MIB).to_string();
    let settings = [
        ("AETHER_NETWORK__MAX_MEMORY", bytes),
        ("AETHER_NETWORK__MAX_CONNECTIONS", CONNECTIONS.to_string()),
    ];
    restart(lab, &settings).await?;
    let mut workers = Workers::new(&lab.cluster)?;
    let victims = prepare(lab, &mut workers).await?;
    let pid = victims[0].pid;
    lab.report.measure(STAGE, "limit of memory", float(LIMIT), "MiB");
    lab.report.measure(STAGE, "limit of connections", float(CONNECTIONS), "");
    lab.report.measure(STAGE, "memory before", mib(memory::resident(pid)?), "MiB");

    let mut honest = HonestStats::default();
    let mut most = 0;
    for (attack, name) in ATTACKS {
        let is_bodies = matches!(attack, Attack::Bodies(_));
        let victim = &victims[usize::from(is_bodies)];
        most = most.max(run_attack(lab, attack, name, victim, &mut honest).await?);
        lab.cluster.check()?;
    }
    let fits = most <= CONNECTIONS;
    lab.report.check(STAGE, "connected peers of the node, at most", float(most), "", fits);
    report(lab, &honest);
    recover(lab, &mut workers, pid).await?;
    workers.stop()?;
    restart(lab, &[]).await
}

/// Restarts the victim with these settings.
async fn restart(lab: &mut Lab, settings: &[(&str, String)]) -> Result<()> {
    lab.kill(&[VICTIM])?;
    lab.cluster.configure(VICTIM, settings);
    let timeout = lab.timeout();
    lab.cluster.launch(&[VICTIM], timeout).await?;
    form::wait(lab).await.map(drop)
}

/// Starts the workers, adds a blob, and returns the two flood targets: the node and a worker.
async fn prepare(lab: &mut Lab, workers: &mut Workers) -> Result<[Victim; 2]> {
    let node = &lab.cluster.nodes()[VICTIM];
    let api = node.api()?.clone();
    let (addresses, node_pid) = (node.addresses.clone(), node.pid().context("not running")?);
    let file = lab.cluster.folder().join("flood.bin");
    std::fs::write(&file, vec![7; BLOB])?;
    let blob = (api.add_blob(&file).await?.parse()?, BLOB as u64);
    std::fs::remove_file(&file)?;

    workers.start(&lab.cluster, WORKERS[0], 0)?;
    serve::wait_for_instances(lab, 1).await?;
    let first = api.servers(serve::SERVICE).await?;
    workers.start(&lab.cluster, WORKERS[1], 0)?;
    serve::wait_for_instances(lab, 2).await?;
    let both = api.servers(serve::SERVICE).await?;
    let second = both.iter().find(|peer| !first.contains(peer)).context("no second worker")?;
    let worker = addresses_of(&api, second, lab.timeout()).await?;
    let worker_pid = workers.pid(WORKERS[1]).context("not running")?;

    let id = api.status().await?.mesh.id;
    let mesh = id.get(..16).context("the mesh id is too short")?.to_owned();
    let victim = |addresses: Vec<String>, pid| {
        let addresses: Result<Vec<Multiaddr>, _> = addresses.iter().map(|a| a.parse()).collect();
        let target = Target { addresses: addresses?, mesh: mesh.clone(), blob };
        anyhow::Ok(Victim { target, pid })
    };
    Ok([victim(addresses, node_pid)?, victim(worker, worker_pid)?])
}

/// Waits until the node knows a peer's addresses, and returns them.
async fn addresses_of(api: &Api, peer: &str, timeout: Duration) -> Result<Vec<String>> {
    let started = now();
    loop {
        let known = api.peers().await?.into_iter().find(|known| known.peer == peer);
        match known {
            Some(known) if !known.addresses.is_empty() => return Ok(known.addresses),
            _ if started.elapsed() > timeout => bail!("no address for {peer} after {timeout:?}"),
            _ => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Runs one attack alongside honest traffic. Returns the node's peak number of connections.
async fn run_attack(
    lab: &mut Lab,
    attack: Attack,
    name: &str,
    victim: &Victim,
    honest: &mut HonestStats,
) -> Result<usize> {
    let is_forgotten = memory::forget_peak(victim.pid);
    let flood = Flood::start(attack, victim.target.clone())?;
    let (most, seen) = honest_load(lab, victim.pid, attack_time()?, honest).await?;
    // If the kernel's peak RSS can't be reset, it includes earlier attacks, so use the sampled
    // peak.
    let peak = if is_forgotten { memory::peak(victim.pid)? } else { seen };
    let tally = flood.tally();
    let (connections, streams) = (&tally.connections, &tally.streams);
    let report = &mut lab.report;
    let mut count = |what: &str, value: usize| {
        report.measure(STAGE, &format!("{what}, {name}"), float(value), "");
    };
    count("connections tried", connections.tried());
    count("connections held", connections.most());
    if streams.tried() > 0 {
        count("streams tried", streams.tried());
        count("streams held", streams.most());
    }
    let sent = tally.said.load(Ordering::Relaxed);
    if sent > 0 {
        report.measure(STAGE, &format!("said, {name}"), float(sent) / float(MIB), "MiB");
    }
    let fits = peak <= (LIMIT * MIB) as u64;
    report.check(STAGE, &format!("peak of memory, {name}"), mib(peak), "MiB", fits);
    drop(flood);
    Ok(most)
}

/// Returns the duration of each attack.
fn attack_time() -> Result<Duration> {
    let Ok(seconds) = std::env::var(SECONDS) else { return Ok(ATTACK_TIME) };
    let seconds =
        seconds.parse().with_context(|| format!("{SECONDS} must be a number of seconds"))?;
    Ok(Duration::from_secs(seconds))
}

/// Makes calls and publishes for the duration of an attack, while monitoring the victim. Returns
/// the peak number of connections and the peak resident bytes.
async fn honest_load(
    lab: &mut Lab,
    pid: u32,
    attack: Duration,
    honest: &mut HonestStats,
) -> Result<(usize, u64)> {
    let apis: Vec<Api> =
        lab.cluster.nodes().iter().map(|node| Ok(node.api()?.clone())).collect::<Result<_>>()?;
    let started = now();
    let is_running = || started.elapsed() < attack;
    let state = RefCell::new(honest);
    let (connections, resident) = (Cell::new(0), Cell::new(0));
    let calls = async {
        for number in (0..apis.len()).cycle() {
            if !is_running() {
                break;
            }
            let sent_at = now();
            let answer = apis[number].call(serve::SERVICE, "count", 100, DEADLINE).await;
            match answer {
                Ok(_) => state.borrow_mut().calls.push(sent_at.elapsed()),
                Err(CallError(error)) => state.borrow_mut().failed.push(error),
            }
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    let messages = async {
        for author in (0..apis.len()).cycle() {
            if !is_running() {
                break;
            }
            let took = lab.time_one(author).await?;
            let is_late = took.is_none_or(|took| took > DEADLINE);
            state.borrow_mut().late += usize::from(is_late);
            state.borrow_mut().messages.extend(took);
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    let watch = async {
        while is_running() {
            connections.set(connections.get().max(apis[VICTIM].status().await?.connections));
            resident.set(resident.get().max(memory::resident(pid)?));
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(calls, messages, watch)?;
    Ok((connections.get(), resident.get()))
}

fn report(lab: &mut Lab, honest: &HonestStats) {
    let report = &mut lab.report;
    let HonestStats { calls, failed, messages, late } = honest;
    let any = !calls.is_empty() && !messages.is_empty();
    report.check(STAGE, "calls answered meanwhile", float(calls.len()), "", any);
    report.none(STAGE, "calls failed", failed.len());
    let seconds = |times: &[Duration], percent| percentile(times, percent).as_secs_f64();
    report.measure(STAGE, "call p50", seconds(calls, 50), "s");
    report.measure(STAGE, "longest call", seconds(calls, 100), "s");
    report.check(STAGE, "messages delivered meanwhile", float(messages.len()), "", any);
    report.none(STAGE, "messages late or missing", *late);
    report.measure(STAGE, "message p50, to the last reader", seconds(messages, 50), "s");
    report.measure(STAGE, "longest message", seconds(messages, 100), "s");
    for error in failed.iter().take(3) {
        println!("  {error}");
    }
}

/// Waits until the node has dropped the flooder's connections, then joins a new node through it.
async fn recover(lab: &mut Lab, workers: &mut Workers, pid: u32) -> Result<()> {
    let (started, timeout) = (now(), lab.timeout());
    let honest = lab.nodes() + WORKERS.len() - 1;
    let api = lab.cluster.nodes()[VICTIM].api()?.clone();
    loop {
        let left = api.status().await?.connections;
        if left <= honest {
            break lab.report.check(STAGE, "connected peers afterwards", float(left), "", true);
        }
        if started.elapsed() > timeout {
            bail!("the node has {left} peers, {timeout:?} after the flood");
        }
        tokio::time::sleep(PAUSE).await;
    }
    lab.report.time(STAGE, "let go of", started.elapsed());
    let started = now();
    workers.start_at(&lab.cluster, VICTIM, "new", 0)?;
    serve::wait_for_instances(lab, WORKERS.len() + 1).await?;
    lab.report.time(STAGE, "a new node joined through it", started.elapsed());
    let after = memory::resident(pid)?;
    lab.report.measure(STAGE, "memory after", mib(after), "MiB");
    Ok(())
}

fn mib(bytes: u64) -> f64 {
    float(usize::try_from(bytes).unwrap_or(usize::MAX)) / float(MIB)
}
