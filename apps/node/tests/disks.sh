#!/usr/bin/env bash
# Tests a ledger on full disks, and a space whose sync fails: the scenario `disks` of aether-chaos.
# AETHER_BUILT names a folder where the programs are built already.
set -euo pipefail
built=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node -p aether-chaos)
exec "$built/aether-chaos" disks "$@"
