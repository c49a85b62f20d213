//! Checks the README and `docs/`: relative links resolve, and Rust examples are compiled.

use std::{fs, path::Path};

use crate::house::root;

/// Returns each page's path, relative to the workspace root, and its text.
pub(crate) fn pages(root: &Path) -> Vec<(String, String)> {
    let mut names = vec!["README.md".to_owned()];
    let mut folders = vec!["docs".to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root.join(&folder)).expect("docs can be read") {
            let entry = entry.expect("docs can be read");
            let name = format!("{folder}/{}", entry.file_name().display());
            if entry.path().is_dir() {
                folders.push(name);
            } else if name.ends_with(".md") {
                names.push(name);
            }
        }
    }
    let read = |name: &str| fs::read_to_string(root.join(name)).expect("a page can be read");
    names.iter().map(|name| (name.clone(), read(name))).collect()
}

/// Returns the lines outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").step_by(2).flat_map(str::lines)
}

/// Whether a heading has this anchor, as GitHub derives it.
fn has_anchor(text: &str, anchor: &str) -> bool {
    prose(text).filter(|line| line.starts_with('#')).any(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

/// Returns the relative links of a page whose file or heading doesn't exist.
fn broken_links<'a>(page: &Path, text: &'a str) -> Vec<&'a str> {
    let resolves = |link: &str| match link.split_once('#') {
        None => page.with_file_name(link).exists(),
        Some(("", anchor)) => has_anchor(text, anchor),
        Some((file, anchor)) => fs::read_to_string(page.with_file_name(file))
            .is_ok_and(|target| has_anchor(&target, anchor)),
    };
    prose(text)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|link| !link.contains("://") && !resolves(link))
        .collect()
}

#[test]
fn relative_links_resolve() {
    let root = root();
    let mut found = Vec::new();
    for (name, text) in pages(&root) {
        let broken = broken_links(&root.join(&name), &text);
        found.extend(broken.iter().map(|link| format!("{name}: broken link to {link}")));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn a_broken_link_is_found() {
    let text = "# A club's page\n[a](docs) [b](gone.md) [c](#a-clubs-page) [d](#gone)\n\
                [e](README.md#aether) [f](README.md#gone) [g](https://example.org)\n\
                ```\n# gone\nhandlers[0](call)\n```";
    assert_eq!(broken_links(&root().join("page.md"), text), ["gone.md", "#gone", "README.md#gone"]);
}

#[test]
fn pages_with_rust_examples_are_doctests() {
    let root = root();
    let lib = fs::read_to_string(root.join("examples/src/lib.rs")).expect("source can be read");
    for (name, text) in pages(&root) {
        let is_covered = !text.contains("```rust") || lib.contains(&name);
        assert!(is_covered, "add {name} to examples/src/lib.rs");
    }
}
