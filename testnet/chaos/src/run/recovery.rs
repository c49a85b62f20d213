//! The way back to service, by the commands that the program prints.
//!
//! From the guides, the operator knows only that a node without a copy joins with a ticket, that
//! all others do so after a recovery, and that a last node needs no seeds. It accepts a loss only
//! after disks or nodes were lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use super::Run;
use crate::{
    clock::now,
    http::list,
    proto::{
        advice::{self, Advice, Remedy},
        laws::Rule,
    },
};

/// How often the operator asks `doctor` while it waits.
const CONSULTATION: Duration = Duration::from_secs(2);
/// How long advice must stand before the operator follows it, and again after each attempt.
const HESITATION: Duration = Duration::from_secs(4);

/// The advice that stands: since when, and how often it was followed.
type Standing = BTreeMap<Advice, (Duration, u32)>;

impl Run {
    /// Follows advice until every member serves, and checks that each has all writes, and that
    /// the history is still there.
    pub(super) fn settle(&mut self) -> Result<()> {
        let mut since = now();
        let mut consulted = since;
        let mut standing = Standing::new();
        let settled = self.until(|run| {
            if now() >= consulted + CONSULTATION {
                if run.consult(&mut standing)? {
                    since = now();
                }
                consulted = now();
            }
            run.check_service(since)?;
            // A node may find damage only when it reads old blocks, and have advice then.
            run.hear_histories()
        });
        settled.context(Rule::STUCK)?;
        self.clients.note("all members serve".to_owned());
        self.damaged.clear();
        self.clients.record().judge.resume(now());
        let due = self.clients.record().judge.due();
        self.members.clone().into_iter().try_for_each(|node| self.audit(node, &due))?;
        self.expect_history_kept();
        Ok(())
    }

    fn check_service(&self, since: Duration) -> Result<()> {
        let served = self.clients.record().served.clone();
        let idle = self.members.iter().filter(|node| served.get(node) <= Some(&since));
        let idle: Vec<_> = idle.collect();
        ensure!(idle.is_empty(), "the nodes {idle:?} don't serve");
        for node in &self.members {
            let report = self.report(*node)?;
            let is_member =
                |member| self.node_of(member).is_some_and(|n| self.members.contains(&n));
            // A node that was given up may keep others from their final roles.
            if !list(&report["members"])?.iter().all(is_member) {
                break;
            }
            ensure!(report["has_joined"] == true, "node {node} says {}", report["summary"]);
        }
        Ok(())
    }

    /// Checks that a node shows these writes.
    pub(super) fn audit(&mut self, node: usize, due: &BTreeSet<u64>) -> Result<()> {
        let mut rule = Rule::STUCK;
        let audit = self.until(|run| {
            let began = now();
            let api = run.machines[node].api;
            let mut view = run.workload.read(api, due)?;
            if run.plan.is_drill() {
                view.writes = run.workload.confirm(api, view.writes)?;
            }
            rule = Rule::LOST;
            run.clients.record().judge.on_view(now(), node, began, &view);
            let lost = due - &view.writes;
            let detail = format!("node {node} lacks the writes {lost:?}");
            if view.is_linearizable && !lost.is_empty() {
                run.convict(rule, detail.clone());
            }
            ensure!(lost.is_empty(), detail);
            Ok(())
        });
        if self.is_sharded() {
            // Any two nodes can be lost now, and the others have these writes.
            self.clients.record().judge.set_held(node, due.clone());
        }
        audit.context(rule)
    }

