#!/usr/bin/env bash
# The C compiler of `cross.sh macos`. Build scripts name the target as Clang does, not as Zig does.
set -euo pipefail
arguments=()
for argument; do
    [[ $argument == @(--target|-mmacosx-version-min)=* ]] || arguments+=("$argument")
done
# Unoptimized code would otherwise call a sanitizer that only Zig's own linker adds.
exec zig cc -target "aarch64-macos.$MACOSX_DEPLOYMENT_TARGET" -fno-sanitize=undefined \
    "${arguments[@]}"
