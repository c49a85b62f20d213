#!/bin/sh
# Loads the explorer's pages in a headless Chromium, and alters each byte of the data they verify.
# Also covers plain HTTP, older browsers, and calls in non-canonical CBOR.
#
# Needs Node.js 20 or later with npm, a `chromium` on the PATH, and cargo. Exits with 0 on success,
# and with 77 if a prerequisite is missing. AETHER_BUILT names a folder with a prebuilt
# `aether`.
set -eu
if ! command -v npm >/dev/null || ! command -v chromium >/dev/null; then
    "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/explorer \
        "npm and chromium are needed"
    exit 77
fi
here=$(dirname "$0")
built=$("$here/../../../../testnet/built.sh" -p aether-node)
cd "$here"
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null

node_modules/.bin/eslint lists.mjs

# `aether` would read this variable as a setting.
unset AETHER_BUILT
exec node check.mjs "$built/aether"
