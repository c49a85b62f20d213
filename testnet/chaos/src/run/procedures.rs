//! The procedures of the guides: founding, and changing members.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use anyhow::{Result, ensure};

use super::Run;
use crate::{
    clock,
    proto::{laws::NOTICE, plan::Founding},
    workloads::NAME,
};

/// A version of the rules that no release has.
const UNKNOWN_RULES: u8 = 99;

impl Run {
    pub(super) fn found(&mut self) -> Result<()> {
        let setting = self.plan.setting;
        let all = Vec::from_iter(0..setting.nodes);
        self.machines = all.iter().map(|node| self.new_machine(*node)).collect::<Result<_>>()?;
        self.members.extend(&all);
        if let Some(node) = setting.released
            && let Some(old) = self.programs.old_or_omit()
        {
            self.machines[node].program.clone_from(old);
            self.clients.record().judge.excused = Some(node);
        }
        for node in self.dice.some(all.len(), &all) {
            let is_mistyped = setting.founding == Founding::MistypedSettings(node);
            self.configure(&self.machines[node], node, is_mistyped)?;
            ensure!(self.launch(node)?, "node {node} doesn't start");
            self.serve(node);
        }
        match setting.founding {
            Founding::Ticket => self.found_by_ticket(setting.voters)?,
            Founding::Elections | Founding::Stakes => self.found_by_ticket(1)?,
            Founding::Settings => {}
            Founding::MistypedSettings(node) => {
                if self.works_within(NOTICE / 5) {
                    self.settle()?;
                }
                self.expect_named("the founders' settings differ");
                self.stop(node)?;
                self.start(node)?;
            }
        }
        if self.ticket.is_empty() {
            self.settle()?;
            self.ticket = self.must(0, &self.line("ticket", ""))?;
            self.age()?;
        }
        Ok(())
    }

    fn found_by_ticket(&mut self, voters: usize) -> Result<()> {
        self.ticket = self.must(0, &self.workload.create(&self.plan.setting, voters))?;
        if self.is_simplex() {
            // A group that waits for its founders doesn't keep their nodes from being ready.
            self.clients.record().judge.suspend();
        } else {
            self.take_first_copy()?;
        }
        self.serve(0);
        (1..voters).try_for_each(|node| self.join(node, ""))?;
        if self.is_simplex() {
            self.must(0, &format!("group status {NAME} --wait 30s"))?;
            self.clients.record().judge.resume(clock::now());
            // The first ticket doesn't list the validators.
            self.ticket = self.must(0, &self.line("ticket", ""))?;
            self.take_first_copy()?;
        }
        let setting = self.plan.setting;
        // A second validator's election comes before the snapshot, and all others after it.
        let early = if setting.is_aged { voters.max(setting.voters.min(2)) } else { setting.nodes };
        self.grow(voters..early)?;
        self.age()?;
        self.grow(early..setting.nodes)
    }

    /// Has nodes join that aren't founders, and elects those that are to vote.
    fn grow(&mut self, nodes: Range<usize>) -> Result<()> {
        nodes.clone().try_for_each(|node| self.join(node, ""))?;
        let mut voters = nodes.start..nodes.end.min(self.plan.setting.voters);
        voters.try_for_each(|node| self.elect(Some(node), None))
    }

    pub(super) fn join(&mut self, node: usize, flags: &str) -> Result<()> {
        self.must_roughly(node, &self.line("join", &format!("{} {flags}", self.ticket)))?;
        self.members.insert(node);
        self.serve(node);
        Ok(())
    }

    /// Makes a node a validator, or ends another's time as one, or both.
    pub(super) fn elect(&mut self, new: Option<usize>, old: Option<usize>) -> Result<()> {
        if self.plan.setting.founding == Founding::Stakes {
            return self.move_stakes(new, old);
        }
        let line = match [new, old].map(|node| Some(&self.machines[node?].peer)) {
            [Some(new), Some(old)] => format!("group elect {NAME} {new} --replace {old}"),
            [Some(new), None] => format!("group elect {NAME} {new}"),
            [None, Some(old)] => format!("group expel {NAME} {old}"),
            [None, None] => return Ok(()),
        };
        self.vote(&line, new, old)
    }

    /// Has the validators run a command until every member knows of the change.
    pub(super) fn vote(
        &mut self,
        line: &str,
        new: Option<usize>,
        old: Option<usize>,
    ) -> Result<()> {
        self.count("elections");
        self.until(|run| {
            let attached = run.clients.attached();
            let mut said = String::new();
            for voter in run.voters()?.into_iter().filter(|voter| attached.contains(voter)) {
                if !run.knows(voter, new, old) {
                    said = run.attempt(voter, line)?.errors;
                }
            }
            let is_known =
                clock::wait(NOTICE / 10, || attached.iter().all(|node| run.knows(*node, new, old)));
            ensure!(is_known, "`aether {line}` doesn't take effect at every member: {said}");
            Ok(())
        })
    }

    /// Whether a node knows that one node has become a validator, and that another is none.
    pub(super) fn knows(&self, node: usize, new: Option<usize>, old: Option<usize>) -> bool {
        self.voters_at(node).is_ok_and(|voters| {
            new.is_none_or(|new| voters.contains(&new))
                && old.is_none_or(|old| !voters.contains(&old))
        })
    }

    pub(super) fn restart(&mut self, node: usize) -> Result<()> {
        if !self.drain(node)? {
            self.stop(node)?;
        }
        self.machines[node].program.clone_from(&self.programs.current);
        self.clients.record().judge.excused.take_if(|excused| *excused == node);
        self.start(node)
    }

