//! A store of three members has a slow, full or corrupt disk, while a client writes.
//!
//! Writes must keep succeeding, and after each fault every member must have all acknowledged
//! writes. A corrupt member must never return wrong data, and must say how to repair it.

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use data_encoding::BASE64;
use serde_json::json;

use super::{
    disks::FULL,
    fleet::Fleet,
    writer::{Route, Writer},
};
use crate::{
    clock::{PATIENCE, real, until},
    http::{Api, list, text},
    machine::{contains, flip},
    process::tool,
    sandbox::Sandbox,
};

/// The first so many rows are large, since the engine writes a table for every 8 MiB.
const LARGE_ROWS: usize = 24;
/// The number of writes that show progress.
const WRITES: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fault {
    /// Each sync of a follower takes three seconds, and then each of the leader
    Slow,
    /// A follower's disk is full for a while, and then the leader's
    Full,
    /// A bit flips in the journals of a member that was stopped, and of one that was killed
    Journal,
    /// The same in its tables
    Table,
}

struct Store<'a> {
    fleet: &'a mut Fleet,
    sandbox: Sandbox,
    writer: Writer,
}

pub(super) fn run(fleet: &mut Fleet, faults: &[Fault]) -> Result<()> {
    let sandbox = fleet.use_own_disks()?;
    let all = fleet.add(3, Some("kv.etcd"))?;
    fleet.start(&all)?;
    let join = format!("kv join {} --timeout 120s", fleet[0].must("kv create")?.output);
    fleet[1].must(&join)?;
    fleet[2].must(&join)?;
    until(|| leader_at(fleet, 0))?;
    let writer = Writer::start(fleet.apis(), Duration::from_millis(20), Route::InTurn, put);
    writer.advance(LARGE_ROWS)?;
    let mut store = Store { fleet, sandbox, writer };
    for (fault, is_second) in faults.iter().flat_map(|fault| [(*fault, false), (*fault, true)]) {
        let began = real();
        store.writer.advance(WRITES)?;
        let (cases, result) = match fault {
            Fault::Slow | Fault::Full => (["follower", "leader"], store.hinder(fault, is_second)),
            Fault::Journal | Fault::Table => {
                (["stopped", "killed"], store.damage(fault, is_second))
            }
        };
        let case = format!("{fault:?}, {}", cases[usize::from(is_second)]).to_lowercase();
        result.and_then(|()| store.check_all()).context(case.clone())?;
        store.fleet.time(&case, real() - began);
    }
    store.fleet.count("writes that every member has", store.writer.count());
    Ok(())
}

/// Returns a row's value. It can't be compressed, so that it can be found in the store's files.
fn value(row: usize) -> String {
    let mut bytes = vec![0; if row <= LARGE_ROWS { 300_000 } else { 60 }];
    blake3::Hasher::new().update(&row.to_le_bytes()).finalize_xof().fill(&mut bytes);
    BASE64.encode(&bytes)
}

fn put(api: Api, row: usize) -> Result<()> {
    let timeout = Duration::from_secs(if row <= LARGE_ROWS { 30 } else { 1 });
    let [key, value] = [row.to_string(), value(row)].map(|text| BASE64.encode(text.as_bytes()));
    let put = json!({ "key": key, "value": value });
    api.listener().with_timeout(timeout).post("/v3/kv/put", &put).map(drop)
}

/// Returns the leader as a node sees it, and whether all three members are voters that are up.
fn view(fleet: &Fleet, node: usize) -> Result<(usize, bool)> {
    let status = fleet[node].api.get("/v1/stores/default")?;
    let members = list(&status["members"])?;
    let leader = members.iter().find(|member| member["is_leader"] == true).context("no leader")?;
    let leader = fleet.machines.iter().position(|machine| leader["peer"] == machine.peer);
    let all_vote = members.iter().all(|one| one["is_voter"] == true && one["is_up"] == true);
    Ok((leader.context("the leader is unknown")?, members.len() == 3 && all_vote))
}

/// Returns the leader, once the store has settled.
fn leader_at(fleet: &Fleet, node: usize) -> Result<usize> {
    let (leader, is_settled) = view(fleet, node)?;
    ensure!(is_settled, "node{node} doesn't see three voters that are up");
    Ok(leader)
}

