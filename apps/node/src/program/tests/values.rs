//! Walks all commands, arguments and settings, so that none is forgotten.

use std::{
    any::TypeId,
    net::{IpAddr, SocketAddr},
    num::NonZeroUsize,
    path::PathBuf,
    time::Duration,
};

use aether_mesh::{Multiaddr, PeerId, access::Role};
use aether_node_frame::{
    settings::{Sources, keys},
    terminal::Secret,
};
use clap::{Arg, ArgMatches, Command};

use super::kinds;
use crate::program::{SECTIONS, command_line, secrets::is_secret};

/// Returns a command and all below it, each with the words that lead to it.
fn walk<'a>(command: &'a Command, path: &[&'a str]) -> Vec<(Vec<&'a str>, &'a Command)> {
    let below =
        command.get_subcommands().flat_map(|sub| walk(sub, &[path, &[sub.get_name()]].concat()));
    below.chain([(path.to_vec(), command)]).collect()
}

/// Shows the parsed value. All values of a type that this crate can't name look alike.
fn show(matches: &ArgMatches) -> String {
    macro_rules! try_types {
        ($($type:ty),*) => {$(
            if let Ok(value) = matches.try_get_one::<$type>("value") {
                return format!("{value:?}");
            }
        )*};
    }
    try_types!(u8, u16, u32, u64, usize, i8, i64, f64, NonZeroUsize, Duration, String, Role);
    try_types!(Option<u32>, Option<u64>, Option<f64>, Option<Duration>);
    try_types!(PeerId, SocketAddr, IpAddr, Multiaddr, aether_ledger::TransactionId);
    let secret = matches.try_get_one::<Secret>("value").ok().flatten();
    secret.map(|secret| secret.0.clone()).unwrap_or_default()
}

/// Runs the parser of one argument.
fn read(arg: &Arg, text: &str) -> Result<String, String> {
    let alone = Arg::new("value")
        .value_parser(arg.get_value_parser().clone())
        .ignore_case(arg.is_ignore_case_set());
    let matches = Command::new("one").arg(alone).try_get_matches_from(["one", "--", text]);
    matches.map(|matches| show(&matches)).map_err(|error| error.to_string())
}

fn check_argument(arg: &Arg, names: &[String]) -> Result<(), String> {
    let parsed = arg.get_value_parser().type_id();
    if parsed == TypeId::of::<PathBuf>() {
        return Ok(());
    }
    if let Some(choice) = arg.get_possible_values().first() {
        return read(arg, &choice.get_name().to_uppercase()).map(drop);
    }
    let (kind, zero) = kinds::listed(names).ok_or("add it to kinds.txt")?;
    if zero.is_none() && kind != "grammar" && read(arg, "2").is_ok_and(|shown| shown == "Some(2)") {
        return Err(format!("it is a number, but listed as {kind}"));
    }
    if parsed == TypeId::of::<Duration>() && (kind != "time" || read(arg, "99999y").is_ok()) {
        return Err("it needs the parser and the kind of a time".to_owned());
    }
    if kind == "number" && read(arg, "-1").is_ok() != arg.is_allow_negative_numbers_set() {
        return Err("-1 is misread".to_owned());
    }
    kinds::check(kind, zero, |text| read(arg, text))
}

