//! Five `aether` processes on loopback. The first three are the members of the broker.

use std::{
    fs::{self, File},
    net::TcpListener,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use crate::process::memory_of;

pub(super) const NODES: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(1800);

/// Runs a program, and returns its stdout.
pub(super) async fn output(command: &mut Command) -> Result<String> {
    let program = command.as_std().get_program().display().to_string();
    let ended = timeout(TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = ended?.with_context(|| format!("can't run {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The nodes, which are killed when this is dropped.
pub(super) struct Cluster {
    program: PathBuf,
    folder: PathBuf,
    nodes: Vec<Child>,
}

impl Cluster {
    pub(super) fn new(program: &Path, folder: &Path) -> Self {
        Self { program: program.into(), folder: folder.into(), nodes: Vec::new() }
    }

    /// Returns a command for one node.
    pub(super) fn command(&self, node: usize, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.current_dir(&self.folder).env("XDG_CONFIG_HOME", &self.folder);
        command.arg(format!("--data=node{node}")).args(arguments);
        command
    }

    /// Starts the nodes, and deals out the files to the folders that they share as `data`.
    pub(super) async fn start(&mut self, files: &[&PathBuf]) -> Result<()> {
        let addresses = self.configure().await?;
        for (node, address) in addresses.iter().enumerate() {
            let share = self.folder.join(format!("share{node}"));
            fs::create_dir(&share)?;
            let own = &files[node * files.len() / NODES..(node + 1) * files.len() / NODES];
            for (number, file) in own.iter().enumerate() {
                fs::hard_link(file, share.join(format!("part-{number:04}")))?;
            }
            let mut command =
                self.command(node, &["run", "--config=node.toml", "--listen", address]);
            let log = File::create(self.folder.join(format!("node{node}.log")))?;
            command.arg(format!("--share=data=share{node}")).stdout(Stdio::null()).stderr(log);
            self.nodes.push(command.kill_on_drop(true).spawn()?);
            self.until(node, &["status"], |_| true).await?;
        }
        output(&mut self.command(0, &["queue", "create", "--members=3"])).await?;
        let ticket = output(&mut self.command(0, &["queue", "ticket"])).await?;
        for node in [1, 2] {
            output(&mut self.command(node, &["queue", "join", &ticket])).await?;
        }
        let are_all_up = |nodes: &Value| (0..NODES).all(|node| nodes[node]["is_up"] == true);
        for node in 0..NODES {
            self.until(node, &["job", "nodes"], are_all_up).await?;
        }
        Ok(())
    }

    /// Writes the settings, and returns an address for each node.
    async fn configure(&self) -> Result<Vec<String>> {
        let sockets = [(); NODES].map(|()| TcpListener::bind("127.0.0.1:0"));
        let mut addresses = Vec::new();
        for socket in sockets {
            addresses.push(format!("/ip4/127.0.0.1/tcp/{}", socket?.local_addr()?.port()));
        }
        let key = output(&mut self.command(0, &["job", "key"])).await?;
        let settings = format!(
            "preset = 'local'
            mesh = 'bench'
            api.listen = '127.0.0.1:0'
            network.mdns = false
            network.seeds = {addresses:?}
            jobs.allow_commands = ['{key}']
            jobs.slots = 2"
        );
        fs::write(self.folder.join("node.toml"), settings)?;
        Ok(addresses)
    }

    /// Repeats a command until its JSON meets a condition.
    async fn until(
        &self,
        node: usize,
        arguments: &[&str],
        holds: fn(&Value) -> bool,
    ) -> Result<()> {
        for _ in 0..300 {
            if let Ok(json) = output(self.command(node, arguments).args(["-o", "json"])).await
                && holds(&serde_json::from_str(&json)?)
            {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        let log = fs::read_to_string(self.folder.join(format!("node{node}.log")))?;
        bail!("node {node} isn't ready for `{}`:\n{log}", arguments.join(" "))
    }

    /// Kills the nodes, and returns the highest of their peaks of memory, in MiB.
    pub(super) async fn stop(self) -> Result<Option<u64>> {
        let mut peak = None;
        for mut node in self.nodes {
            peak = peak.max(Some(memory_of(node.id().context("a node has exited")?)?.peak >> 20));
            node.kill().await?;
        }
        Ok(peak)
    }
}
