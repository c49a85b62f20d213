//! Four nodes create a group, a fifth joins as a follower, and all of them repeatedly increment one
//! counter. Meanwhile one validator is killed with SIGKILL and restarted; another is suspended
//! (SIGSTOP) for a while, which looks like a partition to the others; and a third is replaced by
//! [an equivocator](crate::liar). Four validators tolerate one fault at a time, so counting
//! continues, no value is returned twice, and the honest validators obtain proof of the
//! equivocation.
//!
//! Then all four validators are repeatedly killed at once, at random moments. Nothing is finalized
//! until they restart. The group then recovers automatically, with every acknowledged increment.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::future::{join_all, try_join_all};

use crate::{
    api::{Agreed, Api},
    equivocator::Equivocator,
    lab::{Lab, now},
    progress::unless_stalled,
    report::float,
};

const STAGE: &str = "agree";

/// The number of nodes required: the validators and one follower.
const NODES: usize = 5;
const VALIDATORS: usize = 4;

/// The number of times that all validators are killed at once, unless [`super::KILLS_VARIABLE`]
/// overrides it.
const KILLS: usize = 3;
/// The maximum time from the first increment after a restart to the next kill, in milliseconds.
const MAX_UPTIME: usize = 500;

/// The validators to inject faults into. Node 0 is excluded, because it is the seed node.
const KILLED: usize = 1;
const SUSPENDED: usize = 2;
const BYZANTINE: usize = 3;

/// The pause between faults, and the time for which a validator is suspended.
const QUIET: Duration = Duration::from_millis(500);
const DOWNTIME: Duration = Duration::from_secs(1);

/// The interval for polling a node or retrying a request.
const PAUSE: Duration = Duration::from_millis(50);

const GROUP: &str = "counters";
const COUNTER: &str = "count";

/// The shared state of the clients that increment the counter.
#[derive(Default)]
struct Workload {
    /// The API client of each node; `None` while the node is down.
    nodes: RefCell<Vec<Option<Api>>>,
    sums: RefCell<Vec<u64>>,
    /// The number of increments without a response, which may or may not have been applied.
    unanswered: Cell<usize>,
    is_over: Cell<bool>,
}

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    if !super::has_nodes(lab, STAGE, NODES) {
        return Ok(());
    }
    let started = now();
    found(lab).await?;
    lab.report.time(STAGE, "founded by four strangers", started.elapsed());

    let load = Workload::default();
    for node in &lab.cluster.nodes()[..NODES] {
        load.nodes.borrow_mut().push(Some(node.api()?.clone()));
    }
    let started = now();
    let timeout = lab.timeout();
    let writing = join_all((0..NODES).map(|node| count(&load, node)));
    let faults = async {
        let result = inject_faults(lab, &load).await;
        load.is_over.set(true);
        result
    };
    let both = async { futures::join!(faults, writing).0 };
    let done = || load.sums.borrow().len();
    match unless_stalled(timeout, done, both).await {
        Some(result) => result?,
        None => bail!("the count has not advanced for {timeout:?}"),
    }
    report(lab, &load, started.elapsed()).await
}

/// Creates the group with four validators and one follower.
async fn found(lab: &mut Lab) -> Result<()> {
    let nodes = lab.cluster.nodes();
    let ticket = nodes[0].api()?.create_group(GROUP, VALIDATORS).await?;
    for (at, node) in nodes[..NODES].iter().enumerate().skip(1) {
        node.api()?.join_group(&ticket, at >= VALIDATORS).await?;
    }
    for node in 0..NODES {
        wait_for(lab, node, |agreed| agreed.is_voting || node >= VALIDATORS).await?;
    }
    Ok(())
}

/// Waits until a node's consensus state satisfies `is_wanted`.
async fn wait_for(lab: &Lab, node: usize, is_wanted: impl Fn(&Agreed) -> bool) -> Result<Agreed> {
    super::wait_for(lab, GROUP, node, is_wanted).await
}

