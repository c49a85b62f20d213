//! `aether backup`.

use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
    process::{Command, Output, Stdio},
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    thread,
    time::Duration,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{
    Node, aether, copy_folder, data, failure, http, output, stderr, stdout, until,
};

fn run(node: &Node, line: &str) -> Output {
    output(&mut node.aether(&line.split_whitespace().collect::<Vec<_>>()))
}

fn ok(node: &Node, line: &str) -> String {
    let done = run(node, line);
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

fn backup(home: &Path, verb: &str, file: &Path) -> Output {
    output(aether(home).args(["backup", verb]).arg(file))
}

/// Kills a node, and restores its backup `saved` into a new home.
fn restored(node: Node) -> TempDir {
    let Node { program, home: old, .. } = node;
    drop(program);
    let home = tempfile::tempdir().expect("there is room");
    let done = backup(home.path(), "restore", &old.path().join("saved"));
    assert!(done.status.success(), "{}", stderr(&done));
    home
}

fn revision(node: &Node) -> u64 {
    let status: Value = serde_json::from_str(&ok(node, "kv status -o json")).expect("it is JSON");
    status["revision"].as_u64().expect("a store has a revision")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invite_that_was_used_after_a_backup_or_copy_admits_nobody_again() {
    let (owner, first) = Node::pair("backup-invite").await;
    ok(&owner, "space create album");
    let invite = ok(&owner, "space invite album reader");
    ok(&owner, "backup create saved");
    let Node { program, home, .. } = owner;
    drop(program);
    let copy = tempfile::tempdir().unwrap();
    copy_folder(home.path(), copy.path());
    let seed = first.client.status().await.unwrap().addresses[0].to_string();
    let owner = Node::start_in(home, "backup-invite", &["--seed", &seed]).await;
    ok(&first, &format!("space join {invite}"));
    drop(first);
    for home in [restored(owner), copy] {
        let owner = Node::start_in(home, "backup-invite", &[]).await;
        let seed = owner.client.status().await.unwrap().addresses[0].to_string();
        let second = Node::start("backup-invite", &["--seed", &seed]).await;
        let refused = failure(&run(&second, &format!("space join {invite}")), 1);
        assert!(refused.contains("used"), "{refused}");
        ok(&second, &format!("space join {}", ok(&owner, "space invite album reader")));
    }
}

/// A repair keeps the commits before the damage in a journal, and a part of a copy is no state.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_and_a_repair_leave_no_rows_in_the_journal() {
    let is_in_journal = |home: &Path| {
        let journal = File::open(data(home).join("store/engine/0.jnl")).unwrap();
        let mut bytes = Vec::new();
        journal.take(1 << 20).read_to_end(&mut bytes).unwrap();
        bytes.windows(7).any(|part| part == b"lantern")
    };
    let node = Node::start("backup-journal", &[]).await;
    for line in ["space create notes", "map put notes things lantern 1", "backup create saved"] {
        ok(&node, line);
    }
    assert!(is_in_journal(node.home.path()));
    let home = restored(node);
    assert!(!is_in_journal(home.path()));
    let repaired = output(aether(home.path()).arg("repair"));
    assert!(repaired.status.success(), "{}", stderr(&repaired));
    assert!(!is_in_journal(home.path()));
    let node = Node::start_in(home, "backup-journal", &[]).await;
    assert_eq!(ok(&node, "map get notes things lantern"), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_is_saved_under_writes_and_has_no_vote_until_it_is_recovered() {
    let node = Node::start("backup-lone", &[]).await;
    fs::write(node.home.path().join("note"), "a blob").unwrap();
    let blob = ok(&node, "blob add note");
    for line in [
        "space create notes",
        "map put notes ages ada 36",
        "kv create --members 1",
        "kv map create carts --shards 1 --replicas 1",
        "kv map put carts ada tea",
        "queue create --members 1",
        "queue push mail hello",
        "group create sales --validators 1",
        "group put sales price 3",
        "kv put count 0",
    ] {
        ok(&node, line);
    }
    let count = AtomicU64::new(0);
    let is_done = AtomicBool::new(false);
    let (acknowledged, saved) = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            while !is_done.load(SeqCst) {
                ok(&node, &format!("kv put count {}", count.load(SeqCst) + 1));
                count.fetch_add(1, SeqCst);
            }
        });
        while count.load(SeqCst) < 2 && !writer.is_finished() {
            thread::sleep(Duration::from_millis(5));
        }
        let acknowledged = count.load(SeqCst);
        let saved = run(&node, "backup create saved");
        is_done.store(true, SeqCst);
        (acknowledged, saved)
    });
    assert!(saved.status.success(), "{}", stderr(&saved));
    ok(&node, "kv put later lost");
    let issued = revision(&node);
    let peer = node.client.status().await.unwrap().peer;

    let node = Node::start_in(restored(node), "backup-lone", &[]).await;
    assert_eq!(node.client.status().await.unwrap().peer, peer);
    assert_eq!(ok(&node, &format!("blob cat {blob}")), "a blob");
    assert_eq!(ok(&node, "map get notes ages ada"), "36");
    ok(&node, "map put notes ages ada 37");
    ok(&node, "group admit sales");
    assert_eq!(ok(&node, "group get sales price"), "3");
    ok(&node, "group put sales price 4");
    assert!(stdout(&run(&node, "kv status")).contains("restored members such as this node"));
    let findings = stdout(&run(&node, "doctor -o json"));
    for line in ["kv recover", "kv map recover carts", "queue recover"] {
        assert!(findings.contains(&format!("only member: run `aether {line}`")), "{findings}");
        ok(&node, line);
    }
    assert!(ok(&node, "kv get count").parse::<u64>().unwrap() >= acknowledged);
    assert_eq!(run(&node, "kv get later").status.code(), Some(1));
    assert!(revision(&node) > issued);
    assert_eq!(ok(&node, "kv map get carts ada"), "tea");
    assert!(ok(&node, "queue list").contains("mail"));
    for line in ["kv put count 0", "kv map put carts ada milk", "queue push mail again"] {
        ok(&node, line);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_catches_up_and_gets_its_vote_back_by_itself() {
    let (one, two) = Node::pair("backup-member").await;
    let seed = one.client.status().await.unwrap().addresses[0].to_string();
    let three = Node::start("backup-member", &["--seed", &seed]).await;
    let ticket = ok(&one, "kv create --members 3");
    for node in [&two, &three] {
        ok(node, &format!("kv join {ticket}"));
    }
    ok(&three, "backup create saved");
    ok(&one, "kv put later kept");

    let three = Node::start_in(restored(three), "backup-member", &["--seed", &seed]).await;
    until("its vote", || async {
        stdout(&run(&three, "kv status")).contains("works, 3 of 3 voters up; can")
    })
    .await;
    assert_eq!(ok(&three, "kv get later"), "kept");
    ok(&three, "kv put again 1");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_backup_is_private_and_audited_and_goes_through_a_pipe() {
    let mut node = Node::start("backup-pipe", &["--api-auth", "token"]).await;
    let mut create = node.aether(&["backup", "create", "-"]).spawn().unwrap();
    let home = tempfile::tempdir().unwrap();
    let pipe = Stdio::from(create.stdout.take().unwrap());
    let done = output(aether(home.path()).args(["backup", "restore", "-"]).stdin(pipe));
    assert!(create.wait().unwrap().success() && done.status.success(), "{}", stderr(&done));
    let key = |data: &Path| fs::read(data.join("identity.key")).unwrap();
    assert_eq!(key(&data(home.path())), key(&node.data()));
    assert!(!data(home.path()).join("api.json").exists());
    until("the entry", || async { ok(&node, "debug audit").contains("/v1/backup") }).await;
    let token = ok(&node, "api token --role writer");
    let request = http().get(format!("{}/v1/backup", node.client.url())).bearer_auth(token);
    assert_eq!(request.send().await.unwrap().status(), 403);

    assert!(failure(&run(&node, "backup create saved --stopped"), 1).contains("already in use"));
    node.program.signal("TERM");
    node.program.ended().await;
    ok(&node, "backup create saved --stopped");
    assert!(!run(&node, "backup create saved").status.success());
    let saved = File::open(node.home.path().join("saved")).unwrap();
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&saved.metadata().unwrap()) & 0o777, 0o600);
    let verified = output(node.aether(&["backup", "verify", "-"]).stdin(saved));
    assert!(stdout(&verified).starts_with("intact: "), "{}", stderr(&verified));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_is_whole_or_leaves_nothing() {
    let node = Node::start("backup-whole", &[]).await;
    ok(&node, "backup create saved");
    if cfg!(target_os = "linux") {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let unwritten = output(node.aether(&["backup", "create", "-"]).stdout(full));
        assert!(failure(&unwritten, 1).contains("can't write the backup: No space"));
    }
    let saved = node.home.path().join("saved");
    let bytes = fs::read(&saved).unwrap();
    let mut altered = bytes.clone();
    // The padding of the manifest, which only the checksum covers.
    altered[1000] ^= 1;
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let folder = data(home);
    fs::create_dir_all(folder.join("lost+found")).unwrap();
    for no_data in [".lock", ".DS_Store"] {
        fs::write(folder.join(no_data), "").unwrap();
    }
    for (bad, why) in [(&bytes[..bytes.len() / 2], "truncated"), (&altered[..], "damaged")] {
        fs::write(home.join("bad"), bad).unwrap();
        for verb in ["verify", "restore"] {
            assert!(failure(&backup(home, verb, &home.join("bad")), 1).contains(why));
        }
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
    }

    // What a killed restore leaves is replaced, and a finished one isn't.
    fs::create_dir_all(folder.join("unfinished-restore/store/engine")).unwrap();
    assert!(backup(home, "restore", &saved).status.success());
    assert!(failure(&backup(home, "restore", &saved), 1).contains("not empty"));
    fs::create_dir(folder.join("unfinished-restore")).unwrap();
    let start = ["run", "--preset", "local", "--mesh", "backup-whole", "--api", "127.0.0.1:0"];
    assert!(failure(&output(aether(home).args(start)), 1).contains("was interrupted"));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: named pipes and /dev/stdout")]
async fn data_is_written_straight_to_pipes_and_devices() {
    let node = Node::start("backup-pipes", &[]).await;
    let home = node.home.path();
    fs::write(home.join("text"), "text").unwrap();
    for line in ["space create s", "attachment put s a text", "kv create --members 1"] {
        ok(&node, line);
    }
    let pipe = home.join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let gunzip =
        || output(Command::new("gzip").arg("-t").stdin(File::open(home.join("got")).unwrap()));
    let checks: [(&str, &dyn Fn() -> bool); 5] = [
        ("backup create", &|| run(&node, "backup verify got").status.success()),
        ("kv backup", &|| run(&node, "kv verify got").status.success()),
        ("space export s", &|| run(&node, "space import got").status.success()),
        ("attachment get s a", &|| fs::read(home.join("got")).unwrap() == b"text"),
        ("debug bundle", &|| gunzip().status.success()),
    ];
    for (command, is_intact) in checks {
        let line = format!("-o json {command} /dev/stdout");
        let piped = run(&node, &line);
        assert!(piped.status.success(), "{line}: {}", stderr(&piped));
        fs::write(home.join("got"), piped.stdout).unwrap();
        assert!(is_intact(), "{line}");

        let words: Vec<_> = line.split(' ').collect();
        let file = File::create(home.join("got")).unwrap();
        assert!(output(node.aether(&words).stdout(file)).status.success() && is_intact(), "{line}");

        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        failure(&output(node.aether(&words).stdout(writer)), 1);

        let path = pipe.clone();
        let reader = thread::spawn(move || fs::read(path).unwrap());
        ok(&node, &format!("{command} pipe"));
        fs::write(home.join("got"), reader.join().unwrap()).unwrap();
        assert!(is_intact() && !pipe.is_file(), "{command}");
    }

    ok(&node, "kv backup kept");
    for name in ["-", "/dev/stdin"] {
        let mut cat = Command::new("cat");
        let mut cat = cat.arg(home.join("kept")).stdout(Stdio::piped()).spawn().unwrap();
        let verified =
            output(node.aether(&["kv", "verify", name]).stdin(cat.stdout.take().unwrap()));
        assert!(verified.status.success() && cat.wait().unwrap().success(), "{verified:?}");
    }
    assert!(failure(&run(&node, "kv restore - --replace"), 1).contains("save it to a file"));
}
