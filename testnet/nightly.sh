#!/usr/bin/env bash
# Runs what is too long for CI, part by part, and says in the end which parts found something:
#
#   testnet/nightly.sh [PART ...]     all of them unless named
#
#   seeds     20,000 seeds of every simulation, and    AETHER_SEEDS says another number
#             a twentieth of that of those that play years; then seeds that are new
#   model     every execution of two views in a group with a Byzantine validator
#   values    100,000 values of each kind, written and read through each pair of APIs; and 5,000 payments
#             while nodes are killed and answers lost; and 10,000 pages from an edge that lies;
#             and 100,000 exchanges in which no visitor sees anything of another
#   kills     200 kills of a node under load            AETHER_KILLS says another number
#             and 160 of a ledger's node, one at each step to the disk; and ten minutes of
#             a group at full load; validators on full disks
#   store     300 histories of a key-value store        AETHER_HISTORIES
#             under faults, with clock jumps if there is faketime; 200 kills of all its members;
#             100 drills of an operator               AETHER_DRILLS
#             slow, full and damaged disks;
#             the test suites of etcd's clients; and the same histories on openraft
#   queue     200 histories of a broker under faults; the test suites of NATS's clients;
#             and ten million messages that wait
#   jobs      jobs over 1 GB and pipelines at full rate, beside sort and DuckDB, while nodes are killed;
#             5,000 seeds of their simulations; 1,000 jobs with two wrong workers; and their benchmarks
#   evm       Ethereum's tools under faults, 10,000 transactions beside anvil, hostile blocks, ten
#             million transactions, and the program without the chain
#   web       10,000 histories through three edges; real web applications, bare and behind edges;
#             edges that restart in turn under load
#   tour      all of the tour, with 5, 25 and 50 nodes
#   networks  homes, offices and sites of hosts with addresses of their own, with 50 nodes at most
#   systems   whether all compiles for macOS and Windows
#   compat    programs written for an earlier release, built from the packed libraries and from a
#             git URL; and its nodes in one mesh with today's    AETHER_OLD names its program
#   upgrade   five nodes go from the last release to today's under load, and one back
#   packages  the portable program, each package, the image, the Compose file and the chart
#   api       whether the libraries' public API still has all of the last release's
#   soak      steady writing, 30 minutes in each way    AETHER_SOAK_MINUTES
#   fuzz      each decoder, ten minutes                 AETHER_FUZZ_SECONDS
#   mutants   every mutant of every crate that has some
#   bench     everything that is measured
#
# The log of each part stays in target/nightly. Status: 0 if no part found anything.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

logs=target/nightly
mkdir -p "$logs"
# Nodes of the other parts would read it as a setting.
old=${AETHER_OLD-}
unset AETHER_OLD

seeds() {
    local status=0 seeds=${AETHER_SEEDS:-20000}
    AETHER_SEEDS=$seeds cargo test --locked --profile soak --workspace --test sim \
        --no-fail-fast -- --skip years || status=1
    AETHER_SECONDS=60 cargo test --locked --profile soak --workspace --test sim \
        --no-fail-fast -- feeds:: a_group a_validator all_restart || status=1
    AETHER_SEEDS=$((seeds / 20 + 1)) cargo test --locked --profile soak --workspace --test sim \
        --test years --no-fail-fast years || status=1
    return "$status"
}

model() {
    cargo test --locked -p aether-mesh-consensus --test model
}

values() {
    AETHER_SEEDS=100000 cargo test --locked -p aether-node --lib -- \
        by_every_door read_each_other any_text whatever_is_exported &&
        AETHER_PAYMENTS=5000 cargo test --locked -p aether-node --test it each_payment &&
        AETHER_PAGES=10000 cargo test --locked -p aether-cdn --all-features --test it tampering:: &&
        AETHER_SEEDS=100 cargo test --locked -p aether-cdn --all-features --test it privacy::
}

kills() {
    AETHER_KILLS=${AETHER_KILLS:-200} ./testnet/run.sh --nodes 2 --stages kills &&
        ./apps/node/tests/kills.sh 40 &&
        { ./apps/node/tests/disks.sh || [[ $? == 77 ]]; } &&
        cargo run --release --locked -p aether-bench -- kills --minutes 10
}

store() {
    local status=0 jumps=0
    if command -v faketime >/dev/null; then jumps=1; else echo "no faketime: no clock jumps"; fi
    AETHER_HISTORIES=${AETHER_HISTORIES:-300} AETHER_CLOCK_JUMPS=$jumps \
        ./testnet/run.sh --stages store,shards || status=1
    AETHER_KILLS=${AETHER_KILLS:-200} ./testnet/run.sh --stages outage || status=1
    AETHER_DRILLS=${AETHER_DRILLS:-100} ./testnet/run.sh --nodes 2 --stages drill || status=1
    AETHER_CLUSTER_SEEDS=${AETHER_CLUSTER_SEEDS:-0..100} \
        cargo test --locked -p aether-node --test it cluster:: -- --ignored || status=1
    ./apps/kv/tests/disks.sh || [[ $? == 77 ]] || status=1
    ./apps/kv/tests/judges/run.sh all || status=1
    cargo run --release --locked -p aether-bench -- shards || status=1
    { ./testnet/peers/build.sh peer-openraft &&
        testnet/peers/target/release/peer-openraft --seeds 1000; } || status=1
    return "$status"
}

