//! Which judges are due.

use super::Sandbox;

/// The subject of `a` changed five hours before HEAD, that of `b` three, and that of `c` in HEAD.
fn with_history(name: &str) -> Option<Sandbox> {
    let sandbox = Sandbox::new(name, "git")?;
    sandbox.passes(
        r"printf '# comment\na 0 1 .ci\n  a/src\nb 1 1 b\nc 2 1 c\n' >.ci/judges.txt
        git init --quiet
        for change in a/10 b/12 c/15; do
            mkdir -p ${change%/*}/src
            touch ${change%/*}/src/lib.rs
            git add .
            GIT_COMMITTER_DATE=2020-01-01T${change#*/}:00:00Z \
                git -c user.name=test -c user.email=test@example.org commit -qm $change
        done",
    );
    Some(sandbox)
}

#[test]
fn a_judge_runs_if_its_subject_has_changed() {
    let Some(sandbox) = with_history("changes") else { return };
    for (before, changed) in [
        ("", "b c"),
        ("CI_BASE=HEAD", ""),
        ("CI_BASE=HEAD~", "c"),
        ("CI_BASE=unknown", "a b c"),
        ("git update-ref refs/remotes/origin/main HEAD;", "b c"),
        ("git update-ref refs/remotes/origin/main HEAD~;", "c"),
        ("touch a/src/tests.rs;", "c"),
        ("touch a/src/new.rs;", "a c"),
        ("echo >b/src/lib.rs;", "a b c"),
        ("git clone -q --depth 1 --no-local . shallow; cd shallow;", "a b c"),
    ] {
        let output = sandbox.passes(&format!("{before} .ci/due 4"));
        let found: Vec<_> = output.lines().filter_map(|row| row.strip_suffix(" changed")).collect();
        assert_eq!(found.join(" "), changed, "{before}");
    }
}

#[test]
fn every_judge_gets_its_turn_in_daily_and_weekly_runs() {
    let Some(sandbox) = with_history("turns") else { return };
    for days in ["{100..104}", "{100..128..7}"] {
        let turns = format!("for day in {days}; do CI_BASE=HEAD .ci/due $day; done");
        assert_eq!(sandbox.passes(&format!("{turns} | grep due | sort")), "a due\nb due\nc due\n");
    }
    sandbox.fails("echo 'd 5 1 a' >>.ci/judges.txt; .ci/due 0", "invalid turn 5 of d");
}

#[test]
fn a_changed_judge_is_deferred_past_the_limit_but_not_in_its_turn() {
    let Some(sandbox) = with_history("limit") else { return };
    sandbox.passes(r"printf 'a 0 30 a\nb 1 30 b\nc 2 30 c\n' >.ci/judges.txt");
    assert_eq!(sandbox.passes(".ci/due 4"), "a waits\nb changed\nc deferred\n");
    assert_eq!(sandbox.passes(".ci/due 2"), "a waits\nb deferred\nc changed\n");
}

#[test]
fn a_subject_that_is_gone_fails() {
    let Some(sandbox) = with_history("gone") else { return };
    sandbox.fails("git mv a elsewhere; .ci/due 0", "a subject of a is gone");
}
