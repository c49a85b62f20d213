//! Writes a line for a shell that runs a map command on the same bytes again.
//!
//! There is no such line for tables in UTF-16 or with CR.

use std::{fmt::Write as _, path::Path};

use super::{
    Task,
    command::{FILE_VARIABLES, Invocation},
    piece::{Compression, Piece},
};
use crate::program::query::NODE_VARIABLE;

/// Shell commands that print a command's stdin.
#[derive(Default)]
pub(super) struct Recipe {
    steps: Vec<String>,
    /// Whether the last step is a plain `cat`, which can take another file.
    ends_with_cat: bool,
    /// Whether a file was decoded in a way that the steps don't repeat.
    is_inexact: bool,
}

impl Recipe {
    /// Adds the text of a piece, without its first `skipped` bytes.
    pub(super) fn add(&mut self, piece: &Piece, path: &Path, skipped: u64) {
        self.is_inexact |= piece.needs_decoder;
        let path = quote_path(&path.to_string_lossy());
        let is_cat = piece.is_whole_file() && piece.compression.is_none() && skipped == 0;
        if let Some(last) = self.steps.last_mut().filter(|_| is_cat && self.ends_with_cat) {
            let _ = write!(last, " {path}");
            return;
        }
        let mut step = match piece.compression {
            Some(Compression::Gzip) => format!("gzip -dc <{path}"),
            Some(Compression::Zstd) => format!("zstd -dc <{path}"),
            None if piece.is_whole_file() => format!("cat {path}"),
            None => {
                let first = piece.range.start.saturating_add(1);
                format!("tail -c +{first} {path} | head -c {}", piece.len())
            }
        };
        if piece.preamble() > 0 {
            step = format!("{{ head -c {} {path}; {step}; }}", piece.preamble());
        }
        if skipped > 0 {
            step = format!("{step} | tail -c +{}", skipped + 1);
        }
        self.steps.push(step);
        self.ends_with_cat = is_cat;
    }

    pub(super) fn add_line_feed(&mut self) {
        self.steps.push("echo".into());
        self.ends_with_cat = false;
    }

    /// Returns the line, except on Windows. It expects the files of `--with` under their names.
    pub(super) fn line(&self, invocation: &Invocation, task: &Task) -> Option<String> {
        let with = task.files;
        let mut line = format!("(d=$(mktemp -d); {{ {}; }} >\"$d.in\"; ", self.steps.join("; "));
        if !with.is_empty() {
            let names: Vec<String> = with.iter().map(|file| quote_path(&file.name)).collect();
            let _ = write!(line, "install {} \"$d\"; ", names.join(" "));
        }
        line.push_str("cd \"$d\" && env -i PATH=\"$PATH\" LC_ALL=C TMPDIR=\"$d\" ");
        line.extend(task.node.map(|name| format!("{NODE_VARIABLE}={} ", quote(name))));
        if let Some(name) = invocation.file {
            line.extend(FILE_VARIABLES.map(|variable| format!("{variable}={} ", quote(name))));
        }
        let _ = write!(line, "bash -o pipefail -c {} <\"$d.in\")", quote(invocation.command));
        (!self.is_inexact && cfg!(unix)).then_some(line)
    }
}

fn quote(word: &str) -> String {
    match word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// Quotes a path, so that it isn't taken for an option either.
fn quote_path(path: &str) -> String {
    if path.starts_with('-') { quote(&format!("./{path}")) } else { quote(path) }
}
