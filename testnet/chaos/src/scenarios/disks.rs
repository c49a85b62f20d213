//! What nodes do on disks that are full, and on one that fails.

use std::{thread, time::Duration};

use anyhow::{Context as _, Result, ensure};

use super::fleet::Fleet;
use crate::{
    clock::{self, PATIENCE, until},
    http::{list, text},
    machine::{Machine, contains},
    sandbox::Sandbox,
};

pub(super) const FULL: &str = "disk is nearly full";
/// How soon a node must tell of a full disk.
const NOTICE: Duration = Duration::from_secs(20);
/// A sync must have failed before so many rows are written.
const MAX_ROWS: usize = 1000;

pub(super) fn run(fleet: &mut Fleet) -> Result<()> {
    let sandbox = fleet.use_own_disks()?;
    fill_all(fleet, sandbox).context("on full disks")?;
    let node = fleet.add(1, None)?[0];
    fail_a_sync(fleet, node).context("after a failed sync")?;

    // With less room than its reserve, a node still starts, reads and deletes.
    fleet.stop(node, "INT")?;
    sandbox.leave_free(&fleet[node].name, 48)?;
    fleet.start(&[node])?;
    contains(&health(&fleet[node], "ready")?, FULL)?;
    let value = fleet[node].must("map get guests all 0")?.output;
    ensure!(value == "1", "read {value} from a nearly full disk, but wrote 1");
    fleet[node].must("space delete guests --yes").map(drop)
}

fn health(machine: &Machine, probe: &str) -> Result<String> {
    machine.api.exchange("GET", &format!("/health/{probe}"), "", &[]).map(|(_, body)| body)
}

/// The disks of four validators are full at the same moment. Payments wait, the nodes say why, and
/// once there is room all goes on without a restart, each payment made once.
fn fill_all(fleet: &mut Fleet, sandbox: Sandbox) -> Result<()> {
    let all = fleet.add(4, None)?;
    fleet.start(&all)?;
    fleet[0].variables.push(("AETHER_PASSWORD", "full"));
    let machines = &fleet.machines;
    let first = &machines[0];
    first.must("ledger keys new")?;
    first.must("ledger keys new other")?;
    let ticket = first.must("ledger init coins --fund main=1000")?.output;
    for machine in &machines[1..] {
        machine.must(&format!("group join {ticket}"))?;
    }
    let keys = first.ask("ledger keys list")?;
    let payee = text(&list(&keys)?.last().context("no key is listed")?["address"])?;
    let pay = || first.must(&format!("ledger send coins {payee} 1"));
    let balance = |machine: &Machine| -> Result<usize> {
        Ok(machine.must(&format!("ledger balance coins {payee}"))?.output.parse()?)
    };
    until(pay)?;
    let mut paid = balance(first)?;

    machines.iter().try_for_each(|machine| until(|| sandbox.fill_disk(&machine.name)))?;
    thread::scope(|scope| {
        // This payment is asked for before there is room, and is either made or refused.
        scope.spawn(|| paid += usize::from(pay().is_ok()));
        for machine in machines {
            let tells = || health(machine, "ready").is_ok_and(|reasons| reasons.contains(FULL));
            ensure!(clock::wait(NOTICE, tells), "{} doesn't tell of its disk", machine.name);
        }
        contains(&health(first, "live")?, r#""ok":true"#)?;
        contains(&first.must("status")?.output, FULL)?;
        clock::pass(5);
        machines.iter().try_for_each(|machine| sandbox.free_disk(&machine.name))
    })?;
    for _ in 0..5 {
        until(pay)?;
        paid += 1;
    }
    for machine in machines {
        let has_all = clock::wait(PATIENCE, || balance(machine).is_ok_and(|coins| coins == paid));
        ensure!(has_all, "{} counts {:?} of {paid} payments", machine.name, balance(machine));
    }
    let logs: String = machines.iter().map(|machine| machine.read("log")).collect();
    for words in ["stopping the group", "signed conflicting votes", "provider misbehaved"] {
        ensure!(!logs.contains(words), "a node has logged {words:?}");
    }
    fleet.count("payments made, each once", paid);
    fleet.kill(&all)
}

/// The node says that only a restart helps, and has all that it acknowledged after that.
fn fail_a_sync(fleet: &mut Fleet, node: usize) -> Result<()> {
    fleet.start(&[node])?;
    let machine = &mut fleet[node];
    let _strace = machine.trace(&format!(
        "-P {}/store/engine/0.jnl -e trace=fdatasync -e inject=fdatasync:error=EIO:when=20+",
        machine.data()
    ))?;
    machine.must("space create guests")?;
    let is_refused = |row: &usize| machine.must(&format!("map put guests all {row} 1")).is_err();
    let written = (0..MAX_ROWS).find(is_refused).context("no sync has failed")?;
    contains(&health(machine, "live")?, r#""ok":false"#)?;
    contains(&machine.must("status")?.output, "reopen")?;
    machine.end("INT")?;
    fleet.start(&[node])?;
    let found = fleet[node].must("map scan guests all -o json")?.output.lines().count();
    ensure!(found >= written, "{written} rows were acknowledged, and {found} are there");
    fleet.count("rows that survived a failed sync", written);
    Ok(())
}
