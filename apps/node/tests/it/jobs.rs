//! `aether job`. `apps/jobs/tests/judges` compares results on five nodes, and kills them.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
    process::{Command, Output, Stdio},
    sync::{Arc, Mutex},
};

use axum::{
    Json, Router,
    routing::{get, post},
};
use serde_json::json;

use crate::support::{DEADLINE, Node, Running, aether, failure, output, stderr, stdout, until};

const COUNTS: &str = "be\t2\nnot\t1\nor\t1\nto\t2\n";

/// Runs a line of bash, in which `aether` is the program.
fn shell(home: &Path, line: &str) -> Output {
    let built = Path::new(env!("CARGO_BIN_EXE_aether")).parent().expect("it is in a folder");
    let path = format!("{}:/usr/bin:/bin", built.display());
    let mut bash = Command::new("bash");
    bash.env_clear().env("HOME", home).env("PATH", path).current_dir(home).stdin(Stdio::null());
    output(bash.args(["-eo", "pipefail", "-c", line]))
}

fn prints(home: &Path, line: &str) -> String {
    let ran = shell(home, line);
    assert!(ran.status.success(), "{line}: {}", stderr(&ran));
    stdout(&ran)
}

fn assert_fails(home: &Path, line: &str, code: i32, says: &str) {
    let message = failure(&shell(home, line), code);
    assert!(message.contains(says), "{line}: {message}");
}

