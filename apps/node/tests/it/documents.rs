//! `aether doc`, and the routes behind it.

use std::{fs, path::Path, process::Output};

use aether_node_api::documents::{
    DocumentAction, DocumentChange, DocumentEvent, DocumentOrigin, DocumentSplice,
};
use futures::StreamExt as _;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::{
    secured::token,
    spaces::space_pair,
    support::{
        Node, Running, failure, http, output, read_line, set_mode, soon, stderr, stdout, until,
    },
};

fn doc(node: &Node, arguments: &[&str]) -> Output {
    output(&mut node.aether(&[&["doc"], arguments].concat()))
}

async fn text(node: &Node) -> String {
    node.client.document_text("guests", "notes", None).await.expect("it runs")
}

async fn shows(node: &Node, expected: &str) {
    until(expected, || async { text(node).await == expected }).await;
}

async fn write(node: &Node, text: &str) -> Vec<String> {
    let written = node.client.write_document("guests", "notes", None, text.to_owned()).await;
    written.expect("it runs").version
}

async fn splice(node: &Node, at: usize, delete: usize, insert: &str) {
    let splice = DocumentSplice { at, delete, insert: insert.to_owned() };
    node.client.splice_document("guests", "notes", &[splice]).await.expect("it is in the text");
}

async fn history(node: &Node) -> Vec<DocumentChange> {
    node.client.document_history("guests", "notes").await.expect("it runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_write_one_text_and_see_who_wrote_what() {
    let (first, second) = space_pair("documents").await;
    fs::write(first.home.path().join("in.txt"), "one\ntwo\n").unwrap();
    let wrote = doc(&first, &["write", "guests", "notes", "in.txt"]);
    assert!(wrote.status.success(), "{wrote:?}");
    shows(&second, "one\ntwo\n").await;
    splice(&second, 4, 3, "zwei").await;
    shows(&first, "one\nzwei\n").await;
    assert_eq!(stdout(&doc(&first, &["show", "guests", "notes"])), "one\nzwei\n");
    let whole = stdout(&doc(&first, &["show", "guests", "notes", "-o", "json"]));
    let whole: Value = serde_json::from_str(&whole).unwrap();
    assert_eq!(whole["content"], json!({ "text": "one\nzwei\n" }));
    let changes = history(&second).await;
    assert_eq!(changes.len(), 2, "{changes:?}");
    let peers = [&first, &second].map(async |node| node.client.status().await.unwrap().peer);
    let [one, other] = peers;
    let authors: Vec<_> = changes.iter().map(|change| change.author).collect();
    assert_eq!(authors, [one.await, other.await], "oldest first");
    assert_eq!(whole["version"], json!([changes[1].change]));
    assert_eq!(changes[1].deps, [changes[0].change.clone()]);
    let table = stdout(&doc(&second, &["history", "guests", "notes"]));
    let lines: Vec<_> = table.lines().collect();
    assert!(lines[0].trim().starts_with("TIME") && lines.len() == 3, "{table}");
    assert!(lines[2].contains(&changes[1].change[..16]), "the newest last: {table}");
    // An earlier version, selected by a prefix of a change's hash.
    let before = &changes[0].change[..16];
    let shown = doc(&first, &["show", "guests", "notes", "--at", before]);
    assert_eq!(stdout(&shown), "one\ntwo\n", "{shown:?}");
    let differs = stdout(&doc(&first, &["diff", "guests", "notes", before]));
    let header = format!("--- notes {before}\n+++ notes now\n");
    assert_eq!(differs, format!("{header}@@ -1,2 +1,2 @@\n one\n-two\n+zwei\n"));
    let same = doc(&first, &["diff", "guests", "notes", before, before]);
    assert_eq!((stdout(&same), stderr(&same)), (String::new(), "no difference\n".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_takes_back_what_this_node_wrote_and_nothing_else() {
    let (first, second) = space_pair("undo").await;
    write(&first, "mine\n").await;
    shows(&second, "mine\n").await;
    splice(&second, 5, 0, "yours\n").await;
    shows(&first, "mine\nyours\n").await;
    let done = doc(&first, &["undo", "guests", "notes"]);
    assert_eq!(stderr(&done), "done\n", "it was remembered between commands");
    shows(&second, "yours\n").await;
    let none = doc(&first, &["undo", "guests", "notes", "-o", "json"]);
    assert_eq!(stdout(&none), "{\"done\":false}\n");
    let none = doc(&first, &["undo", "guests", "notes"]);
    assert!(none.status.success() && stderr(&none).contains("nothing to undo"), "{none:?}");
    let again = doc(&first, &["redo", "guests", "notes", "-o", "json"]);
    assert_eq!(stdout(&again), "{\"done\":true}\n");
    shows(&second, "mine\nyours\n").await;
}

/// Writes a mock editor script that waits until the test lets it proceed, then runs `does` on its
/// last argument. It records that argument in the file `opened`, which it creates atomically by a
/// rename.
fn editor(home: &Path, does: &str) {
    let script = format!(
        "#!/bin/sh\nfor file; do :; done\necho \"$file\" > opening\nmv opening opened\n\
         until [ -e go ]; do sleep 0.02; done\n{does}\n"
    );
    let path = home.join("editor");
    fs::write(&path, script).expect("a script can be written");
    set_mode(&path, 0o755);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn an_edit_is_merged_with_what_others_type_meanwhile() {
    let (first, second) = space_pair("edit").await;
    write(&first, "one\ntwo\nthree\n").await;
    shows(&second, "one\ntwo\nthree\n").await;
    let home = first.home.path();
    editor(home, "sed 's/two/two and a half/' \"$file\" > new && mv new \"$file\"");
    let mut command = first.aether(&["doc", "edit", "guests", "notes"]);
    let mut edit = Running::start(command.env("VISUAL", "./editor --wait").env("EDITOR", "false"));
    until("the editor", || async { home.join("opened").exists() }).await;
    let opened = fs::read_to_string(home.join("opened")).unwrap();
    assert!(opened.trim().ends_with(".txt"), "{opened}");
    splice(&second, 0, 3, "ONE").await;
    splice(&second, 7, 0, "(here) ").await;
    shows(&first, "ONE\ntwo(here) \nthree\n").await;
    fs::write(home.join("go"), "").unwrap();
    assert!(edit.ended().await.success());
    shows(&second, "ONE\ntwo and a half(here) \nthree\n").await;
    assert!(!Path::new(opened.trim()).exists(), "the file is gone");
    // An editor that changes nothing, and one that fails.
    let run = |editor: &str| {
        let mut command = first.aether(&["doc", "edit", "guests", "notes"]);
        output(command.env_remove("VISUAL").env("EDITOR", editor))
    };
    let changes = history(&first).await.len();
    assert_eq!(stderr(&run("sleep 2; true")), "nothing was changed\n");
    // Simulates a GUI editor, whose command exits at once while the window stays open.
    let left = failure(&run("true"), 1);
    assert!(left.contains("--wait"), "{left}");
    let file = left.split("saved in ").nth(1).unwrap().split(". If").next().unwrap();
    assert!(left.contains(&format!("`aether doc write guests notes {file}`")), "{left}");
    fs::remove_file(file).unwrap();
    let failed = failure(&run("false"), 1);
    assert!(failed.contains("$EDITOR"), "{failed}");
    // Text typed before the editor failed is preserved.
    let failed = failure(&run("sh -c 'echo precious > \"$1\"; exit 3' sh"), 1);
    let path = failed.split("saved in ").nth(1).unwrap().split(": ").next().unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), "precious\n");
    fs::remove_file(path).unwrap();
    assert_eq!(history(&first).await.len(), changes, "nothing was written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn what_was_typed_is_kept_when_it_can_not_be_merged() {
    let node = Node::start("kept", &[]).await;
    node.client.create_space("guests").await.unwrap();
    write(&node, "a\n").await;
    let mut command = node.aether(&["doc", "edit", "guests", "notes"]);
    let large = "head -c 5000000 /dev/zero | tr '\\0' x >";
    let edited = output(command.env_remove("VISUAL").env("EDITOR", large));
    // The editor command ends with `>`, so its output goes to the file whose name is appended.
    let message = failure(&edited, 1);
    let path = message.split("saved in ").nth(1).unwrap().split(';').next().unwrap();
    assert_eq!(fs::metadata(path).unwrap().len(), 5_000_000, "{message}");
    assert!(message.contains("aether doc write guests notes FILE"), "{message}");
    fs::remove_file(path).unwrap();
    assert_eq!(text(&node).await, "a\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_prints_what_changes_wherever_it_was_written() {
    let (first, second) = space_pair("watch").await;
    write(&first, "one\ntwo\n").await;
    shows(&second, "one\ntwo\n").await;
    let start = |more: &[&str]| {
        let arguments = [&["doc", "watch", "guests", "notes", "--count", "1"], more].concat();
        let mut watch = Running::start(&mut second.aether(&arguments));
        let said = std::io::BufReader::new(watch.0.stderr.take().unwrap());
        (watch, said)
    };
    for more in [&[][..], &["-o", "json"]] {
        let (mut watch, said) = start(more);
        let begun = tokio::task::spawn_blocking(move || {
            let mut line = String::new();
            std::io::BufRead::read_line(&mut { said }, &mut line).map(|_| line)
        });
        let begun = soon("the begin", begun).await.unwrap().unwrap();
        assert_eq!(begun, "watching notes\n");
        splice(&first, 0, 0, if more.is_empty() { "> " } else { "* " }).await;
        let (line, mut rest) = read_line(watch.lines()).await;
        if more.is_empty() {
            let mut all = line;
            std::io::Read::read_to_string(&mut rest, &mut all).unwrap();
            assert_eq!(all, "@@ -1 +1 @@\n-one\n+> one\n");
        } else {
            let event: Value = serde_json::from_str(&line).unwrap();
            let patch = json!({ "path": ["text"], "action": "splice", "at": 0, "text": "* " });
            let patches = json!([patch]);
            let expected = json!({ "event": "patches", "origin": "remote", "patches": patches });
            assert_eq!(event, expected);
        }
        assert!(watch.ended().await.success());
    }
    let late = ["watch", "guests", "notes", "--count", "1", "--timeout", "100ms"];
    failure(&doc(&second, &late), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_does_what_the_events_say_shows_the_same() {
    let node = Node::start("document events", &[]).await;
    node.client.create_space("guests").await.unwrap();
    let mut events = node.client.watch_document("guests", "notes").await.unwrap();
    let mut shown: Vec<char> = Vec::new();
    let texts = ["a first line\n", "a second line\nand more\n", "more\n", ""];
    for text in texts {
        write(&node, text).await;
        while shown.iter().collect::<String>() != text {
            let event = soon("an event", events.next()).await.unwrap().unwrap();
            let DocumentEvent::Patches { origin, patches } = event else { panic!("{event:?}") };
            assert_eq!(origin, DocumentOrigin::Local);
            for patch in patches {
                assert_eq!(patch.path, [json!("text")]);
                match patch.action {
                    DocumentAction::Splice { at, text } => {
                        shown.splice(at..at, text.chars());
                    }
                    DocumentAction::Delete { at, length } => drop(shown.drain(at..at + length)),
                    action => panic!("{action:?}"),
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_version_and_what_is_too_large_are_refused_with_what_to_do() {
    let node = Node::start("document limits", &[]).await;
    node.client.create_space("guests").await.unwrap();
    let document = format!("{}/v1/spaces/guests/documents/notes", node.client.url());
    let (http, version) = (http(), write(&node, "text").await);
    let put =
        |query: &str, body: String| http.put(format!("{document}/text{query}")).body(body).send();
    let unknown = "0".repeat(64);
    for (at, status) in [("abc", 422), ("", 422), (&unknown[..], 404), (&version[0][..], 200)] {
        for path in ["", "/text"] {
            let read = http.get(format!("{document}{path}?at={at}")).send().await.unwrap();
            assert_eq!(read.status(), status, "{path}?at={at}");
        }
        let base = put(&format!("?base={at}"), "text".into()).await.unwrap();
        assert_eq!(base.status(), status, "?base={at}");
    }
    let wrong = failure(&doc(&node, &["show", "guests", "notes", "--at", "xyz"]), 1);
    assert!(wrong.contains("aether doc history"), "{wrong}");
    let wrong = failure(&doc(&node, &["diff", "guests", "notes", &unknown]), 1);
    assert!(wrong.contains("history lists the changes"), "{wrong}");
    let large = put("", "x".repeat((4 << 20) + 1)).await.unwrap();
    assert_eq!(large.status(), StatusCode::PAYLOAD_TOO_LARGE);
    let splices = |splices: Value| http.post(format!("{document}/splices")).json(&splices).send();
    let one = json!({ "at": 0 });
    assert_eq!(splices(json!(vec![one; 4_097])).await.unwrap().status(), 413);
    let beyond = json!([{ "at": 0, "insert": "x" }, { "at": 6, "delete": 1 }]);
    let beyond = splices(beyond).await.unwrap();
    assert_eq!(beyond.status(), 422);
    assert!(beyond.text().await.unwrap().contains("splice 1 is out of bounds"));
    assert_eq!(text(&node).await, "text", "all or nothing");
    // More text than fits in one edit, in a document whose name has special characters.
    let long = "0123456789".repeat(15_000);
    let client = &node.client;
    client.write_document("guests", "a/b ?", None, long.clone()).await.unwrap();
    assert_eq!(client.document_text("guests", "a/b ?", None).await.unwrap(), long);
    let changes = client.document_history("guests", "a/b ?").await.unwrap();
    assert!(changes.len() > 1 && changes.iter().all(|change| change.operations <= 100_000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readers_token_may_read_and_not_write() {
    let node = Node::start("document roles", &["--api-auth", "token"]).await;
    node.client.create_space("guests").await.unwrap();
    write(&node, "text").await;
    let document = format!("{}/v1/spaces/guests/documents/notes", node.client.url());
    let (http, reader) = (http(), token(node.home.path(), "reader"));
    for path in ["", "/text", "/history", "/events"] {
        let read = http.get(format!("{document}{path}")).bearer_auth(&reader).send().await.unwrap();
        assert_eq!(read.status(), 200, "{path}");
    }
    let writes = [
        (Method::PUT, "/text"),
        (Method::POST, "/splices"),
        (Method::POST, "/undo"),
        (Method::POST, "/redo"),
    ];
    for (method, path) in writes {
        let request = http.request(method, format!("{document}{path}")).bearer_auth(&reader);
        assert_eq!(request.send().await.unwrap().status(), 403, "{path}");
    }
    assert_eq!(text(&node).await, "text");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_document_does_not_hold_is_refused_whole_and_a_copy_goes_on() {
    let node = Node::start("full document", &[]).await;
    node.client.create_space("guests").await.unwrap();
    let long = "0123456789".repeat(12_000);
    write(&node, &long).await;
    let changes = history(&node).await;
    let is_next = |pair: &[DocumentChange]| pair[1].deps == [pair[0].change.clone()];
    assert!(changes.len() > 1 && changes.windows(2).all(is_next), "the last is what all made");
    fs::write(node.home.path().join("large"), "abcdefghi\n".repeat(210_000)).unwrap();
    let refused = failure(&doc(&node, &["write", "guests", "notes", "large"]), 1);
    assert!(refused.contains("`aether doc renew guests notes`"), "{refused}");
    assert!(text(&node).await == long, "nothing of it was written");
    assert_eq!(history(&node).await, changes);
    let copy = doc(&node, &["copy", "guests", "notes", "next", "-o", "json"]);
    let copy: Value = serde_json::from_str(&stdout(&copy)).unwrap();
    assert_eq!(copy["full"], 5);
    write(&node, "short").await;
    let renewed = doc(&node, &["renew", "guests", "notes", "-o", "json"]);
    assert_eq!(serde_json::from_str::<Value>(&stdout(&renewed)).unwrap()["full"], 0);
    assert_eq!(text(&node).await, "short");
    assert!(stdout(&doc(&node, &["show", "guests", "next"])) == long);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_texts_that_are_written_at_once_one_is_there_and_what_is_sent_again_is_done_once() {
    let node = Node::start("written at once", &[]).await;
    node.client.create_space("guests").await.unwrap();
    let base = write(&node, "a beginning\n").await;
    let texts = ["red and blue\n", "one\ntwo\n", "neither of them\n"];
    for _ in 0..5 {
        let [one, two, three] = texts.map(|text| write(&node, text));
        tokio::join!(one, two, three);
        let there = text(&node).await;
        assert!(texts.contains(&&there[..]), "{there:?}");
    }
    write(&node, "a beginning\n").await;
    for _ in 0..2 {
        let edited = "a beginning\nand an end\n".to_owned();
        let sent = node.client.write_document("guests", "notes", Some(&base), edited).await;
        assert!(sent.is_ok(), "{sent:?}");
    }
    assert_eq!(text(&node).await.matches("and an end").count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_text_arrives_as_it_was_given() {
    let node = Node::start("as given", &[]).await;
    node.client.create_space("guests").await.unwrap();
    let strange = [
        "\u{feff}with a mark\r\nand\rends\n\n",
        "e\u{301} \u{e9} \u{1f469}\u{200d}\u{1f52c}\u{1f468}\u{200d}\u{1f52c} \u{fffc}\t\0\u{7f}",
        "e\u{301}\u{301} \u{1f469}\u{1f52c}\u{1f468} \u{fffc}\u{fffc}\tno end",
        "\u{4e00}\u{4e8c}\u{4e09}\n",
        "\u{4e00}\u{4e09}\u{4e8c}\n",
        "\n",
        "",
    ];
    for text in strange {
        fs::write(node.home.path().join("in"), text).unwrap();
        assert!(doc(&node, &["write", "guests", "notes", "in"]).status.success());
        assert_eq!(stdout(&doc(&node, &["show", "guests", "notes"])), text);
    }
    fs::write(node.home.path().join("in"), b"caf\xe9\n").unwrap();
    let refused = failure(&doc(&node, &["write", "guests", "notes", "in"]), 1);
    assert!(refused.contains("UTF-8"), "{refused}");
}
