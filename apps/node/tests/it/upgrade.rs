//! `aether upgrade check`.

use std::{fs, path::Path, process::Output};

use serde_json::Value;

use crate::support::{Node, aether, data, failure, output, stderr};

fn check(home: &Path) -> Output {
    output(aether(home).args(["upgrade", "check", "-o", "json"]))
}

fn report(home: &Path) -> Value {
    parse(&check(home))
}

fn parse(checked: &Output) -> Value {
    assert!(checked.status.success(), "{}", stderr(checked));
    serde_json::from_slice(&checked.stdout).expect("the output is JSON")
}

fn write(home: &Path, name: &str, text: &str) {
    let path = data(home).join(name);
    fs::create_dir_all(path.parent().expect("it is in a folder")).expect("there is room");
    fs::write(path, text).expect("there is room");
}

/// If this fails after a change of format, update `operations/src/upgrade.rs`.
#[tokio::test]
async fn the_check_knows_the_formats_of_a_running_node() {
    let node = Node::start("upgrade", &[]).await;
    assert!(node.data().join("blobs/FORMAT").exists());
    assert_eq!(report(node.home.path())["way_back"], true);
}

#[test]
fn other_formats_are_told_apart_and_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    assert!(failure(&check(home), 1).contains("has no node's data"));
    assert!(!data(home).exists());
    write(home, "store/FORMAT", "aether store 1\n");
    assert!(check(home).status.success());
    assert_eq!(fs::read(data(home).join("store/FORMAT")).unwrap(), b"aether store 1\n");
    for (text, why) in [("aether store 99\n", "store format 99"), ("?", "is corrupt")] {
        write(home, "store/FORMAT", text);
        assert!(failure(&check(home), 1).contains(why), "{text}");
    }
}

#[test]
fn going_back_reaches_the_last_release_without_the_new_settings() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    write(home, "store/FORMAT", "aether store 2\n");
    fs::create_dir_all(home.join(".config/aether")).unwrap();
    fs::write(home.join(".config/aether/config.toml"), "mesh = 'm'\naccess.open = true").unwrap();
    let to =
        |name: &str| output(aether(home).args(["upgrade", "check", "-o", "json", "--to", name]));
    let last = report(home);
    assert!(last["release"] == "d76f7a59" && last["way_back"] == true, "{last}");
    let steps = last["steps"].to_string();
    assert!(steps.contains("access.open") && !steps.contains("mesh"), "{steps}");
    assert_eq!([parse(&to("0.1.2")), parse(&to("d76f7a59"))], [last.clone(), last]);
    assert!(failure(&to("1820453"), 1).contains("reaches only 0.1.2"));
}
