//! The tour's temporary testnet, and the running of commands against it.

#![expect(clippy::disallowed_methods, reason = "the tour owns its clock")]

use std::{
    env,
    fs::{self, File},
    net::SocketAddr,
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use aether_node_chains::ledgers::commands::dev;
use aether_node_frame::terminal::{Output, output};
use aether_process::ProcessGroup;
use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    process::Command,
    time::{Instant, sleep, timeout},
};

use crate::testnet::layout::{Folder, Listener};

/// How long a step is repeated while the nodes recover from a fault.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The limit of one command, which is above the limits that commands have themselves.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);
/// How many of the nodes' warnings are shown after a failure.
const MAX_WARNINGS: usize = 30;

pub(super) struct Runner {
    program: PathBuf,
    format: Output,
    began: Instant,
    /// The running `testnet up`. It ends with this process, and the nodes end with it.
    supervisor: Option<ProcessGroup>,
    folder: Folder,
    home: TempDir,
}

impl Runner {
    pub(super) fn new(format: Output) -> anyhow::Result<Self> {
        let home =
            TempDir::with_prefix("aether-tour-").context("can't create the tour's folder")?;
        Ok(Self {
            program: env::current_exe()?,
            format,
            began: Instant::now(),
            supervisor: None,
            folder: Folder::new(Some(home.path().join("net")))?,
            home,
        })
    }

    /// Reports a step that has held.
    pub(super) fn say(&self, step: &str) -> anyhow::Result<()> {
        let seconds = self.began.elapsed().as_secs();
        match self.format {
            Output::Json => output::json(&json!({ "seconds": seconds, "step": step }))?,
            Output::Table => output::line(&format!("{seconds:>3} s  {step}"))?,
        }
        Ok(())
    }

    pub(super) fn address(&self, node: u8, listener: Listener) -> anyhow::Result<SocketAddr> {
        Ok(self.folder.manifest()?.address(node, listener))
    }

    /// Returns this program, pointed at a node and away from the user's settings and keys.
    fn command(&self, node: u8) -> Command {
        let mut command = Command::new(&self.program);
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().to_uppercase().starts_with("AETHER_") {
                command.env_remove(name);
            }
        }
        command.env(if cfg!(windows) { "APPDATA" } else { "XDG_CONFIG_HOME" }, self.home.path());
        command.env("AETHER_TESTNET", self.folder.path());
        command.env("AETHER_DATA", self.folder.data(node)).env("AETHER_PASSWORD", dev::PASSWORD);
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Starts or resumes the nodes, and waits until they are ready.
    pub(super) async fn up(&mut self) -> anyhow::Result<()> {
        let log = self.home.path().join("up.log");
        let mut command = self.command(1);
        command.args(["testnet", "up", "--output=json"]);
        command.args(self.folder.manifest().is_err().then_some("--port=0"));
        command.stdout(Stdio::piped()).stderr(File::create(&log)?);
        let supervisor = self.supervisor.insert(ProcessGroup::spawn(&mut command)?);
        let stdout = supervisor.leader.stdout.as_mut().expect("stdout is piped");
        // It prints the nodes once they are ready, and nothing before.
        let is_ready = stdout.read(&mut vec![0; 1 << 16]).await? > 0;
        ensure!(is_ready, "`aether testnet up` said: {}", fs::read_to_string(&log)?.trim());
        Ok(())
    }

    pub(super) async fn down(&mut self) -> anyhow::Result<()> {
        let Some(mut supervisor) = self.supervisor.take() else { return Ok(()) };
        let stopped = self.testnet("down").await;
        // It may not have been listening yet.
        supervisor.stop(PATIENCE).await;
        stopped.map(drop)
    }

    /// Runs a command against a node, and returns what it has printed.
    pub(super) async fn run(&self, node: u8, words: &[&str]) -> anyhow::Result<String> {
        let name = format!("`aether {}` on node {node}", words.join(" "));
        let output = timeout(COMMAND_TIMEOUT, self.command(node).args(words).output()).await;
        let output = output.with_context(|| format!("{name} didn't end"))??;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{name} failed ({}): {}", output.status, said.trim());
        Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    }

    /// Like [`Self::run`], for words that have no spaces.
    pub(super) async fn on(&self, node: u8, line: &str) -> anyhow::Result<String> {
        self.run(node, &line.split(' ').collect::<Vec<_>>()).await
    }

    pub(super) async fn testnet(&self, line: &str) -> anyhow::Result<String> {
        self.on(1, &format!("testnet {line}")).await
    }

    /// Repeats a command until it succeeds.
    pub(super) async fn insist(&self, node: u8, line: &str) -> anyhow::Result<()> {
        retry(async || self.on(node, line).await.map(drop)).await
    }

    /// Repeats a command until it prints the wanted text.
    pub(super) async fn expect(&self, node: u8, line: &str, wanted: &str) -> anyhow::Result<()> {
        retry(async || {
            let got = self.on(node, line).await?;
            ensure!(got == wanted, "`aether {line}` on node {node}: expected {wanted}, got {got}");
            Ok(())
        })
        .await
    }

    /// Publishes by the NATS protocol, and waits until the reading is stored. Its time is its id.
    pub(super) async fn publish_reading(&self, time: &str, celsius: u8) -> anyhow::Result<()> {
        let address = self.address(1, Listener::Nats)?;
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {time}\r\n\r\n");
        let reading = json!({ "at": format!("2026-01-01T{time}Z"), "celsius": celsius });
        let message = format!("{headers}{reading}");
        let request = format!(
            "CONNECT {{\"headers\":true}}\r\nSUB stored.{time} 1\r\n\
             HPUB sensors.roof stored.{time} {} {}\r\n{message}\r\n",
            headers.len(),
            message.len()
        );
        let publish = async || {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut lines = BufReader::new(stream).lines();
            while let Some(line) = lines.next_line().await? {
                if let Ok(reply) = serde_json::from_str::<Value>(&line) {
                    ensure!(reply["seq"].as_u64() > Some(0), "the broker answered {reply}");
                    return Ok(());
                }
            }
            bail!("the broker closed the connection")
        };
        let stored = retry(async || timeout(PUBLISH_TIMEOUT, publish()).await?).await;
        stored.with_context(|| format!("can't publish a reading to nats://{address}"))
    }

    pub(super) async fn print_warnings(&self) {
        let logs = self.testnet("logs").await.unwrap_or_default();
        let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        let warnings: Vec<_> = logs.lines().filter(is_warning).collect();
        for line in &warnings[warnings.len().saturating_sub(MAX_WARNINGS)..] {
            output::note(line);
        }
    }
}

/// Repeats an attempt until it succeeds, while the nodes recover from a fault.
pub(super) async fn retry(attempt: impl AsyncFn() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < PATIENCE => sleep(RETRY_INTERVAL).await,
            outcome => return outcome,
        }
    }
}
