//! Runs CLI commands as an operator might: once, twice, or again after an interruption.

use std::{
    process::{Output, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use tokio::{process::Command, time::timeout};

use super::{Drill, TIMEOUT};

/// The maximum delay before a command is interrupted, in milliseconds.
const MAX_INTERRUPTION: usize = 400;

/// Formats a command for display, with tickets truncated.
fn shown(arguments: &[String]) -> String {
    let words =
        arguments.iter().map(|word| if word.starts_with("raft-") { "TICKET" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

impl Drill {
    fn command(&self, node: usize, arguments: &[String]) -> Command {
        let data = &self.cluster.nodes()[node].data;
        let mut command = Command::new(self.cluster.aether());
        command.env_clear().env("HOME", data).arg("--data").arg(data).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.kill_on_drop(true);
        command
    }

    /// Runs a command on a node. The command is allowed to fail.
    pub(super) async fn attempt(&mut self, node: usize, arguments: &[String]) -> Result<Output> {
        let output = timeout(TIMEOUT, self.command(node, arguments).output()).await;
        let output = output.with_context(|| format!("`{}` timed out", shown(arguments)))??;
        let said = String::from_utf8_lossy(&output.stderr);
        let last = said.lines().next_back().unwrap_or_default();
        self.note(format!("{node}: {} -> {}: {last}", shown(arguments), output.status));
        Ok(output)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) async fn run(&mut self, node: usize, arguments: &[String]) -> Result<String> {
        let output = self.attempt(node, arguments).await?;
        ensure!(output.status.success(), "`{}` failed at node {node}", shown(arguments));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Runs a command that must succeed. At random, the command is run twice, or a first attempt is
    /// interrupted by killing the command or its node. The second attempt may fail with one of the
    /// messages in `if_done`.
    pub(super) async fn run_roughly(
        &mut self,
        node: usize,
        arguments: &[String],
        if_done: &[&str],
    ) -> Result<()> {
        match self.draw(8) {
            0 => {
                self.run(node, arguments).await?;
                self.tally.repeats += 1;
            }
            luck @ (1 | 2) => {
                let delay = Duration::from_millis(self.draw(MAX_INTERRUPTION) as u64);
                self.note(format!("{node}: {} for {delay:?}", shown(arguments)));
                let _ = timeout(delay, self.command(node, arguments).output()).await;
                if luck == 2 {
                    self.kill(&[node])?;
                    self.start(&[node]).await?;
                }
                self.tally.interruptions += 1;
            }
            _ => return self.run(node, arguments).await.map(drop),
        }
        let output = self.attempt(node, arguments).await?;
        let said = String::from_utf8_lossy(&output.stderr);
        let is_done = output.status.success() || if_done.iter().any(|words| said.contains(words));
        ensure!(is_done, "`{}` failed at node {node} when it was repeated", shown(arguments));
        Ok(())
    }
}
