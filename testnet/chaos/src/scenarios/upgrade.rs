//! Five nodes are upgraded one by one, while clients write to a space, a ledger, a store and a
//! queue. Then one node is backed up, and one goes back to the release. No acknowledged write may
//! be lost, and the restored backup must have all that came before it.

use std::{fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};

use super::{
    fleet::Fleet,
    writer::{Route, Writer},
};
use crate::{
    clock::{note, until},
    http::{Api, list, number, text},
    machine::Machine,
    process::tool,
};

const NODES: usize = 5;
/// The number of the clients' machine.
const CLIENT: usize = 9;
const PAUSE: Duration = Duration::from_millis(500);
const KINDS: [Kind; 4] = [Kind::Space, Kind::Ledger, Kind::Store, Kind::Queue];

#[derive(Clone, Copy, Debug)]
enum Kind {
    Space,
    Ledger,
    Store,
    Queue,
}

pub(super) fn run(fleet: &mut Fleet) -> Result<()> {
    let old = fleet.programs.old.clone().context("name the release's program with --old")?;
    let new = fleet.programs.current.clone();
    let client = Arc::new(make_client(fleet, &old)?);
    found(fleet, &client)?;
    // After a failure a client moves to the next node, which is the next to be stopped.
    let writers = KINDS.map(|kind| {
        let client = Arc::clone(&client);
        let write = move |api, number| kind.write(&client, api, number);
        Writer::start(fleet.apis(), PAUSE, Route::AfterFailure, write)
    });
    await_writes(&writers)?;
    for node in 0..NODES {
        fleet[node].program.clone_from(&new);
        fleet[node].must("upgrade check")?;
        restart(fleet, node, &writers)?;
        until(|| fleet[node].must("health"))?;
        note(&format!("node{node} is upgraded"));
    }

    let saved = writers.each_ref().map(Writer::count);
    holds_all(fleet, NODES - 1, saved)?;
    fleet[NODES - 1].must("backup create node.backup")?;
    let restored = fleet.add(1, None)?[0];
    fleet[restored].must("backup verify node.backup")?;

    ensure!(fleet[0].ask("upgrade check")?["way_back"] == true, "there is no way back");
    fleet[0].must("drain --timeout 60s")?;
    fleet[0].program = old;
    restart(fleet, 0, &writers)?;
    note("node0 is back at the release");

    await_writes(&writers)?;
    for (kind, writer) in KINDS.iter().zip(&writers) {
        fleet.time(&format!("{kind:?}: longest wait (goal: 2 s)"), writer.finish()?);
        fleet.count(&format!("{kind:?}: writes"), writer.count());
    }
    let counts @ [_, payments, ..] = writers.each_ref().map(Writer::count);
    (0..NODES).try_for_each(|node| holds_all(fleet, node, counts))?;
    let paid = fleet[1].ask("ledger balance coins bob")?["coins"].take();
    ensure!(paid == payments, "{paid} payments took effect, not {payments}");

    // The restored node runs alone, so all that it has is from the backup.
    (0..NODES).try_for_each(|node| fleet.stop(node, "TERM"))?;
    fleet[restored].must("backup restore node.backup")?;
    start(fleet, restored, &client)?;
    fleet[restored].must("kv recover --force")?;
    fleet[restored].must("queue recover --force")?;
    holds_all(fleet, restored, saved)?;
    note("no write is lost, and the backup has all that was acknowledged before it");
    Ok(())
}

/// Returns the clients' machine, which is never upgraded. It has the keys of a development ledger,
/// since unlocking any other would take longer than a payment.
fn make_client(fleet: &Fleet, old: &Path) -> Result<Machine> {
    let mut client = Machine::on_host_disk(CLIENT, old, fleet.sandbox)?;
    fs::write(client.file("toml"), format!("api.listen = '127.0.0.1:{}'", client.api.port))?;
    // Early releases refuse the variable that other machines have.
    client.variables = vec![("AETHER_PASSWORD", "dev")];
    client.role = "ledger dev".to_owned();
    client.spawn()?;
    ensure!(client.comes_up()?, "`ledger dev` has ended: {}", client.last_words());
    client.end("TERM")?;
    Ok(client)
}

