//! What `.ci/run` makes of its steps' outcomes.

use super::Sandbox;

/// In this sandbox the judge `kv` runs the given script, and all other steps pass.
fn with_judge(name: &str, script: &str) -> Option<Sandbox> {
    let sandbox = Sandbox::new(name, "timeout")?;
    sandbox.stand_in("bin/clippy-driver", "");
    sandbox.stand_in("bin/cargo", r#"echo "{\"target_directory\":\"$PWD/target\"}""#);
    let tests = "echo 'test result: ok. 3 passed; 0 failed'";
    sandbox.stand_in(".ci/step", &format!("case $1 in tests) {tests} ;; kv) {script} ;; esac"));
    Some(sandbox)
}

#[test]
fn an_omission_fails_unless_it_is_allowed() {
    let judge = "cd testkit; checks/omit.sh kv/tool 'no tool'; exit $STATUS";
    let Some(sandbox) = with_judge("omission", judge) else { return };
    for status in [0, 77] {
        let run = format!("STATUS={status} .ci/run kv");
        sandbox.fails(&format!("ALLOWED_OMISSIONS=kv {run}"), "kv: OMITTED: kv/tool: no tool");
        let output = sandbox.passes(&format!("ALLOWED_OMISSIONS=kv/tool {run}"));
        assert!(output.contains("kv: omitted, as allowed: kv/tool: no tool"), "{output}");
    }
    sandbox.fails("ALLOWED_OMISSIONS=kv/tool STATUS=1 .ci/run kv", "kv failed");
}

#[test]
fn a_skip_without_a_name_fails() {
    let Some(sandbox) = with_judge("nameless", "exit 77") else { return };
    sandbox.fails(".ci/run kv", "status 77 without a named omission");
}

#[test]
fn a_judge_gets_no_second_try() {
    let Some(sandbox) = with_judge("once", "! mkdir tried") else { return };
    sandbox.fails(".ci/run kv evm", "kv failed");
    sandbox.passes(".ci/run kv evm");
}

#[test]
fn a_run_names_the_judges_that_wait_and_ends_with_the_count_of_tests() {
    let Some(sandbox) = with_judge("whole", "exit 1") else { return };
    sandbox.stand_in(".ci/due", "echo kv waits; echo evm changed");
    let output = sandbox.passes("CI_TURN=7 CI_JUDGES=20 .ci/run");
    assert!(output.contains("not in turn 7: kv;") && output.contains("\nevm "), "{output}");
    assert!(output.ends_with("\n3 passed, 0 failed\n"), "{output}");
    sandbox.stand_in(".ci/due", "echo broken table >&2; exit 1");
    sandbox.fails(".ci/run", "broken table");
}
