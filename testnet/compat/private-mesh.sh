#!/usr/bin/env bash
# Runs seeds of `aether-chaos --private-mesh`, in which some nodes begin with the last release's
# program: testnet/compat/private-mesh.sh 0..200
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old "$last_release"
built=$("$root/testnet/built.sh" -p aether-node -p aether-chaos)
"$built/aether-chaos" --private-mesh --old "$AETHER_OLD" "$@"
