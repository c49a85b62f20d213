//! The nodes of a scenario, and its report.

use std::{
    fs,
    ops::{Index, IndexMut},
    process,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    clock::PATIENCE,
    http::Api,
    machine::Machine,
    process::Process,
    report::{Report, float},
    run::Programs,
    sandbox::Sandbox,
};

pub(super) struct Fleet {
    pub(super) name: &'static str,
    pub(super) programs: Programs,
    pub(super) sandbox: Option<Sandbox>,
    pub(super) has_own_disks: bool,
    pub(super) machines: Vec<Machine>,
    pub(super) report: Report,
}

impl Fleet {
    pub(super) fn new(name: &'static str, programs: Programs) -> Self {
        let sandbox = Sandbox::find();
        let report = Report::default();
        Self { name, programs, sandbox, has_own_disks: false, machines: Vec::new(), report }
    }

    pub(super) fn apis(&self) -> Vec<Api> {
        self.machines.iter().map(|machine| machine.api).collect()
    }

    /// Gives disks that can be filled to the machines that are added from now on.
    pub(super) fn use_own_disks(&mut self) -> Result<Sandbox> {
        self.has_own_disks = true;
        self.sandbox.context("the scenario has no namespaces")
    }

    /// Adds machines that have each other as seeds, and returns their numbers. `listener` is the
    /// setting that opens a second port for clients.
    pub(super) fn add(&mut self, count: usize, listener: Option<&str>) -> Result<Vec<usize>> {
        let added = Vec::from_iter((self.machines.len()..).take(count));
        let new = if self.has_own_disks { Machine::new } else { Machine::on_host_disk };
        for &node in &added {
            self.machines.push(new(node, &self.programs.current, self.sandbox)?);
            self[node].api.timeout = PATIENCE;
        }
        // Outside a sandbox, the claim of a TCP port takes the UDP port with its number.
        let quic = |node: usize| {
            format!("/ip4/127.0.0.1/udp/{}/quic-v1", self.sandbox.map_or(0, |_| self[node].port))
        };
        let seed = |node: usize| self.sandbox.map_or_else(|| self[node].address(), |_| quic(node));
        for &node in &added {
            let machine = &self[node];
            let mut settings = format!(
                "preset = 'local'\nmesh = 'scenario-{}'\napi.listen = '127.0.0.1:{}'\n\
                 network.mdns = false\nnetwork.listen = {:?}\nnetwork.seeds = {:?}\n",
                process::id(),
                machine.api.port,
                [quic(node), machine.address()],
                Vec::from_iter(added.iter().copied().filter(|other| *other != node).map(seed)),
            );
            if let Some(key) = listener {
                settings += &format!("{key} = '127.0.0.1:{}'\n", machine.api.listener_port);
            }
            fs::write(machine.file("toml"), settings)?;
        }
        Ok(added)
    }

    /// Starts nodes together, and waits until they answer.
    pub(super) fn start(&mut self, nodes: &[usize]) -> Result<()> {
        nodes.iter().try_for_each(|node| self[*node].spawn())?;
        for &node in nodes {
            if !self[node].comes_up()? {
                return self.check();
            }
        }
        Ok(())
    }

    /// Kills nodes at once. None may have ended by itself.
    pub(super) fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        self.check()?;
        let mut dying: Vec<_> =
            nodes.iter().filter_map(|node| self[*node].process.take()).collect();
        Ok(dying.iter_mut().try_for_each(Process::kill)?)
    }

    /// Sends a signal to a running node, which must stop cleanly.
    pub(super) fn stop(&mut self, node: usize, signal: &str) -> Result<()> {
        self.check()?;
        let machine = &mut self[node];
        ensure!(machine.end(signal)?, "node{node} didn't stop cleanly: {}", machine.last_words());
        Ok(())
    }

    /// Fails if a node has ended by itself.
    pub(super) fn check(&mut self) -> Result<()> {
        self.machines
            .iter_mut()
            .flat_map(|machine| &mut machine.process)
            .try_for_each(Process::check)
    }

    pub(super) fn count(&mut self, metric: &str, count: usize) {
        self.report.measure(self.name, metric, float(count), "");
    }

    /// Reports a count that must be zero.
    pub(super) fn none(&mut self, metric: &str, count: usize) {
        self.report.none(self.name, metric, count);
    }

    pub(super) fn time(&mut self, metric: &str, time: Duration) {
        self.report.time(self.name, metric, time);
    }
}

impl Index<usize> for Fleet {
    type Output = Machine;

    fn index(&self, node: usize) -> &Machine {
        &self.machines[node]
    }
}

impl IndexMut<usize> for Fleet {
    fn index_mut(&mut self, node: usize) -> &mut Machine {
        &mut self.machines[node]
    }
}
