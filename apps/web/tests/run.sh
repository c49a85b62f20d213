#!/usr/bin/env bash
# Builds, checks and tests the npm packages and the node's pages: run.sh [TEST-FILE...]
#
# Needs Node.js 20.19 with npm, Chromium, Firefox, `openssl` and cargo. Exits with 77 if one of the
# first three is missing. AETHER_BUILT names a folder with an `aether` that is built already.
#
# With PICTURES=1, the tests write the manual's screenshots.
set -euo pipefail
if ! { command -v npm && command -v chromium && command -v firefox-esr firefox; } >/dev/null; then
    "$(dirname "$0")/../../../testkit/checks/omit.sh" judges/web \
        "npm, chromium and firefox are needed"
    exit 77
fi
web=$(cd "$(dirname "$0")/.." && pwd)
AETHER_BUILT=$("$web/../../testnet/built.sh" -p aether-node)
export AETHER_BUILT
cd "$web"
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null

embedded() { cksum built/* ../../examples/tickets/Tickets.json; }
before=$(embedded)
npm run --silent build
if [[ $(embedded) != "$before" ]]; then
    echo "the scripts that the program embeds were out of date: commit them, and run this again" >&2
    exit 1
fi
npm run --silent check

(($#)) || set -- tests/*.test.mjs
minutes=20
[[ -z ${AETHER_SEEDS-} ]] || minutes=120
node --test --test-concurrency 2 --test-timeout $((minutes * 60000)) --test-reporter spec "$@"
