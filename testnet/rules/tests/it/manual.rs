//! Checks that each page of the manual can be found, and is written for reading.

use std::fs;

use crate::{
    house::root,
    links::{links, pages, prose},
};

const LISTS: [&str; 2] = ["docs/README.md", "docs/SUMMARY.md"];

#[test]
fn every_page_is_in_the_index_and_the_sidebar() {
    let root = root();
    let pages = pages(&root);
    let mut found = Vec::new();
    for list in LISTS {
        let text = fs::read_to_string(root.join(list)).unwrap();
        let names = pages.iter().map(|(name, _)| name.as_str());
        let missing = names
            .filter(|name| !LISTS.contains(name))
            .filter_map(|name| name.strip_prefix("docs/"))
            .filter(|name| !links(&text).any(|link| link == *name));
        found.extend(missing.map(|name| format!("add {name} to {list}")));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

/// Counts the words outside code blocks: those in tables, and all.
fn count_words(text: &str) -> (usize, usize) {
    let words = |line: &str| {
        line.split([' ', '|']).filter(|word| word.contains(char::is_alphanumeric)).count()
    };
    let lines = || prose(text).map(str::trim_start).filter(|line| !line.starts_with("<!--"));
    (lines().filter(|line| line.starts_with('|')).map(words).sum(), lines().map(words).sum())
}

#[test]
fn pages_that_teach_have_at_most_a_tenth_of_their_words_in_tables() {
    let pages = pages(&root());
    for folder in ["docs/start/", "docs/concepts/", "docs/guides/"] {
        let chosen = pages.iter().filter(|(name, _)| name.starts_with(folder));
        let text: String = chosen.map(|(_, text)| text.as_str()).collect();
        let (in_tables, all) = count_words(&text);
        assert!(all > 0, "{folder} has no pages");
        assert!(
            in_tables * 10 <= all,
            "{folder} has {in_tables} of {all} words in tables: move some to docs/reference"
        );
    }
}

#[test]
fn code_and_markup_are_not_counted_as_words() {
    let text = "# One two\n| a | b c |\n|---|---|\n```sh\n| sort\n```\n<!-- expect 1: x -->\n";
    assert_eq!(count_words(text), (3, 5));
}

#[test]
fn the_figures_have_at_most_2000_words() {
    let text = fs::read_to_string(root().join("docs/reference/figures.md")).unwrap();
    let count = text.split_whitespace().count();
    assert!(count <= 2000, "{count} words: move methods to docs/contributing/benchmarks.md");
}

/// Returns the lines of output in `console` blocks that contain a pattern's wildcard.
fn shown_patterns(text: &str) -> Vec<&str> {
    let blocks = text.split("```").skip(1).step_by(2).filter(|block| block.starts_with("console"));
    let mut found = Vec::new();
    let mut continues = false;
    for line in blocks.flat_map(str::lines).map(str::trim) {
        let is_command = continues || line.starts_with("$ ");
        continues = is_command && line.ends_with('\\');
        if !is_command && line.contains('…') {
            found.push(line);
        }
    }
    found
}

#[test]
fn examples_show_real_output() {
    let mut found = Vec::new();
    for (name, text) in pages(&root()) {
        found.extend(shown_patterns(&text).iter().map(|line| format!("{name}: {line}")));
    }
    let advice = "show real output, and put the pattern in an `expect` comment";
    assert!(found.is_empty(), "{advice}:\n{}", found.join("\n"));
}

#[test]
fn a_shown_pattern_is_found() {
    let text = "```console\n$ join a… \\\n  b…\nnode …\n```\n<!-- expect 1: … -->\n```sh\n…\n```";
    assert_eq!(shown_patterns(text), ["node …"]);
}
