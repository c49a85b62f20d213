//! The test program starts copies of itself. The last copy connects to the test and echoes what it
//! gets, so its connection shows whether it is alive.

use std::{env, io, net, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    process::Command,
    time::timeout,
};

use crate::{ProcessGroup, spawn_detached};

/// How each further copy starts the next, and then the address to connect to.
const PLAN: &str = "PROCESS_TEST_PLAN";
const LONG: Duration = Duration::from_secs(60);

fn copy(plan: &str) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "tests::follow_plan"]).env(PLAN, plan);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

#[tokio::test]
#[ignore = "the other tests start this as their child"]
async fn follow_plan() {
    let Ok(plan) = env::var(PLAN) else { return };
    match plan.split_once(' ') {
        Some(("group", rest)) => {
            drop(ProcessGroup::spawn(&mut copy(rest)).unwrap().leader.wait().await)
        }
        Some(("detached", rest)) => drop(spawn_detached(&mut copy(rest)).unwrap()),
        Some((_, rest)) => drop(copy(rest).status().await),
        None => {
            let stream = net::TcpStream::connect(plan).unwrap();
            let _ = io::copy(&mut &stream, &mut &stream);
        }
    }
}

async fn start<T>(steps: &str, spawn: fn(&mut Command) -> io::Result<T>) -> (T, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let plan = format!("{steps} {}", listener.local_addr().unwrap());
    let started = spawn(copy(plan.trim()).stdout(Stdio::piped())).unwrap();
    (started, timeout(LONG, listener.accept()).await.unwrap().unwrap().0)
}

async fn assert_ends(mut stream: TcpStream) {
    timeout(LONG, stream.read_u8()).await.expect("the process is left behind").unwrap_err();
}

async fn assert_echoes(mut stream: TcpStream) {
    stream.write_u8(7).await.unwrap();
    assert_eq!(timeout(LONG, stream.read_u8()).await.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn descendants_end_when_the_group_is_dropped() {
    let (group, grandchild) = start("plain", ProcessGroup::spawn).await;
    drop(group);
    assert_ends(grandchild).await;
}

#[tokio::test]
async fn descendants_end_when_the_group_is_stopped() {
    let (mut group, grandchild) = start("plain", ProcessGroup::spawn).await;
    group.stop(Duration::from_secs(1)).await;
    assert_ends(grandchild).await;
}

#[tokio::test]
async fn descendants_end_when_the_owner_is_killed() {
    let (mut owner, descendant) = start("group plain", Command::spawn).await;
    owner.kill().await.unwrap();
    assert_ends(descendant).await;
}

#[tokio::test]
async fn a_detached_group_keeps_running() {
    let (mut group, grandchild) = start("plain", ProcessGroup::spawn).await;
    group.detach();
    drop(group);
    assert_echoes(grandchild).await;
}

#[tokio::test]
async fn a_detached_program_does_not_hold_its_parents_output_open() {
    let (parent, detached) = start("detached", Command::spawn).await;
    timeout(LONG, parent.wait_with_output()).await.unwrap().unwrap();
    assert_echoes(detached).await;
}

#[tokio::test]
async fn one_resume_undoes_two_pauses() {
    let (group, leader) = start("", ProcessGroup::spawn).await;
    for is_paused in [true, true, false] {
        group.set_paused(is_paused).unwrap();
    }
    assert_echoes(leader).await;
}
