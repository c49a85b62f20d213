//! Keeps secret arguments out of the process list, which every user of a machine can read.
//!
//! Each such argument may be `-` for stdin, or `@FILE`. If it is written out instead, the program
//! first puts it into a pipe, and executes itself again with `@` and that pipe's name.

use std::{
    any::TypeId,
    collections::BTreeMap,
    ffi::OsString,
    io,
    path::{Path, PathBuf},
};

use aether_node_frame::{
    system,
    terminal::{input, output},
};
use clap::{Arg, ArgMatches, Command, parser::ValueSource, value_parser};

/// The names that a help text gives to secret values.
const NAMES: [&str; 7] = ["CODE", "INVITE", "LINK", "MEMBERSHIP", "SEED", "TICKET", "TOKEN"];

/// Stands in for a word, to find out which argument that word is.
const PROBE: &str = "a-secret's-place";

/// Whether an argument of a command takes a secret.
pub(super) fn is_secret(command: &str, arg: &Arg) -> bool {
    let name = arg.get_value_names().and_then(<[_]>::first).map(|name| name.as_str());
    let is_text = arg.get_value_parser().type_id() != TypeId::of::<PathBuf>();
    match (command, name.filter(|_| is_text && arg.get_action().takes_values())) {
        ("join", Some("LINE")) | ("revoke", Some("WHAT")) => true,
        // A ledger's token is a currency.
        (_, Some("TOKEN")) if arg.get_long() == Some("of") => false,
        (_, name) => name.is_some_and(|name| NAMES.contains(&name)),
    }
}

/// A secret argument among the words of a command line.
#[derive(Debug, PartialEq, Eq)]
struct Given {
    /// The beginning of its word, as in `--token=`.
    flag: String,
    value: String,
}

impl Given {
    /// Returns the file that has the secret, unless that is written out.
    fn source(&self) -> Option<&Path> {
        let value = self.value.as_str();
        value.strip_prefix('@').or((value == "-").then_some(value)).map(Path::new)
    }

    fn word_with(&self, value: &str) -> OsString {
        format!("{}{value}", self.flag).into()
    }
}

/// Returns the program's command line with all secrets read, after hiding those that it showed.
pub(super) fn arguments(tree: &Command, mut words: Vec<OsString>) -> anyhow::Result<Vec<OsString>> {
    let secrets = find(tree, &words);
    if secrets.values().any(|secret| secret.source().is_none())
        && let Err(error) = hide(words.clone(), &secrets)
    {
        output::note(&format!(
            "warning: failed to hide a secret from the process list, so pass it as - or @FILE: \
             {error}"
        ));
    }
    for (place, secret) in &secrets {
        if let Some(source) = secret.source() {
            let text = input::read_text(source)?;
            words[*place] = secret.word_with(text.trim_end_matches(['\r', '\n']));
        }
    }
    Ok(words)
}

/// Executes the program again, with the secrets that were written out in pipes.
fn hide(mut words: Vec<OsString>, secrets: &BTreeMap<usize, Given>) -> io::Result<()> {
    let shown = Vec::from_iter(secrets.iter().filter(|(_, secret)| secret.source().is_none()));
    let values = Vec::from_iter(shown.iter().map(|(_, secret)| secret.value.as_str()));
    system::restart_with_pipes(&values, |pipes| {
        for ((place, secret), pipe) in shown.iter().zip(pipes) {
            words[**place] = secret.word_with(&format!("@{pipe}"));
        }
        words
    })
}

/// Returns the secret arguments by the number of their word. An invalid command line has none.
fn find(tree: &Command, words: &[OsString]) -> BTreeMap<usize, Given> {
    let tree = accept_any_secret(tree.clone());
    let values_in = |words: &[OsString]| {
        let matches = tree.clone().try_get_matches_from(words);
        matches.map(|matches| values(&tree, &matches)).unwrap_or_default()
    };
    let mut found = BTreeMap::new();
    for value in values_in(words) {
        for (place, word) in words.iter().enumerate().skip(1) {
            let flag = word.to_str().and_then(|word| word.strip_suffix(&value));
            let Some(flag) = flag.filter(|flag| flag.is_empty() || flag.ends_with('=')) else {
                continue;
            };
            // Another argument may have the same value, above all `-`.
            let secret = Given { flag: flag.to_owned(), value: value.clone() };
            let mut probed = words.to_vec();
            probed[place] = secret.word_with(PROBE);
            if values_in(&probed).iter().any(|value| value == PROBE) {
                found.insert(place, secret);
            }
        }
    }
    found
}

/// Takes their parsers from the secret arguments, since those may refuse `@FILE`.
fn accept_any_secret(command: Command) -> Command {
    let name = command.get_name().to_owned();
    command.mut_subcommands(accept_any_secret).mut_args(|arg| match is_secret(&name, &arg) {
        true => arg.value_parser(value_parser!(String)),
        false => arg,
    })
}

/// Returns the values that the command line gives to secret arguments.
fn values(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let secrets = command.get_arguments().filter(|arg| is_secret(command.get_name(), arg));
    let ids = secrets.map(|arg| arg.get_id().as_str());
    let ids = ids.filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
    let mut all = Vec::from_iter(ids.filter_map(|id| matches.get_many(id)).flatten().cloned());
    if let Some((name, matches)) = matches.subcommand()
        && let Some(command) = command.find_subcommand(name)
    {
        all.extend(values(command, matches));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::command_line;

    #[test]
    fn a_secret_is_told_from_equal_words() {
        let cases: [(&str, &[usize]); 5] = [
            ("kv put key - --token -", &[6]),
            ("space join join --token=join", &[3, 4]),
            ("run --mesh m --invite m", &[5]),
            ("mesh revoke @file", &[3]),
            ("ledger dev", &[]),
        ];
        for (line, places) in cases {
            let words = ["aether"].into_iter().chain(line.split(' ')).map(OsString::from);
            let found = find(&command_line(|_| true), &Vec::from_iter(words));
            assert_eq!(Vec::from_iter(found.into_keys()), places, "{line}");
        }
    }
}
