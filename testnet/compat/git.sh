#!/usr/bin/env bash
# Builds and runs the programs in embed/ with a manifest that depends on Aether by a git URL.
# Tests the last commit, not the working tree.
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
