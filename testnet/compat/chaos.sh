#!/usr/bin/env bash
# Runs the lab's stage `chaos` with the last release's program at hand, which some seeds give to one
# node. The arguments go to testnet/run.sh.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old "$last_release"
AETHER_OLD=$AETHER_OLD "$root/testnet/run.sh" --nodes 2 --stages chaos "$@"