/// Increments the counter in a loop through one node, pausing while the node is down.
async fn count(load: &Workload, node: usize) {
    while !load.is_over.get() {
        let api = load.nodes.borrow()[node].clone();
        let Some(api) = api else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        match api.count(GROUP, COUNTER).await {
            Ok(sum) => load.sums.borrow_mut().push(sum),
            Err(_) => {
                load.unanswered.set(load.unanswered.get() + 1);
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Injects the validator faults, one after another.
async fn inject_faults(lab: &mut Lab, load: &Workload) -> Result<()> {
    tokio::time::sleep(QUIET).await;
    println!("  kill -9 of node{KILLED}");
    kill(lab, load, KILLED)?;
    tokio::time::sleep(QUIET).await;
    restart(lab, load, KILLED).await?;

    println!("  node{SUSPENDED} is stopped for {DOWNTIME:?}");
    lab.cluster.stop(SUSPENDED)?;
    tokio::time::sleep(DOWNTIME).await;
    lab.cluster.go_on(SUSPENDED)?;
    let height = wait_for(lab, 0, |_| true).await?.height;
    wait_for(lab, SUSPENDED, |agreed| agreed.height >= height).await?;

    println!("  node{BYZANTINE} lies");
    kill(lab, load, BYZANTINE)?;
    // Boxed because the future contains a whole node.
    Box::pin(equivocate(lab)).await?;
    restart(lab, load, BYZANTINE).await?;
    tokio::time::sleep(QUIET).await;

    let kills = super::kills(KILLS)?;
    println!("  kill -9 of all validators at once, {kills} times");
    let mut slowest = Duration::ZERO;
    for _ in 0..kills {
        let pause = Duration::from_millis(u64::try_from(lab.draw(MAX_UPTIME))?);
        tokio::time::sleep(pause).await;
        slowest = slowest.max(kill_all(lab, load).await?);
    }
    lab.report.measure(STAGE, "kills of all validators", float(kills), "");
    lab.report.time(STAGE, "longest until it goes on by itself", slowest);
    Ok(())
}

/// Kills all validators at once and restarts them. Returns the time from the restart to the next
/// successful increment.
async fn kill_all(lab: &mut Lab, load: &Workload) -> Result<Duration> {
    load.nodes.borrow_mut()[..VALIDATORS].fill(None);
    let all: Vec<usize> = (0..VALIDATORS).collect();
    lab.kill(&all)?;
    let (started, timeout) = (now(), lab.timeout());
    // Start node 0 first: the others need its new address as their seed.
    lab.cluster.launch(&all[..1], timeout).await?;
    lab.cluster.launch(&all[1..], timeout).await?;
    let before = load.sums.borrow().len();
    for node in all {
        load.nodes.borrow_mut()[node] = Some(lab.cluster.nodes()[node].api()?.clone());
    }
    while load.sums.borrow().len() == before {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(started.elapsed())
}

fn kill(lab: &mut Lab, load: &Workload, node: usize) -> Result<()> {
    load.nodes.borrow_mut()[node] = None;
    lab.kill(&[node])
}

async fn restart(lab: &mut Lab, load: &Workload, node: usize) -> Result<()> {
    let timeout = lab.timeout();
    lab.cluster.launch(&[node], timeout).await?;
    wait_for(lab, node, |agreed| agreed.is_voting).await?;
    load.nodes.borrow_mut()[node] = Some(lab.cluster.nodes()[node].api()?.clone());
    Ok(())
}

/// Impersonates a validator and equivocates until the group has proof of it.
async fn equivocate(lab: &Lab) -> Result<()> {
    let (nodes, started) = (lab.cluster.nodes(), now());
    let api = nodes[0].api()?;
    let id = api.group_status(GROUP).await?.group.id;
    let validators = api.validators(GROUP).await?;
    let seed = nodes[0].addresses.first().context("node0 has no address")?;
    let (key, mesh) = (nodes[BYZANTINE].data.join("identity.key"), lab.cluster.mesh());
    let mut equivocator = Equivocator::start(&key, mesh, seed, &id, &validators).await?;
    while wait_for(lab, 0, |_| true).await?.liars.is_empty() {
        // Vote ahead: views are short, and votes for past views are ignored.
        let view = wait_for(lab, 0, |_| true).await?.view;
        equivocator.lie(view + 2).await?;
        if started.elapsed() > lab.timeout() {
            bail!("no node detected the equivocating validator within {:?}", lab.timeout());
        }
        tokio::time::sleep(PAUSE).await;
    }
    equivocator.stop().await;
    Ok(())
}

/// Reads the counter on a node. Retries, since a just-restarted node fails until it reconnects.
async fn read_counter(lab: &Lab, node: usize) -> Result<u64> {
    let (started, api) = (now(), lab.cluster.nodes()[node].api()?);
    loop {
        match api.counted(GROUP, COUNTER).await {
            Err(error) if started.elapsed() > lab.timeout() => return Err(error),
            Err(_) => tokio::time::sleep(PAUSE).await,
            counted => return counted,
        }
    }
}

async fn report(lab: &mut Lab, load: &Workload, took: Duration) -> Result<()> {
    let sums = load.sums.take();
    let different: BTreeSet<u64> = sums.iter().copied().collect();
    let unanswered = load.unanswered.get();
    lab.report.measure(STAGE, "added", float(sums.len()), "");
    let rate = float(sums.len()) / took.as_secs_f64().max(0.001);
    lab.report.measure(STAGE, "rate, with all that happened", rate, "additions/s");
    lab.report.measure(STAGE, "without an answer", float(unanswered), "");
    lab.report.none(STAGE, "sums given twice", sums.len() - different.len());

    let totals = try_join_all((0..NODES).map(|node| read_counter(lab, node))).await?;
    let total = usize::try_from(totals[0])?;
    let others = totals.iter().filter(|other| **other != totals[0]).count();
    lab.report.measure(STAGE, "counted", float(total), "");
    lab.report.none(STAGE, "nodes that count otherwise", others);
    // Unanswered increments may or may not have been applied; all others must match exactly.
    let unknown = total.saturating_sub(different.len());
    lab.report.none(STAGE, "counted too much", unknown.saturating_sub(unanswered));
    lab.report.none(STAGE, "added and not counted", different.len().saturating_sub(total));

    let height = wait_for(lab, 0, |_| true).await?.height;
    let (mut proved, mut wronged, mut roots) = (0, 0, BTreeSet::new());
    let equivocator = lab.cluster.nodes()[BYZANTINE].peer.clone();
    for node in 0..NODES {
        let found = wait_for(lab, node, |agreed| agreed.height >= height).await?;
        roots.insert((found.height, found.root));
        proved += usize::from(found.liars.iter().any(|it| it.peer == equivocator));
        wronged += found.liars.iter().filter(|it| it.peer != equivocator).count();
    }
    let heights: BTreeSet<u64> = roots.iter().map(|(height, _)| *height).collect();
    lab.report.none(STAGE, "forks", roots.len() - heights.len());
    lab.report.check(STAGE, "nodes that know who lied", float(proved), "", proved == NODES);
    lab.report.none(STAGE, "honest nodes accused", wronged);
    Ok(())
}
