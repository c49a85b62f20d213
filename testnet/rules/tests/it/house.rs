//! Workspace rules for the manifests.

use std::{collections::BTreeSet, fs, path::PathBuf, process::Command};

use cargo_metadata::{Dependency, DependencyKind, Metadata, MetadataCommand, Package};

pub(crate) fn workspace() -> Metadata {
    let mut command = MetadataCommand::new();
    command.cargo_path(env!("CARGO")).current_dir(env!("CARGO_MANIFEST_DIR"));
    command.no_deps().exec().expect("cargo metadata works on the workspace")
}

fn folder(metadata: &Metadata, package: &Package) -> String {
    let folder = package.manifest_path.parent().expect("a manifest is in a folder");
    let folder = folder.strip_prefix(&metadata.workspace_root);
    folder.expect("a member is in the workspace").as_str().replace('\\', "/")
}

/// Returns a package's layer. A package may depend only on strictly lower layers.
fn rank(folder: &str) -> Option<usize> {
    const LAYERS: [&str; 6] =
        ["mesh/core", "consensus/light", "mesh/store", "mesh", "crdt", "consensus"];
    // The program bundles the other applications. Its crates of one layer compile side by side.
    let program = LAYERS.len() + 2;
    match folder.split_once('/') {
        Some(("apps", "node/api")) => Some(program),
        Some(("apps", "node/frame")) => Some(program + 1),
        Some(("apps", "node/mesh" | "node/spaces" | "node/chains" | "node/stores")) => {
            Some(program + 2)
        }
        Some(("apps", "node/web")) => Some(program + 3),
        Some(("apps", "node/operations")) => Some(program + 4),
        Some(("apps", "node")) => Some(program + 5),
        // Jobs stand on the broker, and a ledger's members on backups.
        Some(("apps", "jobs" | "ledger")) => Some(LAYERS.len() + 1),
        // These crates are shared by the applications and don't depend on the mesh.
        Some(("apps", "listener" | "process" | "tables")) => Some(0),
        Some(("mesh", "task")) => Some(0),
        // A ledger's client stands on the light client alone.
        Some(("apps", "ledger/client")) => Some(2),
        Some(("apps", _)) => Some(LAYERS.len()),
        Some(("testkit" | "testnet" | "examples", _)) => Some(program + 6),
        None if folder == "examples" => Some(program + 6),
        _ => LAYERS.iter().position(|place| *place == folder),
    }
}

/// Returns a package's dependencies on other workspace members, by name.
fn inner<'a>(
    metadata: &'a Metadata,
    package: &'a Package,
) -> impl Iterator<Item = (&'a Dependency, &'a Package)> {
    package.dependencies.iter().filter_map(|dependency| {
        let target = metadata.packages.iter().find(|other| *other.name == dependency.name)?;
        dependency.path.as_ref()?;
        Some((dependency, target))
    })
}

/// Returns the layering violations, one line each.
fn wrong_dependencies(metadata: &Metadata) -> Vec<String> {
    let mut wrong = Vec::new();
    for package in &metadata.packages {
        let from = folder(metadata, package);
        let Some(height) = rank(&from) else {
            wrong.push(format!("{from} has no place; give it one in {}", file!()));
            continue;
        };
        for (dependency, target) in inner(metadata, package) {
            let to = folder(metadata, target);
            let develops = dependency.kind == DependencyKind::Development;
            let tool = matches!(to.as_str(), "testnet/lab" | "testnet/bench");
            let outer =
                from.starts_with("apps/") || from.starts_with("testnet/") || from == "examples";
            let allowed = match to.as_str() {
                // This turns on features for a package's own tests.
                _ if to == from => develops,
                _ if tool => outer && rank(&to) <= Some(height),
                // Embedders must not get the shared features.
                "testnet/features" | "testnet/features/external" => {
                    develops || from == "testnet/features"
                }
                // Any package may use these in its tests.
                "testkit/checks" | "testkit/sim" | "testkit/wait" => {
                    develops || from.starts_with("testnet/") || from.starts_with("testkit/")
                }
                "testnet/chaos" => from == "testnet/lab",
                // A test from outside shares no mistake with the program.
                _ if from == "testnet/chaos" => false,
                _ if from == "testkit/sim" => to == "mesh/core",
                _ => rank(&to) < Some(height),
            };
            if !allowed {
                wrong.push(format!("{from} must not depend on {to}"));
            }
        }
    }
    wrong
}

