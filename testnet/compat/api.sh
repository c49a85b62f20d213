#!/usr/bin/env bash
# Checks with cargo-semver-checks that no library, `aether-node` included, breaks a program written
# for the last release. Needs jq, and installs cargo-semver-checks into the target folder unless it
# is on the PATH.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
release=a1b1ee69cca3583e0ca4c6cbd721ec86a6cc4a4c
checker_version=0.51.0

work=$(target_folder)/compat/api
export CARGO_TARGET_DIR=$work/target CARGO_PROFILE_DEV_DEBUG=0
unset RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS
PATH=$PATH:$work/bin
command -v cargo-semver-checks >/dev/null ||
    cargo install --locked --debug --root "$work" "cargo-semver-checks@$checker_version"

# The checker would compile all dependencies once for each library and version. Given rustdoc's JSON
# it compiles nothing. That format is unstable, which only rustdoc may know: build scripts would
# enable nightly features.
cat >"$scratch/rustdoc" <<'WRAPPER'
#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format json --cap-lints allow \
    --document-private-items --document-hidden-items
WRAPPER
chmod +x "$scratch/rustdoc"

# describe TREE FOLDER: writes the JSON of a tree's libraries to a folder.
describe() {
    local manifest=$1/Cargo.toml packages
    mapfile -t packages < <(
        cargo metadata --manifest-path "$manifest" --format-version 1 --no-deps |
            jq -r '.packages[] | select(.publish == null or .name == "aether-node") | "-p" + .name'
    )
    # Cargo would take one tree's artifacts for the other's.
    [[ $(cat "$work/last" 2>/dev/null) == "$1" ]] ||
        cargo clean --quiet --manifest-path "$manifest" "${packages[@]}"
    echo "$1" >"$work/last"
    rm -rf "$CARGO_TARGET_DIR/doc"
    RUSTDOC=$scratch/rustdoc cargo doc --locked --manifest-path "$manifest" --lib --no-deps \
        --all-features "${packages[@]}"
    mkdir "$2"
    cp "$CARGO_TARGET_DIR"/doc/*.json "$2"
}

mkdir -p "$work"
baseline=$work/$release-$(rustc --version | cut -d' ' -f2)
if [[ ! -d $baseline ]]; then
    git -C "$root" cat-file -e "$release" || fail "commit $release not found: fetch it"
    mkdir "$scratch/release"
    git -C "$root" archive "$release" | tar -x -C "$scratch/release"
    describe "$scratch/release" "$scratch/baseline"
    mv "$scratch/baseline" "$baseline"
fi
describe "$root" "$scratch/current"

broken=()
for old in "$baseline"/*.json; do
    library=$(basename "$old" .json)
    echo "== $library"
    cargo semver-checks --release-type minor --baseline-rustdoc "$old" \
        --current-rustdoc "$scratch/current/$library.json" || broken+=("$library")
done
[[ ${#broken[@]} -eq 0 ]] || fail "programs written for ${release::7} break in: ${broken[*]}"
echo "the public API has all of ${release::7}'s"