queue() {
    local status=0
    AETHER_HISTORIES=${AETHER_HISTORIES:-200} ./testnet/run.sh --stages queue || status=1
    ./apps/queue/tests/judges/run.sh all || status=1
    cargo run --release --locked -p aether-bench -- backlog || status=1
    return "$status"
}

# `jobs` is a builtin, which this script doesn't use.
jobs() {
    ./apps/jobs/tests/judges/run.sh all &&
        AETHER_SEEDS=5000 AETHER_JOBS=1000 cargo test --locked --profile soak -p aether-jobs &&
        ./testnet/peers/build.sh && cargo build --release --locked -p aether-node &&
        cargo run --release --locked -p aether-bench -- jobs --runs 1 &&
        cargo run --release --locked -p aether-bench -- pipelines
}

evm() {
    ./apps/evm/tests/judges/run.sh all &&
        AETHER_SEEDS=1000 cargo test --locked -p aether-evm --test it no_proposal &&
        cargo clippy --locked -p aether-node -p aether-lab -p aether-bench --no-default-features \
            -- -D warnings &&
        cargo run --release --locked -p aether-bench -- evm-growth
}

web() {
    AETHER_HISTORIES=10000 cargo test --locked -p aether-cdn --all-features --test it histories:: &&
        ./apps/cdn/tests/applications/run.sh all && ./apps/node/tests/rolling.sh
}

tour() {
    cargo test --locked --workspace --test it twenty_five_nodes &&
        DASHBOARD_NODES=25 ./apps/web/tests/run.sh tests/dashboard.test.mjs &&
        ./testnet/run.sh --nodes 5 && ./testnet/run.sh --nodes 25 && ./testnet/run.sh --nodes 50
}

networks() {
    AETHER_NETWORKS=1 cargo test --locked --profile soak -p aether-lab --test it -- networks:: \
        --include-ignored --test-threads 1 --nocapture
}

systems() {
    ./testnet/systems.sh
}

api() {
    ./testnet/compat/api.sh
}

compat() {
    local status=0
    ./testnet/compat/packages.sh || status=1
    ./testnet/compat/git.sh || status=1
    AETHER_OLD=$old ./testnet/compat/mixed.sh || status=1
    return "$status"
}

upgrade() {
    ./testnet/compat/upgrade.sh
}

packages() {
    ./deploy/tests/run.sh all
}

soak() {
    cargo run --release --locked -p aether-bench -- soak --minutes "${AETHER_SOAK_MINUTES:-30}"
}

fuzz() {
    ./testnet/fuzz.sh "${AETHER_FUZZ_SECONDS:-600}"
}

mutants() {
    local list package status=0
    for list in */mutants.txt apps/*/mutants.txt; do
        package=$(awk -F'"' '/^name = / { print $2; exit }' "${list%/*}/Cargo.toml")
        ./testnet/mutants.sh "$package" || status=1
    done
    return "$status"
}

bench() {
    ./testnet/peers/build.sh && cargo run --release --locked -p aether-bench -- all \
        --json "$logs/bench.json" && cargo build --release --locked -p aether-node &&
        cargo run --release --locked -p aether-bench -- dashboard &&
        cargo run --release --locked -p aether-bench -- distance
}

parts=("$@")
[[ ${#parts[@]} -gt 0 ]] ||
    parts=(seeds model values kills store queue jobs evm web tour networks systems compat api soak
        upgrade packages fuzz mutants bench)
for part in "${parts[@]}"; do
    case $part in
        seeds | values | kills | store | queue | web | tour | networks | systems | compat | api) ;;
        jobs | evm | model | soak | upgrade | packages | fuzz | mutants | bench) ;;
        *) echo "nightly: there is no part $part; see the top of $0" >&2; exit 2 ;;
    esac
done

found=()
for part in "${parts[@]}"; do
    printf '%s: ' "$part"
    begun=$SECONDS
    if "$part" >"$logs/$part.log" 2>&1; then
        printf 'ok, %d min\n' $(((SECONDS - begun) / 60))
    else
        printf 'FAILED; see %s\n' "$logs/$part.log"
        found+=("$part")
    fi
done
[[ ${#found[@]} -eq 0 ]] || { echo "failed: ${found[*]}"; exit 1; }
