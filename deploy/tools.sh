# shellcheck shell=bash disable=SC2154
# Installs the tools of build.sh and cross.sh in $tools. A folder of tools has their versions in its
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

# Succeeds if the usual Rust has a target's standard library, or rustup can add it.
has_std() {
    [[ -d $(rustc --print target-libdir --target "$1") ]] || rustup target add "$1" &>/dev/null
}
