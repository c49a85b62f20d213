# shellcheck shell=bash disable=SC2154
# Sourced after common.sh: compares crates by cargo-semver-checks, which it installs into the target
# folder unless it is on the PATH.
checker=$(target_folder)/compat/checker
PATH=$PATH:$checker/bin
# Its own profile would optimize every dependency, which takes longer than all checks together.
command -v cargo-semver-checks >/dev/null || CARGO_PROFILE_DEV_DEBUG=0 \
    cargo install --locked --debug --root "$checker" cargo-semver-checks@0.51.0 \
    --config 'profile.dev.package."*".opt-level=0'

# compare OLD NEW CRATE: succeeds if no user of the crate breaks. The folders have rustdoc's JSON,
# without which the checker would compile all dependencies for each library and version.
compare() {
    python3 "$compat/api/merge.py" "$1" "$3" >"$scratch/old.json" &&
        python3 "$compat/api/merge.py" "$2" "$3" >"$scratch/new.json" &&
        cargo-semver-checks semver-checks --release-type minor \
            --baseline-rustdoc "$scratch/old.json" --current-rustdoc "$scratch/new.json"
}
