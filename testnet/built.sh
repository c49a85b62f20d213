#!/bin/sh
# Prints where programs are, for scripts that run them: the folder that AETHER_BUILT names, or that of
# cargo, which builds them first.
#
#   testnet/built.sh -p aether-node
set -eu
if [ -n "${AETHER_BUILT:-}" ]; then
    cd "$AETHER_BUILT"
    exec pwd
fi
cd "$(dirname "$0")/.."
# With aether-features, the build has the features of the tests, and shares what they compiled.
cargo build --quiet -p aether-features "$@"
cargo metadata --format-version 1 --no-deps | sed 's/.*"target_directory":"\([^"]*\)".*/\1\/debug/'
