//! The program as a package installs it: the system's node, the journal, man pages and the version.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Output},
};

use crate::support::{Node, Running, aether, data, failure, output, stderr, stdout, until};

/// Runs a command on a system that has this config file.
fn on_system(home: &Path, config: &str, arguments: &[&str]) -> Output {
    let file = home.join("system.toml");
    fs::write(&file, config).expect("there is room");
    output(aether(home).env("AETHER_SYSTEM_CONFIG", file).args(arguments))
}

/// Returns settings whose data folder and secret can't be read, not even by root.
fn locked(node: &Node) -> String {
    format!("data = '/dev/null'\ncluster.secret_file = 'none'\napi.listen = '{}'", node.address())
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: /dev/null")]
async fn the_systems_node_serves_only_users_without_their_own() {
    let node = Node::start("system", &[]).await;
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    let readable = format!("data = '{}'", node.data().display());
    for config in [&readable, &locked(&node)] {
        let status = on_system(home, config, &["status"]);
        assert!(stdout(&status).contains(node.address()), "{}", stderr(&status));
    }
    assert!(on_system(home, &readable, &["upgrade", "check"]).status.success());
    assert!(failure(&on_system(home, "data = 'none'", &["status"]), 3).contains("systemctl"));
    // `aether run` has these settings.
    assert!(!stdout(&on_system(home, &readable, &["config", "show"])).contains("system.toml"));
    failure(&on_system(home, &readable, &["status", "--data", "other"]), 3);
    for own in [home.join(".config/aether/config.toml"), data(home).join("identity.key")] {
        fs::create_dir_all(own.parent().unwrap()).unwrap();
        fs::write(&own, "").unwrap();
        let message = failure(&on_system(home, &readable, &["status"]), 3);
        assert!(message.contains("aether run") && message.contains("the system's node has"));
        fs::remove_file(own).unwrap();
    }
}

#[tokio::test]
async fn backups_and_repairs_use_the_folder_of_the_systems_node() {
    let node = Node::start("system-restore", &[]).await;
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    let running = format!("data = '{}'", node.data().display());
    let empty = format!("data = '{}'", home.join("service").display());
    for (config, arguments) in [
        (&running, &["backup", "create", "first"][..]),
        (&empty, &["backup", "restore", "first"]),
        (&empty, &["backup", "create", "--stopped", "second"]),
        (&empty, &["repair", "--dry-run"]),
    ] {
        let done = on_system(home, config, arguments);
        assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    }
    assert!(home.join("service/identity.key").exists() && !data(home).exists());
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: /dev/null")]
async fn a_user_without_a_token_is_told_how_to_get_one() {
    let node = Node::start("system-token", &["--api-auth", "token"]).await;
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    let refused = failure(&on_system(home, &locked(&node), &["status"]), 1);
    assert!(refused.contains("sudo aether api token --role reader"), "{refused}");
    assert!(on_system(home, &locked(&node), &["health", "--live"]).status.success());
    let readable = format!("data = '{}'", node.data().display());
    let token = stdout(&on_system(home, &readable, &["api", "token", "--role", "reader"]));
    let status = on_system(home, &locked(&node), &["status", "--token", token.trim()]);
    assert!(status.status.success(), "{}", stderr(&status));
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: inode numbers")]
async fn only_the_journal_gets_priorities() {
    for is_journal in [true, false] {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("log");
        let log = File::create(&path).unwrap();
        let mut command = aether(home.path());
        command.args(["run", "--preset", "local", "--api", "127.0.0.1:0"]);
        #[cfg(unix)]
        {
            use std::os::unix::fs::MetadataExt as _;
            let stat = log.metadata().unwrap();
            let stream = format!("{}:{}", stat.dev(), if is_journal { stat.ino() } else { 0 });
            command.env("JOURNAL_STREAM", stream);
        }
        let _node = Running::start(command.stderr(log));
        let line = || {
            let text = fs::read_to_string(&path).unwrap();
            text.lines().find(|line| line.contains("starting a new node")).map(str::to_owned)
        };
        until("the log", || async { line().is_some() }).await;
        assert_eq!(line().unwrap().starts_with("<6>"), is_journal);
    }
}

#[test]
fn each_command_gets_a_man_page() {
    let home = tempfile::tempdir().unwrap();
    assert!(output(aether(home.path()).args(["man", "man/man1"])).status.success());
    let page = |name| fs::read_to_string(home.path().join("man/man1").join(name)).unwrap();
    assert!(page("aether.1").contains("Exit codes"));
    assert!(page("aether-upgrade-check.1").contains("way back"));
    let refused = output(aether(home.path()).args(["man", "man/man1/aether.1"]));
    assert!(failure(&refused, 1).contains("can't write man pages"));
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: runs git in an empty environment")]
fn only_optimized_builds_ask_git_for_the_commit() {
    let root = tempfile::tempdir().unwrap();
    let script = root.path().join("script");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/build.rs");
    let built = output(Command::new("rustc").args(["--edition=2024", source, "-o"]).arg(&script));
    assert!(built.status.success(), "{}", stderr(&built));
    let run = |program: &Path, folder: &str, variables: &[(&str, &str)], line: &str| {
        let folder = root.path().join(folder);
        fs::create_dir_all(&folder).unwrap();
        let mut command = Command::new(program);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).current_dir(folder);
        let done = output(command.envs(variables.iter().copied()).args(line.split_whitespace()));
        assert!(done.status.success(), "{}", stderr(&done));
        stdout(&done)
    };
    let git = |line| run(Path::new("git"), "", &[], line);
    git("init");
    git("-c user.name=a -c user.email=a@example.org commit --allow-empty -m a");
    let commit = format!("({})", git("rev-parse --short=7 HEAD").trim());
    let told = |folder, variables: &[(&str, &str)]| run(&script, folder, variables, "");
    let release = ("PROFILE", "release");
    assert!(told("apps/node", &[release]).contains(&commit));
    assert!(told("apps/node", &[release, ("AETHER_COMMIT", "abc")]).contains("(abc)"));
    let nothing = "cargo::rerun-if-env-changed=AETHER_COMMIT\n";
    assert_eq!(told("apps/node", &[("PROFILE", "debug")]), nothing);
    assert_eq!(told("apps/node", &[release, ("PATH", "/nowhere")]), nothing);
    assert_eq!(told("vendor/aether/apps/node", &[release]), nothing);
}
