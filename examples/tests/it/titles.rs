//! The way of `docs/guides/own-ledger.md`, from the first key to version 2.

use std::{
    fs,
    io::{self, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
    thread::sleep,
    time::Duration,
};

use crate::{Person, example};

fn titles(folder: &Path, line: &str) -> Command {
    let mut command = example("titles");
    command.current_dir(folder).args(line.split_whitespace());
    command
}

fn run(folder: &Path, line: &str) -> Result<String, String> {
    let output = titles(folder, line).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap().trim().to_owned();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn printed(node: &Person, label: &str) -> String {
    node.sees(|line| line.starts_with(label))[label.len()..].to_owned()
}

fn readiness(url: &str) -> String {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    stream.write_all(b"GET /health/ready HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    io::read_to_string(stream).unwrap()
}

/// Stops a node as Ctrl-C does.
fn interrupt(mut node: Person) {
    let pid = node.child.id().to_string();
    assert!(Command::new("kill").args(["-s", "INT", &pid]).status().unwrap().success());
    assert!(node.child.wait().unwrap().success());
}

#[test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
fn a_ledger_is_founded_used_and_upgraded() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let [_, bo] = ["key ada.key", "key bo.key"].map(|line| run(folder, line).unwrap());
    let start = |number: usize, ticket: Option<&str>| {
        let mut command = example("titles-node");
        command.current_dir(folder).args([&format!("n{number}"), "127.0.0.1:0"]).args(ticket);
        Person::starts(command)
    };
    let mut nodes = vec![start(0, None)];
    let first_ticket = printed(&nodes[0], "for validators: ");
    nodes.extend((1..4).map(|number| start(number, Some(&first_ticket))));
    let ticket = printed(&nodes[0], "for users: ");
    let mut urls: Vec<_> = nodes.iter().map(|node| printed(node, "gateway: ")).collect();
    let user = |urls: &[String], line: &str| {
        run(folder, &format!("user --ticket {ticket} --gateways {} {line}", urls.join(",")))
    };

    user(&urls, "register ada.key mill").unwrap();
    assert!(user(&urls, "register bo.key mill").unwrap_err().contains("the name is taken"));
    user(&urls[1..], &format!("transfer ada.key mill {bo}")).unwrap();
    assert!(user(&urls, "renew bo.key mill").unwrap_err().contains("unknown call"));
    for number in 1..4 {
        assert_eq!(user(&urls[number..=number], "show mill").unwrap(), bo);
        interrupt(nodes.remove(number));
        let upgraded = titles(folder, &format!("node-v2 n{number} 127.0.0.1:0"));
        nodes.insert(number, Person::starts(upgraded));
        urls[number] = printed(&nodes[number], "gateway: ");
    }
    printed(&nodes[3], "version 2 is in force");
    // The first gateway's node still has version 1, and halts.
    user(&urls, "renew bo.key mill").unwrap();
    assert!(user(&urls, "show mill").unwrap().starts_with(&format!("{bo} until @")));
    let mut answers = (0..120).map(|_| {
        sleep(Duration::from_millis(500));
        readiness(&urls[0])
    });
    assert!(answers.any(|answer| answer.contains("upgrade it")));
}

#[test]
fn the_code_in_the_guide_is_that_of_the_example() {
    let words = |text: &str| text.replace("pub(crate)", "").split_whitespace().collect::<String>();
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../src/titles")).unwrap();
    let source: String =
        files.map(|file| words(&fs::read_to_string(file.unwrap().path()).unwrap())).collect();
    let blocks = include_str!("../../../docs/guides/own-ledger.md").split("```");
    let code: Vec<_> = blocks.filter_map(|block| block.strip_prefix("rust,ignore")).collect();
    assert!(!code.is_empty());
    for paragraph in code.iter().flat_map(|block| block.split("\n\n")) {
        assert!(source.contains(&words(paragraph)), "not in the example:\n{paragraph}");
    }
}

#[test]
fn the_whole_program_of_a_node_is_in_the_guide_and_has_at_most_25_lines() {
    let (_, program) = include_str!("../../src/titles/node_v1.rs").split_once("\n\n").unwrap();
    assert!(include_str!("../../../docs/guides/own-ledger.md").contains(program));
    assert!(program.lines().count() <= 25);
}
