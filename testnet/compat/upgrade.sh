#!/usr/bin/env bash
# Upgrades five nodes from the last release to this tree under load: the scenario `upgrade` of
# aether-chaos.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder where this tree's programs are built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old "$last_release"
built=$("$root/testnet/built.sh" -p aether-node -p aether-chaos)
"$built/aether-chaos" upgrade --old "$AETHER_OLD"
