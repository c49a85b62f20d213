//! Checks that the tour and all tests share what is compiled. `testnet/features` says how.

use std::{collections::BTreeSet, process::Command, thread};

use crate::house::{root, workspace};

/// These build no engine, so they don't ask for the shared features.
const APART: [&str; 6] = [
    "aether-chaos",
    "aether-checks",
    "aether-features",
    "aether-features-external",
    "aether-rules",
    "aether-wait",
];

const ADVICE: &str = "run `cargo hakari generate`, and see testnet/features/src/lib.rs";

/// Returns the crates that a selection builds, each with its version and features.
fn builds(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--prefix=none", "--format={p} [{f}]", "--frozen", "--color=never"])
        .args(selection)
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
#[cfg_attr(
    not(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    ignore = "needs Linux: .config/hakari.toml names only x86-64 with glibc"
)]
fn the_tests_compile_nothing_again_that_the_tour_has_built() {
    let tests = builds(&["--workspace"]);
    let tour = builds(&["--workspace", "--edges=no-dev"]);
    let again: Vec<_> = tour.difference(&tests).collect();
    assert!(again.is_empty(), "{again:#?}\n{ADVICE}");
}

#[test]
#[cfg_attr(
    not(all(target_os = "linux", target_arch = "x86_64", target_env = "gnu")),
    ignore = "needs Linux: .config/hakari.toml names only x86-64 with glibc"
)]
fn the_tests_of_each_crate_compile_no_dependency_again() {
    let all = builds(&["--workspace"]);
    let check = |name: &str| {
        let own = builds(&["--package", name]);
        let is_dependency = |build: &&String| build.split(' ').next() != Some(name);
        let again: Vec<_> = own.difference(&all).filter(is_dependency).collect();
        assert!(again.is_empty(), "{name} compiles {again:#?}\n{ADVICE}");
    };
    let packages = workspace().packages;
    let names = packages.iter().map(|package| package.name.as_str());
    let names: Vec<_> = names.filter(|name| !APART.contains(name)).collect();
    // Cargo needs over a second of one core for each package.
    thread::scope(|scope| {
        for share in names.chunks(names.len().div_ceil(4)) {
            scope.spawn(|| share.iter().copied().for_each(check));
        }
    });
}
