//! Tests of how `aether queue work` handles child processes and signals.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use aether_node_api::queues::{Task, TaskState};
use tempfile::TempDir;

use super::{ok, queue};
use crate::support::{Node, Running, aether, failure, until};

/// A script that waits for a child which ignores SIGTERM. If the script itself receives SIGTERM, it
/// records that in the file `signals`.
const STUBBORN: &str = "(trap '' TERM; sh -c 'echo $PPID >child'; exec sleep 100) & \
                        trap 'echo TERM >signals' TERM; echo $$ >parent; wait; wait";

async fn broker(mesh: &str) -> Node {
    let node = Node::start(mesh, &[]).await;
    ok(&node, &["create", "--members", "1"]);
    node
}

async fn task_in(node: &Node, number: u64, state: TaskState) -> Task {
    let task = async || node.client.task(number, Duration::ZERO).await.expect("the task exists");
    until(&format!("task {number} to be {state:?}"), || async { task().await.state == state })
        .await;
    task().await
}

fn read(path: PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn is_alive(pid: &str) -> bool {
    if !cfg!(target_os = "linux") {
        let state = Command::new("ps").args(["-o", "stat=", "-p", pid]).output().expect("ps runs");
        return state.stdout.trim_ascii().first().is_some_and(|state| *state != b'Z');
    }
    let status = read(format!("/proc/{pid}/status").into());
    !status.is_empty() && !status.contains("(zombie)")
}

fn kill(signal: &str, pid: &str) {
    assert!(Command::new("kill").args(["-s", signal, pid]).status().expect("kill runs").success());
}

/// A worker on the queue `jobs`, whose program is a script that runs in a folder of its own.
struct Worker {
    process: Running,
    folder: TempDir,
}

impl Worker {
    fn start(home: &Path, flags: &[&str], script: &str) -> Self {
        let folder = tempfile::tempdir().expect("there is room");
        let log = File::create(folder.path().join("log")).expect("there is room");
        let mut command = aether(home);
        command.args(["queue", "work", "jobs"]).args(flags).args(["--", "sh", "-c", script]);
        command.current_dir(&folder).env("TASK_KEY", "inherited").stderr(log);
        Self { process: Running::start(&mut command), folder }
    }

    fn file(&self, name: &str) -> String {
        read(self.folder.path().join(name))
    }

    async fn says(&self, text: &str) {
        until(text, || async { self.file("log").contains(text) }).await;
    }

    async fn program_gets_sigterm(&self) {
        until("SIGTERM", || async { self.file("signals") == "TERM\n" }).await;
    }

    /// Waits for the process id that the script writes to a file.
    async fn pid(&self, name: &str) -> String {
        until(name, || async { self.file(name).ends_with('\n') }).await;
        self.file(name).trim().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_program_and_its_children_die_with_their_worker() {
    let node = broker("worker-killed").await;
    ok(&node, &["push", "jobs", ""]);
    // `cat` waits until the worker closes the script's stdin, by which time the worker has finished
    // starting the script.
    let worker = Worker::start(node.home.path(), &[], &format!("cat; {STUBBORN}"));
    let pids = [worker.pid("parent").await, worker.pid("child").await];
    worker.process.signal("KILL");
    until("the program to die", || async { !pids.iter().any(|pid| is_alive(pid)) }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_background_child_does_not_hold_up_its_task_and_outlives_only_a_success() {
    let node = broker("worker-background").await;
    ok(&node, &["configure", "jobs", "--max-attempts", "1"]);
    let script = "sleep 100 & echo $! >child$TASK_NUMBER; echo result; exit $(cat)";
    let mut worker = Worker::start(node.home.path(), &["--kill-after", "200ms"], script);
    assert_eq!(ok(&node, &["push", "jobs", "0", "--wait", "50s"]), "result\n");
    failure(&queue(&node, &["push", "jobs", "1", "--wait", "50s"]), 1);
    assert!(!is_alive(&worker.pid("child2").await));
    worker.process.signal("TERM");
    assert!(worker.process.ended().await.success());
    let child = worker.pid("child1").await;
    assert!(is_alive(&child));
    kill("KILL", &child);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_second_signal_gives_the_task_back_and_a_third_exits() {
    let node = broker("worker-signals").await;
    ok(&node, &["push", "jobs", ""]);
    for (kill_after, code) in [("200ms", 0), ("1h", 130)] {
        let flags = ["--grace", "1h", "--kill-after", kill_after];
        let mut worker = Worker::start(node.home.path(), &flags, STUBBORN);
        worker.pid("parent").await;
        let child = worker.pid("child").await;
        worker.process.signal("INT");
        worker.says("waiting up to 1h for task 1;").await;
        assert_eq!(worker.file("signals"), "");
        worker.process.signal("INT");
        if code == 130 {
            worker.says("releasing task 1;").await;
            worker.program_gets_sigterm().await;
            worker.process.signal("INT");
        }
        assert_eq!(worker.process.ended().await.code(), Some(code));
        until("the child to die", || async { !is_alive(&child) }).await;
        if code == 0 {
            assert_eq!(task_in(&node, 1, TaskState::Ready).await.attempts, 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_program_that_is_terminated_along_with_its_worker_costs_no_attempt() {
    let node = broker("worker-systemd").await;
    ok(&node, &["push", "jobs", ""]);
    let mut worker = Worker::start(node.home.path(), &[], "echo $$ >parent; exec sleep 100");
    let program = worker.pid("parent").await;
    worker.process.signal("TERM");
    worker.says("waiting up to").await;
    kill("TERM", &program);
    assert!(worker.process.ended().await.success());
    assert_eq!(task_in(&node, 1, TaskState::Ready).await.attempts, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_cancelled_or_overdue_program_is_stopped() {
    let node = broker("worker-stops").await;
    ok(&node, &["configure", "jobs", "--lease", "6s", "--max-attempts", "1"]);
    ok(&node, &["push", "jobs", ""]);
    let mut worker = Worker::start(node.home.path(), &["--kill-after", "1h"], STUBBORN);
    worker.pid("parent").await;
    let child = worker.pid("child").await;
    ok(&node, &["cancel", "1"]);
    worker.program_gets_sigterm().await;
    assert!(!worker.file("log").contains("abandoned"), "a process of the task is left");
    kill("KILL", &child);
    worker.says("task 1 abandoned").await;
    worker.process.signal("TERM");
    worker.process.ended().await;

    let _worker = Worker::start(node.home.path(), &["--timeout", "100ms"], "exec sleep 100");
    ok(&node, &["push", "jobs", ""]);
    assert_eq!(task_in(&node, 2, TaskState::Dead).await.error.unwrap(), "timed out at 100ms");
    failure(&queue(&node, &["work", "jobs", "--timeout", "0s", "--", "true"]), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_program_knows_its_task_and_its_stderr_is_logged() {
    let node = broker("worker-environment").await;
    let script = "printf 'one\\ntwo' >&2; echo ${TASK_ID-none} ${TASK_KIND-none} ${TASK_KEY-none}";
    let worker = Worker::start(node.home.path(), &[], script);
    worker.says("no queue named jobs yet").await;
    let labels = ["--id", "order-7", "--kind", "mail", "--task-key", "acme"];
    let push = ["push", "jobs", "", "--wait", "50s"];
    assert_eq!(ok(&node, &[&push[..], &labels].concat()), "order-7 mail acme\n");
    assert_eq!(ok(&node, &push), "none none none\n");
    worker.says("for tasks from jobs, 1 at a time").await;
    worker
        .says("task 1 from jobs started, attempt 1\ntask 1 | one\ntask 1 | two\ntask 1 completed")
        .await;
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: file modes")]
fn a_program_that_cannot_run_is_noticed_before_any_task() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("plain.sh"), "").unwrap();
    for (program, why) in [("slep", "PATH"), ("./plain.sh", "denied"), ("/", "directory")] {
        let mut command = aether(home.path());
        let done = command.args(["queue", "work", "jobs", "--", program]).output().unwrap();
        assert!(failure(&done, 1).contains(why), "{program}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: a shell and signals")]
async fn a_worker_waits_for_its_node_and_follows_it_to_another_port() {
    let Node { mut program, home, .. } = broker("worker-restart").await;
    program.signal("TERM");
    program.ended().await;
    let worker = Worker::start(home.path(), &[], "cat");
    worker.says("waiting for the broker").await;

    let mut node = Node::start_in(home, "worker-restart", &[]).await;
    assert_eq!(ok(&node, &["push", "jobs", "one", "--wait", "50s"]), "one");
    node.program.signal("TERM");
    node.program.ended().await;
    let node = Node::start_in(node.home, "worker-restart", &["--api-auth", "token"]).await;
    assert_eq!(ok(&node, &["push", "jobs", "two", "--wait", "50s"]), "two");
}
