# shellcheck shell=bash disable=SC2154
# Sourced after common.sh: two ways to compare crates, of which folders have rustdoc's JSON.

# Installs cargo-semver-checks into the target folder, unless it is on the PATH.
need_checker() {
    local checker
    checker=$(target_folder)/compat/checker
    PATH=$PATH:$checker/bin
    # Its own profile would optimize every dependency, which takes longer than all checks together.
    command -v cargo-semver-checks >/dev/null ||
        RUSTC_WORKSPACE_WRAPPER='' CARGO_PROFILE_DEV_DEBUG=0 \
            cargo install --locked --debug --root "$checker" --target-dir "$checker/build" \
            cargo-semver-checks@0.51.0 --config 'profile.dev.package."*".opt-level=0'
    rm -rf "$checker/build"
}

# compare OLD NEW CRATE: succeeds if cargo-semver-checks finds that no user of the crate breaks.
compare() {
    python3 "$compat/api/merge.py" "$1" "$3" >"$scratch/old.json" &&
        python3 "$compat/api/merge.py" "$2" "$3" >"$scratch/new.json" &&
        cargo-semver-checks semver-checks --release-type minor \
            --baseline-rustdoc "$scratch/old.json" --current-rustdoc "$scratch/new.json"
}

# listing FOLDER CRATE...: prints what users of the crates may rely on.
listing() { python3 -B "$compat/api/listing.py" "$@"; }

# lost_lines OLD NEW...: prints the lines of one file that are in none of the others.
lost_lines() { awk '!is_old { kept[$0] } is_old && !($0 in kept)' "${@:2}" is_old=1 "$1"; }