    /// Asks every member, and follows one piece of advice. Returns whether that changed anything.
    fn consult(&mut self, standing: &mut Standing) -> Result<bool> {
        let mut heard = Standing::new();
        for node in self.members.clone() {
            if !self.machines[node].is_running() {
                if !self.damaged.contains(&node) {
                    let words = self.machines[node].last_words();
                    self.convict(Rule::FAILED, format!("node {node} has ended: {words}"));
                }
                self.bring_up(node)?;
            } else if !self.clients.attached().contains(&node) {
                self.rejoin_if_empty(node)?;
            } else if self.members.len() == 1 && self.waits_for_seeds(node) {
                // Its new settings have no seeds.
                self.stop(node)?;
                self.start(node)?;
            }
            for problem in self.problems(node).unwrap_or_default() {
                for advice in advice::read(&problem, node, &self.peers()) {
                    if !standing.contains_key(&advice) && !heard.contains_key(&advice) {
                        self.clients.note(format!("doctor {node}: {problem}"));
                    }
                    let since = standing.get(&advice).copied().unwrap_or((now(), 0));
                    heard.insert(advice, since);
                }
            }
        }
        *standing = heard;
        let is_down = self.clients.record().worked + HESITATION < now();
        let may_lose = is_down && !self.damaged.is_empty();
        let ripe = standing.iter_mut().filter(|(advice, (since, _))| {
            *since + HESITATION <= now()
                && self.members.contains(&advice.node)
                && (may_lose || !advice.remedy.may_lose())
        });
        let best = ripe.min_by_key(|(advice, (_, attempts))| {
            (*attempts, advice.remedy, self.damaged.contains(&advice.node))
        });
        let Some((advice, (since, attempts))) = best else { return Ok(false) };
        *attempts += 1;
        let result = self.follow(advice, *attempts > 2);
        *since = now();
        if advice.remedy.may_lose() && matches!(result, Ok(true)) {
            standing.clear();
        }
        result
    }

    /// Whether a node isn't ready because none of the seeds in its settings answers.
    fn waits_for_seeds(&self, node: usize) -> bool {
        let ready = self.machines[node].api.get("/health/ready");
        ready.is_err_and(|reasons| reasons.to_string().contains("seeds"))
    }

    fn follow(&mut self, advice: &Advice, may_force: bool) -> Result<bool> {
        let Advice { remedy, node, ref line } = *advice;
        match remedy {
            Remedy::Join => self.rejoin(node, line),
            Remedy::Resync | Remedy::Forget => {
                self.clients.detach(node);
                self.discard_copy(node);
                let reply = self.attempt(node, line)?;
                if remedy == Remedy::Forget {
                    return self.rejoin(node, &self.line("join", "TICKET"));
                }
                self.serve(node);
                Ok(reply.is_ok())
            }
            Remedy::Restart | Remedy::Repair => {
                self.stop(node)?;
                if remedy == Remedy::Repair {
                    self.attempt(node, line)?;
                }
                self.bring_up(node).map(|()| true)
            }
            Remedy::Recover | Remedy::Admit => {
                // No client may see the new history before the judge knows of the loss.
                self.is_closed = true;
                self.members.iter().for_each(|member| self.clients.detach(*member));
                let founder = self.force(advice, may_force);
                self.is_closed = false;
                self.members.iter().for_each(|member| self.serve(*member));
                let Some(founder) = founder? else { return Ok(false) };
                if remedy == Remedy::Recover {
                    for other in self.members.clone().into_iter().filter(|other| *other != founder)
                    {
                        self.rejoin(other, &self.line("join", "TICKET"))?;
                    }
                }
                Ok(true)
            }
        }
    }

    /// Runs a command that may lose writes, and returns the node at which it took effect.
    fn force(&mut self, advice: &Advice, may_force: bool) -> Result<Option<usize>> {
        let Advice { remedy, mut node, ref line } = *advice;
        let mut is_repeated = false;
        if !self.is_simplex() {
            if self.attempt(node, &self.line("backup", "backup"))?.is_ok() {
                self.must(node, &self.line("verify", "backup"))?;
            }
            is_repeated = self.fumble(node, line, true)?;
        }
        let mut reply = self.attempt(node, line)?;
        for _ in 0..self.members.len() {
            let named = advice::better_copy(&reply.errors, &self.peers());
            let Some(named) = named.filter(|_| !reply.is_ok()) else { break };
            node = named;
            reply = self.attempt(node, line)?;
        }
        if !reply.is_ok() && may_force && reply.errors.contains("--force") {
            reply = self.attempt(node, &format!("{line} --force"))?;
        }
        if !(reply.is_ok() || is_repeated && reply.errors.contains("nothing to recover")) {
            return Ok(None);
        }
        self.clients.record().judge.accept_loss();
        if remedy == Remedy::Recover {
            self.count("recoveries");
            self.ticket = match self.is_simplex() {
                true => reply.output,
                false => self.must(node, &self.line("ticket", ""))?,
            };
            // Only this node's tickets are of the new history yet.
            self.damaged.extend(0..self.machines.len());
        }
        Ok(Some(node))
    }

