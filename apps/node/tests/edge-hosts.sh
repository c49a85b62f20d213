#!/usr/bin/env bash
# Tests an edge with a wrong clock or a full disk: the scenario `edge-hosts` of aether-chaos.
# AETHER_BUILT names a folder where the programs are built already.
set -euo pipefail
built=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node -p aether-chaos)
exec "$built/aether-chaos" edge-hosts "$@"
