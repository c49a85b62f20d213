#!/usr/bin/env bash
# Checks on Linux that the workspace compiles for other systems, without a warning:
#
#   testnet/systems.sh [TARGET ...]     all three, unless named
#
#   x86_64-pc-windows-msvc, aarch64-apple-darwin    every package, with its tests
#   wasm32-unknown-unknown                          the light client and the pure protocols
#
# Rust goes through Clippy, the C of dependencies through Zig; nothing is linked or run. It needs
# micromamba and python3, by which it installs its toolchains in target/systems. AETHER_CRATES names
# packages to check instead: without their tests, and for WebAssembly only if that target is named.
#
# On Windows itself, `cargo test` skips what needs a shell, Unix tools, file modes, symbolic links,
# or a signal other than a kill. That includes graceful stops, reloads and the program's tests of
# `repair`. Windows and macOS skip what needs /proc, /dev/full, namespaces or several loopback
# addresses, and the runs of the lab, the benchmarks and chaos.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

declare -A zig_targets=(
    [aarch64-apple-darwin]=aarch64-macos
    # Zig has MinGW's headers, not Microsoft's.
    [x86_64-pc-windows-msvc]=x86_64-windows-gnu
)
wasm=wasm32-unknown-unknown
pure=(aether-light aether-mesh aether-crdt aether-mesh-consensus)
all=("${!zig_targets[@]}" "$wasm")
read -ra crates <<<"${AETHER_CRATES:-}"
if ((${#crates[@]})); then
    (($#)) || set -- "${!zig_targets[@]}"
    packages=("${crates[@]/#/--package=}")
    pure=("${crates[@]}")
else
    (($#)) || set -- "${all[@]}"
    packages=(--workspace --all-targets)
fi
for target; do
    [[ " ${all[*]} " == *" $target "* ]] ||
        { echo "systems: $target is none of ${all[*]}" >&2; exit 2; }
done

tools=$PWD/target/systems
if [[ ! -e $tools/installed || ! -d $tools/rust/lib/rustlib/$wasm ]]; then
    command -v micromamba >/dev/null || { echo "systems: install micromamba first" >&2; exit 2; }
    micromamba create -q -y -p "$tools/rust" -c conda-forge rust=1.96 "${all[@]/#/rust-std-}"
    python3 -m venv "$tools/zig"
    "$tools/zig/bin/pip" install -q ziglang==0.15.2
    touch "$tools/installed"
fi
ZIG=$(echo "$tools"/zig/lib/*/site-packages/ziglang/zig)
export ZIG ZIG_GLOBAL_CACHE_DIR=$tools/cache PATH=$tools/rust/bin:$PATH
export CARGO_TARGET_DIR=$tools/build AWS_LC_SYS_PREBUILT_NASM=1

# Build scripts name the target as Clang does, and call for Microsoft's archiver on Windows.
cat >"$tools/cc" <<'SCRIPT'
#!/usr/bin/env bash
arguments=()
for argument; do [[ $argument == --target=* ]] || arguments+=("$argument"); done
[[ $* == *.cc* ]] && language=c++ || language=cc
exec "$ZIG" "$language" -target "$ZIG_TARGET" -fno-sanitize=undefined "${arguments[@]}" -w \
    -idirafter "${0%/*}/include"
SCRIPT
cat >"$tools/ar" <<'SCRIPT'
#!/usr/bin/env bash
[[ $* == *-out:* ]] && exec "$ZIG" lib "$@"
exec "$ZIG" ar "$@"
SCRIPT
chmod +x "$tools/cc" "$tools/ar"

# Zig lacks two headers of Apple's SDK, from which mimalloc takes these two names.
apple=$tools/include/CommonCrypto
mkdir -p "$apple"
echo 'enum { kCCSuccess };' >"$apple/CommonCryptoError.h"
echo 'int CCRandomGenerateBytes(void *, unsigned long);' >"$apple/CommonRandom.h"

check() {
    local target=$1
    local clippy=(cargo clippy --locked --keep-going --target "$target")
    if [[ $target == "$wasm" ]]; then
        # Automerge needs entropy, and here the application chooses its source.
        RUSTFLAGS='--cfg getrandom_backend="custom"' \
            "${clippy[@]}" "${pure[@]/#/--package=}" --no-default-features -- -D warnings
    else
        env "ZIG_TARGET=${zig_targets[$target]}" "CC_${target//-/_}=$tools/cc" \
            "CXX_${target//-/_}=$tools/cc" "AR_${target//-/_}=$tools/ar" \
            "${clippy[@]}" "${packages[@]}" -- -D warnings
    fi
}

status=0
for target; do
    outcome=ok
    check "$target" || { outcome=FAILED; status=1; }
    echo "$target: $outcome"
done
exit "$status"
