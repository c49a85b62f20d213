# shellcheck shell=bash disable=SC2154
# The part of build.sh that installs tools and compiles. A folder of tools has their versions in its
# name, so that new versions are installed anew.

# Installs packages of conda-forge once, and prints their programs' folder: conda_tools NAME SPEC...
conda_tools() {
    local folder=$tools/$1
    shift
    if [[ ! -e $folder/installed ]]; then
        command -v micromamba >/dev/null || fail "install micromamba first: it fetches $*"
        micromamba create -q -y -p "$folder" -c conda-forge "$@" >&2
        touch "$folder/installed"
    fi
    echo "$folder/bin"
}

# Installs cargo-zigbuild and Zig once, and prints their programs' folder.
zig_tools() {
    local zigbuild=0.24.1 zig=0.17.1
    local folder=$tools/zigbuild-$zigbuild-$zig
    if [[ ! -e $folder/installed ]]; then
        python3 -m venv "$folder"
        "$folder/bin/pip" install -q --disable-pip-version-check --only-binary :all: \
            "cargo-zigbuild==$zigbuild" "ziglang==$zig" >&2
        touch "$folder/installed"
    fi
    echo "$folder/bin"
}

# Compiles the portable program, and prints its path: compile CPU
compile() {
    local target=$1-unknown-linux-gnu path=$PATH built needs
    if [[ ! -d $(rustc --print target-libdir --target "$target") ]] &&
        ! rustup target add "$target" >&2; then
        # A standard library fits only the compiler that it was built with.
        path=$(conda_tools "rust-1.94-$1" rust=1.94 "rust-std-$target"):$path
    fi
    path=$(zig_tools):$path
    PATH=$path cargo-zigbuild zigbuild --locked --profile dist -p aether-node \
        --target "$target.$oldest_glibc" >&2
    built=$(cargo metadata --format-version 1 --no-deps --locked |
        sed 's/.*"target_directory":"\([^"]*\)".*/\1/')/$target/dist/aether
    needs=$(glibc_of "$built")
    [[ $needs == "$oldest_glibc" ]] || fail "$built needs glibc $needs, not $oldest_glibc"
    echo "$built"
}
