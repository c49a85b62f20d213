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

use_conda_rust() {
    PATH=$(conda_tools rust-1.94 rust=1.94 rust-src=1.94 rust-std-aarch64-apple-darwin):$PATH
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
    local target=x86_64-pc-windows-gnu options=()
    hash x86_64-w64-mingw32-gcc nasm 2>/dev/null || install_mingw
    if ! has_std "$target"; then
        # conda-forge has none for this target either, so it is compiled from its source.
        use_conda_rust
        export RUSTC_BOOTSTRAP=1
        options=(-Zbuild-std)
    fi
    export AWS_LC_SYS_PREBUILT_NASM=1
    exec cargo "$1" "${options[@]}" --target "$target" "${@:2}"
}

macos() {
    local target=aarch64-apple-darwin
    has_std "$target" || use_conda_rust
    PATH=$(zig_tools):$PATH
    exec cargo-zigbuild "$1" --target "$target" "${@:2}"
}

[[ $# -ge 2 && $1 == @(windows|macos) ]] ||
    fail "usage: cross.sh windows|macos SUBCOMMAND [ARGUMENT...]"
"$@"
