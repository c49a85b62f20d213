//! Finds the programs under test.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

pub(crate) const LAB: &str = env!("CARGO_BIN_EXE_aether-lab");

/// Returns the node's program: that in the folder `AETHER_BUILT`, or else an up-to-date one.
pub(crate) fn aether() -> &'static Path {
    static AETHER: LazyLock<PathBuf> = LazyLock::new(|| {
        let built = env::var_os("AETHER_BUILT").filter(|folder| !folder.is_empty());
        built.map_or_else(build, PathBuf::from).join("aether")
    });
    &AETHER
}

/// Builds the programs that the lab starts, and returns their folder. With the workspace's
/// features, Cargo compiles nothing that `cargo test --workspace` has.
fn build() -> PathBuf {
    let folder = Path::new(LAB).parent().expect("a program is in a folder");
    let profile = folder.file_name().filter(|name| *name != "debug").unwrap_or("dev".as_ref());
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--locked", "--workspace", "--bin=aether", "--bin=aether-chaos"]);
    cargo.arg("--profile").arg(profile).current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.arg("--target-dir").arg(folder.parent().expect("profiles are in the target folder"));
    // These are set only for the test, and build scripts run again when they change.
    let own = ["CARGO_PKG_", "CARGO_MANIFEST_", "RUSTC_BOOTSTRAP"];
    for (name, _) in env::vars_os() {
        if own.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    assert!(cargo.status().expect("cargo runs").success(), "the programs don't build");
    folder.to_owned()
}
