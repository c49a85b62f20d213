//! `aether attachment`, and the routes of the API and of apps behind it.

use std::{fs, io::Write as _, path::PathBuf};

use reqwest::Method;

use crate::support::{Node, failure, http, output, stderr, stdout};

fn run(node: &Node, line: &str) -> std::process::Output {
    let words: Vec<_> = line.split(' ').collect();
    output(node.aether(&words).current_dir(node.home.path()))
}

fn done(node: &Node, line: &str) -> String {
    let ran = run(node, line);
    assert!(ran.status.success(), "{line}: {ran:?}");
    stdout(&ran)
}

#[tokio::test]
async fn a_file_is_put_served_harmlessly_exported_and_deleted() {
    let node = Node::start("attachments", &[]).await;
    fs::write(node.home.path().join("in"), "0123456789").unwrap();
    done(&node, "space create notes");
    done(&node, "attachment put notes a/b.html in");
    assert!(done(&node, "attachment list notes --prefix a/").contains("text/html"));
    assert!(failure(&run(&node, "attachment put notes a//b in"), 1).contains("invalid attach"));
    assert!(failure(&run(&node, "attachment get notes a/b.html in"), 1).contains("--force"));
    assert!(failure(&run(&node, "attachment release notes a/b.html"), 1).contains("on_demand"));

    let url = format!("{}/v1/spaces/notes/attachments/a%2Fb.html", node.client.url());
    let part = http().get(&url).header("range", "bytes=7-").send().await.unwrap();
    assert_eq!(part.status(), 206);
    assert_eq!(part.headers()["content-type"], "application/octet-stream");
    assert_eq!(part.headers()["content-security-policy"], "sandbox; default-src 'none'");
    assert_eq!(part.bytes().await.unwrap(), "789");

    done(&node, "space export notes archive");
    done(&node, "space delete notes --yes");
    done(&node, "space import archive");
    assert_eq!(done(&node, "attachment get notes a/b.html"), "0123456789");
    done(&node, "attachment delete notes a/b.html");
    assert_eq!(http().get(&url).send().await.unwrap().status(), 404);
    assert!(failure(&run(&node, "attachment delete notes a/b.html"), 1).contains("not found"));
}

#[tokio::test]
async fn backups_and_exports_report_a_damaged_file() {
    let node = Node::start("damaged attachments", &[]).await;
    fs::write(node.home.path().join("in"), vec![1; 40_000]).unwrap();
    done(&node, "space create notes");
    done(&node, "attachment put notes photo in");
    done(&node, "backup create saved");
    done(&node, "backup verify saved");
    let only = |folder: PathBuf| fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    let path = only(only(node.data().join("attachments")).join("blobs"));
    fs::File::options().write(true).open(path).unwrap().write_all(b"rot").unwrap();
    assert!(stderr(&run(&node, "backup create saved")).contains("1 of the attachments"));
    assert!(failure(&run(&node, "backup verify saved"), 1).contains("1 of the attachments"));
    let export = run(&node, "space export notes archive");
    assert!(export.status.success() && stderr(&export).contains("photo"), "{export:?}");
}

#[tokio::test]
async fn a_page_reaches_only_the_files_of_its_spaces() {
    let node = Node::start("attachments of apps", &[]).await;
    fs::create_dir(node.home.path().join("demo")).unwrap();
    fs::write(node.home.path().join("demo/index.html"), "<p>").unwrap();
    done(&node, "space create other");
    done(&node, "app publish demo --grant space:demo");
    for (method, path, status) in [
        (Method::PUT, "demo/a/local", 200),
        (Method::GET, "demo/a/local", 200),
        (Method::GET, "demo?prefix=a", 200),
        (Method::DELETE, "demo/a/local", 204),
        (Method::GET, "other", 403),
        (Method::PUT, "other/a", 403),
    ] {
        let url = format!("{}/_aether/attachments/{path}", node.client.url());
        let answer = http().request(method, url).header("aether-app", "demo").send().await;
        assert_eq!(answer.unwrap().status(), status, "{path}");
    }
}
