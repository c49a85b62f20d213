#!/usr/bin/env bash
# Builds and runs the programs in embed/ with their original manifest, which depends on Aether by a
# git URL and by former package names. Tests the last commit, not the working tree.
#
#   testnet/compat/git.sh [--quick]     see prepare_project in common.sh
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

cd "$scratch"
cp -r "$compat/embed/src" .
sed "s|AETHER_GIT_URL|file://$root|" "$compat/embed/Cargo.toml.in" >Cargo.toml
prepare_project "$@"
cargo build
"$compat/embed.sh" "$CARGO_TARGET_DIR/debug"

# The programs use only one of the three former names.
for name in aether-core aether-store; do
    printf '[dependencies.%s]\ngit = "file://%s"\n' "$name" "$root" >>Cargo.toml
done
echo 'pub use {aether_core::Hash, aether_store::Store};' >src/lib.rs
cargo build --lib
echo "the former package names resolve"
