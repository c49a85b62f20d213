//! Gives the program its version with the commit, as `PROGRAM_VERSION`. Cargo also sets that for
//! the tests that it runs, so it doesn't begin with `AETHER_`, as a setting would.

use std::{env, path::Path, process::Command};

fn main() {
    enlarge_stack();
    println!("cargo::rerun-if-env-changed=AETHER_COMMIT");
    let given = env::var("AETHER_COMMIT").ok().filter(|commit| !commit.trim().is_empty());
    // Debug builds don't ask git, or each commit would make them compile again.
    let is_optimized = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if let Some(commit) = given.or_else(|| is_optimized.then(checked_out).flatten()) {
        let version = env::var("CARGO_PKG_VERSION").unwrap_or_default();
        println!("cargo::rustc-env=PROGRAM_VERSION={version} ({})", commit.trim());
    }
}

/// Gives the main thread on Windows the 8 MiB that it has elsewhere. Parsing arguments needs them.
fn enlarge_stack() {
    if env::var_os("CARGO_CFG_WINDOWS").is_some() {
        let is_msvc = env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|name| name == "msvc");
        let option = if is_msvc { "/STACK:" } else { "-Wl,--stack," };
        println!("cargo::rustc-link-arg-bins={option}{}", 8 << 20);
    }
}

/// Returns the commit that is checked out, and has Cargo watch for another.
fn checked_out() -> Option<String> {
    // Sources that were unpacked inside another project's repository must not get its commit.
    if git(&["rev-parse", "--show-prefix"])? != "apps/node/" {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo takes a missing file for one that always changes.
        let path = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists());
        if let Some(path) = path {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
