//! Three nodes, started by `aether testnet up`.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt as _,
    process::{Child, Command},
    time::timeout,
};

use crate::process::cpu_time_of;

const START_TIMEOUT: Duration = Duration::from_secs(180);

/// The nodes, which are killed when this is dropped.
pub(super) struct Testnet {
    pub(super) api_ports: Vec<u16>,
    pub(super) etcd_ports: Vec<u16>,
    pub(super) site_ports: Vec<u16>,
    processes: Vec<u32>,
    program: PathBuf,
    _supervisor: Child,
    folder: TempDir,
}

#[derive(Deserialize)]
struct Status {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    api: String,
    etcd: String,
    site: String,
    pid: u32,
}

impl Testnet {
    /// Starts the nodes, and waits until they are ready. With a collector, they export traces.
    pub(super) async fn up(program: &Path, collector: Option<&str>) -> Result<Self> {
        let folder = tempfile::tempdir_in(".")?;
        let log = folder.path().join("up.log");
        let mut up = command(program, &folder)?;
        up.args(["testnet", "up", "-n", "3", "--port", "0", "-o", "json"])
            .stdout(Stdio::piped())
            .stderr(File::create(&log)?);
        if let Some(url) = collector {
            up.env("AETHER_TRACES__ENDPOINT", url).env("AETHER_TRACES__SAMPLE", "0.01");
        }
        let mut supervisor = up.spawn().with_context(|| {
            format!("can't run {}: build it, or name another with --aether", program.display())
        })?;
        let Ok(Some(Status { nodes })) =
            timeout(START_TIMEOUT, announcement(&mut supervisor)).await
        else {
            bail!("the testnet didn't get ready:\n{}", std::fs::read_to_string(log)?)
        };
        Ok(Self {
            api_ports: nodes.iter().map(|node| port(&node.api)).collect::<Result<_>>()?,
            etcd_ports: nodes.iter().map(|node| port(&node.etcd)).collect::<Result<_>>()?,
            site_ports: nodes.iter().map(|node| port(&node.site)).collect::<Result<_>>()?,
            processes: nodes.iter().map(|node| node.pid).collect(),
            program: program.into(),
            _supervisor: supervisor,
            folder,
        })
    }

    /// Runs a command of the program against the first node.
    pub(super) async fn run(&self, arguments: &[&str]) -> Result<()> {
        self.run_at(1, arguments).await.map(drop)
    }

    /// Runs a command against a node, counted from 1, and returns what it prints.
    pub(super) async fn run_at(&self, node: usize, arguments: &[&str]) -> Result<String> {
        let mut command = command(&self.program, &self.folder)?;
        command.env("AETHER_DATA", self.folder.path().join(format!("testnet/node{node}")));
        let output = command.env("AETHER_PASSWORD", "dev").args(arguments).output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`aether {}` failed: {said}", arguments.join(" "));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the CPU time that the nodes have used so far.
    pub(super) fn cpu_time(&self) -> Result<Duration> {
        self.processes.iter().copied().map(cpu_time_of).sum()
    }
}

/// Waits for what `up` prints once the nodes are ready and their site is published.
async fn announcement(supervisor: &mut Child) -> Option<Status> {
    let mut printed = Vec::new();
    while supervisor.stdout.as_mut()?.read_buf(&mut printed).await.ok()? > 0 {
        if let Ok(status) = serde_json::from_slice(&printed) {
            return Some(status);
        }
    }
    None
}

/// Returns a command of the program, with nothing of the user's settings.
fn command(program: &Path, folder: &TempDir) -> Result<Command> {
    let home = std::path::absolute(folder.path())?;
    let mut command = Command::new(program);
    command.env_clear().env("AETHER_TESTNET", home.join("testnet")).env("HOME", home);
    command.stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

fn port(url: &str) -> Result<u16> {
    url.parse::<http::Uri>()?.port_u16().with_context(|| format!("{url} has no port"))
}
