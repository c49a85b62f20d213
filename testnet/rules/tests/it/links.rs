//! Checks that links and the paths of pages resolve, and that Rust examples are compiled.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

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

/// Returns the path and the text of each text file that git tracks.
fn tracked_files(root: &Path) -> Vec<(String, String)> {
    // An unpacked archive of the source has no list of its files.
    if !root.join(".git").exists() {
        return pages(root);
    }
    let output = Command::new("git").args(["ls-files", "-z"]).current_dir(root).output();
    let output = output.expect("git runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let read = |name: &str| Some((name.to_owned(), fs::read_to_string(root.join(name)).ok()?));
    String::from_utf8_lossy(&output.stdout).split('\0').filter_map(read).collect()
}

/// Returns the lines outside code blocks.
pub(crate) fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the targets of a page's links.
pub(crate) fn links(text: &str) -> impl Iterator<Item = &str> {
    prose(text).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next())
}

/// Whether a heading has this anchor, as GitHub derives it.
fn has_anchor(text: &str, anchor: &str) -> bool {
    prose(text).filter(|line| line.starts_with('#')).any(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

/// Whether the file and the heading of a page's relative link exist.
fn resolves(page: &Path, text: &str, link: &str) -> bool {
    match link.split_once('#') {
        None => page.with_file_name(link).exists(),
        Some(("", anchor)) => has_anchor(text, anchor),
        Some((file, anchor)) => fs::read_to_string(page.with_file_name(file))
            .is_ok_and(|target| has_anchor(&target, anchor)),
    }
}

/// Returns the relative links of a page whose file or heading doesn't exist.
fn broken_links<'a>(page: &Path, text: &'a str) -> Vec<&'a str> {
    links(text).filter(|link| !link.contains("://") && !resolves(page, text, link)).collect()
}

#[test]
fn relative_links_resolve() {
    let root = root();
    let mut found = Vec::new();
    let markdown = tracked_files(&root).into_iter().filter(|(name, _)| name.ends_with(".md"));
    for (name, text) in markdown.chain(pages(&root)).collect::<BTreeMap<_, _>>() {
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

/// Returns the paths of the manual's pages that a text names, with their anchors.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let ends_path = |c: char| !c.is_ascii_alphanumeric() && !"/-_.#".contains(c);
    text.lines()
        .filter(|line| line.contains("docs/"))
        .flat_map(move |line| line.split(ends_path))
        // The rest of a URL names another project's page.
        .filter(|word| !word.starts_with("//"))
        .filter_map(|word| Some(word[word.find("docs/")?..].trim_end_matches('.')))
        .filter(|path| path.ends_with(".md") || path.contains(".md#"))
}

#[test]
fn named_pages_of_the_manual_exist() {
    let root = root();
    let readme = root.join("README.md");
    let mut found = Vec::new();
    for (name, text) in tracked_files(&root) {
        let missing = named_pages(&text).filter(|path| !resolves(&readme, "", path));
        found.extend(missing.map(|path| format!("{name}: no such page or heading: {path}")));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn named_pages_of_the_manual_are_found() {
    let text = "See docs/README.md. `../docs/README.md#start` docs/*.md https://a.org/docs/b.md";
    assert_eq!(Vec::from_iter(named_pages(text)), ["docs/README.md", "docs/README.md#start"]);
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
