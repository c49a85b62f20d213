#!/usr/bin/env bash
# Runs the long checks, and says in the end which of them found something:
#
#   testnet/nightly.sh [PART | PART/CHECK ...]   all of them unless named
#   testnet/nightly.sh --short [...]             shortened, on the build of `cargo test`
#   testnet/nightly.sh --list [--short] [...]    only prints the checks' names
#   testnet/nightly.sh --slice [N]               one short check, in rotation; N is the number of
#                                                commits unless given
#
#   seeds     20,000 seeds of every simulation, and    AETHER_SEEDS says another number
#             a twentieth of that of those that play years or crash a store; then seeds that are new
#   model     every execution of two views in a group with a Byzantine validator; and all other
#             tests that `cargo test` leaves out as long
#   values    100,000 values of each kind, written and read through each pair of APIs; and 5,000 payments
#             while nodes are killed and answers lost; and 10,000 pages from an edge that lies;
#             and 100,000 exchanges in which no visitor sees anything of another;
#             and each role's rights in a closed mesh
#   kills     200 kills of a node under load            AETHER_KILLS says another number
#             and up to 200 of a ledger's node, one at each step to the disk; and ten minutes of
#             a group at full load; validators on full disks
#   spaces    ten simulated years of devices that are killed, and 2,000 real kills; 10,000 histories
#             of edits, removals and versions, and as many of a private space; and 200 seeds of
#             chaos with the last release
#   store     300 histories of a key-value store        AETHER_HISTORIES
#             under faults, with clock jumps if there is faketime; 200 kills of all its members;
#             100 drills of an operator               AETHER_DRILLS
#             slow, full and damaged disks;
#             the test suites of etcd's clients; and the same histories on openraft
#   queue     200 histories of a broker under faults; the test suites of NATS's clients;
#             and ten million messages that wait
#   jobs      jobs over 1 GB and pipelines at full rate, beside sort and DuckDB, while nodes are killed;
#             5,000 seeds of their simulations; 1,000 jobs with two wrong workers; and their benchmarks
#   evm       Ethereum's tools under faults and through a balancer, 10,000 transactions beside anvil,
#             hostile blocks, a large genesis, ten million transactions, and the program without the chain
#   web       10,000 histories through three edges; real web applications, bare and behind edges;
#             edges that restart in turn under load, or have a wrong clock or a full disk;
#             200 histories of three people's editors in a browser
#   tour      all of the tour, with 5, 25 and 50 nodes
#   manual    the examples of all pages
#   networks  homes, offices and sites of hosts with addresses of their own, with 50 nodes at most
#   systems   whether all compiles for macOS, Windows and WebAssembly, with the oldest Rust, and
#             without libp2p; the tour, tests and 50 kills under Wine
#   compat    programs written for an earlier release, built from the packed libraries and from a
#             git URL; and its nodes in one mesh with today's    AETHER_OLD names its program
#   chaos     500 new seeds of settings and faults      AETHER_CHAOS_SEEDS
#             and 200 of edges whose visitors follow DNS; and 200 of private spaces
#   upgrade   five nodes go from the last release to today's under load, and one back
#   packages  the portable program, each package, the image, the Compose file and the chart
#   judges    all of CI's judges, of which one run of CI has only a share
#   api       whether the libraries' public API still has all of the last release's
#   soak      steady writing, 30 minutes in each way    AETHER_SOAK_MINUTES
#   fuzz      each decoder, ten minutes                 AETHER_FUZZ_SECONDS
#   mutants   every mutant of every crate that has some
#   bench     everything that is measured
#
# testnet/nightly/parts.sh has the commands. AETHER_PROFILE names the cargo profile of the lab and the
# benchmarks: release, or dev in a short run. Each check's log stays in target/nightly.
# Status: 0 if no check found anything.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
source testnet/nightly/commands.sh
source testnet/nightly/parts.sh
logs=target/nightly

refuse() {
    echo "nightly: $1; see testnet/nightly.sh --help" >&2
    exit 2
}

# check NAME [VARIABLE=VALUE...] COMMAND...: declares a check of the current part, and runs it if it
# is the wanted one. While none is wanted, prints its name.
check() {
    local name=$part/$1 log=$logs/$part-$1.log began=$SECONDS
    shift
    [[ $wanted ]] || echo "$name"
    [[ $wanted == "$name" ]] || return 0
    (
        echo "$*"
        while [[ $1 == *=* ]]; do export "${1?}" && shift; done
        "$@"
    ) >"$log" 2>&1 </dev/null
    case $? in
    0) echo "$name: ok in $((SECONDS - began)) s" ;;
    77) echo "$name: SKIPPED: $(tail -n 1 "$log")" ;;
    *)
        tail -n 60 "$log"
        echo "$name: FAILED after $((SECONDS - began)) s; see $log"
        failed+=("$name")
        ;;
    esac
}

short='' is_list='' wanted='' asked=() chosen=() failed=()
while (($#)); do
    case $1 in
    -h | --help) exec sed -n '2,/^set /s/^# \?//p' testnet/nightly.sh ;;
    --short) short=1 ;;
    --list) is_list=1 ;;
    --slice)
        turn=${2-$(git rev-list --count HEAD || echo 0)}
        [[ $turn =~ ^[0-9]{1,9}$ && $# -le 2 ]] || refuse "--slice takes one number, not '${*:2}'"
        short=1
        asked+=("${slices[10#$turn % ${#slices[@]}]}")
        echo "slice $turn; to repeat it: testnet/nightly.sh --short ${asked[*]}"
        break
        ;;
    *) asked+=("$1") ;;
    esac
    shift
done
((${#asked[@]})) || asked=("${parts[@]}")

mapfile -t names < <(for part in "${parts[@]}"; do "part_$part"; done)
for request in "${asked[@]}"; do
    before=${#chosen[@]}
    for name in "${names[@]}"; do
        if [[ $name == "$request" || $name == "$request"/* ]]; then chosen+=("$name"); fi
    done
    ((${#chosen[@]} > before)) || refuse "there is no part or ${short:+short }check '$request'"
done
if [[ $is_list ]]; then
    printf '%s\n' "${chosen[@]}"
    exit
fi

mkdir -p "$logs"
for wanted in "${chosen[@]}"; do
    part=${wanted%/*}
    "part_$part"
done
if ((${#failed[@]})); then
    echo "to repeat what failed: testnet/nightly.sh ${short:+--short }${failed[*]}"
    exit 1
fi