    pub(super) fn give_new_disk(&mut self, node: usize) -> Result<()> {
        if !self.drain(node)? {
            return Ok(());
        }
        self.count("new disks");
        self.machines[node].wipe()?;
        // The node might be stopped, so this gives the operator no reason to accept a loss.
        self.clients.record().judge.set_held(node, [].into());
        self.start(node)?;
        if self.plan.setting.is_cluster() { Ok(()) } else { self.join(node, "") }
    }

    /// Brings in a new machine, which doesn't become a validator by that.
    fn bring_in(&mut self, node: usize, flags: &str) -> Result<()> {
        self.machines.push(self.new_machine(node)?);
        self.members.insert(node);
        self.start(node)?;
        if self.plan.setting.is_cluster() { self.settle() } else { self.join(node, flags) }
    }

    pub(super) fn add(&mut self, node: usize) -> Result<()> {
        self.bring_in(node, "")?;
        self.elect(self.is_simplex().then_some(node), None)
    }

    /// Removes a member, dead or alive.
    pub(super) fn remove(&mut self, node: usize) -> Result<()> {
        self.count("nodes removed and drained");
        if self.dice.one_in(2) {
            self.drain(node)?;
        }
        if self.is_simplex() {
            let voters = self.voters()?;
            let heir = self.members.iter().copied().find(|other| *other != node);
            if voters.contains(&node) {
                self.elect(heir.filter(|_| voters.len() == 1), Some(node))?;
            }
        } else {
            self.dismiss(node)?;
            self.expect_no_copy(node)?;
        }
        self.retire(node)
    }

    /// Checks that a removed node deletes its copy, even if it was down at the time.
    pub(super) fn expect_no_copy(&mut self, node: usize) -> Result<()> {
        if !self.machines[node].is_running() {
            self.start(node)?;
        }
        self.until(|run| {
            ensure!(!run.has_copy(node), "node {node} was removed, but keeps its copy");
            Ok(())
        })
    }

    pub(super) fn replace(&mut self, old: usize, new: usize) -> Result<()> {
        self.count("nodes replaced");
        if self.drain(old)? {
            self.members.remove(&old);
        }
        if self.is_simplex() {
            let is_validator = self.voters()?.contains(&old);
            self.bring_in(new, "")?;
            self.elect(is_validator.then_some(new), is_validator.then_some(old))?;
        } else if self.is_sharded() || self.plan.setting.is_cluster() {
            self.bring_in(new, "")?;
            self.dismiss(old)?;
        } else {
            self.clients.detach(old);
            self.bring_in(new, &format!("--replace {}", self.machines[old].peer))?;
        }
        self.retire(old)
    }

    /// Takes a node out of a store, a map or the broker.
    pub(super) fn dismiss(&mut self, node: usize) -> Result<()> {
        self.members.remove(&node);
        self.clients.detach(node);
        let other = self.any_member()?;
        self.must_roughly(other, &self.line("remove", &self.machines[node].peer))
    }

    /// Switches a former member off for good.
    fn retire(&mut self, node: usize) -> Result<()> {
        self.members.remove(&node);
        if self.is_simplex() && self.machines[node].is_running() {
            self.leave(node)?;
        }
        self.stop(node)?;
        self.clients.record().judge.set_held(node, [].into());
        Ok(())
    }

    /// Has a node leave a ledger or chain. It may refuse until another node has its history.
    fn leave(&mut self, node: usize) -> Result<()> {
        self.clients.detach(node);
        let has_heir = !self.archives().is_empty();
        if !has_heir {
            self.discard_copy(node);
        }
        let line = self.line("leave", if has_heir { "" } else { "--force" });
        self.until(|run| {
            let reply = run.attempt(node, &line)?;
            ensure!(
                reply.is_ok() || !run.has_copy(node),
                "node {node} can't leave: {}",
                reply.errors
            );
            Ok(())
        })
    }

    /// Starts over from a backup of a store, a map or the broker, on nodes that have their data.
    pub(super) fn rewind(&mut self, founder: usize) -> Result<()> {
        self.count("restores");
        let saved = self.clients.record().judge.due();
        let saver = self.any_member()?;
        self.back_up(saver)?;
        {
            let judge = &mut self.clients.record().judge;
            self.members.iter().for_each(|node| judge.set_held(*node, saved.clone()));
            judge.accept_loss();
        }
        self.must_roughly(founder, &self.line("restore", "backup --replace"))?;
        self.gather_at(founder)
    }

    pub(super) fn back_up(&mut self, node: usize) -> Result<()> {
        self.must_roughly(node, &self.line("backup", "backup"))?;
        self.must(node, &self.line("verify", "backup")).map(drop)
    }

    /// Has the other members join the node that has just restored or recovered.
    pub(super) fn gather_at(&mut self, founder: usize) -> Result<()> {
        if self.plan.is_drill() {
            // What any member acknowledges from the next tick on must stay.
            self.clients.record().judge.resume(clock::now() + Duration::from_millis(1));
        }
        self.serve(founder);
        self.ticket = self.must(founder, &self.line("ticket", ""))?;
        let others = &self.members - &BTreeSet::from([founder]);
        others.into_iter().try_for_each(|node| self.join(node, ""))
    }

    /// It may be refused or never take effect, but service must go on.
    pub(super) fn schedule_unknown_rules(&self) {
        let Some(node) = self.members.first() else { return };
        let result = self.workload.schedule_rules(self.machines[*node].api, UNKNOWN_RULES);
        self.clients.note(format!("scheduled: {:?}", result.map_err(|error| error.to_string())));
        let enough = self.clients.record().acknowledged + 20;
        clock::wait(NOTICE, || self.clients.record().acknowledged >= enough);
    }
}