#[test]
fn dependencies_point_down_only() {
    let wrong = wrong_dependencies(&workspace());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_dependency_that_points_up_is_found() {
    let mut metadata = workspace();
    let of = |metadata: &Metadata, name: &str| {
        metadata.packages.iter().position(|package| *package.name == name).expect(name)
    };
    let (core, lab) = (of(&metadata, "aether-mesh-core"), of(&metadata, "aether-lab"));
    let (mesh, sim) = (of(&metadata, "aether-mesh"), of(&metadata, "aether-sim"));
    let down = metadata.packages[mesh].dependencies.iter();
    let mut edge =
        down.clone().find(|d| d.name == "aether-mesh-core").expect("mesh uses core").clone();
    edge.kind = DependencyKind::Normal;
    for (from, to) in [(core, "aether-mesh"), (mesh, "aether-lab"), (sim, "aether-mesh-store")] {
        edge.name = to.to_owned();
        metadata.packages[from].dependencies.push(edge.clone());
    }
    edge.name = "aether-sim".to_owned();
    metadata.packages[core].dependencies.push(edge.clone());
    metadata.packages[lab].dependencies.push(edge);
    let wrong = wrong_dependencies(&metadata);
    let expected = [
        "mesh must not depend on testnet/lab",
        "mesh/core must not depend on mesh",
        "mesh/core must not depend on testkit/sim",
        "testkit/sim must not depend on mesh/store",
    ];
    assert_eq!(wrong.iter().map(String::as_str).collect::<BTreeSet<_>>(), expected.into());
}

/// Returns the names of the crates that a package needs without its default features.
fn needed_by(package: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--package", package, "--no-default-features", "--edges", "normal"])
        .args(["--prefix", "none", "--format", "{p}", "--offline", "--locked"])
        .current_dir(workspace().workspace_root)
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    let names: BTreeSet<String> =
        tree.lines().filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect();
    assert!(names.contains("aether-mesh-core"), "this is no tree:\n{tree}");
    names
}

#[test]
fn a_ledgers_client_stays_small() {
    let names = needed_by("aether-ledger-client");
    assert!(names.len() < 100 && !names.contains("rustls"), "{names:?}");
}

#[test]
fn protocols_build_without_the_network() {
    for name in needed_by("aether-mesh") {
        assert!(!name.starts_with("libp2p") && name != "tokio", "aether-mesh's proto needs {name}");
    }
}

/// Returns the dependencies in a manifest that aren't inherited from the workspace.
fn own_versions(manifest: &str) -> Vec<String> {
    let manifest: toml::Table = manifest.parse().expect("cargo has read it");
    let targets = manifest.get("target").and_then(toml::Value::as_table).into_iter().flatten();
    let targets = targets.filter_map(|(_, target)| target.as_table());
    let mut wrong = Vec::new();
    for table in targets.chain([&manifest]) {
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let dependencies =
                table.get(kind).and_then(toml::Value::as_table).into_iter().flatten();
            let own = dependencies.filter(|(_, dependency)| {
                dependency.get("workspace").and_then(toml::Value::as_bool) != Some(true)
                    && dependency.get("path").and_then(toml::Value::as_str) != Some(".")
            });
            wrong.extend(own.map(|(name, _)| name.clone()));
        }
    }
    wrong
}

#[test]
fn every_version_stands_once_in_the_workspace() {
    let metadata = workspace();
    let is_generated = |package: &&Package| *package.name == "aether-features-external";
    for package in metadata.packages.iter().filter(|package| !is_generated(package)) {
        let manifest = fs::read_to_string(&package.manifest_path).unwrap();
        let wrong = own_versions(&manifest);
        assert_eq!(wrong, [""; 0], "{}: say `workspace = true` of these", package.manifest_path);
    }
}

/// A lock file doesn't bind the users of a published crate, whose validators must execute alike.
#[test]
fn the_chain_pins_every_crate_of_revm() {
    let metadata = workspace();
    let chain = metadata.packages.iter().find(|package| *package.name == "aether-evm").unwrap();
    let always = |one: &&Dependency| {
        one.kind == DependencyKind::Normal && !one.optional && one.target.is_none()
    };
    let required = chain.dependencies.iter().filter(always);
    let required: Vec<_> = required.map(|one| format!("{} {}", one.name, one.req)).collect();
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    let entries: Vec<_> = lock.split("\nname = \"").filter(|one| one.starts_with("revm")).collect();
    assert!(entries.len() > 1, "revm is not in the lock file");
    for entry in entries {
        let words: Vec<_> = entry.split('"').collect();
        let pin = format!("{} ={}", words[0], words[2]);
        assert!(required.contains(&pin), "aether-evm must depend on {pin}");
    }
}

#[test]
fn a_version_of_its_own_is_found() {
    let manifest = r#"
        [dependencies]
        a.workspace = true
        b = { workspace = true, optional = true }
        c = "1"
        [dev-dependencies]
        d = { path = "../d" }
        [target.'cfg(unix)'.build-dependencies]
        e = { version = "1" }
    "#;
    let wrong: BTreeSet<String> = own_versions(manifest).into_iter().collect();
    assert_eq!(wrong, ["c", "d", "e"].map(str::to_owned).into());
}

#[test]
fn libraries_are_ready_for_a_registry() {
    let metadata = workspace();
    for package in metadata.packages.iter().filter(|package| package.publish.is_none()) {
        let name = &package.name;
        assert!(package.description.is_some(), "{name} has no description");
        assert!((1..=5).contains(&package.keywords.len()), "{name} needs 1 to 5 keywords");
        assert!(!package.categories.is_empty(), "{name} has no category");
        for (dependency, target) in inner(&metadata, package) {
            // Packing leaves out a dev-dependency that names no version.
            if dependency.kind == DependencyKind::Development
                && dependency.req.comparators.is_empty()
            {
                continue;
            }
            assert!(target.publish.is_none(), "{name} needs the unpublished {}", target.name);
        }
    }
}

/// Returns the workspace root.
pub(crate) fn root() -> PathBuf {
    workspace().workspace_root.into()
}
