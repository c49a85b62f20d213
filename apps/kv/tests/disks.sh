#!/usr/bin/env bash
# Tests a store with a slow, full or corrupt disk: the scenario `store-disks` of aether-chaos.
#
#   apps/kv/tests/disks.sh [slow | full | journal | table]...     all unless named
#
# AETHER_BUILT names a folder where the programs are built already.
set -euo pipefail
built=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node -p aether-chaos)
exec "$built/aether-chaos" store-disks "$@"
