//! Three nodes, started by `aether testnet up`.

use std::{fs::File, process::Stdio, time::Duration};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::process::configured;

/// The nodes, which are killed when this is dropped.
pub(super) struct Testnet {
    pub(super) api_ports: Vec<u16>,
    pub(super) etcd_ports: Vec<u16>,
    _supervisor: Child,
    _folder: TempDir,
}

#[derive(Deserialize)]
struct Status {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    api: String,
    etcd: String,
    ready: bool,
}

impl Testnet {
    /// Starts the nodes, and waits until they are ready. With a collector, they export traces.
    pub(super) async fn up(collector: Option<&str>) -> Result<Self> {
        let folder = tempfile::tempdir_in(".")?;
        let log = folder.path().join("up.log");
        let mut up = command(&folder)?;
        up.args(["up", "-n", "3", "--port", "0"]).stdout(Stdio::null()).stderr(File::create(&log)?);
        if let Some(url) = collector {
            up.env("AETHER_TRACES__ENDPOINT", url).env("AETHER_TRACES__SAMPLE", "0.01");
        }
        let supervisor = up.spawn().context("can't run `aether`: build it, or set AETHER")?;
        for _ in 0..300 {
            let output = command(&folder)?.args(["status", "-o", "json"]).output().await?;
            if let Ok(Status { nodes }) = serde_json::from_slice(&output.stdout)
                && nodes.iter().all(|node| node.ready)
            {
                return Ok(Self {
                    api_ports: nodes.iter().map(|node| port(&node.api)).collect::<Result<_>>()?,
                    etcd_ports: nodes.iter().map(|node| port(&node.etcd)).collect::<Result<_>>()?,
                    _supervisor: supervisor,
                    _folder: folder,
                });
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        bail!("the testnet isn't ready after a minute:\n{}", std::fs::read_to_string(log)?)
    }
}

/// Returns `aether testnet`, with nothing of the user's settings.
fn command(folder: &TempDir) -> Result<Command> {
    let home = std::path::absolute(folder.path())?;
    let mut command = Command::new(configured("AETHER", "aether")?);
    command.env_clear().env("AETHER_TESTNET", home.join("testnet")).env("HOME", home);
    command.arg("testnet").stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

fn port(url: &str) -> Result<u16> {
    url.parse::<http::Uri>()?.port_u16().with_context(|| format!("{url} has no port"))
}
