//! Runs copies of `testnet/nightly.sh` and `testnet/mutants.sh` on mock checks and a mock clock.

use std::{
    env, fs,
    path::PathBuf,
    process::{self, Command},
};

use crate::house::root;

const SETUP: &str = r#"
    mkdir -p testkit testnet bin deep/toy/src
    cp -r "$ROOT"/testnet/{nightly,nightly.sh,mutants.sh} testnet
    cp -r "$ROOT/testkit/checks" testkit
    cp "$ROOT/testnet/rules/tests/it/long_checks/parts.sh" testnet/nightly
    cp "$ROOT/testnet/rules/tests/it/long_checks/cargo.sh" bin/cargo
    chmod -R u+w .
    echo 0 >clock
    echo 'name = "toy"' >deep/toy/Cargo.toml
    echo right >deep/toy/src/lib.rs
    for name in wrong harmless endless invalid; do
        printf '= %s\nsrc/lib.rs\n- right\n+ %s\n' $name $name
    done >deep/toy/mutants.txt
    echo /target >.gitignore
    git init --quiet
"#;

/// A temporary folder with the scripts.
struct Tree(PathBuf);

impl Tree {
    fn new(name: &str) -> Self {
        let folder = env::temp_dir().join(format!("aether-long-{name}-{}", process::id()));
        fs::create_dir(&folder).expect("the temporary folder is new");
        let tree = Self(folder);
        tree.run(0, SETUP);
        tree
    }

    /// Runs a shell command that must end with `status`, and returns its output.
    #[track_caller]
    fn run(&self, status: i32, line: &str) -> String {
        let output = Command::new("bash")
            .args(["-ec", &format!("exec 2>&1; PATH=$PWD/bin:$PWD/testnet:$PATH; {line}")])
            .current_dir(&self.0)
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap_or_default())
            .env("ROOT", root())
            .output()
            .expect("bash starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(status), "{line}\n{text}");
        text
    }

    #[track_caller]
    fn says(&self, status: i32, line: &str, parts: &[&str]) {
        let text = self.run(status, line);
        let summary = text.rsplit("==>").next().unwrap_or_default();
        for part in parts {
            assert!(summary.contains(part), "{line}: no {part:?} in the summary:\n{text}");
        }
    }

