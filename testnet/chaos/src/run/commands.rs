//! Runs commands as an operator might: once, twice, or again after an interruption.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{PATIENCE, Run};
use crate::machine::Reply;

/// The longest that a command runs before it is interrupted, in milliseconds.
const MAX_INTERRUPTION: usize = 400;
/// The exit status of a command that has timed out, and may be repeated.
const TIMED_OUT: i32 = 4;
/// The verbs that refuse what has happened already, each with its words for that.
const IS_DONE: [(&str, &str); 3] = [
    (" remove ", "is not a member of the"),
    (" drain ", "is not in the map"),
    (" recover ", "nothing to recover"),
];

/// Makes one short line of a command or a message.
fn shorten(text: &str, words: usize) -> String {
    let short = text.split_whitespace().map(|word| if word.len() > 100 { "TICKET" } else { word });
    short.take(words).collect::<Vec<_>>().join(" ")
}

impl Run {
    /// Returns one of the workload's commands.
    pub(super) fn line(&self, verb: &str, arguments: &str) -> String {
        format!("{} {arguments}", self.workload.command(verb))
    }

    /// Runs a command that may fail.
    pub(super) fn attempt(&self, node: usize, line: &str) -> Result<Reply> {
        self.attempt_for(node, line, PATIENCE)
    }

    fn attempt_for(&self, node: usize, line: &str, limit: Duration) -> Result<Reply> {
        let reply = self.machines[node].command(line, limit)?;
        let status = reply.status.map_or("interrupted".to_owned(), |code| format!("exit {code}"));
        let said = shorten(&reply.errors, 120);
        self.clients.note(format!("node {node}: aether {} -> {status} {said}", shorten(line, 7)));
        Ok(reply)
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn must(&mut self, node: usize, line: &str) -> Result<String> {
        self.finish(node, line, false)
    }

    fn finish(&mut self, node: usize, line: &str, mut is_repeated: bool) -> Result<String> {
        let shown = format!("`aether {}` at node {node}", shorten(line, 7));
        let reply = self.until(|run| {
            let reply = run.attempt(node, line)?;
            is_repeated |= reply.status == Some(TIMED_OUT);
            ensure!(reply.status != Some(TIMED_OUT) || run.plan.is_drill(), "{shown} times out");
            Ok(reply)
        })?;
        let fits =
            |(verb, words): &(&str, &str)| line.contains(verb) && reply.errors.contains(words);
        let is_done = is_repeated && IS_DONE.iter().any(fits);
        ensure!(reply.is_ok() || is_done, "{shown}: {}", shorten(&reply.errors, 120));
        Ok(reply.output)
    }

    /// Like [`must`](Self::must), but sometimes after a first attempt.
    pub(super) fn must_roughly(&mut self, node: usize, line: &str) -> Result<()> {
        let is_repeated = self.fumble(node, line, false)?;
        self.finish(node, line, is_repeated).map(drop)
    }

    /// Sometimes runs a command ahead of its time: to its end, or until it or its node is killed.
    /// Returns whether it did.
    pub(super) fn fumble(&mut self, node: usize, line: &str, may_fail: bool) -> Result<bool> {
        match self.dice.below(8) {
            0 => {
                if may_fail {
                    self.attempt(node, line)?;
                } else {
                    self.must(node, line)?;
                }
                self.count("commands run twice");
            }
            luck @ (1 | 2) => {
                let delay = Duration::from_millis(self.dice.below(MAX_INTERRUPTION) as u64);
                self.attempt_for(node, line, delay)?;
                if luck == 2 {
                    self.kill(node);
                    self.start(node)?;
                }
                self.count("commands interrupted");
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
