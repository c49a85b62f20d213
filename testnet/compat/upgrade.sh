#!/usr/bin/env bash
# Upgrades five nodes from a release to this tree under load: the scenario `upgrade` of aether-chaos.
#
#   testnet/compat/upgrade.sh [RELEASE]    the last unless named; a1b1ee6, 585bb69 or 1820453
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder where this tree's programs are built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
release=${1:-${last_release::8}}
commit=$(commit_of "$release")
need_old "$commit"
built=$("$root/testnet/built.sh" -p aether-node -p aether-chaos)
options=(--old "$AETHER_OLD")
[[ $commit == "$last_release" ]] || options+=(--allow-one-way)
"$built/aether-chaos" upgrade "$release" "${options[@]}"
