//! Every file that spells the release's number has the workspace's.

use std::fs;

use crate::house::{root, workspace};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Files, and the text that comes right before the version in each.
const PLACES: [(&str, &str); 9] = [
    ("CHANGELOG.md", "\n## "),
    ("apps/web/create/package.json", "\"version\": \""),
    ("apps/web/package-lock.json", "\"version\": \""),
    ("apps/web/package-lock.json", "\n      \"version\": \""),
    ("apps/web/package.json", "\"version\": \""),
    ("deploy/chart/Chart.yaml", "\nversion: "),
    ("deploy/chart/Chart.yaml", "\nappVersion: "),
    ("deploy/compose/compose.yaml", "localhost/aether:"),
    ("testnet/peers/Cargo.toml", "\nversion = \""),
];

/// Returns the numbers of the form 0.x.y in a text.
fn versions(text: &str) -> impl Iterator<Item = &str> {
    let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.');
    numbers
        .map(|number| number.trim_matches('.'))
        .filter(|number| number.starts_with("0.") && number.matches('.').count() == 2)
}

#[test]
fn packages_have_the_version_of_the_workspace() {
    for package in workspace().packages {
        assert_eq!(package.version.to_string(), VERSION, "{}", package.manifest_path);
    }
    let root = root();
    for (file, before) in PLACES {
        let text = fs::read_to_string(root.join(file)).unwrap();
        let line = text.split_once(before).and_then(|(_, rest)| rest.lines().next());
        let found = line.and_then(|line| versions(line).next());
        assert_eq!(found, Some(VERSION), "{file}, after {before:?}");
    }
}

#[test]
fn lock_files_have_the_version_of_the_workspace() {
    for file in ["Cargo.lock", "testnet/peers/Cargo.lock"] {
        let lock: toml::Table = fs::read_to_string(root().join(file)).unwrap().parse().unwrap();
        let packages = lock["package"].as_array().unwrap();
        for ours in packages.iter().filter(|package| package.get("source").is_none()) {
            assert_eq!(ours["version"].as_str(), Some(VERSION), "{file}: {}", ours["name"]);
        }
    }
}

#[test]
fn the_manual_installs_the_version_of_the_workspace() {
    let mut count = 0;
    let installing = ["install", "containers", "debian", "kubernetes", "web-package"];
    for (name, text) in crate::links::pages(&root()) {
        if installing.iter().any(|part| name.contains(part)) {
            for found in versions(&text) {
                assert_eq!(found, VERSION, "{name}");
                count += 1;
            }
        }
    }
    assert!(count > 0, "no page names a version");
}

#[test]
fn versions_are_found_in_file_names_and_not_in_addresses() {
    let found: Vec<_> = versions("aether-0.1.10.tgz, v0.1.2. 10.0.1.5 127.0.0.1.").collect();
    assert_eq!(found, ["0.1.10", "0.1.2"]);
}
