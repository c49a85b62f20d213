//! What other users of the machine can see of the program's arguments and files.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs, path::Path, process::Stdio};

use crate::support::{Node, Running, aether, aether_after, output, stderr, stdout, until};

fn ok(command: &mut std::process::Command) -> String {
    let done = output(command);
    assert!(done.status.success(), "{command:?}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
async fn a_secret_leaves_the_process_list() {
    let node = Node::start("secrets", &["--api-auth", "token"]).await;
    let token = ok(&mut node.aether(&["api", "token"]));
    let home = tempfile::tempdir().unwrap();
    let client = |words: &[&str]| {
        let mut command = aether(home.path());
        command.args(words).args(["--api", node.client.url()]);
        command
    };
    let mut subscribe = client(&["topic", "subscribe", "news", "--token", &token]);
    let reader = Running::start(subscribe.stdout(Stdio::null()));
    let is_joined = async || ok(&mut node.aether(&["status", "-o", "json"])).contains("news");
    until("the subscription", is_joined).await;
    for part in ["cmdline", "environ"] {
        let seen = fs::read(format!("/proc/{}/{part}", reader.0.id())).unwrap();
        assert!(!String::from_utf8_lossy(&seen).contains(&token), "{part}");
    }

    let file = home.path().join("token");
    fs::write(&file, format!("{token}\r\n")).unwrap();
    ok(&mut client(&["status", "--token=@token"]));
    ok(client(&["status", "--token", "-"]).stdin(fs::File::open(file).unwrap()));
    let missing = output(&mut client(&["status", "--token", "@missing"]));
    assert!(stderr(&missing).contains("can't read missing"), "{}", stderr(&missing));
}

/// Collects the files below a path that other users can read, and the names that they can list.
fn readable(path: &Path, found: &mut Vec<String>) {
    #[cfg(unix)]
    if std::os::unix::fs::MetadataExt::mode(&path.metadata().unwrap()) & 0o077 == 0 {
        return;
    }
    found.push(path.file_name().unwrap().to_string_lossy().into_owned());
    for entry in fs::read_dir(path).into_iter().flatten() {
        readable(&entry.unwrap().path(), found);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: file modes")]
async fn files_with_data_are_their_owners_alone() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().to_owned();
    let data = crate::support::data(&path);
    for folder in [&data, &path.join("out"), &path.join("in/sub")] {
        fs::create_dir_all(folder).unwrap();
        crate::support::set_mode(folder, 0o755);
    }
    fs::write(path.join("in/sub/file"), "private\n").unwrap();
    let _node = Node::start_by(aether_after("umask 022", &path), home, "modes", &[]).await;
    let run = |line: &str| ok(aether_after("umask 022", &path).args(line.split(' ')));
    let file = run("blob add in/sub/file");
    let folder = run("blob add in");
    for line in [
        "space create notes",
        "map put notes m key 1",
        "attachment put notes a in/sub/file",
        "kv create",
        "kv map create carts --shards 1 --replicas 1",
        "queue create",
        "group create books --validators 1",
        "api token",
    ] {
        run(line);
    }
    let mut put = aether(&path);
    put.args(["group", "put", "books", "a", "1"]);
    until("the group", async || output(&mut put).status.success()).await;
    let writers = [
        &format!("blob get {file} out/blob"),
        &format!("blob get {folder} out/folder"),
        "space export notes out/space",
        "map export notes m out/map.jsonl",
        "attachment get notes a out/attachment",
        "kv backup out/store",
        "queue backup out/broker",
        "group snapshot books out/group",
        "group prove books 1/0 out/proof",
        "kv map backup carts out/carts",
        "job run in --words --fold count --here --out out/result",
        "job run in --words --fold count --here --out out/parts/",
        "backup create out/backup",
        "debug bundle out/bundle",
        "key new out/key",
    ];
    for line in writers {
        run(line);
    }
    assert_eq!(fs::read_dir(path.join("out")).unwrap().count(), writers.len());
    let mut found = Vec::new();
    readable(&path.join("out"), &mut found);
    readable(&data, &mut found);
    assert_eq!(found, ["out", "aether"]);
}