    /// Starts a node whose disk may be damaged, and does what it asks for.
    pub(super) fn bring_up(&mut self, node: usize) -> Result<()> {
        self.clients.detach(node);
        self.configure(&self.machines[node], node, false)?;
        if !self.launch(node)? {
            let advice = advice::read(&self.machines[node].last_words(), node, &self.peers());
            if let Some(advice) = advice.iter().find(|advice| advice.remedy == Remedy::Repair) {
                let reply = self.attempt(node, &advice.line)?;
                self.clients.note(reply.output.replace('\n', "; "));
            }
            self.start(node).context(Rule::STUCK)?;
        }
        self.rejoin_if_empty(node)
    }

    fn rejoin_if_empty(&mut self, node: usize) -> Result<()> {
        if self.plan.setting.is_cluster() || self.has_copy(node) {
            self.serve(node);
            return Ok(());
        }
        self.rejoin(node, &self.line("join", "TICKET")).map(drop)
    }

    /// Begins to join, with the ticket that was put aside or with a sound member's.
    fn rejoin(&mut self, node: usize, line: &str) -> Result<bool> {
        let mut attached = self.clients.attached().into_iter();
        let sound = attached.find(|other| *other != node && !self.damaged.contains(other));
        let sound = sound.filter(|_| self.ticket.is_empty() || self.dice.one_in(2));
        let fresh = sound.map(|other| self.attempt(other, &self.line("ticket", ""))).transpose()?;
        let ticket = fresh.as_ref().filter(|reply| reply.is_ok()).map(|reply| &reply.output);
        let wait = if self.is_simplex() { "" } else { " --timeout 2s" };
        let line = line.replace("TICKET", ticket.unwrap_or(&self.ticket)) + wait;
        self.clients.detach(node);
        let mut reply = self.attempt(node, &line)?;
        if self.is_simplex() && !reply.is_ok() && reply.errors.contains("--force") {
            self.discard_copy(node);
            reply = self.attempt(node, &format!("{line} --force"))?;
        }
        self.serve(node);
        Ok(reply.is_ok())
    }

    /// Goes on without some nodes, which then return after all.
    pub(super) fn bring_back_late(&mut self, nodes: &[usize]) -> Result<()> {
        let recoveries = self.counted("recoveries");
        self.settle()?;
        self.damaged.extend(nodes);
        let has_recovered = self.counted("recoveries") != recoveries;
        // After a recovery, clients are kept away from old members until these have joined.
        self.members.extend(nodes.iter().filter(|_| !has_recovered));
        nodes.iter().try_for_each(|node| self.bring_up(*node))?;
        for node in nodes.iter().copied().filter(|_| has_recovered) {
            if !self.is_simplex() {
                self.wait_until_superseded(node)?;
            }
            self.until(|run| {
                let line = run.line("join", "TICKET");
                ensure!(run.rejoin(node, &line)? || run.is_sharded(), "node {node} can't join");
                Ok(())
            })?;
            self.members.insert(node);
            self.serve(node);
        }
        Ok(())
    }

    /// Waits until an old member has stopped its copy, or has none of the old history.
    fn wait_until_superseded(&mut self, node: usize) -> Result<()> {
        self.until(|run| {
            let report = run.report(node)?;
            let is_current = |member: &serde_json::Value| {
                run.node_of(member).is_some_and(|other| run.members.contains(&other))
                    && ["current", "behind"].iter().any(|state| member["state"] == *state)
            };
            let is_aside = ["stopped", "joining"].iter().any(|state| report["state"] == *state);
            ensure!(
                report.is_null() || is_aside || list(&report["members"])?.iter().any(is_current),
                "node {node} keeps running its old copy: {}",
                report["summary"]
            );
            Ok(())
        })
    }
}
