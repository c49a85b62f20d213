//! The line that repeats a failure for which the worker has none, such as that of a reduce.

use aether_node_frame::terminal::output::quote;

/// The flags with a value that are left out of a trial with `--here`.
const DROPPED: [&str; 6] = ["--agree", "--check", "--keep", "--nodes", "--out", "--wait"];

/// Returns a command line of `aether job run`, changed to run here unless it reads shared files.
pub fn line(mut arguments: impl Iterator<Item = String>, is_shared: bool) -> String {
    let mut words = vec!["aether".to_owned()];
    if !is_shared {
        let mut rest = None;
        while let Some(word) = arguments.next() {
            let flag = word.split('=').next().unwrap_or_default();
            if word == "--" {
                rest = Some(word);
                break;
            } else if DROPPED.contains(&word.as_str()) {
                arguments.next();
            } else if !DROPPED.contains(&flag) && word != "--detach" {
                words.push(word);
            }
        }
        words.push("--here".to_owned());
        words.extend(rest);
    }
    words.into_iter().chain(arguments).map(|word| quote(&word)).collect::<Vec<_>>().join(" ")
}
