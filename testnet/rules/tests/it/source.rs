//! Source rules for all workspace members. The checks are line-based and rely on rustfmt.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::house::workspace;

const MAX_FUNCTION: usize = 70;
const MAX_COLUMNS: usize = 100;

/// Identifiers that a sans-I/O protocol must not use.
const IMPURE: [&str; 6] = ["HashMap", "HashSet", "Instant", "SystemTime", "tokio", "libp2p"];

/// The folders whose code must not be [packed](packing). Add each new crate and feature.
const UNPACKED: &[&str] = &[
    "apps/evm/src",
    "apps/jobs/src",
    "apps/kv/src",
    "apps/node/api",
    "apps/node/chains",
    "apps/node/frame",
    "apps/node/mesh",
    "apps/node/operations",
    "apps/node/spaces",
    "apps/node/src",
    "apps/node/stores",
    "apps/node/web",
    "apps/process/src",
    "apps/queue/src",
    "apps/registry/src",
    "apps/tables/src",
    "testnet/chaos/src",
];

/// Returns all source files of the workspace members, without duplicates.
fn sources() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for package in &workspace().packages {
        let folder = package.manifest_path.parent().expect("a manifest is in a folder");
        for part in ["src", "tests", "examples", "benches", "build.rs"] {
            collect(folder.join(part).as_std_path(), &mut files);
        }
    }
    assert!(files.len() > 20, "only {files:?} are found");
    files
}

pub(crate) fn collect(path: &Path, files: &mut Vec<PathBuf>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).expect("a folder can be read") {
            collect(&entry.expect("a folder can be read").path(), files);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") && path.is_file() {
        files.push(path.to_owned());
    }
}

/// Applies a rule to all files, and fails with every violation.
fn check_all(rule: fn(&Path, &str) -> Vec<String>) {
    let mut wrong = Vec::new();
    for file in sources() {
        let text = fs::read_to_string(&file).expect("source can be read");
        wrong.extend(rule(&file, &text).into_iter().map(|w| format!("{}:{w}", file.display())));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn wide_lines(_: &Path, text: &str) -> Vec<String> {
    // A table row in a doc comment can't be wrapped.
    let is_row =
        |line: &str| ["//! |", "/// |"].iter().any(|row| line.trim_start().starts_with(row));
    let is_wide = |line: &str| line.chars().count() > MAX_COLUMNS && !is_row(line);
    let wide = text.lines().enumerate().filter(|(_, line)| is_wide(line));
    wide.map(|(at, _)| format!("{} has more than {MAX_COLUMNS} columns", at + 1)).collect()
}

/// Returns the name of the function that starts on this line, if any.
fn function(line: &str) -> Option<&str> {
    const BEFORE: [&str; 8] =
        ["pub", "pub(crate)", "pub(super)", "const", "async", "unsafe", "extern", "\"C\""];
    let mut words = line.split_whitespace().skip_while(|word| BEFORE.contains(word));
    (words.next()? == "fn").then(|| words.next())?
}

fn long_functions(_: &Path, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let mut wrong = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let Some(name) = function(line) else { continue };
        // The signature ends at the body's opening brace, or at `;` if there is no body.
        let signature = lines[at..].iter().position(|line| line.ends_with(['{', '}', ';']));
        let Some(open) = signature.filter(|open| lines[at + open].ends_with('{')) else { continue };
        let indent = &line[..line.len() - line.trim_start().len()];
        let is_end = |line: &&str| line.strip_prefix(indent) == Some("}");
        let length = lines[at + open..].iter().position(is_end).map_or(0, |body| open + body + 1);
        if length > MAX_FUNCTION {
            let name = name.split(['(', '<']).next().unwrap_or(name);
            wrong.push(format!("{} {name} has {length} lines, over {MAX_FUNCTION}", at + 1));
        }
    }
    wrong
}

/// Whether a file belongs to a sans-I/O protocol.
fn is_proto(path: &Path) -> bool {
    let mut modules = path.iter().rev().take_while(|part| *part != "src");
    path.iter().any(|part| part == "src")
        && modules.any(|part| part == "proto" || part == "proto.rs")
}

fn impurities(path: &Path, text: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for (at, line) in text.lines().enumerate().filter(|_| is_proto(path)) {
        // Mentions in comments don't count.
        let code = line.split("//").next().unwrap_or_default();
        let words = code.split(|c: char| !(c.is_alphanumeric() || c == '_'));
        let impure = words.filter(|word| IMPURE.contains(word));
        wrong.extend(impure.map(|word| format!("{} a pure protocol names {word}", at + 1)));
    }
    wrong
}

/// Finds code that is short at the reader's cost: one `let` for several values, tuple constants,
/// and closures whose argument has no name.
fn packing(path: &Path, text: &str) -> Vec<String> {
    let path = path.to_string_lossy().replace('\\', "/");
    if !UNPACKED.iter().any(|folder| path.contains(folder)) {
        return Vec::new();
    }
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let mut wrong = Vec::new();
    for (at, line) in lines.iter().enumerate().filter(|(_, line)| !line.starts_with("//")) {
        let next = lines.get(at + 1).copied().unwrap_or_default();
        let statement = if line.ends_with('=') { format!("{line} {next}") } else { (*line).into() };
        let value = statement.split_once(") = ").map(|(_, value)| value).unwrap_or_default();
        let is_tuple = value == "("
            || (value.starts_with('(') && value.ends_with(");") && is_one_group(value));
        if line.starts_with("let (") && is_tuple {
            wrong.push(format!("{} use one `let` for each value", at + 1));
        }
        let constant = line.split_once("const ").and_then(|(_, rest)| rest.split_once(": "));
        if constant.is_some_and(|(name, kind)| !name.contains('(') && kind.starts_with('(')) {
            wrong.push(format!("{} use a named constant for each value", at + 1));
        }
        if line.contains("|it|") {
            wrong.push(format!("{} name the closure's argument", at + 1));
        }
    }
    wrong
}

/// Whether the parenthesis with which an expression starts stays open until its end.
fn is_one_group(expression: &str) -> bool {
    let mut depth = 0;
    let closes = expression.find(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth == 0
    });
    closes == Some(expression.len() - ");".len())
}

