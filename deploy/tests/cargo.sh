#!/usr/bin/env bash
# Installs the last commit by `cargo install` from a git URL, and uses the program. This compiles
# everything anew, with optimization.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need cargo cc curl git
commit=$(git -C "$root" rev-parse HEAD) || skip "$root is not a git checkout"

CARGO_TARGET_DIR=$scratch/target cargo install --quiet --locked --root "$scratch/prefix" \
    --git "file://$root" --rev "$commit" aether-node
expect 0 "(${commit:0:7}" prefix/bin/aether --version
"$tests/use.sh" "$scratch/prefix/bin/aether"
echo "cargo: ok"
