//! The nodes that keep the service, and the faults that can strike them.

use std::{thread, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Fleet, Subject, load::Load};
use crate::{
    clock::{real, until},
    http::{self, list, number, status_of},
    machine::Machine,
    proto::dice::Dice,
};

const VOTERS: usize = 3;
/// The maximum clock offset, in seconds. The store keeps an idempotency key for an hour by the
/// leader's clock, so any two clocks must differ by less than an hour.
const MAX_SKEW: usize = 20 * 60;
/// The length of a fault, in client operations.
const DURING: usize = 100;
/// The duration of a fault that makes the service unavailable.
const DOWNTIME: Duration = Duration::from_secs(1);
/// How long clients queue requests at a suspended member before it is resumed.
const QUEUEING: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    Suspend,
    /// A running or dead voter is removed, and joins again. The learner, if any, takes its place.
    Replace,
    Cut(Partition),
}

/// How a victim is partitioned from the other nodes. Clients can always reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partition {
    /// The victim can't communicate with any node.
    Isolated,
    /// The victim can't communicate with one other voter. The remaining nodes reach both.
    Bridge,
    /// The victim's incoming packets are dropped.
    Deaf,
    /// The victim's outgoing packets are dropped.
    Mute,
}

pub(crate) struct Members<'a> {
    pub(super) fleet: &'a mut Fleet,
    pub(super) load: &'a Load,
    pub(super) all: Vec<usize>,
    pub(super) dice: Dice,
    pub(super) jumps: usize,
    pub(super) last_fault: String,
}

/// Returns a node's own entry in its list of members, once it has caught up.
fn own_entry(status: &Value) -> Option<&Value> {
    status["members"].as_array()?.iter().find(|member| member["is_self"] == true)
}

