#!/usr/bin/env bash
# Checks that no library, `aether-node` and the npm package included, breaks a program written for a
# release. Needs jq, Python 3 and npm. It uses what `cargo test --workspace` has built.
#
#   testnet/compat/api.sh --quick           by the last release's listing in api/; builds nothing
#   testnet/compat/api.sh [COMMIT]          by cargo-semver-checks; the last release unless named
#   testnet/compat/api.sh --write [COMMIT]  writes that release's listing
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
source "$compat/api/compare.sh"
mode=''
case ${1-} in
    --quick | --write) mode=$1 && shift ;;
    -*) fail "unknown option $1: expected --quick or --write" ;;
esac
commit=$(commit_of "${1:-$last_release}")
release=${commit::7}
target=$(target_folder)
baseline=$target/compat/api/$commit-$(rustc --version | cut -d' ' -f2)
released_listing=$compat/api/$release.txt.gz
broken=()

# describe TREE FOLDER: writes the JSON of a tree's libraries to a folder.
describe() {
    local manifest=$1/Cargo.toml packages
    packages=$(cargo metadata --manifest-path "$manifest" --format-version 1 --no-deps |
        jq -r '.packages[] | select(.publish == null or (.name | test("^aether-node"))) | .name')
    API_PACKAGES=$packages API_FOLDER=$2 RUSTDOC=$compat/api/rustdoc cargo test --locked \
        --manifest-path "$manifest" --target-dir "$target" --workspace --all-features --doc
}

# libraries FOLDER: the program's parts are public only where `aether-node` re-exports them.
libraries() { basename --suffix .json "$1"/*.json | grep -vE '^aether_(node_|features)'; }

list_all() {
    local names
    mapfile -t names < <(libraries "$1")
    listing "$1" "${names[@]}"
}

# share_dependencies TREE: gives a tree today's versions, features and profiles of dependencies.
# Fails if its manifests rule those out.
share_dependencies() {
    cp "$root/Cargo.lock" "$1"
    mkdir -p "$1/testnet/features"
    cp -r "$root/testnet/features/external" "$1/testnet/features"
    sed -i 's|^members = \[|&"testnet/features/external",|; /^\[profile/,$d' "$1/Cargo.toml"
    sed -n '/^\[profile/,$p' "$root/Cargo.toml" >>"$1/Cargo.toml"
    cargo update --quiet --workspace --manifest-path "$1/Cargo.toml"
}

describe_release() {
    [[ ! -d $baseline ]] || return 0
    unpack "$commit" "$scratch/release"
    share_dependencies "$scratch/release" || unpack "$commit" "$scratch/release"
    # Cargo keeps the members that a wrapper compiles apart from this tree's. They need no code.
    install -D /dev/stdin "$baseline.rustc" <<'WRAPPER'
#!/bin/sh
case $CARGO_CRATE_NAME in '' | build_script_*) exec "$@" ;; esac
RUSTC_BOOTSTRAP=1 exec "$@" -Zno-codegen --cap-lints allow
WRAPPER
    CARGO_INCREMENTAL=0 RUSTC_WORKSPACE_WRAPPER=$baseline.rustc \
        sharing_build describe "$scratch/release" "$scratch/baseline"
    mv "$scratch/baseline" "$baseline"
}

check_by_listing() {
    [[ -f $released_listing ]] || fail "$release has no listing: run api.sh --write $release"
    gzip --decompress <"$released_listing" >"$scratch/released.txt"
    [[ -s $scratch/released.txt ]] || fail "$released_listing is empty"
    describe "$root" "$scratch/current"
    list_all "$scratch/current" >"$scratch/current.txt"
    lost_lines "$scratch"/{released,current}.txt "$compat/api/changed.txt" >"$scratch/lost.txt"
    echo "compared $(wc -l <"$scratch/released.txt") facts about $release's libraries"
    [[ -s $scratch/lost.txt ]] || return 0
    echo "these no longer hold; restore them, or see $compat/api/changed.txt:"
    cat "$scratch/lost.txt"
    mapfile -t broken < <(cut -d: -f1 "$scratch/lost.txt" | uniq)
}

check_by_checker() {
    local library
    need_checker
    describe_release
    describe "$root" "$scratch/current"
    for library in $(libraries "$baseline"); do
        echo "== $library"
        compare "$baseline" "$scratch/current" "$library" || broken+=("$library")
    done
}

if [[ $mode == --write ]]; then
    describe_release
    list_all "$baseline" | gzip --best --no-name >"$scratch/listing"
    mv "$scratch/listing" "$released_listing"
    exit
fi
"$compat/api/test.sh" "$mode"
if [[ $mode == --quick ]]; then check_by_listing; else check_by_checker; fi
"$compat/npm.sh" "$commit" || broken+=("the npm package")
[[ ${#broken[@]} -eq 0 ]] || fail "programs written for $release break in: ${broken[*]}"
echo "the public API has all of $release's"