/// Finds product code that spawns by Tokio itself, which compiles another copy of its tasks.
fn direct_spawns(path: &Path, text: &str) -> Vec<String> {
    const EXEMPT: [&str; 5] = ["/tests", "examples/", "testnet/", "mesh/task/", "apps/listener/"];
    const CALLS: [&str; 3] = ["runtime", "runtime()", "runtime().clone()"];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace");
    let path = path.strip_prefix(root).unwrap_or(path).to_string_lossy().replace('\\', "/");
    if EXEMPT.iter().any(|part| path.contains(part)) {
        return Vec::new();
    }
    let lines = text.lines().take_while(|line| *line != "mod tests {").map(str::trim);
    let code: String = lines.filter(|line| !line.starts_with("//")).collect();
    let imports = code.split("use tokio::").skip(1).filter_map(|rest| rest.split(';').next());
    let imports: String = imports.collect();
    let is_used = |name: &&str| {
        imports.contains(name)
            || ["tokio", "tokio::task"].iter().any(|of| code.contains(&format!("{of}::{name}")))
            || CALLS.iter().any(|handle| code.contains(&format!("{handle}.{name}(")))
    };
    let used = ["JoinSet", "spawn", "spawn_blocking"].into_iter().filter(is_used);
    used.map(|name| format!(" uses Tokio's {name}: use that of aether_task")).collect()
}

#[test]
fn tasks_are_spawned_in_one_way() {
    check_all(direct_spawns);

    let is_found = |text| !direct_spawns(Path::new("crdt/src/x.rs"), text).is_empty();
    assert!(is_found("use tokio::{\n    sync::mpsc,\n    task::JoinSet,\n};"));
    assert!(is_found("tokio::task::spawn_blocking(read)"));
    assert!(is_found("node.runtime()\n    .spawn(run)"));
    assert!(!is_found("use aether_task::JoinSet;\nnode.runtime().spawn_task(run)"));
}

#[test]
fn code_is_not_packed() {
    check_all(packing);
}

#[test]
fn packed_code_is_found() {
    let found = |text| packing(Path::new("apps/kv/src/x.rs"), text).len();
    for text in [
        "let (a, b) = (f(), 2);",
        "let (a, b) =\n(1, 2);",
        "const A: (u8, u8) = (1, 2);",
        "x.map(|it| it.0)",
    ] {
        assert_eq!(found(text), 1, "{text}");
    }
    for text in ["let (a, b) = f();", "let (a, b) = (x.f)(1);", "const A: [(u8, u8); 0] = [];"] {
        assert_eq!(found(text), 0, "{text}");
    }
}

#[test]
fn lines_fit() {
    check_all(wide_lines);
}

#[test]
fn functions_are_short() {
    check_all(long_functions);
}

#[test]
fn protocols_are_pure() {
    assert!(sources().iter().any(|file| is_proto(file)), "no protocol is found");
    check_all(impurities);
}

#[test]
fn what_breaks_the_rules_is_found() {
    let file = Path::new("mesh/src/blobs/proto/x.rs");
    let line = |columns| "ä".repeat(columns);
    assert_eq!(wide_lines(file, &line(MAX_COLUMNS)).len(), 0);
    assert_eq!(wide_lines(file, &line(MAX_COLUMNS + 1)).len(), 1);
    assert_eq!(wide_lines(file, &format!("//! | {} |", line(MAX_COLUMNS))).len(), 0);

    let function = |body: usize| {
        let arguments = "        x: X,\n        y: Y,\n        z: Z,\n";
        let signature = format!("    pub(crate) async fn f(\n{arguments}    ) -> u8 {{\n");
        format!(
            "trait A {{\n    fn g(&self);\n}}\n{signature}{}    }}\n",
            "        1;\n".repeat(body)
        )
    };
    assert_eq!(long_functions(file, &function(MAX_FUNCTION - 6)).len(), 0);
    let found = long_functions(file, &function(MAX_FUNCTION - 5));
    assert_eq!(found, ["4 f has 71 lines, over 70"]);

    let impure = "use std::{collections::HashMap, time::Instant}; // tokio\nlet instant = 1;\n";
    assert_eq!(impurities(file, impure).len(), 2);
    assert_eq!(impurities(Path::new("mesh/src/node.rs"), impure).len(), 0);
    assert!(is_proto(Path::new("mesh/src/proto.rs")));
}
