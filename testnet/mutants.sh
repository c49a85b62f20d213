#!/usr/bin/env bash
# Breaks crates in many small ways, one at a time, and says which of them their tests catch.
#
#   testnet/mutants.sh [OPTION...] CRATES [PATTERN]
#
#   CRATES      a package such as aether-crdt, several with commas between them, or `all`
#   PATTERN     picks mutants by name: a glob such as '*fork*'
#   --draw N    tries only so many of these, drawn at random
#   --seed N    repeats a draw
#   --list      only prints the mutants' packages and names
#
# The mutants of a crate stand in `mutants.txt` beside its manifest. Each is a paragraph:
#
#   = what is broken
#   src/file.rs
#   - a line as it stands, found exactly once
#   + the line that takes its place; none, and the line is gone
#
# Several lines of each kind are one block. Lines `! ARGUMENTS` before them all are stages of tests,
# such as `! --no-default-features --lib`. They run in turn until a test fails, each for at most
# MUTANT_SECONDS, or ten minutes. The work is done in a copy, with the libraries of the tests' build.
#
# Status: 0 all caught, 1 some survived or timed out, 2 some don't compile, or nothing could be run.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD

fail() { echo "mutants: $1" >&2; exit 2; }

count='' seed=$((RANDOM << 15 | RANDOM)) is_list=false
while [[ ${1-} == -* ]]; do
    case $1 in
        -h | --help) exec sed -n '2,/^set /s/^# \?//p' testnet/mutants.sh ;;
        --list) is_list=true ;;
        --draw | --seed)
            [[ ${2-} =~ ^[0-9]+$ ]] || fail "$1 takes a number, not '${2-}'"
            if [[ $1 == --draw ]]; then count=$2; else seed=$2; fi
            shift
            ;;
        *) fail "unknown option $1: see --help" ;;
    esac
    shift
done
(($# == 1 || $# == 2)) || fail "usage: testnet/mutants.sh [OPTION...] CRATES [PATTERN]"
pattern=${2-*}

declare -A folders=()
for list in {*,*/*,*/*/*}/mutants.txt; do
    [[ -f $list && $list != target/* ]] || continue
    folders[$(awk -F'"' '/^name = / { print $2; exit }' "${list%/*}/Cargo.toml")]=${list%/*}
done
IFS=, read -ra crates <<<"$1"
[[ $1 != all ]] || crates=("${!folders[@]}")

# Prints the package and name of each mutant that was asked for.
candidates() {
    local crate name
    for crate in "${crates[@]}"; do
        [[ ${folders[$crate]-} ]] || fail "$crate has no mutants.txt; these have: ${!folders[*]}"
        sed -n 's/^= //p' "${folders[$crate]}/mutants.txt" | while IFS= read -r name; do
            # shellcheck disable=SC2053
            if [[ $name == $pattern ]]; then echo "$crate $name"; fi
        done
    done
}

# Keeps the lines with the lowest hashes, which are the same on any machine.
draw() {
    local line hash
    while IFS= read -r line; do
        hash=$(sha256sum <<<"$seed $line")
        echo "${hash%% *} $line"
    done | LC_ALL=C sort | awk -v count="$count" 'NR <= count' | cut -d' ' -f2-
}

# Copies the tree with its dates, and links the built libraries, so that Cargo finds them fresh.
# Compilers replace those files and never write into them, so no mutant reaches the tests' build.
make_copy() {
    local file
    mkdir -p "$work/tree" "$work/target/debug/deps"
    git ls-files -z --cached --others --exclude-standard | while IFS= read -r -d '' file; do
        # What is deleted and not committed is still listed.
        if [[ -f $file ]]; then printf '%s\0' "$file"; fi
    done | xargs --null cp --archive --parents --target-directory "$work/tree"
    cp --archive "$target"/debug/{.fingerprint,build} "$work/target/debug"
    find "$target/debug/deps" -name 'lib*' ! -name '*.[do]' \
        -exec cp --link --target-directory "$work/target/debug/deps" {} +
}

stop_cargo() {
    [[ -z $running ]] || kill -KILL -- "-$running" 2>/dev/null || true
    running=''
}

first_failure() { sed -n '/^test .* FAILED$/{s/^test \([^ ]*\).*/\1/p;q}' "$work/log"; }

# run SECONDS ARGUMENT...: runs `cargo test` in the copy, up to the first test that fails.
run() {
    local status=0
    : >"$work/log"
    # The second package gives dependencies the features that they were built with. `timeout` makes
    # a process group.
    timeout --kill-after 10 "$1" cargo test --locked --target-dir "$work/target" \
        --package "$crate" --package aether-features-external \
        --config "profile.dev.package.$crate.incremental=true" \
        "${@:2}" >"$work/log" 2>&1 </dev/null &
    running=$!
    while kill -0 "$running" && [[ -z $(first_failure) ]]; do sleep 0.1; done
    [[ -z $(first_failure) ]] || stop_cargo
    wait $! || status=$?
    stop_cargo
    return $status
} 2>/dev/null

# run_stage INDEX [FILTER]: sets `outcome`, and succeeds if all tests pass.
run_stage() {
    local arguments status=0
    read -ra arguments <<<"${stages[$1]}"
    [[ " ${arguments[*]} " == *" -- "* ]] || arguments+=(--)
    outcome=BROKEN
    run 3600 --no-run "${arguments[@]}" || return
    run "${MUTANT_SECONDS:-600}" "${arguments[@]}" "${@:2}" || status=$?
    if ((status == 0)); then
        outcome=SURVIVED
    elif [[ $(first_failure) ]]; then
        outcome=caught
    elif ((status == 124)); then
        outcome=TIMEOUT
    elif grep -qE 'signal: [0-9]+, SIG(ABRT|SEGV)' "$work/log"; then
        outcome=caught
    fi
    return $status
}

# run_nearest MODULE-PATH: tests that are named like the module, such as log::proto::feed, and then
# like its feature, such as log or document, catch most of its mutants, and soon.
run_nearest() {
    local feature
    # Beside a filter of the stage's own, these would add tests that never ran without a mutant.
    [[ ${stages[0]} =~ (^|--lib|--test\ [a-z]+)$ ]] || return 0
    feature=$(cut -d/ -f2 <<<"$1")
    run_stage 0 "$(cut -d/ -f2-4 --output-delimiter=:: <<<"$1")" && run_stage 0 "${feature%s}"
}

# Fails unless a stage has tests, and they pass without a mutant.
check_stage() {
    echo "$crate: testing ${stages[$1]:-all} without a mutant"
    run_stage "$1" || { tail -n 40 "$work/log" >&2; fail "the tests fail without a mutant"; }
    grep -q '^test result: ok. [1-9]' "$work/log" || fail "no test matches ${stages[$1]}"
}

# read_mutant NAME: sets `file`, `old` and `new`.
read_mutant() {
    local line name=''
    file='' old='' new=''
    while IFS= read -r line || [[ -n $line ]]; do
        [[ $line != '= '* ]] || name=${line#= }
        [[ $name == "$1" ]] || continue
        case $line in
            '- '* | -) old+=${old:+$'\n'}${line:2} ;;
            '+ '* | +) new+=${new:+$'\n'}${line:2} ;;
            '= '* | '#'* | '!'* | '') ;;
            *) [[ -z $file ]] || fail "$1: what is this line? $line"; file=$line ;;
        esac
    done <"$folder/mutants.txt"
}

