//! What `--floors` lets pass.

use std::process::Command;

use aether_bench::report::{Report, Row};

const PUTS: &str = "kv/puts-by-256";
const GETS: &str = "kv/gets-by-256";
const LONE_PUT: &str = "kv/put-by-1";

/// Returns the floors of the store that these values miss.
fn missed(ours: [Option<f64>; 3], theirs: Option<f64>) -> Vec<&'static str> {
    let mut report = Report::default();
    for (id, value) in [PUTS, GETS, LONE_PUT].into_iter().zip(ours) {
        let metric = id.trim_start_matches("kv/");
        let peer = Row::new("kv", "etcd", metric, "u", theirs);
        report.push(peer.clone());
        report.push(Row::new("kv", "aether", metric, "u", value).against(&peer));
    }
    report.check_floors(&["kv"])
}

#[test]
fn a_floor_holds_at_itself_and_not_beyond() {
    assert!(missed([0.705, 1.55, 1.88].map(Some), Some(1.0)).is_empty());
    assert_eq!(missed([0.70, 1.55, 1.88].map(Some), Some(1.0)), [PUTS]);
    assert_eq!(missed([0.705, 1.55, 1.89].map(Some), Some(1.0)), [LONE_PUT]);
}

#[test]
fn a_floor_that_was_not_measured_is_missed() {
    let all = [PUTS, GETS, LONE_PUT];
    assert_eq!(Report::default().check_floors(&["kv"]), all, "no rows");
    assert_eq!(missed([Some(1.5); 3], None), all, "no peer");
    assert_eq!(missed([None, Some(f64::INFINITY), Some(0.0)], Some(1.0)), all, "no valid figures");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
fn the_flag_asks_for_floors_and_is_refused_where_it_would_check_none() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, status, message) in [
        ("dashboard --aether absent", 1, "dashboard/puts has a floor but wasn't measured"),
        ("kills --minutes 0", 1, "kills has no floors"),
        ("kv --smoke", 2, "cannot be used with"),
    ] {
        let mut bench = Command::new(env!("CARGO_BIN_EXE_aether-bench"));
        bench.current_dir(&folder).args(arguments.split(' ')).arg("--floors");
        let output = bench.output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
}
