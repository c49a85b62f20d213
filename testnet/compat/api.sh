#!/usr/bin/env bash
# Checks that no library, `aether-node` and the npm package included, breaks a program written for a
# release. Needs jq, Python 3 and npm. Dependencies that Clippy has checked aren't checked again.
#
#   testnet/compat/api.sh [COMMIT]     the last release unless named
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
release=${1:-$last_release}
unset RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS
source "$compat/api/compare.sh"
target=$(target_folder)
"$compat/api/test.sh"

# describe TREE FOLDER: writes the JSON of a tree's libraries to a folder.
describe() {
    local manifest=$1/Cargo.toml packages
    mapfile -t packages < <(
        cargo metadata --manifest-path "$manifest" --format-version 1 --no-deps | jq -r '.packages[] |
            select(.publish == null or (.name | test("^aether-(node|features)"))) | "-p" + .name'
    )
    rm -f "$target"/doc/*.json
    RUSTDOC=$compat/api/rustdoc cargo doc --locked --manifest-path "$manifest" --lib --no-deps \
        --target-dir "$target" --all-features "${packages[@]}"
    mkdir "$2"
    mv "$target"/doc/*.json "$2"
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

commit=$(commit_of "$release")
baseline=$target/compat/api/$commit-$(rustc --version | cut -d' ' -f2)
if [[ ! -d $baseline ]]; then
    unpack "$commit" "$scratch/release"
    share_dependencies "$scratch/release" || unpack "$commit" "$scratch/release"
    # Cargo keeps the members that a wrapper compiles apart from this tree's.
    printf '#!/bin/sh\nexec "$@"\n' | install -D /dev/stdin "$baseline.rustc"
    CARGO_INCREMENTAL=0 RUSTC_WORKSPACE_WRAPPER=$baseline.rustc \
        describe "$scratch/release" "$scratch/baseline"
    mv "$scratch/baseline" "$baseline"
fi
describe "$root" "$scratch/current"

broken=()
for old in "$baseline"/*.json; do
    library=$(basename "$old" .json)
    # The program's parts are public only where `aether-node` re-exports them.
    [[ $library != aether_node_* && $library != aether_features* ]] || continue
    echo "== $library"
    compare "$baseline" "$scratch/current" "$library" || broken+=("$library")
done
"$compat/npm.sh" "$release" || broken+=("the npm package")
[[ ${#broken[@]} -eq 0 ]] || fail "programs written for ${release::7} break in: ${broken[*]}"
echo "the public API has all of ${release::7}'s"
