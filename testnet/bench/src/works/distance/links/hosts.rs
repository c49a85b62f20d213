//! Programs on the hosts that `link.py` has made, which are counted from 1.

use std::{
    ffi::OsStr,
    fs::{self, File},
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use peer_sample::{now, random_file};
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::sleep,
};

use crate::works::{api::Api, distance::link::carried_bytes};

pub(super) const ETCD_PORT: u16 = 2379;
const API_PORT: u16 = 7070;
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for the traffic of a start to die down.
pub(super) const SETTLE: Duration = Duration::from_secs(5);

/// Returns the address by which other hosts reach a host.
pub(super) const fn public(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(203, 0, 113, host)
}

/// Returns the address by which clients reach a host, without delay.
pub(super) const fn near(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, host, 0, 2)
}

pub(super) async fn api(host: u8) -> Result<Api> {
    Api::connect_to(near(host), API_PORT).await
}

/// Repeats a step of the start until it succeeds.
pub(super) async fn retry<T>(mut step: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let deadline = now() + START_TIMEOUT;
    loop {
        match step().await {
            Err(_) if now() < deadline => sleep(Duration::from_millis(300)).await,
            result => return result,
        }
    }
}

async fn output(command: &mut Command) -> Result<String> {
    let output = command.output().await?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{:?} failed: {said}", command.as_std());
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The hosts, whose programs are killed when this is dropped.
pub(super) struct Hosts {
    aether: PathBuf,
    /// The id of a process on each host.
    keepers: Vec<String>,
    running: Vec<Child>,
    folder: TempDir,
}

impl Hosts {
    pub(super) fn new(aether: &Path) -> Result<Self> {
        let keepers = std::env::var("HOSTS").context("this trial must run behind the link")?;
        Ok(Self {
            aether: aether.into(),
            keepers: keepers.split(' ').map(str::to_owned).collect(),
            running: Vec::new(),
            folder: tempfile::tempdir_in(std::env::current_dir()?)?,
        })
    }

    /// Returns a command that runs on a host, with nothing of the user's settings.
    pub(super) fn command(&self, host: u8, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.keepers[usize::from(host - 1)]]).arg(program);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", self.folder.path()).current_dir(&self.folder);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    pub(super) fn spawn(&mut self, command: &mut Command) -> Result<()> {
        let log = File::create(self.log(self.running.len()))?;
        self.running.push(command.stdout(Stdio::null()).stderr(log).spawn()?);
        Ok(())
    }

    fn log(&self, process: usize) -> PathBuf {
        self.folder.path().join(format!("{process}.log"))
    }

    /// Prints the end of each program's log.
    pub(super) fn print_logs(&self) {
        for process in 0..self.running.len() {
            let log = fs::read_to_string(self.log(process)).unwrap_or_default();
            let earlier = log.lines().count().saturating_sub(10);
            log.lines().skip(earlier).for_each(|line| eprintln!("{}: {line}", process + 1));
        }
    }

    /// Starts a node that has the first host as its seed. `settings` are lines of TOML.
    pub(super) fn start_node(&mut self, node: u8, host: u8, settings: &str) -> Result<()> {
        let seed = format!("/ip4/{}/udp/4001/quic-v1", public(1));
        let api = format!("{}:{}", near(host), if node == host { API_PORT } else { 0 });
        let file = self.folder.path().join(format!("{node}.toml"));
        fs::write(&file, format!("network.seeds = ['{seed}']\napi.listen = '{api}'\n{settings}"))?;
        let mut command = self.command(host, &self.aether);
        command.args(["run", "--preset", "internet", "--data", &node.to_string(), "--config"]);
        self.spawn(command.arg(file))
    }

    /// Starts a cluster with a node on each of the first hosts, and waits until it is ready.
    /// `founded` are lines of the table `cluster`.
    pub(super) async fn start_cluster(&mut self, nodes: u8, founded: &str) -> Result<()> {
        let members: Vec<String> = (1..=nodes).map(|node| node.to_string()).collect();
        for node in 1..=nodes {
            let settings = format!(
                "kv.etcd = ['{}:{ETCD_PORT}']
                 [cluster]
                 secret = 'only for this benchmark'
                 members = {members:?}
                 node = '{node}'
                 {founded}",
                near(node)
            );
            self.start_node(node, node, &settings)?;
        }
        for node in 1..=nodes {
            retry(async || api(node).await?.get("/health/ready").await).await?;
        }
        sleep(SETTLE).await;
        Ok(())
    }

    /// Runs a command of the program against a node, and returns what it prints.
    pub(super) async fn ask(&self, node: u8, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.aether);
        command.env_clear().env("HOME", self.folder.path()).current_dir(&self.folder);
        output(command.args(["--data", &node.to_string()]).args(arguments)).await
    }

    /// Adds a file of random bytes to some nodes, and returns its id.
    pub(super) async fn add_blob(&self, nodes: &[u8], bytes: u64, seed: u64) -> Result<String> {
        let name = format!("file-{seed}");
        random_file(&self.folder.path().join(&name), bytes, seed)?;
        let mut id = String::new();
        for node in nodes {
            id = self.ask(*node, &["blob", "add", &name]).await?;
        }
        Ok(id)
    }

    /// Puts a host behind a NAT that keeps ports, and lets in only answers.
    pub(super) async fn add_nat(&self, host: u8) -> Result<()> {
        let public = public(host);
        let script = format!(
            "ip address add 10.{host}.0.2 dev wan
             ip address del {public}/32 dev wan
             nft 'add table nat
             add chain nat out {{ type nat hook postrouting priority 100; }}
             add rule nat out oifname wan snat to {public}'"
        );
        output(self.command(host, "sh").args(["-ec", &script])).await.map(drop)
    }

    /// Returns the bytes that have crossed the links, with IP headers.
    pub(super) fn carried_bytes(&self) -> Result<u64> {
        self.keepers.iter().map(|keeper| carried_bytes(keeper, "wan")).sum()
    }
}
