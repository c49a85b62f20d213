#!/usr/bin/env bash
# Fuzzes the decoders of what peers and clients send, with libFuzzer. Needs a C++ compiler and jq.
#
#   testnet/fuzz.sh [--quick] [SECONDS [FOLDER/TARGET ...]]     60 seconds each; all unless named
#   testnet/fuzz.sh --list
#   testnet/fuzz.sh --next COUNT     names the targets that were fuzzed longest ago
#   testnet/fuzz.sh --check          only checks the types of all targets, on the tests' build
#
# By default all crates are optimized, instrumented and checked by AddressSanitizer. With --quick
# only ours are instrumented, without optimization, and the dependencies are those of the tests.
# AETHER_FUZZ_SEED fixes the fuzzer's seed.
#
# A target such as mesh/envelope is the file mesh/fuzz/targets/envelope.rs. Each line of
# FOLDER/fuzz/seeds/TARGET.txt, with printf's escapes, is an input to start from. A run continues with
# FOLDER/fuzz/corpus. Findings are kept in FOLDER/fuzz/artifacts, and make the status 1.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

list() { printf '%s\n' {*,*/*}/fuzz/targets/*.rs | sed 's|/fuzz/targets||; s|\.rs$||'; }

# next COUNT: among targets that have never run, the folders take turns.
next() {
    local target ended
    local -A seen=()
    [[ $1 =~ ^[1-9][0-9]*$ ]] ||
        { echo "fuzz.sh: invalid count '$1': expected a number, such as 10" >&2; exit 2; }
    for target in $(list); do
        ended=$(cat "${target%/*}/fuzz/corpus/${target##*/}.passed" 2>/dev/null) || true
        seen[${target%/*}]=$((${seen[${target%/*}]-0} + 1))
        echo "${ended:-0} ${seen[${target%/*}]} $target"
    done | sort -k1,1n -k2,2n | awk -v count="$1" 'NR <= count { print $3 }'
}

check_types() {
    local passed all
    FUZZ_CHECKED=$(mktemp --directory)
    export FUZZ_CHECKED
    trap 'rm -rf "$FUZZ_CHECKED"' EXIT
    touch "$FUZZ_CHECKED/passed"
    rustc --edition 2024 --crate-type lib --emit metadata --out-dir "$FUZZ_CHECKED" \
        testnet/fuzz/libfuzzer_sys.rs
    RUSTDOC=$PWD/testnet/fuzz/rustdoc cargo test --locked --workspace --doc --no-fail-fast
    passed=$(wc -l <"$FUZZ_CHECKED/passed")
    all=$(list | wc -l)
    echo "$passed of $all fuzz targets have the right types"
    ((passed == all))
}

is_quick=false
case ${1-} in
    -h | --help) exec sed -n '2,/^set /s/^# \?//p' testnet/fuzz.sh ;;
    --list) list; exit ;;
    --next) next "${2-}"; exit ;;
    --check) check_types; exit ;;
    --quick) is_quick=true; shift ;;
esac
seconds=${1:-60}
targets=("${@:2}")
((${#targets[@]})) || mapfile -t targets < <(list)
[[ $seconds =~ ^[1-9][0-9]*$ ]] ||
    { echo "fuzz.sh: invalid time $seconds: expected seconds, such as 60" >&2; exit 2; }
for target in "${targets[@]}"; do
    grep -qxF -- "$target" <(list) ||
        { echo "fuzz.sh: unknown target $target: see --list" >&2; exit 2; }
done

target_folder=$(cargo metadata --format-version 1 --no-deps | jq -r .target_directory)
work=$target_folder/fuzz

# Mirrors the workspace by links, and adds a member with a program for each chosen target.
make_workspace() {
    local mirror=$work/workspace target
    rm -rf "$mirror"
    mkdir -p "$mirror/fuzz/src/bin"
    ln -s "$PWD"/{README.md,apps,consensus,crdt,docs,examples,mesh,testnet} "$mirror"
    cp Cargo.lock "$mirror"
    sed 's/^members = \[/&"fuzz",/' Cargo.toml >"$mirror/Cargo.toml"
    cp testnet/fuzz/Cargo.toml.in "$mirror/fuzz/Cargo.toml"
    for target in "${targets[@]}"; do
        ln -s "$PWD/${target%/*}/fuzz/targets/${target##*/}.rs" \
            "$mirror/fuzz/src/bin/fuzz-${target//\//-}.rs"
    done
}

# build FLAGS CARGO-OPTION...: only our crates get the flags. Cargo keeps what a wrapper compiles
# apart by the wrapper's path, so that path has a checksum of the flags.
build() {
    local wrapper
    wrapper=$work/rustc-$(cksum <<<"$1" | cut -d' ' -f1)
    cat >"$wrapper" <<WRAPPER
#!/bin/sh
case \$CARGO_CRATE_NAME in '' | build_script_*) exec "\$@" ;; esac
exec "\$@" $1
WRAPPER
    chmod +x "$wrapper"
    CARGO_INCREMENTAL=0 RUSTC_WORKSPACE_WRAPPER=$wrapper cargo build --keep-going \
        --manifest-path "$work/workspace/Cargo.toml" --package aether-fuzz "${@:2}"
}

# run TARGET
run() {
    local folder=${1%/*}/fuzz name=${1##*/} program=$built/fuzz-${1//\//-} line number=0
    mkdir -p "$folder"/{artifacts,corpus}/"$name"
    if [[ -f $folder/seeds/$name.txt ]]; then
        while IFS= read -r line; do
            number=$((number + 1))
            printf %b "$line" >"$folder/corpus/$name/seed-$number"
        done <"$folder/seeds/$name.txt"
    fi
    # The largest frame of the mesh has 288 KiB.
    if "$program" -max_total_time="$seconds" -max_len=294912 -rss_limit_mb=1024 -timeout=120 \
        -seed="${AETHER_FUZZ_SEED:-0}" -artifact_prefix="$folder/artifacts/$name/" \
        "$folder/corpus/$name" >"$work/last.log" 2>&1; then
        echo "$1: $(awk '$2 == "DONE" { print substr($1, 2), "inputs,", $4, "edges" }' "$work/last.log")"
        date +%s >"$folder/corpus/$name.passed"
    else
        grep -v '^#[0-9]' "$work/last.log" | tail -n 100
        echo "$1: FAILED; repeat it with: $program $folder/artifacts/$name/*"
        return 1
    fi
}

coverage=(-Cpasses=sancov-module
    -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares})
make_workspace
if $is_quick; then
    build "--cfg fuzzing -Copt-level=0 -Cdebuginfo=0 ${coverage[*]}" \
        --features aether-features --target-dir "$target_folder"
    built=$target_folder/debug
else
    # A stable compiler has the sanitizer, but hides its flag. Naming the platform keeps the flags
    # from build scripts and macros.
    host=$(rustc --print host-tuple)
    RUSTC_BOOTSTRAP=1 RUSTFLAGS="-Zsanitizer=address ${coverage[*]}" \
        build "--cfg fuzzing -Cdebuginfo=line-tables-only" \
        --profile soak --target "$host" --target-dir "$work"
    built=$work/$host/soak
    export ASAN_OPTIONS=${ASAN_OPTIONS-detect_odr_violation=0}
fi

failed=()
for target in "${targets[@]}"; do run "$target" || failed+=("$target"); done
((${#failed[@]} == 0)) || { echo "findings in: ${failed[*]}" >&2; exit 1; }
echo "no findings in ${#targets[@]} targets" >&2
