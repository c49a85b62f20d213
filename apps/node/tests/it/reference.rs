//! The manual's references of commands and settings are made from the program's own help.

use std::path::Path;

use crate::{
    golden::{assert_golden, entries, help, subcommands},
    support::{aether, output, stdout},
};

const MADE: &str = "<!-- Made by `UPDATE_GOLDEN=1 cargo test -p aether-node reference::`. -->";

/// The flags that are listed once: those of every command, and of every client of a node.
const SHARED: [&str; 9] = [
    "--config",
    "--data",
    "-o,",
    "-h,",
    "--api <URL>",
    "--token <TOKEN>",
    "--ca ",
    "--cert ",
    "--key <FILE>",
];

fn is_shared(entry: &str) -> bool {
    SHARED.iter().any(|flag| entry.starts_with(flag))
}

/// Puts wrapped help on one line, and keeps it from being read as HTML.
fn prose(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => part.replace('<', "&lt;").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    line.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

fn item(entry: &str) -> String {
    let (syntax, text) = entry.split_once("  ").unwrap_or((entry, ""));
    format!("- `{syntax}`: {}", prose(text)).trim_end().to_owned()
}

fn describe(home: &Path, command: &[&str], summary: &str, lines: &mut Vec<String>) {
    let help = help(home, command);
    if let [name] = command {
        lines.extend([String::new(), format!("## {name}")]);
    }
    let subcommands = subcommands(&help);
    let usage = help.lines().find_map(|line| line.strip_prefix("Usage: ")).expect("it has a usage");
    if !command.is_empty() {
        lines.push(String::new());
        lines.push(format!("**`{}`**: {}", usage.replace(" [OPTIONS]", ""), prose(summary)));
        let flags = [entries(&help, "Arguments:"), entries(&help, "Options:")].concat();
        lines.extend(flags.iter().filter(|flag| !is_shared(flag)).map(|flag| item(flag)));
    }
    for entry in subcommands {
        let (name, summary) = entry.split_once(' ').expect("a command has a summary");
        if name != "help" {
            describe(home, &[command, &[name]].concat(), summary, lines);
        }
    }
}

#[test]
fn the_reference_of_commands_is_current() {
    let home = tempfile::tempdir().unwrap();
    let intro = "`aether COMMAND --help` says the same, and sometimes more. All commands that ask \
                 a node take these flags:";
    let mut lines = ["# Commands", "", MADE, "", intro, ""].map(str::to_owned).to_vec();
    lines
        .extend(entries(&help(home.path(), &["status"]), "Options:").iter().map(|flag| item(flag)));
    describe(home.path(), &[], "", &mut lines);
    assert_golden("../../../../docs/reference/commands.md", &lines);
}

#[test]
fn the_reference_of_settings_is_current() {
    let home = tempfile::tempdir().unwrap();
    let intro = "`aether config default` prints this file, and `aether config show` the values in \
                 force. See [configuration](../operations/operating.md#configuration).";
    let mut lines = ["# Settings", "", MADE, "", intro, "", "```toml"].map(str::to_owned).to_vec();
    let file = stdout(&output(aether(home.path()).args(["config", "default"])));
    lines.extend(file.lines().chain(["```"]).map(str::to_owned));
    assert_golden("../../../../docs/reference/settings.md", &lines);
}
