//! The groups of `aether --help`, and the examples of the commands that people begin with.

use std::fmt::Write as _;

use clap::Command;

/// Each heading, and the commands under it.
const GROUPS: [(&str, &str); 7] = [
    ("Commands to start with", "testnet run status doctor"),
    ("Commands for messages and files", "topic service blob"),
    ("Commands for shared state", "space map doc attachment person keeper pmap"),
    ("Commands for agreed state", "ledger evm group kv queue"),
    ("Commands for apps, sites and data", "app cdn job pipeline"),
    ("Commands for operators", "health peers drain backup repair upgrade debug"),
    ("Commands for setting up", "config key join mesh api man completions"),
];

const FIRST_STEP: &str = "\
    To begin, run `aether testnet up`. It starts five nodes on this machine,\n\
    and prints the first things to try.";

/// What may follow a command's name. Most need a testnet.
const EXAMPLES: &[(&str, &[&str])] = &[
    ("testnet", &["up --detach", "kill 2", "heal", "down"]),
    ("run", &["--preset internet", "--config node.toml"]),
    ("topic", &["subscribe news", "publish news"]),
    ("blob", &["add photos --pin mine", "list"]),
    ("space", &["create recipes", "ticket recipes"]),
    ("map", &["put notes shopping tea 1", "scan notes shopping"]),
    ("ledger", &["send dev bob 5 --from alice", "balance dev bob"]),
    #[cfg(feature = "evm")]
    ("evm", &["dev"]),
    ("kv", &["put greeting hello", "get greeting"]),
    ("queue", &["work shout -- tr a-z A-Z", "push shout hello --wait 30s"]),
    ("app", &["run my-app", "publish my-app"]),
    ("cdn", &["run --origin http://127.0.0.1:8000"]),
    ("backup", &["create node.backup", "restore node.backup --data restored"]),
];

pub(super) fn arrange(program: Command) -> Command {
    let bold = *program.get_styles().get_header();
    let mut template = format!("{{about}}\n\n{FIRST_STEP}\n\n{{usage-heading}} {{usage}}\n\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "{bold}{heading}:{bold:#}\n{}", list(&program, names));
    }
    let _ = write!(template, "{bold}Options:{bold:#}\n{{options}}{{after-help}}");
    program.help_template(template).mut_subcommands(add_examples)
}

/// Returns a command with only what the program's help shows of it.
pub(super) fn summary_of(command: Command) -> Command {
    let mut names = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    match names.find(|name| *name == command.get_name()).zip(command.get_about()) {
        Some((name, about)) => Command::new(name).about(about.clone()),
        None => command,
    }
}

/// Has clap list some commands. It has no headings for them itself.
fn list(program: &Command, names: &'static str) -> String {
    let summaries = names.split(' ').filter_map(|name| {
        Some(Command::new(name).about(program.find_subcommand(name)?.get_about()?.clone()))
    });
    let group = Command::new("group").subcommands(summaries).disable_help_subcommand(true);
    group.help_template("{subcommands}").render_help().ansi().to_string()
}

fn add_examples(command: Command) -> Command {
    let Some((name, examples)) = EXAMPLES.iter().find(|(name, _)| *name == command.get_name())
    else {
        return command;
    };
    let lines: Vec<_> = examples.iter().map(|rest| format!("  aether {name} {rest}")).collect();
    command.after_help(format!("Examples:\n{}", lines.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::command_line;

    #[test]
    fn each_command_is_in_one_group() {
        for command in command_line(|_| true).get_subcommands().map(Command::get_name) {
            let listed = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
            assert_eq!(listed.filter(|name| *name == command).count(), 1, "{command}");
        }
    }

    #[test]
    fn the_examples_are_valid_command_lines() {
        for (name, examples) in EXAMPLES {
            for line in examples.iter().map(|rest| format!("aether {name} {rest}")) {
                command_line(|_| true).try_get_matches_from(line.split(' ')).expect(&line);
            }
        }
    }
}
