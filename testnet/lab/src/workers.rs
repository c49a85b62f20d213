//! Workers: user programs that run services alongside the nodes.

use std::{io, path::PathBuf};

use aether_chaos::Process;
use anyhow::{Context as _, Result, bail};

use crate::{cluster::Cluster, leash};

/// Processes of the `pool` example, killed with SIGKILL on drop.
#[derive(Debug)]
pub struct Workers {
    program: PathBuf,
    running: Vec<(String, Process)>,
}

impl Workers {
    /// Creates an empty set. The `pool` executable must be next to the node's.
    pub fn new(cluster: &Cluster) -> Result<Self> {
        let program = cluster.aether().with_file_name("pool");
        if !program.is_file() {
            let program = program.display();
            bail!("program {program} not found: run cargo build --bin pool");
        }
        Ok(Self { program, running: Vec::new() })
    }

    /// Starts a worker that delays each response by `slow` milliseconds.
    pub fn start(&mut self, cluster: &Cluster, name: &str, slow: u64) -> Result<()> {
        self.start_at(cluster, 0, name, slow)
    }

    /// Like `start`, but with `node` as the only seed.
    pub fn start_at(
        &mut self,
        cluster: &Cluster,
        node: usize,
        name: &str,
        slow: u64,
    ) -> Result<()> {
        let seed = cluster.nodes()[node].addresses.first().context("no listen address")?;
        let log = cluster.folder().join(format!("{name}.log"));
        let mut command = leash::command(cluster.leash(), &self.program);
        command.args(["--local", "--mesh", cluster.mesh(), "--seed", seed, "work"]);
        command.args(["--name", name, "--slow", &slow.to_string()]);
        self.running.push((name.to_owned(), leash::spawn(&mut command, &log)?));
        Ok(())
    }

    /// Returns the process id of a running worker.
    pub fn pid(&self, name: &str) -> Option<u32> {
        self.running.iter().find(|(other, _)| other == name).map(|(_, worker)| worker.id())
    }

    /// Kills a worker with SIGKILL.
    pub fn kill(&mut self, name: &str) -> io::Result<()> {
        if let Some(at) = self.running.iter().position(|(other, _)| other == name) {
            let (_, mut worker) = self.running.swap_remove(at);
            worker.kill()?;
            worker.wait()?;
        }
        Ok(())
    }

    /// Stops all workers gracefully and waits for them to exit.
    pub fn stop(&mut self) -> io::Result<()> {
        for (_, worker) in &self.running {
            worker.signal("INT").map_err(io::Error::other)?;
        }
        for (_, worker) in self.running.drain(..) {
            worker.wait()?;
        }
        Ok(())
    }
}
