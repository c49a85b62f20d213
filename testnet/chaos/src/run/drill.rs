//! The drill: a hasty operator, who trusts the guide of stores, sharded maps and the broker.
//!
//! Each exercise begins as soon as the last command has returned, and a node is killed as soon as
//! any member's status allows it. No command may time out or need force, and `doctor` isn't asked.
//! Nodes have no seeds, and other ports at each start.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::Run;
use crate::{
    http::{list, text},
    proto::{advice, plan::Exercise},
};

/// So many nodes run, of which all or all but one are members.
const NODES: usize = 4;

impl Run {
    pub(super) fn drill(&mut self) -> Result<()> {
        self.found()?;
        for node in self.machines.len()..NODES {
            self.machines.push(self.new_machine(node)?);
            self.start(node)?;
        }
        for exercise in self.plan.exercises.clone() {
            self.clients.note(format!("== {exercise:?}"));
            let outsider = (0..NODES).find(|node| !self.members.contains(node));
            match (exercise, outsider) {
                (Exercise::NewDisk, _) => self.renew_any_disk()?,
                (Exercise::Replace, _) => self.replace_any()?,
                (Exercise::Resize, Some(outsider)) => self.join(outsider, "")?,
                (Exercise::Resize, None) => self.remove_any()?,
                (Exercise::Rewind, _) => self.any_member().and_then(|node| self.rewind(node))?,
                (Exercise::LoseTwo, _) => self.lose_two()?,
            }
            for machine in &mut self.machines {
                ensure!(machine.is_running(), "{} ends: {}", machine.name, machine.last_words());
            }
        }
        self.kill_any()?;
        let survivor = self.any_member()?;
        let due = self.clients.record().judge.due();
        self.audit(survivor, &due)
    }

    /// Connects a node to all others that run.
    pub(super) fn introduce(&mut self, node: usize) -> Result<()> {
        let api = self.machines[node].api;
        for (other, machine) in self.machines.iter_mut().enumerate() {
            if other != node && machine.is_running() {
                let status = machine.api.get("/v1/status")?;
                api.post("/v1/peers/dial", &json!({ "address": status["addresses"][0] }))?;
            }
        }
        Ok(())
    }

    /// Kills a member as soon as some status allows it, and checks that the others go on.
    fn kill_any(&mut self) -> Result<usize> {
        let asked = self.any_member()?;
        let node = self.until(|run| {
            let report = run.report(asked)?;
            let allowed = list(&report["members"])?.iter().filter(|one| one["may_stop"] == true);
            let mut allowed: Vec<_> = allowed.filter_map(|member| run.node_of(member)).collect();
            allowed.retain(|node| run.members.contains(node));
            ensure!(!allowed.is_empty(), "node {asked} lets no member stop: {report}");
            Ok(run.dice.pick(&allowed))
        })?;
        self.kill(node);
        self.members.remove(&node);
        self.expect_unmissed(node);
        Ok(node)
    }

    /// Deletes a part of a stopped node's data folder.
    fn erase(&mut self, node: usize, part: &str) -> Result<()> {
        let folder = format!("{}/{part}", self.machines[node].data());
        self.clients.note(format!("delete {folder}"));
        self.write_off(node);
        Ok(fs::remove_dir_all(folder)?)
    }

    fn renew_any_disk(&mut self) -> Result<()> {
        self.count("new disks");
        let node = self.kill_any()?;
        self.erase(node, "store")?;
        self.start(node)?;
        self.join(node, "")
    }

    fn replace_any(&mut self) -> Result<()> {
        self.count("nodes replaced");
        let node = self.kill_any()?;
        let old = self.machines[node].peer.clone();
        self.erase(node, "")?;
        self.start(node)?;
        if !self.is_sharded() {
            return self.join(node, &format!("--replace {old}"));
        }
        self.join(node, "")?;
        self.must_roughly(node, &self.line("remove", &old))
    }

    fn remove_any(&mut self) -> Result<()> {
        self.count("nodes removed and drained");
        let node = if self.dice.one_in(2) { self.kill_any()? } else { self.any_member()? };
        self.dismiss(node)?;
        self.write_off(node);
        self.expect_no_copy(node)
    }

    /// Kills two members at once, recovers if need be, and brings them back, empty or not.
    fn lose_two(&mut self) -> Result<()> {
        let lost = self.dice.some(2, &Vec::from_iter(self.members.clone()));
        self.members.retain(|node| !lost.contains(node));
        // These reads bring the survivors' copies up to date, so no earlier write may be lost.
        let due = self.clients.record().judge.due();
        self.members.clone().into_iter().try_for_each(|node| self.audit(node, &due))?;
        for node in &lost {
            self.kill(*node);
            self.write_off(*node);
        }
        let is_superseded = self.recover_if_advised()?;
        let is_wiped = self.dice.one_in(2);
        if is_wiped {
            lost.iter().try_for_each(|node| self.erase(*node, "store"))?;
        }
        lost.iter().try_for_each(|node| self.start(*node))?;
        for node in lost {
            if is_superseded && !is_wiped {
                self.until(|run| {
                    let report = run.report(node)?;
                    let has_stopped = says(&report["summary"], "superseded");
                    ensure!(has_stopped, "node {node} doesn't stop and keep its copy: {report}");
                    Ok(())
                })?;
            }
            self.join(node, "")?;
        }
        Ok(())
    }

    /// Recovers if a majority is lost. Returns whether that has ended the old ticket.
    fn recover_if_advised(&mut self) -> Result<bool> {
        let mut founder = *self.members.first().context("no member is left")?;
        let outage = self.until(|run| {
            let report = run.report(founder)?;
            let is_advised = says(&report["advice"], " recover");
            ensure!(is_advised || text(&report["state"])? != "unavailable", "no leader: {report}");
            Ok(is_advised.then_some(report))
        })?;
        let Some(outage) = outage else { return Ok(false) };
        self.count("recoveries");
        self.back_up(founder)?;
        self.clients.record().judge.accept_loss();
        let recover = self.line("recover", "");
        if let Err(error) = self.must_roughly(founder, &recover) {
            founder = advice::better_copy(&error.to_string(), &self.peers()).ok_or(error)?;
            self.must_roughly(founder, &recover)?;
        }
        self.gather_at(founder)?;
        Ok(!self.is_sharded() || says(&outage["summary"], "for the shard table"))
    }
}

fn says(field: &Value, words: &str) -> bool {
    field.as_str().is_some_and(|text| text.contains(words))
}
