#!/usr/bin/env bash
# Builds the manual as a site in target/site, and checks its links. Needs mdBook 0.5 and Python.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
site=$root/target/site

# mdBook only warns of a <WORD> outside code, which a browser would hide.
if ! warnings=$(MDBOOK_LOG=warn mdbook build "$root" 2>&1) || [[ $warnings ]]; then
    echo "$warnings" >&2
    exit 1
fi
python3 "$root/testnet/site/links.py" "$site"
echo "open $site/index.html"
