//! The manual's references of commands and settings are made from the program's own help.

use std::{collections::BTreeSet, path::Path};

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

/// The reference, as far as it is written.
struct Page {
    lines: Vec<String>,
    /// The arguments and flags that the current section has described.
    described: BTreeSet<String>,
}

fn describe(home: &Path, command: &[&str], summary: &str, page: &mut Page) {
    let help = help(home, command);
    if let [name] = command {
        page.lines.extend([String::new(), format!("## {name}")]);
        page.described.clear();
    }
    let subcommands = subcommands(&help);
    let usage = help.lines().find_map(|line| line.strip_prefix("Usage: ")).expect("it has a usage");
    if !command.is_empty() {
        let mut usage = usage.replace(" [OPTIONS]", "");
        let mut items = Vec::new();
        let flags = [entries(&help, "Arguments:"), entries(&help, "Options:")].concat();
        for flag in flags.iter().filter(|flag| !is_shared(flag)) {
            let name = flag.split_whitespace().find(|word| word.starts_with("--"));
            if page.described.insert(item(flag)) {
                items.push(item(flag));
            } else if let Some(name) =
                name.filter(|name| flag.starts_with('-') && !usage.contains(name))
            {
                usage = format!("{usage} [{name}]");
            }
        }
        page.lines.extend([String::new(), format!("**`{usage}`**: {}", prose(summary))]);
        page.lines.extend(items);
    }
    for entry in subcommands {
        let (name, summary) = entry.split_once(' ').expect("a command has a summary");
        if name != "help" {
            describe(home, &[command, &[name]].concat(), summary, page);
        }
    }
}

#[test]
fn the_reference_of_commands_is_current() {
    let home = tempfile::tempdir().unwrap();
    let intro = "`aether COMMAND --help` says the same, and sometimes more. An argument or flag \
                 is described where its section first has it, and later only named. All commands \
                 that ask a node take these flags:";
    let mut lines = ["# Commands", "", MADE, "", intro, ""].map(str::to_owned).to_vec();
    lines
        .extend(entries(&help(home.path(), &["status"]), "Options:").iter().map(|flag| item(flag)));
    let mut page = Page { lines, described: BTreeSet::new() };
    describe(home.path(), &[], "", &mut page);
    assert_golden("../../../../docs/reference/commands.md", &page.lines);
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
