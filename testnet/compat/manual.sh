#!/usr/bin/env bash
# Types the examples of the last release's manual, unchanged, into today's program. It uses that
# release's own test of its manual, and needs what apps/node/tests/manual/run.sh needs.
#
#   testnet/compat/manual.sh [PAGE...]     all pages unless named, as in docs/guides/topics.md
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

AETHER_BUILT=$("$root/testnet/built.sh" -p aether-node)
export AETHER_BUILT
unpack "$last_release" "$scratch/release"
cd "$scratch/release"
apps/node/tests/manual/run.sh "$@"
