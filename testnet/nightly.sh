#!/usr/bin/env bash
# Runs the long checks, and says in the end which of them found something:
#
#   testnet/nightly.sh --minutes N [...]         a round for two cores, with new seeds: as many as
#                                                fit, from the one that passed longest ago
#   testnet/nightly.sh [PART | PART/CHECK ...]   at the full sizes below; all of them unless named
#   testnet/nightly.sh --short [...]             shortened, on the build of `cargo test`
#   testnet/nightly.sh --seed N [...]            with the seeds of an earlier run
#   testnet/nightly.sh --list [...]              only prints the checks' names, in their order
#   testnet/nightly.sh --slice [N]               one short check, in rotation; N is the number of
#                                                the day unless given
#
#   seeds     20,000 seeds of every simulation, and    AETHER_SEEDS says another number
#             a twentieth of that of those that play years or crash a store; then seeds that are new
#   sizes     each package's tests with FULL_SIZE=1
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
#             under faults, with clock jumps; 200 kills of all its members;
#             100 drills of an operator               AETHER_DRILLS
#             slow, full and damaged disks;
#             the test suites of etcd's clients; and the same histories on openraft
#   queue     200 histories of a broker under faults and clock jumps;
#             the test suites of NATS's clients; and ten million messages that wait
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
#   compat    programs built from the packed libraries and from a git URL; the last release's
#             nodes in one mesh with today's, and the refusal of older ones
#                                                       AETHER_OLD names its program
#   chaos     500 new seeds of settings and faults      AETHER_CHAOS_SEEDS
#             and 200 each of edges whose visitors follow DNS, private spaces and private meshes
#   upgrade   five nodes go from the last release to today's under load, and one back
#   packages  the portable program, each package, the image, the Compose file and the chart
#   judges    all of CI's judges, of which one run of CI has only a share
#   api       whether the programs, templates and commands of the last release's manual still work
#   soak      steady writing, 30 minutes in each way    AETHER_SOAK_MINUTES
#   fuzz      each decoder, ten minutes                 AETHER_FUZZ_SECONDS
#   mutants   every mutant of every crate that has some
#   bench     everything that is measured
#
# testnet/nightly/parts.sh has the commands. AETHER_PROFILE names the cargo profile of the lab and the
# benchmarks: release, or dev in rounds and short runs. Logs stay in target/nightly.
# Outcomes are added to target/nightly/record.tsv, or to the file that NIGHTLY_RECORD names.
# A check that leaves something out fails, unless testkit/checks/review.sh allows that.
# Status: 0 if a check has passed and none has failed.
#
# A check that has failed runs again with the same seed, until it passes. One that is cut off when
# the time is up keeps its turn, and fails if it then takes a whole round. A run with sizes of your
# own doesn't count as a check's turn. A full run builds with the profile release, because 25
# unoptimized nodes overload a small machine.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit
source testnet/nightly/attempt.sh
source testnet/nightly/round.sh
source testnet/nightly/commands.sh
source testnet/nightly/parts.sh
logs=target/nightly
record=${NIGHTLY_RECORD:-$logs/record.tsv}

refuse() {
    echo "nightly: $1; see testnet/nightly.sh --help" >&2
    exit 2
}

all_names() { for part in "${parts[@]}"; do "part_$part"; done; }

print_summary() {
    printf '\n==> %d of %d checks passed in %d min, with seed %d\n' \
        ${#passed[@]} ${#chosen[@]} $((SECONDS / 60)) "$seed"
    printf '%s\n' "${summary[@]}"
    ((${#failed[@]})) || return 0
    echo "to repeat what failed:"
    printf '    %s\n' "${repeats[@]}"
}

short='' minutes='' given_seed='' is_list='' wanted='' running=''
asked=() chosen=() passed=() skipped=() failed=() repeats=() summary=()
while (($#)); do
    case $1 in
    -h | --help) exec sed -n '2,/^set /s/^# \?//p' testnet/nightly.sh ;;
    --short) short=1 ;;
    --list) is_list=1 ;;
    --minutes | --seed)
        [[ ${2-} =~ ^[1-9][0-9]{0,8}$ ]] || refuse "$1 takes 1 to 999999999, not '${2-}'"
        if [[ $1 == --seed ]]; then given_seed=$2; else minutes=$2; fi
        shift
        ;;
    --slice)
        turn=${2-$(($(now) / 86400))}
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
[[ ! $short || ! $minutes ]] || refuse "--minutes goes with neither --short nor --slice"

# Rounds have the commands of short runs, with sizes of their own.
seed=${given_seed:-$(((RANDOM << 14 ^ RANDOM) + 1))}
if [[ $short ]]; then
    scale=short seed=${given_seed:-1} repeat="testnet/nightly.sh --short"
elif [[ $minutes ]]; then
    # Any one check fits 90 minutes.
    scale=round short=1 repeat="testnet/nightly.sh --minutes 90"
else
    scale=full repeat=testnet/nightly.sh
fi

mapfile -t names < <(all_names)
[[ ! $minutes ]] || keep_checks_of_rounds
((${#asked[@]})) || chosen=("${names[@]}")
for request in "${asked[@]}"; do
    before=${#chosen[@]}
    for name in "${names[@]}"; do
        if [[ $name == "$request" || $name == "$request"/* ]]; then chosen+=("$name"); fi
    done
    ((${#chosen[@]} > before)) || refuse "there is no part or check '$request' of the size '$scale'"
done
if [[ $minutes ]]; then
    read_record
    mapfile -t chosen < <(oldest_first "${chosen[@]}")
fi
if [[ $is_list ]]; then
    printf '%s\n' "${chosen[@]}"
    exit
fi

mkdir -p "$logs" "$(dirname "$record")"
touch "$record" || refuse "failed to write to $record"
commit=$(git describe --always --dirty --exclude '*' 2>/dev/null || echo unknown)
trap stop_running EXIT
trap 'summary+=("INTERRUPTED before the end"); print_summary; exit 130' INT TERM
echo "commit $commit; to repeat a check with this run's seeds: $repeat --seed $seed PART/CHECK"
if [[ $minutes ]]; then
    run_round
else
    for name in "${chosen[@]}"; do attempt "$name"; done
fi

print_summary
((${#failed[@]} == 0)) || exit 1
((${#passed[@]})) || { echo "FAILED: no check ran to its end"; exit 1; }
