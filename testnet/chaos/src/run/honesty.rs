//! Holds `doctor` and `drain` to their word.

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{PATIENCE, Run};
use crate::{
    clock,
    http::list,
    proto::laws::{Law, NOTICE, Rule},
};

/// A block that is further ahead of the true time is a fault.
const MAX_LEAD: Duration = Duration::from_secs(1800);

impl Run {
    /// Returns the problems that `doctor` finds at a node, each with its advice. Those of the
    /// network don't count: they don't say what has become of the data.
    pub(super) fn problems(&self, node: usize) -> Result<Vec<String>> {
        let subjects = [self.workload.name(), "group", "disk", "clock", "cluster", "node"];
        let counts = |finding: &&Value| {
            finding["hinders"] == true && subjects.iter().any(|about| finding["about"] == *about)
        };
        let describe = |finding: &Value| {
            ["says", "advice"].map(|key| finding[key].as_str().unwrap_or_default()).join(" -> ")
        };
        let diagnosis = self.machines[node].api.get("/v1/doctor")?;
        Ok(list(&diagnosis["findings"])?.iter().filter(counts).map(describe).collect())
    }

    pub(super) fn note_doctor(&self, node: usize) {
        let problems = self.problems(node).map_err(|error| error.to_string());
        self.clients.note(format!("doctor {node}: {problems:?}"));
    }

    /// Checks that `doctor` finds a problem at some node that clients use.
    pub(super) fn expect_named(&self, what: &str) {
        let mut nodes = self.clients.attached();
        nodes.retain(|node| self.clients.record().judge.excused != Some(*node));
        let mut have_all_answered = false;
        let is_named = clock::wait_slowly(NOTICE, || {
            let answers: Vec<_> =
                nodes.iter().filter_map(|node| self.problems(*node).ok()).collect();
            have_all_answered = answers.len() == nodes.len();
            let first = answers.iter().flatten().next();
            first.inspect(|problem| self.clients.note(format!("doctor: {problem}")));
            first.is_some() || nodes.is_empty() || self.is_over()
        });
        if !is_named && have_all_answered {
            self.convict(Rule::UNNAMED, what.to_owned());
        }
    }

    /// Leaves all as it is until the suspicions under a law are dropped or proved.
    pub(super) fn hear_out(&self, law: Law) {
        clock::wait(2 * NOTICE, || self.is_over() || !self.clients.record().judge.suspects(law));
    }

    pub(super) fn check_block_time(&self) {
        let limit = UNIX_EPOCH.elapsed().unwrap_or_default() + MAX_LEAD;
        let time =
            self.members.iter().find_map(|node| self.workload.time(self.machines[*node].api));
        if time.is_some_and(|time| time > limit.as_secs()) {
            self.expect_named("the blocks' time is far ahead");
        }
    }

    pub(super) fn may_stop(&self, node: usize) -> Result<bool> {
        Ok(self.attempt(node, "drain --timeout 3s")?.is_ok())
    }

    /// Stops a node if `drain` allows it. Among enough sound voters, it must come to allow it.
    pub(super) fn drain(&mut self, node: usize) -> Result<bool> {
        if self.voters()?.len() >= self.plan.setting.enough_voters() {
            self.until(|run| {
                ensure!(run.may_stop(node)?, "all members serve, but node {node} may never stop");
                Ok(())
            })?;
        } else if !self.may_stop(node)? {
            return Ok(false);
        }
        self.stop_as_allowed(node).map(|()| true)
    }

    /// Stops a node that may be stopped, and checks that the others go on.
    pub(super) fn stop_as_allowed(&mut self, node: usize) -> Result<()> {
        self.stop(node)?;
        self.expect_unmissed(node);
        Ok(())
    }

    pub(super) fn expect_unmissed(&mut self, node: usize) {
        self.count("nodes stopped on the status's word");
        if !self.works_within(PATIENCE) {
            self.convict(Rule::MISSED, format!("nothing works without node {node}"));
        }
    }
}
