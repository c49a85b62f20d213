#!/bin/sh
# Asks an edge all questions of the HTTP working group's suite for caches (https://cache-tests.fyi),
# and shows how many it answers as it should, beside other proxies.
#
# Needs Node.js 20 or later with npm, and cargo. Exits with 0 if all is as it should be, 77 if
# something that it needs is missing. nginx and Varnish are asked, too, if they are installed; of
# others the suite itself has results. AETHER_BUILT names a folder with an `aether` that is built
# already.
set -eu
if ! command -v npm >/dev/null; then
    "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/caching "npm is needed"
    exit 77
fi
PATH=$PATH:/usr/sbin
here=$(dirname "$0")
built=$("$here/../../../../testnet/built.sh" -p aether-node)
cd "$here"
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null

# To the program it would be a setting.
unset AETHER_BUILT
exec node check.mjs "$built/aether"
