//! Checks that imports between a crate's top-level modules follow its layering.
//!
//! The table under `# Source layout` in the crate's `lib.rs` defines the order: a module may import
//! only from earlier rows. Importing a re-export from the crate root counts as a violation, since
//! it hides which module the item comes from. Tests are exempt, and so is the module
//! `migrations`, which converts old data for all the others.

use std::{fs, path::Path};

use crate::{house::root, source::collect};

const CRATES: &[&str] = &[
    "mesh",
    "crdt",
    "consensus",
    "apps/cdn",
    "apps/evm",
    "apps/jobs",
    "apps/kv",
    "apps/ledger",
    "apps/ledger/client",
    "apps/node/chains",
    "apps/node/frame",
    "apps/node/mesh",
    "apps/node/operations",
    "apps/node/spaces",
    "apps/node/stores",
    "apps/node/web",
    "apps/queue",
    "testnet/chaos",
];

/// Returns the modules in the layout table, lowest first.
fn layers(lib: &str) -> Vec<&str> {
    let section = lib.lines().skip_while(|line| *line != "//! # Source layout");
    section.filter_map(|line| line.strip_prefix("//! | `")?.split('`').next()).collect()
}

/// Returns the first segment of a path, or of each path in a `{…}` group.
fn first_segments(path: &str) -> Vec<&str> {
    let mut starts = vec![usize::from(path.starts_with('{'))];
    let mut depth = 0;
    for (at, character) in path.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 => starts.push(at + 1),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    let is_end = |c: char| !(c.is_alphanumeric() || c == '_' || c == '*');
    let segments = starts.into_iter().filter_map(|at| path[at..].trim_start().split(is_end).next());
    segments.filter(|segment| !segment.is_empty()).collect()
}

/// Returns the violations in one file, whose path is relative to the crate's `src`.
fn violations(layers: &[&str], file: &Path, text: &str) -> Vec<String> {
    let module = file.with_extension("");
    let module: Vec<&str> = module.iter().filter_map(|part| part.to_str()).collect();
    if module == ["lib"]
        || module == ["main"]
        || module[0] == "migrations"
        || module.contains(&"tests")
    {
        return Vec::new();
    }
    let Some(rank) = layers.iter().position(|layer| *layer == module[0]) else {
        return vec![format!("add `{}` to the source layout", module[0])];
    };
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    let code: String =
        lines.filter_map(|line| line.split("// ").next()?.split("//!").next()).collect();
    let roots = ["crate::".to_owned(), "super::".repeat(module.len())];
    let paths = roots.iter().flat_map(|root| code.split(root.as_str()).skip(1));
    let upward = paths
        .flat_map(first_segments)
        .filter(|name| *name != "migrations" && !layers[..=rank].contains(name));
    upward.map(|name| format!("`{}` must not import `{name}`", module[0])).collect()
}

/// Returns the violations in a folder, whose order is the table in `index`.
fn check_folder(folder: &Path, index: &Path) -> Vec<String> {
    let index = fs::read_to_string(index).expect("source can be read");
    let mut files = Vec::new();
    collect(folder, &mut files);
    assert!(!files.is_empty(), "no source in {}", folder.display());
    let mut found = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("source can be read");
        let relative = file.strip_prefix(folder).expect("the file is in the folder");
        let wrong = violations(&layers(&index), relative, &text);
        found.extend(wrong.iter().map(|wrong| format!("{}: {wrong}", file.display())));
    }
    found
}

#[test]
fn features_import_downward_only() {
    let mut found = Vec::new();
    for name in CRATES {
        let source = root().join(name).join("src");
        found.extend(check_folder(&source, &source.join("lib.rs")));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn an_upward_import_is_found() {
    let layers = layers("//! | `x` |\n//! # Source layout\n//! | `net` | a |\n//! | `blobs` | b |");
    assert_eq!(layers, ["net", "blobs"]);
    let check = |file: &str, text: &str| violations(&layers, Path::new(file), text);
    for text in [
        "use crate::blobs::Blobs;",
        "use crate::{\n    net::{A, B},\n    blobs,\n};",
        "use super::super::blobs;",
        "fn f() { crate::blobs::get() }",
    ] {
        assert_eq!(check("net/task.rs", text), ["`net` must not import `blobs`"], "{text}");
        assert_eq!(check("blobs/task.rs", text), [""; 0], "{text}");
    }
    assert_eq!(check("net.rs", "use crate::Blobs;").len(), 1);
    assert_eq!(check("new.rs", "").len(), 1);
    assert_eq!(check("net/task.rs", "use super::blobs;\n/// [`crate::blobs`]"), [""; 0]);
}
