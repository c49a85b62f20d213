#!/usr/bin/env bash
# Types the examples of the README and docs/ against a testnet: run.sh [--turn N] [--show] [PAGE...]
#
# Starting a testnet is most of a page's time. With --turn, the README and the pages that need none
# are typed, and every eighth of the others. `--since COMMIT` adds those with other examples.
#
# Needs Python 3.11 with venv, npm, curl, jq, etcdctl, openssl, iproute2 and user namespaces; exits
# with 77 if the last are missing. The examples use the default ports, so each page has a network of
# its own.
# AETHER_BUILT names a folder with an `aether` that is built already.
set -euo pipefail
if ! unshare -rnpf --mount-proc true 2>/dev/null; then
    "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/manual \
        "unshare is needed, and to be allowed to use it"
    exit 77
fi
here=$(cd "$(dirname "$0")" && pwd)
built=$("$here/../../../../testnet/built.sh" -p aether-node)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

python3 -m venv "$scratch/venv"
"$scratch/venv/bin/pip" install --quiet --disable-pip-version-check --only-binary :all: \
    -r "$here/requirements.txt"
# Foundry, with a compiler that needs no download.
judges=$here/../../../evm/tests/judges
cp "$judges/solc.mjs" "$scratch"
npm install --prefix "$scratch" --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error \
    @foundry-rs/forge@1.7.1 @foundry-rs/cast@1.7.1 solc@0.8.39 >/dev/null
ln -s "$scratch"/node_modules/@foundry-rs/*-linux-*/bin/* "$scratch/solc.mjs" "$scratch/venv/bin"
PATH=$built:$scratch/venv/bin:$PATH:/usr/sbin

ruff check --quiet --no-cache "$here"
ruff format --check --quiet --no-cache --line-length 100 "$here"
shellcheck "$here"/*.sh "$here/../../../../testnet/tour.sh" "$here/../../../web/tests/run.sh"
python3 "$here/pages.py" "$@"
