#!/usr/bin/env bash
# Packs the libraries as for a registry, unpacks and compiles them, and builds and runs the programs
# in embed/ against them. Publishes nothing. Needs jq.
#
# No third-party crate is compiled again after `cargo test --workspace`: the build runs in a copy of
# the workspace in which the packages replace the libraries, so versions, profiles and features are
# the same. A feature that a library forgot to ask for is therefore left for git.sh to find.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
cd "$root"
CARGO_TARGET_DIR=$(target_folder)
export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
# CI compiles members with Clippy and denies warnings, but users' programs needn't pass that.
unset RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS

cargo metadata --format-version 1 --no-deps | jq -r '
    .workspace_root as $root | .packages[] | select(.publish == null) |
    [.name, .version, (.manifest_path | ltrimstr($root + "/") | rtrimstr("/Cargo.toml"))] | @tsv
' >"$scratch/libraries"
mapfile -t names < <(cut -f1 "$scratch/libraries")
# Dependents ignore a library's lock file, and making each one queries the registry.
cargo package --quiet --locked --no-verify --allow-dirty --exclude-lockfile \
    --target-dir "$scratch/packed" "${names[@]/#/--package=}"

mkdir -p "$scratch/workspace/"{embed,packages}
tar -c --exclude target --exclude node_modules Cargo.toml Cargo.lock apps examples testnet |
    tar -x -C "$scratch/workspace"
cd "$scratch/workspace"
# They are built as examples, because Cargo then enables the features of dev-dependencies too.
cp -r "$compat/embed/src/bin" embed/examples
sed -e '/AETHER_GIT_URL/d' -e '/^\[profile/,$d' "$compat/embed/Cargo.toml.in" >embed/Cargo.toml
sed -i 's/^members = \[/&"embed",/' Cargo.toml
echo '[patch.crates-io]' >>Cargo.toml

while read -r name version folder; do
    # A different path keeps these artifacts apart from the workspace's. Packed files have a fixed
    # date, so without --touch Cargo would reuse the last run's.
    package=packages/$name-$version
    tar -xz --touch -f "$scratch/packed/package/$name-$version.crate" -C packages
    for file in README.md LICENSE-APACHE LICENSE-MIT; do
        cmp "$root/$file" "$package/$file" || fail "$name lacks $file"
    done
    if grep aether-features "$package/Cargo.toml"; then fail "$name needs an unpublished crate"; fi
    sed -i "s|\"$folder\"|\"$package\"|" Cargo.toml
    echo "$name = { path = \"$package\" }" >>Cargo.toml
    echo "$name = \"$version\"" >>embed/Cargo.toml
done <"$scratch/libraries"

cargo update --quiet --offline --workspace
diff <(grep '^checksum' "$root/Cargo.lock") <(grep '^checksum' Cargo.lock) ||
    fail "the packages use other crates from the registry than the workspace does"
cargo build --locked --workspace --example auction --example guests --example jobs \
    --config profile.dev.package.aether-mesh-consensus.opt-level=0
"$compat/embed.sh" "$CARGO_TARGET_DIR/debug/examples"
