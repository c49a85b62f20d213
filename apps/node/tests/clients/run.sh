#!/bin/bash
# Has programs in Python and TypeScript use a node by clients that are generated from its OpenAPI
# document, and has the document and the answers checked against each other.
#
# Needs Node.js 20 or later with npm, Python 3.11 or later with venv, and cargo. Exits with 0 if all
# is as it should be, 77 if something that it needs is missing. All traffic is on loopback, apart
# from what npm, pip and cargo fetch. AETHER_BUILT names a folder with an `aether` that is built
# already.
set -euo pipefail

if ! command -v npm >/dev/null || ! python3 -c 'import sys, venv; sys.exit(sys.version_info < (3, 11))'; then
    "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/clients \
        "npm, and Python 3.11 with venv, are needed"
    exit 77
fi
cd "$(dirname "$0")"
aether=$(../../../../testnet/built.sh -p aether-node)/aether
# To the program it would be a setting.
unset AETHER_BUILT
scratch=$(mktemp -d)
nodes=()
stop() {
    [[ ${#nodes[@]} == 0 ]] || kill "${nodes[@]}" 2>/dev/null || true
    wait
    rm -rf "$scratch"
}
trap stop EXIT

# What npm and pip fetch comes while the nodes start.
cp package.json package-lock.json tsconfig.json use.ts "$scratch"
npm ci --prefix "$scratch" --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null &
npm=$!
python3 -m venv "$scratch/venv"
"$scratch/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --only-binary :all: \
    -r requirements.txt
wait "$npm"
PATH=$scratch/venv/bin:$scratch/node_modules/.bin:$PATH

# Starts a node, and leaves the URL of its API in $url.
start() {
    local name=$1
    shift
    "$aether" --data "$scratch/$name" run --preset local --mesh clients --api 127.0.0.1:0 "$@" \
        >"$scratch/$name.log" 2>&1 &
    nodes+=($!)
    for _ in {1..600}; do
        url=$(grep -o 'http://127.0.0.1:[0-9]*' "$scratch/$name.log" | head -1 || true)
        [[ -n $url ]] && curl -sf "$url/health/ready" >/dev/null && return
        sleep 0.1
    done
    cat "$scratch/$name.log" >&2
    return 1
}
start alice
alice=$url
seed=$(curl -sf "$alice/v1/status" | python3 -c 'import json, sys; print(json.load(sys.stdin)["addresses"][0])')
start bob --seed "$seed"
bob=$url
curl -sf "$alice/v1/openapi.json" >"$scratch/openapi.json"
openapi-spec-validator "$scratch/openapi.json"

echo "a client in Python"
openapi-python-client generate --path "$scratch/openapi.json" --config python.yaml --meta none \
    --output-path "$scratch/python/aether_client" >"$scratch/python.log" 2>&1
# What it can't read it leaves out, and goes on.
if grep -A 3 'Unable to' "$scratch/python.log"; then
    echo "a generator of clients doesn't understand these schemas" >&2
    exit 1
fi
typed=(use.py parts.py ../../../../testnet/lab/src/hosts/delay.py)
ruff check --quiet --no-cache "${typed[@]}"
ruff format --check --quiet --no-cache "${typed[@]}"
touch "$scratch/python/aether_client/py.typed"
MYPYPATH=$scratch/python mypy --strict --no-error-summary --cache-dir "$scratch/mypy" "${typed[@]}"
PYTHONPATH=$scratch/python python3 -B use.py "$alice" "$bob"

echo "a client in TypeScript"
(
    cd "$scratch"
    openapi-typescript openapi.json --output client.ts >/dev/null
    tsc
    node built/use.js "$alice" "$bob"
)

echo "requests as the document has them, and answers as it promises them"
python3 -B parts.py "$scratch/openapi.json" "$scratch/tried.json"
cp schemathesis.toml "$scratch"
# It keeps notes in the folder where it runs.
(cd "$scratch" && schemathesis run tried.json --url "$alice") >"$scratch/tried.log" 2>&1 ||
    { cat "$scratch/tried.log"; exit 1; }
tail -n 1 "$scratch/tried.log"
for node in "${nodes[@]}"; do
    kill -0 "$node" || { echo "a node has ended" >&2; exit 1; }
done
echo "clients ok"
