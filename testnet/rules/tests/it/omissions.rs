//! A script that leaves its check out must say so through `testkit/checks/omit.sh`.

use std::{fs, process::Command};

use crate::house::root;

/// Returns the numbers of the lines that end with status 77, without `omit` shortly before.
fn silent_exits(script: &str) -> Vec<usize> {
    let code = script.lines().map(|line| if line.trim().starts_with('#') { "" } else { line });
    let lines: Vec<&str> = code.collect();
    let exits = |at: usize| ["exit 77", "return 77", "exit(77)"].map(|end| lines[at].contains(end));
    let omits = |at: usize| lines[at.saturating_sub(3)..=at].concat().contains("omit");
    (0..lines.len())
        .filter(|&at| exits(at).contains(&true) && !omits(at))
        .map(|at| at + 1)
        .collect()
}

#[test]
fn scripts_name_what_they_omit() {
    let root = root();
    let mut git = Command::new("git");
    git.args(["ls-files", ".ci", "*.sh", "*.py", "*.mjs"]).current_dir(&root);
    let Some(listed) = git.output().ok().filter(|output| !output.stdout.is_empty()) else {
        return aether_checks::omit("rules/checkout", "git lists no scripts: use a clone");
    };
    let mut wrong = Vec::new();
    for file in String::from_utf8(listed.stdout).unwrap().lines() {
        // Git still lists a file that has just been deleted.
        let script = fs::read_to_string(root.join(file)).unwrap_or_default();
        wrong.extend(silent_exits(&script).iter().map(|line| format!("{file}:{line}")));
    }
    assert!(wrong.is_empty(), "call testkit/checks/omit.sh before status 77: {wrong:#?}");
}

#[test]
fn a_silent_exit_is_found() {
    assert_eq!(silent_exits("# omit\nhash jq || exit 77"), [2]);
    assert!(silent_exits("omit.sh a/b 'jq is needed'\nexit 77").is_empty());
}
