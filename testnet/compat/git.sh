#!/usr/bin/env bash
# Builds and runs the programs in embed/ with their original manifest, which depends on Aether by a
# git URL and by former package names. Tests the last commit, not the working tree.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
CARGO_TARGET_DIR=$(target_folder)/compat
export CARGO_TARGET_DIR
unset RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS

cd "$scratch"
cp -r "$compat/embed/src" "$root/Cargo.lock" .
sed "s|AETHER_GIT_URL|file://$root|" "$compat/embed/Cargo.toml.in" >Cargo.toml
cargo build
"$compat/embed.sh" "$CARGO_TARGET_DIR/debug"

# The programs use only one of the three former names.
for name in aether-core aether-store; do
    printf '[dependencies.%s]\ngit = "file://%s"\n' "$name" "$root" >>Cargo.toml
done
echo 'pub use {aether_core::Hash, aether_store::Store};' >src/lib.rs
cargo build --lib
echo "the former package names resolve"
