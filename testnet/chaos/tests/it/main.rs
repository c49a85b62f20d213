//! The command line. Seeds are tried on the real program by the step `chaos` of CI.

use std::process::Command;

fn chaos(arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_aether-chaos")).args(arguments).output();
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

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: seeds run in namespaces")]
fn a_failure_of_edges_is_repeated_with_their_flag() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let (status, text) = chaos(&["7", "--edges", "--aether", "/bin/sh", "--data", folder]);
    if status == Some(77) {
        return assert!(text.contains("edges need "), "{text}");
    }
    assert_eq!(status, Some(1), "{text}");
    let (_, plan) = chaos(&["7", "--edges", "--plans"]);
    for part in [&plan, "Round", "has ended", "Recoverable: ", " --edges\n"] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
}