    /// Returns columns of the record, such as `3,5` for the checks and their outcomes.
    fn record(&self, columns: &str) -> String {
        let line = format!("sed '1d; s|mock/||' target/nightly/record.tsv | cut -f{columns}");
        self.run(0, &line).trim().replace('\t', " ").replace('\n', ", ")
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

#[test]
fn rounds_keep_the_budget_and_begin_with_the_oldest_pass() {
    let tree = Tree::new("order");
    let left_out = ["next in turn:\n    mock/c\n", "each release:\n    mock/release\n"];
    tree.says(0, "nightly.sh --minutes 10", &left_out);
    tree.run(0, "C='spend 9' nightly.sh --minutes 14");
    tree.says(0, "nightly.sh --minutes 9", &["over 9 minutes:\n    mock/c\n"]);
    assert_eq!(tree.record("3,6"), "a 240, b 240, c 540, a 240, b 240, a 240");
}

#[test]
fn a_seed_reaches_the_check_the_record_and_the_advice() {
    let tree = Tree::new("seeds");
    let text = tree.run(1, "A='echo $seed >used; false' nightly.sh --minutes 10 mock/a");
    let seed = tree.record("7");
    assert_eq!(tree.run(0, "cat used").trim(), seed);
    let repeat = format!("testnet/nightly.sh --minutes 90 --seed {seed} mock/a");
    assert!(text.contains(&repeat), "{text}");
    tree.run(0, &format!("A='test $seed = {seed}' {repeat}"));
}

#[test]
fn a_check_that_has_failed_gets_the_same_seed_until_it_passes() {
    let tree = Tree::new("again");
    tree.run(1, "A=false nightly.sh --minutes 10 --seed 111 mock/a");
    tree.says(1, "nightly.sh --minutes 1 mock/a", &["--seed 111 mock/a"]);
    tree.run(0, "A='test $seed = 111' nightly.sh --minutes 10 mock/a");
    tree.run(0, "A='test $seed != 111' nightly.sh --minutes 10 mock/a");
}

#[test]
fn a_failed_test_counts_although_the_budget_ends_its_check() {
    let line = r#"B='echo "test sums ... FAILED"; hang 10' nightly.sh --minutes 10"#;
    Tree::new("hidden").says(1, line, &["mock/b: FAILED"]);
}

#[test]
fn neither_a_wrong_date_nor_a_torn_row_changes_a_round() {
    let tree = Tree::new("damage");
    tree.run(0, "nightly.sh --minutes 5 mock/a; sed -i s/^1970/2099/ target/nightly/record.tsv");
    tree.run(0, "printf torn >>target/nightly/record.tsv");
    for _ in 0..2 {
        tree.run(0, "nightly.sh --minutes 5 mock/a mock/b");
    }
    assert_eq!(tree.record("3"), "a, torn, b, a");
}

#[test]
fn a_run_with_the_callers_sizes_is_no_turn_and_a_replays_variables_are_dropped() {
    let tree = Tree::new("variables");
    tree.run(0, "AETHER_SEEDS=1 nightly.sh mock/a");
    tree.run(
        0,
        "AETHER_SEED=7 FULL_SIZE=0 A='test -z ${AETHER_SEED-}${FULL_SIZE-}' nightly.sh mock/a",
    );
    assert_eq!(tree.record("4"), "custom, full");
}

#[test]
fn omissions_and_skips_fail_unless_allowed_by_name() {
    let tree = Tree::new("omissions");
    for (name, check) in [
        ("mock/clocks", "testkit/checks/omit.sh mock/clocks no-tool"),
        ("mock/a", "echo no-tool; exit 77"),
    ] {
        let line = format!("A='{check}' nightly.sh mock/a mock/b");
        tree.says(1, &line, &[&format!("OMITTED: {name}: no-tool"), "mock/b: ok"]);
        let line = format!("OMISSIONS_FILE=outer ALLOWED_OMISSIONS={name} {line}");
        tree.says(0, &line, &[&format!("as allowed: {name}: no-tool")]);
    }
    assert!(tree.record("3,5,8").contains("a ok mock/clocks, b ok , a failed mock/a"));
    assert_eq!(tree.run(0, "cat outer"), "mock/clocks: no-tool\nmock/a: no-tool\n");
}

#[test]
fn a_run_in_which_nothing_passes_fails() {
    let tree = Tree::new("nothing");
    for line in [
        "ALLOWED_OMISSIONS=mock/b B='exit 77' nightly.sh --slice 3",
        "nightly.sh --minutes 1",
        "BUILD='hang 10' nightly.sh --minutes 10",
    ] {
        tree.says(1, line, &["no check ran to its end"]);
    }
    tree.says(1, "BUILD=false nightly.sh --minutes 10", &["the build FAILED"]);
    for options in ["--minutes", "--minutes 0", "--minutes 5 --short", "--minutes 5 mock/release"] {
        tree.run(2, &format!("nightly.sh {options}"));
    }
}

#[test]
fn a_check_fails_if_it_has_no_test_to_run() {
    let line = "A='usual_tests -p toy --tests --' nightly.sh mock/a";
    let tree = Tree::new("empty");
    tree.says(1, line, &["mock/a: FAILED"]);
    tree.says(0, &format!("LISTED='sums: test' {line}"), &["mock/a: ok"]);
}

#[test]
fn an_interrupted_run_says_what_it_has_found() {
    let line = "A=false B='kill -TERM $$; sleep 3600' nightly.sh --minutes 90";
    Tree::new("interrupted").says(130, line, &["mock/a: FAILED", "INTERRUPTED"]);
}

#[test]
fn a_hang_fails_at_its_limit_and_the_round_goes_on() {
    let tree = Tree::new("limit");
    tree.says(1, "A='hang 32' nightly.sh --minutes 90", &["mock/a: FAILED: timed out"]);
    assert_eq!(tree.record("3,5"), "a timeout, b ok, c ok");
}

#[test]
fn a_hang_neither_hides_in_short_rounds_nor_blocks_them() {
    let tree = Tree::new("cuts");
    let round = "B='hang 10' nightly.sh --minutes 10";
    tree.says(0, round, &["1 of 3 checks passed", "mock/b: CUT OFF"]);
    tree.says(1, round, &["mock/b: FAILED: timed out"]);
    tree.says(1, round, &["mock/b: FAILED in an earlier round"]);
    tree.run(0, "nightly.sh --minutes 5");
    assert_eq!(tree.record("3,5"), "a ok, b cut, b timeout, c ok, a ok, b ok");
}

#[test]
fn the_real_rounds_name_checks_that_exist() {
    let line = r#"NIGHTLY_RECORD=/dev/null "$ROOT/testnet/nightly.sh" --list --minutes 90"#;
    Tree::new("real").says(0, line, &["fuzz/decoders\n", "mutants/aether-mesh-store\n"]);
}

#[test]
fn only_a_failed_test_catches_a_mutant() {
    let tree = Tree::new("mutants");
    tree.says(0, "mutants.sh toy wrong", &["sums", "1 mutants, 1 caught"]);
    tree.says(1, "mutants.sh toy harmless", &["SURVIVED  harmless"]);
    tree.says(1, "mutants.sh toy endless", &["TIMEOUT   endless", "0 caught"]);
    tree.says(2, "mutants.sh toy invalid", &["BROKEN    invalid"]);
    tree.says(2, "PASSED=0 mutants.sh toy wrong", &["no test matches"]);
    tree.run(2, "mutants.sh toy unknown");
}

#[test]
fn a_seed_decides_which_mutants_are_drawn() {
    let tree = Tree::new("draws");
    let draw = |seed| tree.run(0, &format!("mutants.sh --list --draw 2 --seed {seed} all 2>log"));
    let first = draw(1);
    assert_eq!(first.lines().count(), 2);
    assert_eq!(first, draw(1));
    assert_ne!(first, draw(2));
}
