# shellcheck shell=bash disable=SC2154
# The part of build.sh that compiles.

# Compiles the portable program for the chosen platform, and prints its path.
compile() {
    local options=(--locked --profile "$profile" -p aether-node) folder=$profile built needs
    [[ $profile != dev ]] || folder=debug
    built=$(cargo metadata --format-version 1 --no-deps --locked |
        sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/$target/$folder/aether$exe
    if [[ $system == linux ]]; then
        compile_for_linux "${options[@]}" >&2
        needs=$(glibc_of "$built")
        [[ $needs == "$oldest_glibc" ]] || fail "$built needs glibc $needs, not $oldest_glibc"
    else
        "$deploy/cross.sh" "$system" build "${options[@]}" >&2
    fi
    echo "$built"
}

compile_for_linux() {
    local path=$PATH
    # A standard library fits only the compiler that it was built with.
    if ! has_std "$target"; then
        path=$(conda_tools "rust-1.94-$cpu" rust=1.94 "rust-std-$target"):$path
        # conda-forge's is 1.94.0, and alloy asks for 1.94.1.
        set -- "$@" --ignore-rust-version
    fi
    path=$(zig_tools):$path
    PATH=$path cargo-zigbuild zigbuild "$@" --target "$target.$oldest_glibc"
}