# try NAME: tests one mutant, and prints the outcome.
try() {
    read_mutant "$1"
    local path=$folder/$file text stage
    [[ -f $path ]] || fail "$1: $path isn't there"
    [[ -n $old ]] || fail "$1: it says no line that it breaks"
    text=$(<"$path")
    [[ $text == *"$old"* ]] || fail "$1: $path has no such line as $old"
    [[ $text != *"$old"*"$old"* ]] || fail "$1: $path has that more than once: $old"
    printf '%s\n' "${text/"$old"/"$new"}" >"$path"
    if run_nearest "${file%.rs}"; then
        for stage in "${!stages[@]}"; do
            ((stage == 0)) || later_stages[stage]=$stage
            run_stage "$stage" || break
        done
    fi
    [[ $outcome == caught || $outcome == SURVIVED ]] || tail -n 20 "$work/log" >&2
    printf '%-9s %-60s %s\n' "$outcome" "$1" "$(first_failure)"
    tally[$outcome]=$((${tally[$outcome]} + 1))
    printf '%s\n' "$text" >"$path"
}

try_crate() {
    local folder=${folders[$crate]} stages later_stages=() name stage
    cd "$root"
    rm -rf "$work"/{tree,target}
    cargo test --locked --quiet --package "$crate" --lib --no-run || fail "$crate doesn't compile"
    make_copy
    cd "$work/tree"
    # CI compiles with Clippy and denies warnings, which many mutants cause.
    sed -i '1i #![allow(warnings, clippy::all)]' "$folder/src/lib.rs"
    mapfile -t stages < <(sed -n 's/^! \?//p' "$folder/mutants.txt")
    ((${#stages[@]})) || stages=("")
    check_stage 0
    while IFS= read -r name; do try "$name"; done < <(sed -n "s/^$crate //p" <<<"$chosen")
    # Most mutants need no later stage, so those are built only when one does.
    for stage in "${later_stages[@]}"; do check_stage "$stage"; done
}

chosen=$(candidates)
[[ $chosen ]] || fail "no mutant's name is like $pattern"
if [[ $count ]]; then
    chosen=$(draw <<<"$chosen")
    [[ $chosen ]] || fail "--draw takes a number from 1"
    echo "to repeat this draw: testnet/mutants.sh --draw $count --seed $seed ${*@Q}" >&2
fi
chosen=$(LC_ALL=C sort --stable --key 1,1 <<<"$chosen")
if $is_list; then
    echo "$chosen"
    exit
fi

# The quick sizes of tests must catch the mutants.
unset FULL_SIZE
[[ ${CARGO_INCREMENTAL-} != 0 ]] || unset CARGO_INCREMENTAL
export PROPTEST_MAX_SHRINK_ITERS=0
target=$(cargo metadata --format-version 1 --no-deps |
    sed 's/.*"target_directory":"\([^"]*\)".*/\1/')
mkdir -p "$target/mutants"
work=$(mktemp --directory --tmpdir="$target/mutants")
# Tests that are killed leave their temporary folders behind.
TMPDIR=$(mktemp --directory)
export TMPDIR
running=''
trap 'stop_cargo; rm -rf "$work" "$TMPDIR"' EXIT
trap 'exit 130' INT TERM

declare -A tally=([caught]=0 [SURVIVED]=0 [TIMEOUT]=0 [BROKEN]=0)
for crate in $(cut -d' ' -f1 <<<"$chosen" | uniq); do try_crate; done
echo "$(wc -l <<<"$chosen") mutants, ${tally[caught]} caught, ${tally[SURVIVED]} survived," \
    "${tally[TIMEOUT]} timed out"
((tally[BROKEN] == 0)) || fail "${tally[BROKEN]} don't compile, or their tests were killed"
((tally[SURVIVED] + tally[TIMEOUT] == 0))