/// Starts a node with a broker, which shares `books` and allows its user's key by this flag.
async fn worker(mesh: &str, allow: &str) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    let key = prints(home.path(), "mkdir books; echo to be or not to be >books/a; aether job key");
    let node = Node::start_in(home, mesh, &[allow, key.trim(), "--share", "books=books"]).await;
    prints(node.home.path(), "aether queue create --members 1");
    node
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn every_kind_of_input_and_output_gives_the_same_result() {
    let node = worker("job-inputs", "--allow-jobs").await;
    let home = node.home.path();
    for input in [
        "books",
        "--on books",
        "--here books",
        "<books/a",
        "<(gzip <books/a)",
        "$(aether blob add books)",
        "--here $(aether blob add books/a)",
        "$(aether job run books --words --detach)",
        "books --out counts && cat counts",
        "books --out parts/ && sort parts/part-*",
        "books --here --out here/ && diff -r here parts && sort here/*",
    ] {
        let line = format!("aether job run --words --fold count {input}");
        assert_eq!(prints(home, &line), COUNTS, "{input}");
    }
    let rows = prints(home, "echo 007 | aether job run --here --fold count -o json");
    assert_eq!(rows, "[\"007\",\"1\"]\n");
    let table = r"printf 'k,v\na,NA\n' | aether job run --format csv --by k --value v --fold sum";
    assert!(prints(home, &format!("{table} 2>&1")).contains("skipped"));

    assert_fails(home, "aether job run books --map cat", 1, "--allow-commands");
    let stranger = "export AETHER_JOB_KEY=other; aether job key; aether job run books";
    assert_fails(home, stranger, 1, "--allow-jobs");
    assert!(prints(home, "aether job nodes").contains("built-ins"));
    let id = node.client.jobs().await.unwrap().remove(0).id;
    assert!(prints(home, "aether job list").contains(&id));
    let detached = prints(home, "aether job run --on books --detach").trim().parse().unwrap();
    assert!(node.client.job(detached, DEADLINE).await.unwrap().has_ended());
    if cfg!(target_os = "linux") {
        assert_fails(home, &format!("aether job result {id} >/dev/full"), 1, "incomplete");
    }
    assert_fails(home, &format!("aether job delete {id}; aether job result {id}"), 1, "deleted");
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn results_have_named_columns_and_guesses_are_said() {
    let node = worker("job-tables", "--allow-commands").await;
    let home = node.home.path();
    fs::write(home.join("books/t"), "count;v\n=1+1;-1,5\n\"a,\"\"\n\\\";NA\n").unwrap();
    let job = "aether job run books/t --by count --value v --fold count,sum";
    let csv = "count,count_,sum\n'=1+1,1,-1.5\n\"a,\"\"\n\\\",1,\n";
    for line in [format!("{job} --here"), format!("aether job result $({job} --detach)")] {
        let ran = shell(home, &format!("{line} --out-format csv"));
        assert_eq!(stdout(&ran), csv);
        assert!(stderr(&ran).contains("books/t: assumed --separator ';' --decimal comma"));
    }
    let top = prints(home, &format!("{job} --here --top 1 --out-format jsonl"));
    assert_eq!(top, "{\"count\":\"=1+1\",\"count_\":1,\"sum\":-1.5}\n");
    let none = prints(home, &format!("{job} --here --value V --where v=7 --out-format csv"));
    assert_eq!(none, "count,count_,v_sum,V_sum\n");
    let ragged = r"printf 'a\nb\tc\n' | aether job run --here --out-format csv --out ragged";
    assert_fails(home, ragged, 1, "1 and 2 fields");

    let peer = node.client.status().await.unwrap().peer;
    let line = "aether job run --on books/a --by-node --map 'echo $map_input_node' --fold count";
    assert_eq!(prints(home, line), format!("{peer}\t{peer}\t1\n"));
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn a_failure_is_explained_and_writes_nothing() {
    let node = worker("job-failure", "--allow-commands").await;
    let home = node.home.path();
    let line = r#"echo old >out
        aether job run books --name $'\e[2J' --out out --map 'printf "\e[2Jb%s" ad >&2; exit 7'"#;
    let message = failure(&shell(home, line), 1);
    let peer = node.client.status().await.unwrap().peer.to_string();
    for part in [&peer, "books/a", "\\u{1b}[2Jbad"] {
        assert!(message.contains(part), "{part}: {message}");
    }
    let (_, repeat) = message.split_once("  repeat  ").unwrap();
    assert_eq!(shell(home, repeat).status.code(), Some(7), "{repeat}");
    assert_eq!(prints(home, "cat out"), "old\n");
    let id = node.client.jobs().await.unwrap().remove(0).id;
    for command in ["list".to_owned(), format!("status {id}"), format!("logs {id}")] {
        let shown = prints(home, &format!("aether job {command}"));
        assert!(shown.contains("[2J") && !shown.contains('\u{1b}'), "{shown}");
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn ctrl_c_cancels_a_job_and_other_signals_leave_it() {
    let node = worker("job-signals", "--allow-commands").await;
    for (signal, says, state) in [("INT", "cancelled", "cancelled"), ("TERM", "goes on", "running")]
    {
        let started = node.home.path().join(signal);
        let map = format!("touch {}; sleep 600", started.display());
        let mut asker = Running::start(&mut node.aether(&["job", "run", "books", "--map", &map]));
        let mut said = BufReader::new(asker.0.stderr.take().unwrap());
        let mut text = String::new();
        said.read_line(&mut text).unwrap();
        until("the map to start", async || started.exists()).await;
        let id = node.client.jobs().await.unwrap().remove(0).id;
        assert!(text.contains(&id), "{text}");
        asker.signal(signal);
        assert_eq!(asker.ended().await.code(), Some(130));
        said.read_to_string(&mut text).unwrap();
        assert!(text.contains(says), "{text}");
        assert_eq!(node.client.jobs().await.unwrap()[0].state, state);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: GNU's timeout")]
fn mistakes_are_refused_before_any_work() {
    let home = tempfile::tempdir().unwrap();
    prints(home.path(), "mkdir full; echo a >full/a");
    let run = format!("aether job run full --map 'touch {}/ran'", home.path().display());
    for (flags, code, says) in [
        ("--here --out full", 1, "isn't empty"),
        ("--here --out no/such", 1, "no folder no"),
        ("--here --out full/a/", 1, "can't write"),
        ("--here --with full", 1, "regular file"),
        ("--here --with full/a --with ./full/a", 1, "named a too"),
        ("--here missing", 1, "missing"),
        ("--here --agree 2", 2, "--agree"),
        ("--partial", 2, "--partial"),
        ("--agree 0", 2, "at least 1"),
        ("", 1, "aether job key"),
    ] {
        assert_fails(home.path(), &format!("{run} {flags}"), code, says);
    }
    assert_eq!(prints(home.path(), "ls -A"), "full\n");
    for (flags, says) in [
        ("--allow-commands me", "aether job key"),
        ("--share full", "NAME=FOLDER"),
        ("--share all=.", "the node's key"),
    ] {
        let line = format!("timeout 60 aether run --preset local --api 127.0.0.1:0 {flags}");
        assert_fails(home.path(), &line, 2, says);
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn the_doctor_finds_a_missing_folder() {
    let node = worker("job-doctor", "--allow-commands").await;
    let said = stdout(&shell(node.home.path(), "rm -r books; aether doctor -o json"));
    assert!(
        said.contains("can't read the shared folder") && said.contains("any command"),
        "{said}"
    );
}

/// Runs `aether job result` against a server that sends this many bytes at each attempt.
async fn download(home: &Path, lengths: &'static [usize]) -> Output {
    let job = json!({
        "id": "0123456789ab", "name": "", "key": "", "state": "succeeded", "submitted": 0,
        "phases": [], "tasks": [], "counters": {}, "sharers": [], "left_out": {}, "outvoted": {},
        "log": [],
        "result": {
            "collection": "", "bytes": COUNTS.len(), "parts": 1, "holders": [], "expires": 0,
        },
    });
    let lengths = Arc::new(Mutex::new(lengths.iter().copied()));
    let result = async move || &COUNTS[..lengths.lock().expect("no panic").next().unwrap_or(0)];
    let router = Router::new()
        .route("/v1/jobs/{job}", get(Json(job)))
        .route("/v1/jobs/{job}/result", get(result));
    against(router, home, "job result 0123456789ab --out out").await
}

/// Runs a command with a mock as its node.
async fn against(router: Router, home: &Path, line: &str) -> Output {
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let api = socket.local_addr().expect("it is bound").to_string();
    let mut command = tokio::process::Command::from(aether(home));
    command.args(line.split(' ')).args(["--api", &api]);
    tokio::select! {
        ran = command.output() => ran.expect("the program starts"),
        _ = axum::serve(socket, router) => panic!("the server has stopped"),
    }
}

#[tokio::test]
async fn a_result_that_is_cut_short_is_resumed_or_fails() {
    let home = tempfile::tempdir().unwrap();
    assert!(failure(&download(home.path(), &[7]).await, 1).contains("after 7 bytes"));
    assert_eq!(fs::read_dir(&home).unwrap().count(), 0);
    assert!(download(home.path(), const { &[7, 3, 9, COUNTS.len()] }).await.status.success());
    assert_eq!(fs::read_to_string(home.path().join("out")).unwrap(), COUNTS);
}

#[tokio::test]
async fn an_upload_that_the_node_has_changed_is_not_signed() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("map.sh"), "cat\n").unwrap();
    assert!(output(aether(home.path()).args(["job", "key"])).status.success());
    let other = async |_script: String| Json(json!({ "id": "0".repeat(64), "size": 4 }));
    let router = Router::new()
        .route("/v1/jobs/drafts", post(Json(json!({ "id": "0123456789ab", "coordinators": [] }))))
        .route("/v1/jobs/{job}/blobs", post(other));
    let ran = against(router, home.path(), "job run --on logs --with map.sh --map ./map.sh").await;
    assert!(failure(&ran, 3).contains("isn't what was uploaded"));
}
