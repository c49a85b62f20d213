//! Checks that `cargo test -p NAME` leaves out no test for want of a feature.
//!
//! A package whose features are off by default turns them on by a dev-dependency on itself, which
//! has no effect on embedders.

use std::{collections::BTreeSet, process::Command};

use cargo_metadata::Package;

use crate::house::workspace;

/// Returns the features of a package that are on when it is tested alone.
fn tested_features(package: &Package) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--depth=0", "--prefix=none", "--format={f}", "--frozen", "--color=never"])
        .args(["--manifest-path", package.manifest_path.as_str()])
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let features = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    features.trim().split(',').map(str::to_owned).collect()
}

#[test]
fn a_package_that_is_tested_alone_has_all_its_features() {
    let mut packages = workspace().packages;
    packages.retain(|package| !package.features.is_empty());
    assert!(!packages.is_empty(), "no package has features");
    for package in &packages {
        let tested = tested_features(package);
        let off: Vec<_> = package.features.keys().filter(|name| !tested.contains(*name)).collect();
        assert!(
            off.is_empty(),
            "add `{} = {{ path = \".\", features = {off:?} }}` to the dev-dependencies in {}",
            package.name,
            package.manifest_path
        );
    }
}