/// Starts a new node, and gives it the clients' keys.
fn start(fleet: &mut Fleet, node: usize, client: &Machine) -> Result<()> {
    fleet[node].variables.clone_from(&client.variables);
    fleet.start(&[node])?;
    tool("cp", &["-a", &format!("{}/wallet", client.data()), &fleet[node].data()]).map(drop)
}

fn found(fleet: &mut Fleet, client: &Machine) -> Result<()> {
    for node in fleet.add(NODES, None)? {
        fleet[node].program.clone_from(&client.program);
        start(fleet, node, client)?;
    }
    fleet[0].must("space create notes")?;
    for (noun, prints_ticket) in [
        ("space", "space ticket notes"),
        ("group", "ledger init coins --validators 5 --fund alice=100000"),
        ("kv", "kv create --members 5"),
        ("queue", "queue create --members 5"),
    ] {
        let join = format!("{noun} join {}", fleet[0].must(prints_ticket)?.output);
        (1..NODES).try_for_each(|node| fleet[node].must(&join).map(drop))?;
    }
    until(|| fleet[0].must("ledger balance coins bob")).map(drop)
}

/// Waits until each client has made a write from start to end.
fn await_writes(writers: &[Writer]) -> Result<()> {
    writers.iter().try_for_each(|writer| writer.advance(2))
}

/// Stops a node while writes go on, starts its program, and waits until it has caught up.
fn restart(fleet: &mut Fleet, node: usize, writers: &[Writer; 4]) -> Result<()> {
    fleet.stop(node, "TERM")?;
    await_writes(writers)?;
    fleet.start(&[node])?;
    until(|| fleet[node].must("kv get write-1"))?;
    holds_all(fleet, node, writers.each_ref().map(Writer::count))
}

/// Waits until a node has the first so many writes of each kind, and none twice.
fn holds_all(fleet: &Fleet, node: usize, counts: [usize; 4]) -> Result<()> {
    let is_old = fleet[node].program != fleet.programs.current;
    KINDS.into_iter().zip(counts).try_for_each(|(kind, count)| {
        until(|| {
            let mut held = kind.read(&fleet[node], is_old, count)?;
            held.sort_unstable();
            let is_whole = held.starts_with(&Vec::from_iter(1..=count));
            let is_unique = held.is_sorted_by(|one, next| one < next);
            ensure!(is_whole && is_unique, "{kind:?}: of {count} writes, node{node} has {held:?}");
            Ok(())
        })
    })
}

impl Kind {
    /// Makes one write, which is safe to repeat.
    fn write(self, client: &Machine, api: Api, number: usize) -> Result<()> {
        let id = format!("write-{number}");
        let line = match self {
            Self::Space => format!("map put notes keys {id} {number}"),
            Self::Ledger => format!("ledger send coins bob 1 --from alice --id {id}"),
            Self::Store => format!("kv put {id} {number}"),
            Self::Queue => format!("queue push work {number} --kind {id} --id {id}"),
        };
        let line = format!("{line} --api http://127.0.0.1:{}", api.port);
        let reply = client.command(&line, Duration::from_secs(30))?;
        ensure!(reply.is_ok(), "`{line}`: {}", reply.errors);
        Ok(())
    }

    /// Returns the numbers of the writes that a node has, of which `count` are expected.
    fn read(self, machine: &Machine, is_old: bool, count: usize) -> Result<Vec<usize>> {
        let listing = match self {
            Self::Space => machine.must("map export notes keys")?.output,
            // Each payment is one coin, so a balance stands for the first so many.
            Self::Ledger => {
                let coins = number(&machine.ask("ledger balance coins bob --local")?["coins"])?;
                return Ok((1..=coins.try_into()?).collect());
            }
            // Early releases can't scan.
            Self::Store if is_old => {
                let has = |write: &usize| machine.must(&format!("kv get write-{write}")).is_ok();
                return Ok((1..=count).filter(has).collect());
            }
            Self::Store => machine.must("kv scan --limit 10000 -o json")?.output,
            Self::Queue => {
                let tasks = machine.ask("queue tasks work --limit 10000")?;
                list(&tasks)?.iter().map(|task| text(&task["kind"])).collect::<Result<_>>()?
            }
        };
        let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
        Ok(listing.split("write-").skip(1).filter_map(number).collect())
    }
}
