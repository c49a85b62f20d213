# shellcheck shell=bash disable=SC2154
# Sourced by nightly.sh: the commands that its parts are written with.

# Nodes would read these variables as settings, so only the checks that they are meant for get them.
declare -A given=()
for variable in AETHER_{CHAOS_SEEDS,CLUSTER_SEEDS,DRILLS,FUZZ_SECONDS,HISTORIES,KILLS,OLD,PROFILE,SEEDS,SOAK_MINUTES}; do
    given[$variable]=${!variable-}
    unset "$variable"
done
# Left over from a replay, these would silently shrink every simulation.
unset AETHER_SEED AETHER_SECONDS FULL_SIZE

# Whether the caller has set a size. Such a run doesn't count as a check's turn.
has_own_sizes() {
    local variable
    for variable in "${!given[@]}"; do
        [[ $variable == AETHER_@(OLD|PROFILE) || -z ${given[$variable]} ]] || return 0
    done
    return 1
}

# size FULL SHORT [ROUND]: prints the one that applies. A round has the short one, unless given.
size() {
    case $scale in
    full) echo "$1" ;;
    short) echo "$2" ;;
    round) echo "${3-$2}" ;;
    esac
}

# seeds FULL SHORT [ROUND]: prints a range of so many seeds. That of a round is new.
seeds() {
    local first
    first=$(size 0 0 "$seed")
    echo "$first..$((first + $(size "$@")))"
}

# setting VARIABLE FULL SHORT [ROUND]: the same, unless the caller has set the variable.
setting() { echo "${given[$1]:-$(size "${@:2}")}"; }

# Like `check`, but only in a full run, in all but a full run, or in all but a short run.
full() { [[ $short ]] || check "$@"; }
brief() { [[ ! $short ]] || check "$@"; }
long() { [[ $scale == short ]] || check "$@"; }

build_tests() { cargo test --locked --workspace --no-run; }

# usual_tests CARGO-ARGUMENT... -- [FILTER | --OPTION=VALUE]...: runs tests at their full sizes. A
# filter that matches none fails, or a test that was renamed would silently stop running.
usual_tests() {
    local cargo=(cargo test --locked --no-fail-fast) listed filter
    while [[ $1 != -- ]]; do cargo+=("$1") && shift; done
    listed=$("${cargo[@]}" "$@" --list) || return
    for filter in "$@" ''; do
        [[ $filter == -* ]] || grep -q "$filter.*: test$" <<<"$listed" || {
            echo "no test matches '$filter': correct testnet/nightly/parts.sh"
            return 1
        }
    done
    FULL_SIZE=${FULL_SIZE-1} "${cargo[@]}" "$@"
}

# The same, with the tests that are marked as long.
tests() {
    [[ " $* " == *" --ignored "* ]] || set -- "$@" --include-ignored
    usual_tests "$@"
}

# Runs tests with optimization and assertions.
soak() { tests --profile soak "$@"; }

# The cargo profile of the lab and the benchmarks. Unoptimized, 25 nodes overload a small machine.
profile() { setting AETHER_PROFILE release dev; }

lab() { AETHER_PROFILE=$(profile) testnet/run.sh --seed "$seed" "$@"; }

# Runs the lab with clocks that jump.
lab_with_jumps() {
    if command -v faketime >/dev/null; then
        export AETHER_CLOCK_JUMPS=1
    else
        testkit/checks/omit.sh chaos/clocks "clock jumps need faketime" || return
    fi
    lab "$@"
}

chaos() {
    local folder
    folder=$(testnet/built.sh -p aether-node -p aether-chaos) && "$folder/aether-chaos" "$@"
}

# fuzz_in_turn COUNT SECONDS: fuzzes the targets that have waited longest.
fuzz_in_turn() {
    local targets
    mapfile -t targets < <(testnet/fuzz.sh --next "$1")
    echo "to repeat it: AETHER_FUZZ_SEED=$seed testnet/fuzz.sh --quick $2 ${targets[*]}"
    testnet/fuzz.sh --quick "$2" "${targets[@]}"
}

# Builds the program and the benchmarks, and prints their folder.
measured_programs() {
    local profile
    profile=$(profile)
    if [[ $profile == dev ]]; then
        testnet/built.sh -p aether-node -p aether-bench
    else
        cargo build --locked --profile "$profile" -p aether-node -p aether-bench &&
            realpath "${CARGO_TARGET_DIR:-target}/$profile"
    fi
}

# bench WORKLOAD [OPTION...]: a short run ignores the options, and only checks that results are right.
bench() {
    local folder
    folder=$(measured_programs) || return
    unset AETHER_BUILT
    [[ ! $short ]] || set -- "$1" --smoke
    "$folder/aether-bench" "$@"
}

# Measures the program of the packages' profile beside the one that the benchmarks use. A short run
# builds no second program.
bench_packaged() {
    local folder
    folder=$(measured_programs) || return
    [[ $short ]] || cargo build --locked --profile dist -p aether-node || return
    bench program --floors --aether "${CARGO_TARGET_DIR:-target}/dist/aether" \
        --beside "$folder/aether"
}

# optimized SCRIPT...: runs a script on the program that the benchmarks use.
optimized() {
    local folder
    folder=$(measured_programs) && AETHER_BUILT=$folder "$@"
}

# peer PROGRAM ARGUMENT...: builds and runs a program of testnet/peers.
peer() { testnet/peers/build.sh "$1" && "testnet/peers/target/release/$1" "${@:2}"; }
