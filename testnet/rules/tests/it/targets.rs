//! Finds tests and examples that Cargo would silently leave out, because their target has
//! `test = false` or `doctest = false`. The checks are line-based and rely on rustfmt.

use std::{
    fs,
    path::{Path, PathBuf},
};

use cargo_metadata::Target;

use crate::{house::workspace, source::collect};

/// Returns a target's root, and the files of the modules below it.
fn files(root: &Path) -> Vec<PathBuf> {
    let mut files = vec![root.to_owned()];
    for line in fs::read_to_string(root).expect("source can be read").lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        if let [.., "mod", name] = words[..]
            && let Some(name) = name.strip_suffix(';')
        {
            collect(&root.with_file_name(format!("{name}.rs")), &mut files);
            collect(&root.with_file_name(name), &mut files);
        }
    }
    files
}

fn has_test(text: &str) -> bool {
    let attributes = text.lines().filter_map(|line| line.trim_start().strip_prefix("#["));
    let mut names = attributes.filter_map(|attribute| attribute.split([']', '(']).next());
    names.any(|name| name == "test" || name.ends_with("::test"))
}

/// Whether the documentation has a code block that rustdoc would compile, or includes a file that
/// may have one.
fn has_example(text: &str) -> bool {
    const RUST: [&str; 5] = ["", "rust", "no_run", "should_panic", "compile_fail"];
    let lines = text.lines().map(str::trim_start);
    let docs = lines.filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let fences = docs.filter_map(|line| line.trim_start().strip_prefix("```"));
    let mut tags = fences.step_by(2).flat_map(|opening| opening.split(','));
    tags.any(|tag| RUST.contains(&tag.trim())) || text.contains("doc = include_str!")
}

/// Returns the files of the chosen targets in which `has` finds something.
fn find(is_chosen: fn(&Target) -> bool, has: fn(&str) -> bool) -> Vec<PathBuf> {
    let targets = workspace().packages.into_iter().flat_map(|package| package.targets);
    let chosen = targets.filter(is_chosen);
    let mut all: Vec<_> = chosen.flat_map(|target| files(target.src_path.as_std_path())).collect();
    assert!(all.len() > 100, "only {all:?} are found");
    all.retain(|file| has(&fs::read_to_string(file).expect("source can be read")));
    all
}

/// Returns the files that a tested target includes by their paths.
fn included() -> Vec<PathBuf> {
    let mut all = Vec::new();
    for file in find(|target| target.test, |text| text.contains("#[path = ")) {
        let text = fs::read_to_string(&file).expect("source can be read");
        let paths =
            text.lines().filter_map(|line| line.strip_prefix("#[path = \"")?.strip_suffix("\"]"));
        all.extend(paths.filter_map(|path| file.with_file_name(path).canonicalize().ok()));
    }
    all
}

#[test]
fn a_target_that_is_not_tested_has_no_tests() {
    let included = included();
    let mut found = find(|target| !target.test, has_test);
    found.retain(|file| !included.contains(&file.canonicalize().unwrap()));
    assert!(found.is_empty(), "tests in {found:#?} never run: move them to a folder `tests`");
}

#[test]
fn a_library_without_doctests_has_no_examples() {
    let found = find(|target| target.is_lib() && !target.doctest, has_example);
    assert!(found.is_empty(), "examples in {found:#?} never compile: remove `doctest = false`");
}

#[test]
fn tests_and_examples_are_found() {
    for text in ["    #[test]", "#[tokio::test]", "#[tokio::test(start_paused = true)]"] {
        assert!(has_test(text), "{text}");
    }
    assert!(!has_test("// #[test]\n#[cfg(test)]\n#[latest]"));
    for text in ["    /// ```\n    /// ```", "//! ```sh\n//! ```\n//! ```no_run\n//! ```"] {
        assert!(has_example(text), "{text}");
    }
    assert!(!has_example("/// ```text\n/// ```\n// ```"));
}
