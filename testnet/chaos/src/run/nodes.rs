//! Sets up, starts, stops and asks nodes.

use std::{collections::BTreeSet, fs};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::Run;
use crate::{clock::now, http::list, machine::Machine, workloads::NAME};

impl Run {
    pub(super) fn new_machine(&self, index: usize) -> Result<Machine> {
        let mut machine = Machine::new(index, &self.programs.current, self.sandbox)?;
        machine.faketime.clone_from(&self.faketime);
        machine.set_clock(0)?;
        if let Some((sandbox, kilobits)) = self.sandbox.zip(self.plan.setting.narrow)
            && let Err(error) = sandbox.narrow(machine.port, kilobits)
        {
            aether_checks::omit("chaos/narrow-links", format!("{error:#}"));
        }
        Ok(machine)
    }

    /// Writes the settings by which a machine is the node `node`.
    pub(super) fn configure(
        &self,
        machine: &Machine,
        node: usize,
        is_mistyped: bool,
    ) -> Result<()> {
        let others = self.members.iter().filter(|other| **other != node);
        let seeds: Vec<String> = others.map(|other| self.machines[*other].address()).collect();
        let seed = self.plan.seed;
        let mut settings = format!(
            "preset = 'local'\nmesh = 'chaos-{seed}'\napi.listen = '127.0.0.1:{}'\n\
             network.mdns = false\n",
            machine.api.port
        );
        if !self.plan.is_drill() {
            let address = machine.address();
            settings += &format!("network.listen = ['{address}']\nnetwork.seeds = {seeds:?}\n");
        }
        if let Some(key) = self.workload.listener() {
            settings += &format!("{key} = '127.0.0.1:{}'\n", machine.api.listener_port);
        }
        if self.plan.setting.pruning == Some(node) {
            settings += "groups.archive = false\n";
        }
        // A new cluster's node would shut out the last release, which doesn't know this setting.
        let has_released = self.plan.setting.released.is_some() && self.programs.old.is_some();
        if has_released
            && self.plan.setting.is_cluster()
            && machine.program == self.programs.current
        {
            settings += "access.open = true\n";
        }
        if self.plan.setting.is_cluster() {
            let founders: Vec<_> = (0..self.plan.setting.voters).map(|n| format!("n{n}")).collect();
            settings += &format!(
                "[cluster]\nsecret = '{}'\nmembers = {founders:?}\nnode = 'n{node}'\n{}\n",
                blake3::hash(&seed.to_be_bytes()),
                self.workload.settings(is_mistyped)
            );
        }
        Ok(fs::write(machine.file("toml"), settings)?)
    }

    /// Starts a node, and waits until it answers or has ended.
    pub(super) fn launch(&mut self, node: usize) -> Result<bool> {
        self.clients.note(format!("start {node}"));
        self.clients.record().judge.on_start(now(), node);
        let machine = &mut self.machines[node];
        machine.spawn()?;
        if !machine.comes_up()? {
            self.clients.note(format!("node {node} has ended: {}", machine.last_words()));
            return Ok(false);
        }
        if !self.clients.record().names.contains_key(&machine.peer) {
            self.clients.note(format!("{} is {}", machine.name, machine.peer));
            self.clients.record().names.insert(machine.peer.clone(), machine.name.clone());
        }
        if self.plan.is_drill() {
            self.introduce(node)?;
        }
        Ok(true)
    }

    /// Starts a node that has no reason to refuse.
    pub(super) fn start(&mut self, node: usize) -> Result<()> {
        self.configure(&self.machines[node], node, false)?;
        ensure!(self.launch(node)?, "node {node} ends: {}", self.machines[node].last_words());
        self.serve(node);
        Ok(())
    }

    /// Sends a client to a member, unless it can't know yet what it is to serve.
    pub(super) fn serve(&self, node: usize) {
        if !self.is_closed
            && self.members.contains(&node)
            && (self.plan.setting.is_cluster() || self.has_copy(node))
        {
            self.clients.attach(node, self.machines[node].api);
        }
    }

    pub(super) fn kill(&mut self, node: usize) {
        self.clients.note(format!("kill {node}"));
        self.clients.detach(node);
        self.machines[node].kill();
    }

    /// Stops a node, either cleanly or not.
    pub(super) fn stop(&mut self, node: usize) -> Result<()> {
        if self.dice.one_in(2) {
            self.kill(node);
            return Ok(());
        }
        self.clients.note(format!("terminate {node}"));
        self.clients.detach(node);
        self.machines[node].end("TERM").map(drop)
    }

    /// Notes that a node's disk can't be counted on.
    pub(super) fn write_off(&mut self, node: usize) {
        self.damaged.insert(node);
        self.discard_copy(node);
    }

    /// Notes that a node's copy is gone or about to go, and that nobody has promised to save it.
    pub(super) fn discard_copy(&self, node: usize) {
        let judge = &mut self.clients.record().judge;
        judge.set_held(node, BTreeSet::new());
        judge.books.release(node);
    }

    /// Returns what a node says of the workload, which is `null` if it has no copy.
    pub(super) fn report(&self, node: usize) -> Result<Value> {
        Ok(self.machines[node].api.get("/v1/replication")?[0].clone())
    }

    pub(super) fn has_copy(&self, node: usize) -> bool {
        !self.report(node).is_ok_and(|report| report.is_null())
    }

    pub(super) fn peers(&self) -> Vec<&str> {
        self.machines.iter().map(|machine| machine.peer.as_str()).collect()
    }

    /// Returns the node that an entry in a list of members is about.
    pub(super) fn node_of(&self, member: &Value) -> Option<usize> {
        self.machines.iter().position(|machine| member["peer"] == machine.peer)
    }

    /// Returns the validators or voters, as a node knows them.
    pub(super) fn voters_at(&self, node: usize) -> Result<BTreeSet<usize>> {
        let report = match self.is_simplex() {
            true => self.machines[node].api.get(&format!("/v1/groups/{NAME}/members"))?,
            false => self.report(node)?,
        };
        let voters = list(&report["members"])?.iter().filter(|member| member["is_voter"] != false);
        Ok(voters.filter_map(|member| self.node_of(member)).collect())
    }

    pub(super) fn voters(&mut self) -> Result<BTreeSet<usize>> {
        self.until(|run| {
            let node = run.any_member()?;
            run.voters_at(node)
        })
    }

    /// Draws one of the members that clients use.
    pub(super) fn any_member(&mut self) -> Result<usize> {
        let attached = self.clients.attached();
        ensure!(!attached.is_empty(), "no member runs");
        Ok(self.dice.pick(&attached))
    }
}