impl Members<'_> {
    pub(super) fn found(&mut self) -> Result<()> {
        let is_map = self.load.subject == Subject::Map;
        let (unit, count) = if is_map { ("shards", 1) } else { ("members", self.voters()) };
        let [create, _] = self.load.subject.paths();
        self.fleet[0].api.post(create, &json!({ "name": "default", unit: count }))?;
        self.all[1..].iter().try_for_each(|node| self.join(*node, 0))?;
        self.load.state().open.extend(&self.all);
        if is_map { self.settle_map(None, 1) } else { self.settle().map(drop) }
    }

    fn voters(&self) -> usize {
        self.all.len().min(VOTERS)
    }

    fn tolerates_a_fault(&self) -> bool {
        self.voters() >= 3
    }

    pub(super) fn path(&self, rest: &str) -> String {
        let [_, own] = self.load.subject.paths();
        format!("{own}{rest}")
    }

    /// Starts joining a node, with a ticket from the member `by`.
    pub(super) fn join(&self, node: usize, by: usize) -> Result<()> {
        let ticket = json!({ "ticket": self.fleet[by].api.get(&self.path("/ticket"))?["ticket"] });
        let [create, _] = self.load.subject.paths();
        self.fleet[node].api.post(&format!("{create}/join"), &ticket).map(drop)
    }

    /// Deletes a node's copy without telling the others.
    pub(super) fn forget(&self, node: usize) -> Result<()> {
        self.delete(node, if self.load.subject == Subject::Map { "" } else { "?force=true" })
    }

    fn delete(&self, node: usize, rest: &str) -> Result<()> {
        match self.fleet[node].api.send("DELETE", &self.path(rest), &[]) {
            Err(error) if status_of(&error) != Some(404) => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn status(&self, node: usize) -> Result<Value> {
        let status = self.fleet[node].api.get(&self.path(""))?;
        ensure!(status["error"].is_null(), "the copy on node{node} has stopped: {status}");
        Ok(status)
    }

    pub(super) fn term(&self, node: usize) -> Result<usize> {
        Ok(number(&self.status(node)?["term"])?.try_into()?)
    }

    /// Describes the latest fault and each member's view, one per line.
    pub(super) fn describe(&self) -> String {
        let view = |machine: &Machine| {
            let status = machine.api.with_timeout(http::TIMEOUT).get(&self.path(""));
            let status = status.unwrap_or_else(|error| error.to_string().into());
            format!("\n  {}: {status}", machine.name)
        };
        let views: String = self.fleet.machines.iter().map(view).collect();
        format!("the last fault: {}{views}", self.last_fault)
    }

    /// Waits until all nodes are members, enough of them are voters, and there is a leader. Sends
    /// clients to each member, and returns the leader and the other voters.
    pub(super) fn settle(&self) -> Result<(usize, Vec<usize>)> {
        until(|| {
            let mut leaders = Vec::new();
            let mut followers = Vec::new();
            for &node in &self.all {
                // A member that has stopped or gives no status isn't waited for.
                let status = match self.status(node) {
                    Ok(status) => status,
                    Err(error) => return Ok(Err(error)),
                };
                let own = own_entry(&status).with_context(|| format!("node{node} is no member"))?;
                self.load.state().open.insert(node);
                ensure!(list(&status["members"])?.len() == self.all.len(), "node{node}: {status}");
                if own["is_leader"] == true {
                    leaders.push(node);
                } else if own["is_voter"] == true {
                    followers.push(node);
                }
            }
            let is_settled = leaders.len() == 1 && followers.len() + 1 == self.voters();
            ensure!(is_settled, "{leaders:?} lead, and {followers:?} follow");
            Ok(Ok((leaders[0], followers)))
        })
        .context("the members haven't settled")?
    }

    pub(super) fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        self.load.state().open.retain(|node| !nodes.contains(node));
        self.fleet.kill(nodes)
    }

    /// Restarts killed members, and sends clients to them before they have caught up.
    pub(super) fn restart(&mut self, nodes: &[usize]) -> Result<()> {
        self.fleet.start(nodes)?;
        self.load.state().open.extend(nodes);
        Ok(())
    }

    /// Makes a member's clock jump, if clock jumps are enabled.
    pub(super) fn jump_clock(&mut self, node: usize) -> Result<()> {
        if self.fleet[node].faketime.is_some() {
            let seconds = i64::try_from(self.dice.below(2 * MAX_SKEW))? - i64::try_from(MAX_SKEW)?;
            self.fleet[node].set_clock(seconds)?;
            self.jumps += 1;
        }
        Ok(())
    }

    /// Lets a fault strike `victim` for at least a while, and heals it. `other` is a second voter.
    pub(super) fn strike(
        &mut self,
        fault: Fault,
        [victim, other]: [usize; 2],
        least: Duration,
    ) -> Result<()> {
        self.last_fault = format!("{fault:?} of node{victim}, with node{other}");
        match fault {
            Fault::Kill => {
                self.kill(&[victim])?;
                self.endure(least)?;
                self.restart(&[victim])
            }
            Fault::Suspend => {
                self.fleet[victim].signal("STOP")?;
                self.load.state().open.remove(&victim);
                self.endure(least)?;
                // The victim receives these requests while its state is stale.
                self.load.state().open.insert(victim);
                thread::sleep(QUEUEING);
                self.fleet[victim].signal("CONT")
            }
            Fault::Replace => self.replace(victim, other),
            Fault::Cut(partition) => self.cut(partition, [victim, other], least),
        }
    }

    /// Lets a fault last. If the service tolerates it, clients must be answered meanwhile.
    fn endure(&self, least: Duration) -> Result<()> {
        let end = real() + least;
        if self.tolerates_a_fault() {
            self.load.advance(DURING)?;
        } else {
            thread::sleep(DOWNTIME);
        }
        thread::sleep(end.saturating_sub(real()));
        Ok(())
    }

    fn replace(&mut self, victim: usize, by: usize) -> Result<()> {
        let is_killed = self.tolerates_a_fault() && self.dice.one_in(2);
        if is_killed {
            self.kill(&[victim])?;
        }
        until(|| self.delete(by, &format!("/members/{}", self.fleet[victim].peer)))?;
        self.load.advance(DURING)?;
        self.load.state().open.remove(&victim);
        if is_killed {
            self.fleet.start(&[victim])?;
        }
        self.forget(victim)?;
        self.join(victim, by)
    }

    fn cut(&self, how: Partition, [victim, other]: [usize; 2], least: Duration) -> Result<()> {
        let sandbox = self.fleet.sandbox.context("a partition needs namespaces")?;
        let has_one_leader = self.load.subject != Subject::Map;
        let before = if has_one_leader { self.status(victim)? } else { Value::Null };
        let all: Vec<_> = self.fleet.machines.iter().map(Machine::endpoint).collect();
        let mut rest = all.clone();
        let near = &[rest.remove(victim)][..];
        let far = if how == Partition::Bridge { &all[other..=other] } else { &rest };
        match how {
            Partition::Deaf => sandbox.cut_links(&all, &[(far, near)])?,
            Partition::Mute => sandbox.cut_links(&all, &[(near, far)])?,
            _ => sandbox.cut_links(&all, &[(near, far), (far, near)])?,
        }
        self.endure(least)?;
        let has_led = own_entry(&before).is_some_and(|own| own["is_leader"] == true);
        if has_led && how != Partition::Bridge && self.tolerates_a_fault() {
            let is_deposed = self.term(other)? > number(&before["term"])?.try_into()?;
            ensure!(is_deposed, "node{victim} stayed leader during a partition: {how:?}");
        }
        sandbox.reconnect()
    }
}