impl Store<'_> {
    /// Reads all rows at a node. The outer error is a refusal, and the inner one a wrong answer.
    fn read(&self, node: usize, seconds: u64) -> Result<Result<()>> {
        let mut missing = BTreeSet::from_iter(1..=self.writer.count());
        let api = self.fleet[node].api.listener().with_timeout(Duration::from_secs(seconds));
        let answer = api.post("/v3/kv/range", &json!({ "key": "AA==", "range_end": "AA==" }))?;
        let decode =
            |field| anyhow::Ok(String::from_utf8(BASE64.decode(text(field)?.as_bytes())?)?);
        let mut check = || {
            for entry in list(&answer["kvs"])? {
                let row = decode(&entry["key"])?.parse()?;
                let is_sent =
                    row <= self.writer.count() + 1 && decode(&entry["value"])? == value(row);
                ensure!(is_sent, "node{node} has a row {row} that nobody wrote");
                missing.remove(&row);
            }
            ensure!(missing.is_empty(), "node{node} lacks the acknowledged rows {missing:?}");
            Ok(())
        };
        Ok(check())
    }

    fn check_all(&mut self) -> Result<()> {
        self.writer.advance(WRITES)?;
        for node in 0..3 {
            until(|| self.read(node, 30))??;
            until(|| leader_at(self.fleet, node))?;
        }
        self.fleet.check()
    }

    /// Makes a member's disk slow or full. The others must go on, and one of them must lead.
    fn hinder(&self, fault: Fault, hits_leader: bool) -> Result<()> {
        let victim = (until(|| leader_at(self.fleet, 0))? + usize::from(!hits_leader)) % 3;
        let machine = &self.fleet[victim];
        let endure = |seconds| {
            until(|| {
                let (leader, _) = view(self.fleet, (victim + 1) % 3)?;
                ensure!(leader != victim, "node{victim} still leads");
                Ok(())
            })?;
            self.writer.advance(WRITES)?;
            self.read(victim, seconds).unwrap_or(Ok(()))
        };
        if fault == Fault::Slow {
            let delay = "-e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=3000000";
            let strace = machine.trace(delay)?;
            until(|| contains(&machine.read("strace"), "DELAYED"))?;
            endure(30)?;
            strace.signal("TERM")?;
            strace.wait()?;
            return Ok(());
        }
        until(|| self.sandbox.fill_disk(&machine.name))?;
        until(|| contains(&machine.must("status")?.output, FULL))?;
        endure(5)?;
        self.sandbox.free_disk(&machine.name)
    }

    /// Corrupts the leader, and restarts it next to a member that missed the last writes. If these
    /// two formed a majority, writes that only the third has would be lost.
    fn damage(&mut self, fault: Fault, is_killed: bool) -> Result<()> {
        if fault == Fault::Journal && !is_killed {
            // A stop moves the rows of a long journal into tables. The first stop leaves filler of
            // the same length, and only after the second is the journal short enough to be kept.
            for node in [0, 1, 2, 0, 1, 2] {
                self.fleet.stop(node, "INT")?;
                self.fleet.start(&[node])?;
            }
        }
        let victim = until(|| leader_at(self.fleet, 0))?;
        let [behind, intact] = [1, 2].map(|step| (victim + step) % 3);
        self.fleet.stop(behind, "INT")?;
        self.writer.advance(WRITES)?;
        let (row, files) = match fault {
            Fault::Journal => (self.writer.count() - 4, "engine/*.jnl logs/raft-journal.log"),
            _ => (1, "engine/keyspaces/*/tables/*"),
        };
        for node in [intact, victim] {
            if is_killed { self.fleet.kill(&[node])? } else { self.fleet.stop(node, "INT")? }
        }
        flip_copies(row, &format!("{}/store", self.fleet[victim].data()), files)?;
        self.fleet.start(&[behind])?;
        let earlier_log = self.fleet[victim].read("log").len();
        self.fleet[victim].spawn()?;
        let mut said = String::new();
        if self.fleet[victim].comes_up()? {
            self.read(behind, 10).unwrap_or(Ok(()))?;
            let Err(refusal) = self.read(victim, 30) else { bail!("the damage went unnoticed") };
            said += &refusal.to_string();
            for line in ["kv status", "status"] {
                said += &self.fleet[victim].command(line, PATIENCE)?.text();
            }
        }
        contains(&(said + &self.fleet[victim].read("log")[earlier_log..]), "aether repair")?;
        self.fleet.start(&[intact])?;
        self.writer.advance(WRITES)?;
        self.repair(victim, intact, fault)
    }

    fn repair(&mut self, victim: usize, intact: usize, fault: Fault) -> Result<()> {
        self.fleet[victim].end("INT")?;
        let advice = self.fleet[victim].must("repair")?.text();
        fs::remove_dir_all(format!("{}/store.damaged", self.fleet[victim].data()))?;
        self.fleet.start(&[victim])?;
        // A copy that was mended, or only cut short, catches up by itself.
        if fault == Fault::Journal && !advice.contains("dropped") {
            contains(&advice, "mended damage").or(contains(&advice, "aether kv recover"))?;
            return until(|| self.fleet[victim].must("health")).map(drop);
        }
        contains(&advice, "aether kv join")?;
        let ticket = self.fleet[intact].must("kv ticket")?.output;
        self.fleet[victim].must(&format!("kv join {ticket} --timeout 120s")).map(drop)
    }
}

/// Flips a bit in each copy of a row's value, in the files of a folder that match shell patterns.
fn flip_copies(row: usize, folder: &str, files: &str) -> Result<()> {
    let grep = format!("cd {folder} && LC_ALL=C grep -HaboF -e {} {files}", &value(row)[20..44]);
    let copies = tool("sh", &["-c", &grep]).with_context(|| format!("no row {row} in {files}"))?;
    for copy in copies.lines() {
        let fields: Vec<_> = copy.split(':').collect();
        flip(format!("{folder}/{}", fields[0]).as_ref(), fields[1].parse()?, 0)?;
    }
    Ok(())
}
