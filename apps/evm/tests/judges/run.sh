#!/usr/bin/env bash
# Runs unmodified Ethereum tools ("judges") against a chain of four validators, and compares the
# chain with anvil.
#
#   run.sh            all of them, with 300 transactions beside anvil
#   run.sh all        with 10,000 transactions, and then again under faults
#   run.sh JUDGE...   some of them: see judges.mjs
#   run.sh --balanced through a balancer that picks a random node for each request, among four
#                     validators and two followers 25 ms apart, one with a wrong clock (by faketime)
#
# Needs Node.js 20 with npm, Python 3 with venv, `chromium`, `openssl` and cargo. Hardhat needs
# Node.js 22, or micromamba to install it, and is omitted without. Exits with 0 on success, and with
# 77 if a prerequisite is missing. All traffic is on loopback, except for installation. AETHER_BUILT
# names a folder with an `aether` that is built already, JUDGES_CACHE one in which the judges stay.
# With a clone of ethereum/execution-apis in EXECUTION_APIS, answers are checked against its schemas.
# shellcheck source-path=SCRIPTDIR
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../../testnet/compat/common.sh"

if ! command -v npm >/dev/null || ! command -v chromium >/dev/null; then
    "$root/testkit/checks/omit.sh" judges/evm "npm and chromium are needed"
    exit 77
fi
aether=$("$root/testnet/built.sh" -p aether-node)/aether

# The contracts that npm brings have licences of their own, so they stay out of the source tree.
cache=${JUDGES_CACHE:-$scratch}/evm
mkdir -p "$cache"
cp -r "$here"/. "$cache"
cd "$cache"
if [[ $(node -p 'parseInt(process.versions.node)') -lt 22 ]] && command -v micromamba >/dev/null; then
    [[ -d node ]] || micromamba create --yes --quiet --prefix "$cache/node" -c conda-forge nodejs=22 >/dev/null
    PATH=$cache/node/bin:$PATH
fi
npm ci --ignore-scripts --legacy-peer-deps --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null &
npm=$!
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check --no-compile -r requirements.txt
wait "$npm"
venv/bin/ruff check --quiet --no-cache transfer.py
node_modules/.bin/eslint ./*.mjs project/ignition

isolate
export no_proxy=127.0.0.1,localhost
node judges.mjs "$aether" "$root" "$@"
