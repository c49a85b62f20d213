#!/usr/bin/env bash
# Types the examples of the last release's manual into today's program. It uses that release's own
# test of its manual, and needs what apps/node/tests/manual/run.sh needs.
#
#   testnet/compat/manual.sh [PAGE...]     all pages unless named, as in docs/guides/topics.md
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

AETHER_BUILT=$("$root/testnet/built.sh" -p aether-node)
export AETHER_BUILT
unpack "$last_release" "$scratch/release"
cd "$scratch/release"
# The upgrade step "look for `anonymous` in the audit log" of the changelog. A release removes this.
sed -i '/DELETE .v1.debug.log/s/anonymous/account/' docs/operations/diagnostics.md
apps/node/tests/manual/run.sh "$@"
