//! The caps on weight, and the record of times.

use super::Sandbox;

/// A workspace with one test executable for each word of `TESTS`, and `CRATES` dependencies.
const CARGO: &str = r#"case $1 in
metadata) echo '{"packages": [{"id": "a", "name": "a", "publish": null}]}' ;;
tree) seq "${CRATES-10}" ;;
test) for name in ${TESTS-it sim}; do
    echo '{"reason": "compiler-artifact", "package_id": "a", "executable": "file",' \
        '"target": {"kind": ["test"], "name": "'$name'"}}'
done ;;
esac"#;

#[test]
fn weight_fails_over_its_cap_without_one_or_unmeasured() {
    let Some(sandbox) = Sandbox::new("caps", "python3") else { return };
    sandbox.stand_in("bin/cargo", CARGO);
    sandbox.stand_in("bin/size", "echo ${BYTES-1000000}");
    sandbox.passes("testnet/weight/caps.py --write; BYTES=1050000 testnet/weight/caps.py");
    for (change, message) in [
        ("BYTES=1300000", "code a test it: 1_300_000 is over its cap"),
        ("CRATES=13", "dependencies a: 13 is over its cap"),
        ("TESTS='it sim new'", "executables: 3 is over its cap"),
        ("TESTS='it new'", "code a test new: 1_000_000 has no cap"),
        ("TESTS=it", "code a test sim: has a cap, but was not measured"),
        ("TESTS=", "measured no code"),
        ("BYTES=0", "measured no code"),
    ] {
        sandbox.fails(&format!("{change} testnet/weight/caps.py"), message);
    }
}

#[test]
fn times_are_read_from_a_real_test_and_fail_without_one() {
    let Some(sandbox) = Sandbox::new("times", "python3") else { return };
    let times = "testnet/weight/times.py report log table";
    sandbox.fails(&format!("touch report log; {times}"), "no UNIT_DATA");
    sandbox.fails(&format!("echo 'const UNIT_DATA = [];' >report; {times}"), "no test's time");
    std::fs::create_dir(sandbox.0.join("deps")).unwrap();
    let this = std::env::current_exe().unwrap();
    std::os::unix::fs::symlink(this, sandbox.0.join("deps/it")).unwrap();
    sandbox.passes("CARGO_PKG_NAME=rules .ci/timed ./deps/it a_silent_exit >log");
    sandbox.passes(&format!("{times}; grep 'rules omissions::a_silent_exit' table"));
}
