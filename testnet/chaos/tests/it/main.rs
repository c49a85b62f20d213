//! The command line. Seeds are tried on the real program by the step `chaos` of CI.

use std::process::Command;

fn chaos(arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_aether-chaos"));
    // No node starts here, so it doesn't matter which faults a seed would leave out.
    let output = command.args(arguments).env_remove("OMISSIONS_FILE").output();
    let output = output.expect("the program runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_failure_prints_the_law_the_history_and_how_to_repeat_it() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let (status, text) = chaos(&["7", "--aether", "/bin/sh", "--data", folder]);
    assert_eq!(status, Some(1), "{text}");
    let (_, plan) = chaos(&["7", "--plans"]);
    for part in [&plan, "has ended", "Recoverable: ", "aether-chaos 7 --aether=", "1 of 1 seeds"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_search_that_would_try_nothing_is_refused() {
    for arguments in [&["5..5"][..], &["x"], &["1", "--at-once=0"], &["1", "--aether=/missing"]] {
        assert_eq!(chaos(arguments).0, Some(2), "{arguments:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_failure_of_devices_is_repeated_with_their_flag() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let (status, text) = chaos(&["7", "--spaces", "--aether", "/bin/sh", "--data", folder]);
    assert_eq!(status, Some(1), "{text}");
    let (_, plan) = chaos(&["7", "--spaces", "--plans"]);
    for part in [&plan, "ExpelAt", "has ended", "Recoverable: ", " --spaces\n"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

/// Fails a seed of a mode that may lack its tools, and looks for a step of its plan.
fn check_failure_with(seed: &str, flag: &str, step: &str) {
    let folder = tempfile::tempdir().expect("there is room");
    let folder = folder.path().to_str().expect("the path is text");
    let (status, text) = chaos(&[seed, flag, "--aether", "/bin/sh", "--data", folder]);
    if status == Some(77) {
        let omission =
            text.lines().find_map(|line| line.strip_prefix("omitted ")?.split_once(": "));
        let (name, reason) = omission.expect(&text);
        return aether_checks::omit(name, reason);
    }
    assert_eq!(status, Some(1), "{text}");
    let (_, plan) = chaos(&[seed, flag, "--plans"]);
    for part in [&plan, step, "has ended", "Recoverable: ", &format!(" {flag}\n")] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_failure_of_edges_is_repeated_with_their_flag() {
    check_failure_with("7", "--edges", "Round");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_failure_of_private_meshes_is_repeated_with_their_flag() {
    // This seed needs no earlier release.
    check_failure_with("4", "--private-mesh", "Probe");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_scenario_whose_nodes_die_is_reported_as_aborted() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let json = format!("{folder}/rows.json");
    for name in ["store", "outage", "shards", "queue", "kills"] {
        let (status, text) = chaos(&[name, "--aether=/bin/sh", "--data", folder, "--json", &json]);
        assert!(status == Some(1) && text.contains("node0 exited unexpectedly"), "{text}");
        let mut report = aether_chaos::report::Report::default();
        report.read_json(json.as_ref()).unwrap();
        assert!(!report.is_stage_ok(name), "{report:?}");
    }
}
