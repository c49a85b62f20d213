//! What `aether doctor` says about jobs.

use std::{fs, time::Duration};

use aether_jobs::{Config, Jobs};
use aether_node_api::diagnosis::Finding;
use aether_node_frame::findings::{info, is_brief};
use aether_process::check_program;
use tokio::time::timeout;

/// How long the doctor waits for the list of nodes.
const TIMEOUT: Duration = Duration::from_secs(8);

fn problem(says: String, advice: &str) -> Finding {
    Finding {
        about: "jobs".to_owned(),
        hinders: true,
        critical: false,
        key: None,
        says,
        advice: Some(advice.to_owned()),
    }
}

/// Returns the problems that can be found without asking other nodes.
pub(super) fn local_problems(config: &Config) -> Vec<Finding> {
    let mut problems = Vec::new();
    for (name, folder) in &config.shares {
        if let Err(error) = fs::read_dir(folder) {
            let says = format!("can't read the shared folder {name}={}: {error}", folder.display());
            problems.push(problem(says, "create or mount it, or correct --share"));
        }
    }
    if !config.shares.is_empty() && config.allowed.is_empty() {
        problems.push(problem(
            "this node shares folders, but allows no key to run jobs".to_owned(),
            "start it with --allow-jobs KEY or --allow-commands KEY",
        ));
    }
    if let Some(wrapper) = config.engine.wrapper.first()
        && let Err(error) = check_program(wrapper.as_ref())
    {
        let says = format!("can't run the wrapper {wrapper}: {error}");
        problems.push(problem(says, "install it, or correct jobs.wrapper"));
    }
    problems
}

pub(super) async fn diagnose(jobs: &Jobs, config: &Config) -> Vec<Finding> {
    let mut findings = local_problems(config);
    if config.allowed.is_empty() {
        return findings;
    }
    for key in &config.allowed.commands {
        let says = format!("key {key} may run any command on this machine");
        findings.push(info("jobs", &says, None));
    }
    if is_brief() {
        return findings;
    }
    if let Err(error) = jobs.check_one_broker().await {
        findings.push(problem(error.to_string(), "keep the broker whose data you need"));
    }
    let Ok(Ok(nodes)) = timeout(TIMEOUT, jobs.nodes()).await else {
        findings.push(problem(
            "no job can run, because no broker answers".to_owned(),
            "see `aether queue status` on a member, or create one with `aether queue create`",
        ));
        return findings;
    };
    for (node, _) in nodes.iter().filter(|(_, offer)| !offer.is_up) {
        findings.push(problem(
            format!("node {node} is absent, and jobs on its shared folders wait for it"),
            &format!("start it, or run `aether job forget {node}` if it is gone for good"),
        ));
    }
    findings
}
