//! Line-based diffs between two texts.

use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};

use aether_crdt::document::diff_tokens;
use aether_node_frame::terminal::output;
use similar::{ChangeTag, DiffableStr as _, group_diff_ops, udiff::UnifiedHunkHeader};

/// The time limit for computing a diff, after which an approximation is used.
const TIMEOUT: Duration = Duration::from_secs(2);

const RED: &str = "\u{1b}[31m";

const GREEN: &str = "\u{1b}[32m";

const CYAN: &str = "\u{1b}[36m";

const PLAIN: &str = "\u{1b}[0m";

/// Returns a unified diff with `around` lines of context, or an empty string if the texts are
/// equal. Control characters are escaped.
pub(super) fn difference(from: &str, to: &str, around: usize, is_coloured: bool) -> String {
    let old = from.tokenize_lines();
    let new = to.tokenize_lines();
    #[expect(clippy::disallowed_methods, reason = "the limit on diffing is in real time")]
    let steps = diff_tokens(&old, &new, Instant::now() + TIMEOUT);
    let mut text = String::new();
    let mut line = |colour: &str, line: &str| {
        // Writing into a string never fails.
        let _ = match is_coloured && !colour.is_empty() {
            true => writeln!(text, "{colour}{line}{PLAIN}"),
            false => writeln!(text, "{line}"),
        };
    };
    for hunk in group_diff_ops(steps, around).iter().filter(|hunk| !hunk.is_empty()) {
        line(CYAN, &UnifiedHunkHeader::new(hunk).to_string());
        for change in hunk.iter().flat_map(|step| step.iter_changes(&old, &new)) {
            let (colour, sign) = match change.tag() {
                ChangeTag::Delete => (RED, '-'),
                ChangeTag::Insert => (GREEN, '+'),
                ChangeTag::Equal => ("", ' '),
            };
            let value = change.value();
            let end = value.strip_suffix('\n');
            line(colour, &format!("{sign}{}", output::sanitize(end.unwrap_or(value))));
            if end.is_none() {
                line("", "\\ No newline at end of file");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_shows_only_changes_and_no_control_characters() {
        let from = "a\nb\nc\nd\ne\n";
        let to = "a\nb\nx\u{1b}[31m\nd\ne\nf";
        let expected =
            "@@ -3 +3 @@\n-c\n+x\\u{1b}[31m\n@@ -5,0 +6 @@\n+f\n\\ No newline at end of file\n";
        assert_eq!(difference(from, to, 0, false), expected);
        assert_eq!(difference(from, from, 3, true), "");
        let coloured = difference("a\n", "b\n", 3, true);
        assert!(
            coloured.contains("\u{1b}[31m-a\u{1b}[0m\n\u{1b}[32m+b\u{1b}[0m\n"),
            "{coloured:?}"
        );
    }
}
