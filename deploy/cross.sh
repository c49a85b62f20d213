#!/usr/bin/env bash
# Runs cargo on Linux for Windows on x86-64, or for macOS on Apple silicon:
#
#   deploy/cross.sh windows|macos SUBCOMMAND [ARGUMENT...]
#
# It installs its tools in target/tools: Zig by pip, and by micromamba a second Rust where rustup
# has no standard library for the system. As root, it installs MinGW and NASM by apt-get.
set -euo pipefail
shopt -s inherit_errexit
deploy=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
tools=${deploy%/*}/target/tools

fail() { echo "cross: $*" >&2; exit 2; }

# shellcheck source=deploy/tools.sh
source "$deploy/tools.sh"

# Once the second Rust is installed it stays in use, or everything would be compiled anew.
needs_conda_rust() { [[ -e $tools/rust-1.96/installed ]] || ! has_std "$1"; }

use_conda_rust() {
    PATH=$(conda_tools rust-1.96 rust=1.96 rust-src=1.96 rust-std-aarch64-apple-darwin):$PATH
}

install_mingw() {
    local packages=(gcc-mingw-w64-x86-64-win32 nasm)
    if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
        fail "install MinGW's gcc and NASM first. On Debian: apt-get install ${packages[*]}"
    fi
    apt-get update -qq >&2
    apt-get install -qq -y --no-install-recommends "${packages[@]}" >&2
}

windows() {
    local target=x86_64-pc-windows-gnu options=() crate
    hash x86_64-w64-mingw32-gcc nasm 2>/dev/null || install_mingw
    if needs_conda_rust "$target"; then
        # conda-forge has no standard library for this target, so it is compiled from its source.
        use_conda_rust
        export RUSTC_BOOTSTRAP=1
        options=(-Zbuild-std)
        # As in the library that rustup ships, also for a debug build, which would otherwise crawl.
        for crate in core alloc std compiler_builtins; do
            options+=(--config "profile.dev.package.$crate.opt-level=3")
        done
    fi
    export AWS_LC_SYS_PREBUILT_NASM=1
    exec cargo "$1" "${options[@]}" --target "$target" "${@:2}"
}

# Zig compiles the C, and LLVM's linker links. Programs that Zig linked have been reported to abort
# where a panic should unwind, which nothing on Linux would reveal.
macos() {
    local target=aarch64-apple-darwin zig
    if needs_conda_rust "$target"; then use_conda_rust; fi
    zig=$(zig_tools)
    zig=$(echo "${zig%/bin}"/lib/*/site-packages/ziglang)
    export PATH=$zig:$PATH SDKROOT=$tools/MacOSX.sdk MACOSX_DEPLOYMENT_TARGET=12.0
    export CC_aarch64_apple_darwin=$deploy/macos/cc.sh AR_aarch64_apple_darwin="zig ar"
    export CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER=rust-lld
    python3 "$deploy/macos/stubs.py" "$zig/lib/libc/darwin/libSystem.tbd" "$SDKROOT"
    exec cargo "$1" --target "$target" "${@:2}"
}

[[ $# -ge 2 && $1 == @(windows|macos) ]] ||
    fail "usage: cross.sh windows|macos SUBCOMMAND [ARGUMENT...]"
"$@"
