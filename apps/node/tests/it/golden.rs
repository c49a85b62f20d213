//! Pins what scripts and generated clients rely on: the OpenAPI document, the commands with their
//! flags, and the settings. Descriptions are left out, as they may be reworded.
//!
//! Adding a line to a golden file is fine. Changing or removing a line is a breaking change.

use std::{collections::BTreeMap, fs, path::Path, sync::Mutex};

use serde_json::Value;

use crate::support::{Node, aether, http, output, stdout};

/// The flags that all commands have. The golden file lists them only once.
const GLOBAL_FLAGS: [&str; 4] = ["--config ", "--data ", "-o, --output ", "-h, --help"];

/// Compares lines with a golden file, or writes the file if `UPDATE_GOLDEN` is set.
pub(crate) fn assert_golden(name: &str, lines: &[String]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, lines.join("\n") + "\n").expect("the golden file is writable");
    }
    let golden = fs::read_to_string(&path).expect("the golden file exists");
    let golden: Vec<&str> = golden.lines().collect();
    let at = golden.iter().zip(lines).take_while(|(old, new)| *old == *new).count();
    assert_eq!(
        lines.get(at).map(String::as_str),
        golden.get(at).copied(),
        "{name} differs at line {}: run with UPDATE_GOLDEN=1, and note any break in the changelog",
        at + 1
    );
}

fn remove_descriptions(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_descriptions),
        Value::Object(fields) => {
            let is_text = |name: &str| matches!(name, "description" | "summary");
            fields.retain(|name, field| !(is_text(name) && field.is_string()));
            fields.values_mut().for_each(remove_descriptions);
        }
        _ => {}
    }
}

#[tokio::test]
async fn the_openapi_document_is_unchanged() {
    let node = Node::start("golden", &[]).await;
    let response = http().get(format!("{}/v1/openapi.json", node.client.url())).send().await;
    let mut document: Value = response.unwrap().json().await.unwrap();
    remove_descriptions(&mut document);
    document.sort_all_objects();
    let entries = |value: &Value| value.as_object().unwrap().clone();
    let mut lines = Vec::new();
    for tag in document["tags"].as_array().unwrap() {
        lines.push(format!("tag {tag}"));
    }
    for (path, operations) in entries(&document["paths"]) {
        for (method, operation) in entries(&operations) {
            lines.push(format!("{method} {path} {operation}"));
        }
    }
    for (kind, components) in entries(&document["components"]) {
        for (name, component) in entries(&components) {
            lines.push(format!("{kind} {name} {component}"));
        }
    }
    assert_golden("openapi.txt", &lines);
}

/// Returns a command's short help, in which the program has the same name on every system.
pub(crate) fn help(home: &Path, command: &[&str]) -> String {
    // Two tests read the help of every command.
    static KNOWN: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
    let ask = || stdout(&output(aether(home).args(command).arg("-h")));
    let mut known = KNOWN.lock().expect("no other test has failed to read a help");
    known.entry(command.join(" ")).or_insert_with(ask).replace("aether.exe", "aether")
}

/// Returns the entries under a heading of a help text, each with its wrapped lines joined.
pub(crate) fn entries(help: &str, heading: &str) -> Vec<String> {
    let lines = help.lines().skip_while(|line| *line != heading).skip(1);
    let mut entries: Vec<String> = Vec::new();
    for line in lines.take_while(|line| !line.is_empty()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        match entries.last_mut() {
            Some(entry) if indent > 6 => *entry += &format!("  {text}"),
            _ => entries.push(text.to_owned()),
        }
    }
    entries
}

/// Returns the entries of all lists of commands in a help text.
pub(crate) fn subcommands(help: &str) -> Vec<String> {
    let headings = help.lines().filter(|line| line.starts_with("Commands") && line.ends_with(':'));
    headings.flat_map(|heading| entries(help, heading)).collect()
}

/// Returns an argument's syntax, followed by its environment variable, default and possible values.
fn signature(entry: &str) -> String {
    let (syntax, help) = entry.split_once("  ").unwrap_or((entry, ""));
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let help = help.replace(r"%LOCALAPPDATA%\", "$XDG_DATA_HOME/");
    let mut signature = syntax.to_owned();
    for (note, _) in help.split('[').filter_map(|rest| rest.split_once(']')) {
        // A default that consists of several words is a description, not a literal value.
        let is_default = note.strip_prefix("default: ").is_some_and(|value| !value.contains(' '));
        if is_default || note.starts_with("env: ") || note.starts_with("possible values: ") {
            signature += &format!(" [{note}]");
        }
    }
    signature
}

/// Describes a command and its subcommands.
fn describe(home: &Path, command: &[&str], lines: &mut Vec<String>) {
    let help = help(home, command);
    lines.extend(help.lines().find_map(|line| line.strip_prefix("Usage: ")).map(str::to_owned));
    lines
        .extend(entries(&help, "Arguments:").iter().map(|entry| format!("  {}", signature(entry))));
    let mut flags = entries(&help, "Options:");
    flags.retain(|flag| command.is_empty() || !GLOBAL_FLAGS.iter().any(|g| flag.starts_with(g)));
    flags.sort();
    lines.extend(flags.iter().map(|flag| format!("  {}", signature(flag))));
    for entry in subcommands(&help) {
        let name = entry.split(' ').next().expect("an entry has a name");
        if name != "help" {
            describe(home, &[command, &[name]].concat(), lines);
        }
    }
}

#[test]
fn the_commands_and_their_flags_are_unchanged() {
    let home = tempfile::tempdir().unwrap();
    let mut lines = Vec::new();
    describe(home.path(), &[], &mut lines);
    assert_golden("commands.txt", &lines);
}

#[test]
fn the_default_config_file_is_unchanged() {
    let home = tempfile::tempdir().unwrap();
    let file = stdout(&output(aether(home.path()).args(["config", "default"])));
    let lines = file.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
    assert_golden("config.txt", &lines.map(str::to_owned).collect::<Vec<_>>());
}
