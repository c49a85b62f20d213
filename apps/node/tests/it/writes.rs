//! Checks that scripts can trust the output and exit codes of commands that write.

use std::{ffi::OsString, io::Write as _, process::Stdio};

use crate::support::{Node, Running, aether, failure, output, soon};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partial_publish_reports_where_to_resume() {
    let node = Node::start("writes topic", &[]).await;
    let mut command = node.aether(&["topic", "publish", "news"]);
    let mut program = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = program.stdin.take().unwrap();
    let lines = format!("one\ntwo\n{}\nfour\n", "long".repeat(200_000));
    // The program may exit before reading all input.
    let _ = input.write_all(lines.as_bytes());
    drop(input);
    let message = failure(&program.wait_with_output().unwrap(), 1);
    assert!(message.contains("failed after publishing 2 messages"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_blob_that_has_not_come_is_not_reported_as_had() {
    // A server that accepts the request and never responds.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let home = tempfile::tempdir().unwrap();
    let mut get = aether(home.path());
    let mut get = Running::start(get.args(["blob", "get", &"0".repeat(64), "--api", &url]));
    let _connection = soon("the request", silent.accept()).await.unwrap();
    get.signal("INT");
    assert_eq!(soon("the command to end", get.ended()).await.code(), Some(130));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs Linux or Windows: a name that isn't Unicode")]
fn a_path_that_json_has_no_text_for_is_refused() {
    let home = tempfile::tempdir().unwrap();
    #[cfg(unix)]
    let name: OsString = std::os::unix::ffi::OsStringExt::from_vec(b"caf\xe9".to_vec());
    #[cfg(windows)]
    let name: OsString = std::os::windows::ffi::OsStringExt::from_wide(&[0xd800]);
    let name = home.path().join(name);
    std::fs::write(&name, "menu").unwrap();
    let mut add = aether(home.path());
    let message =
        failure(&output(add.args(["blob", "add", "--api", "http://127.0.0.1:1"]).arg(&name)), 2);
    assert!(message.contains("choose another name"), "{message}");
}
