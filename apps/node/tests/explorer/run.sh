#!/bin/sh
# Loads the explorer's pages in a headless Chromium, and alters each byte of the data they verify.
# Also covers plain HTTP, older browsers, and calls in non-canonical CBOR.
#
# Needs Node.js 20 or later with npm, a `chromium` on the PATH, and cargo. Exits with 0 on success,
# and with 77 if a prerequisite is missing. AETHER_BUILT names a folder with a prebuilt
# `aether`.
set -eu
if ! command -v npm >/dev/null || ! command -v chromium >/dev/null; then
    echo "explorer not tested: npm and chromium are needed" >&2
    exit 77
fi
here=$(dirname "$0")
built=$("$here/../../../../testnet/built.sh" -p aether-node)
cd "$here"
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null

# ESLint checks only files below the folder that it runs in.
pages=chains/src/ledgers/explorer
(cd ../.. && tests/explorer/node_modules/.bin/eslint --config tests/explorer/eslint.config.mjs \
    $pages/calls.js $pages/details.js $pages/lists.js $pages/names.js $pages/overview.js \
    $pages/frame.js chains/src/evm/explorer/chain.js \
    tests/explorer/lists.mjs)

# `aether` would read this variable as a setting.
unset AETHER_BUILT
exec node check.mjs "$built/aether"