#[test]
fn every_argument_takes_the_spellings_of_its_kind() {
    let root = command_line(|_| true);
    let mut faults = Vec::new();
    for (path, command) in walk(&root, &[]) {
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            let name =
                arg.get_long().map_or(format!("<{}>", arg.get_id()), |long| format!("--{long}"));
            let within = |depth| [&path[..depth], &[&name[..]]].concat().join(" ");
            let names: Vec<_> = (0..=path.len()).rev().map(within).collect();
            // The flags of `run` name their setting, whose parser reads them.
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            if !keys::all(SECTIONS).iter().any(|key| help.contains(&format!("({})", key.name))) {
                faults.extend(
                    check_argument(arg, &names).err().map(|why| format!("{}: {why}", names[0])),
                );
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_argument_that_may_be_a_secret_is_hidden() {
    // The help of these only mentions a secret.
    let harmless = ["access", "allow", "api-auth", "app", "expires", "of", "term", "what"];
    let root = command_line(|_| true);
    let mut shown = Vec::new();
    for (path, command) in walk(&root, &[]) {
        for arg in command.get_arguments().filter(|arg| arg.get_action().takes_values()) {
            let name = format!("{} {}", path.join(" "), arg.get_id());
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            let text = format!("{} {help}", arg.get_id()).to_lowercase();
            let words =
                ["ticket", "invite", "token", "secret", "passw", "passphrase", "membership"];
            if arg.get_value_parser().type_id() != TypeId::of::<PathBuf>()
                && words.iter().any(|word| text.contains(word))
                && !is_secret(command.get_name(), arg)
                && !harmless.contains(&arg.get_long().unwrap_or(arg.get_id().as_str()))
            {
                shown.push(format!("{name}: {help}"));
            }
        }
    }
    assert!(shown.is_empty(), "give these a secret's value name:\n{}", shown.join("\n"));
}

/// Loads one setting from a variable, beside those that others require.
fn load(key: &str, text: &str) -> Result<Sources, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let needed = "data = 'data'\n[cdn]\nlisten = '127.0.0.1:1'\ndomains = ['a.example']\n\
                  [cluster]\nsecret = '0123456789abcdef0123456789abcdef'\n\
                  members = ['a']\nnode = 'a'";
    std::fs::write(&file, needed).unwrap();
    let name = format!("AETHER_{}", key.replace('.', "__").to_uppercase());
    let variables = [(name.into(), text.into())];
    Sources::load(SECTIONS, Some(file.path()), variables, Vec::new()).map_err(|why| why.to_string())
}

fn check_setting(key: &str, kind: &str, zero: Option<&str>) -> Result<(), String> {
    kinds::check(kind, zero, |text| {
        let all = load(key, text)?.to_json().unwrap();
        let shown = all.pointer(&format!("/{}", key.replace('.', "/"))).unwrap();
        // These are shown as they were written.
        let is_verbatim = key.starts_with("evm.") && shown.is_string()
            || key.starts_with("jobs.allow")
            || ["kv.etcd", "apps.edge_listen"].contains(&key);
        Ok(if is_verbatim { String::new() } else { shown.to_string() })
    })?;
    let is_silent = |text| load(key, text).is_ok_and(|sources| sources.warnings().is_empty());
    let doubtful = [(zero == Some("warns"), "0"), (kind == "size", "8"), (kind == "time", "5M")];
    match doubtful.into_iter().find(|(applies, text)| *applies && is_silent(text)) {
        Some((_, text)) => Err(format!("{text} is taken without a warning")),
        None => Ok(()),
    }
}

#[test]
fn every_setting_takes_the_spellings_of_its_kind() {
    let mut faults = Vec::new();
    for key in keys::all(SECTIONS) {
        let switch = key.example.parse::<bool>().ok().map(|_| ("switch", None));
        let checked = match switch.or_else(|| kinds::listed(&[key.name.to_owned()])) {
            Some((kind, zero)) => check_setting(key.name, kind, zero),
            None => Err("add it to kinds.txt".to_owned()),
        };
        faults.extend(checked.err().map(|why| format!("{}: {why}", key.name)));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_command_is_tried_with_nothing_to_change() {
    let script = include_str!("../../../tests/it/typed/unchanged.txt");
    let is_covered = |name: &String| {
        script.lines().any(|line| match line.strip_prefix("#   ") {
            Some(exempt) => exempt.split(',').any(|entry| entry.trim() == name),
            None => {
                line.contains(" => ")
                    && line.trim_start_matches("twice ").starts_with(&format!("{name} "))
            }
        })
    };
    let root = command_line(|_| true);
    let leaves = walk(&root, &[]).into_iter().filter(|(_, command)| !command.has_subcommands());
    let missing: Vec<_> =
        leaves.map(|(path, _)| path.join(" ")).filter(|name| !is_covered(name)).collect();
    assert!(missing.is_empty(), "add these to unchanged.txt: {missing:?}");
}
