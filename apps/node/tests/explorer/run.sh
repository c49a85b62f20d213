#!/bin/sh
# Looks at the explorer's pages in a headless Chromium, and alters each byte of what they check.
# Also by plain HTTP, as in older browsers, and with calls in CBOR that isn't canonical.
#
# Needs Node.js 20 or later with npm, a `chromium` on the PATH, and cargo. Exits with 0 if all is as
# it should be, 77 if something that it needs is missing. AETHER_BUILT names a folder with an
# `aether` that is built already.
set -eu
if ! command -v npm >/dev/null || ! command -v chromium >/dev/null; then
    echo "explorer not tested: npm and chromium are needed" >&2
    exit 77
fi
here=$(dirname "$0")
built=$("$here/../../../../testnet/built.sh" -p aether-node)
cd "$here"
npm ci --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null

# To the program it would be a setting.
unset AETHER_BUILT
exec node check.mjs "$built/aether"
