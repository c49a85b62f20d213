# shellcheck shell=bash
# Sourced by the scripts in this folder: a scratch folder, cleanup and polling.
set -euo pipefail
compat=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${compat%/testnet/compat}
scratch=$(mktemp -d)
# shellcheck disable=SC2034
last_release=d76f7a5931183b6435a4ecb6c077d8abaa46beda

# Kills the script's background processes.
stop_all() {
    local pid
    for pid in $(jobs -p); do
        { kill -KILL "$pid" && wait "$pid"; } 2>/dev/null || true
    done
}
trap 'stop_all; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM

# fail MESSAGE: prints the end of each log and the message, and exits.
fail() {
    find "$scratch" -maxdepth 1 -name '*.log' -exec tail -v -n 20 {} + >&2
    echo "${0##*/}: $*" >&2
    exit 1
}

# eventually COMMAND...: repeats the command until it succeeds, for up to two minutes.
eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >"$scratch/attempt.log" 2>&1; do
        ((SECONDS < deadline)) || fail "never succeeded: $*"
        sleep 0.2
    done
}

# prints TEXT COMMAND...: succeeds if the command does, with exactly this output.
prints() {
    local output
    output=$("${@:2}") && diff <(echo "$1") <(echo "$output")
}

# Hides the user's settings and nodes from the programs that are started from here on.
isolate() {
    unset "${!AETHER_@}" "${!XDG_@}"
    export HOME=$scratch
}

# Prints the workspace's target folder.
target_folder() {
    cargo metadata --manifest-path "$root/Cargo.toml" --format-version 1 --no-deps |
        sed 's/.*"target_directory":"\([^"]*\)".*/\1/'
}

# prepare_project [--quick]: lets Cargo build a user's project, in the current folder, with the
# workspace's versions. With --quick it also gets the workspace's features and profiles. Then only our
# libraries are compiled, but a feature that one forgot to ask for goes unnoticed.
prepare_project() {
    unset RUSTC_WORKSPACE_WRAPPER CLIPPY_ARGS
    CARGO_TARGET_DIR=$(target_folder)/compat
    export CARGO_TARGET_DIR CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
    cp "$root/Cargo.lock" .
    case ${1-} in
        '') ;;
        --quick)
            # Only intermediate files go there: the workspace has an `auction` of its own.
            export CARGO_BUILD_BUILD_DIR=${CARGO_TARGET_DIR%/compat}
            sed -i '/^\[profile/,$d' Cargo.toml
            printf '[dependencies.aether-features-external]\npath = "%s"\n' \
                "$root/testnet/features/external" >>Cargo.toml
            sed -n '/^\[profile/,$p' "$root/Cargo.toml" >>Cargo.toml
            ;;
        *) fail "unknown option $1: expected --quick" ;;
    esac
}

# commit_of RELEASE: prints the full name of a commit or tag.
commit_of() {
    git -C "$root" rev-parse --quiet --verify "$1^{commit}" || fail "commit $1 not found: fetch it"
}

# unpack RELEASE FOLDER: writes a release's source to a folder.
unpack() {
    local commit
    commit=$(commit_of "$1")
    mkdir -p "$2"
    git -C "$root" archive "$commit" | tar -x -C "$2"
}

# sharing_build COMMAND...: runs a command that compiles a release beside this tree's libraries, and
# then deletes the release's, which other checks would take for this tree's.
sharing_build() {
    touch "$scratch/before"
    "$@"
    find "$(target_folder)/debug/deps" -name 'libaether_*' -newer "$scratch/before" -delete
}

# build_release COMMIT FOLDER: builds FOLDER/aether, with the dependencies that this tree shares.
build_release() {
    unpack "$1" "$scratch/release"
    # Cargo keeps the members that a wrapper compiles apart from this tree's.
    printf '#!/bin/sh\nexec "$@"\n' | install -D /dev/stdin "$2/rustc"
    CARGO_BUILD_BUILD_DIR=$(target_folder) RUSTC_WORKSPACE_WRAPPER=$2/rustc CARGO_INCREMENTAL=0 \
        CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked --workspace --bin aether \
        --manifest-path "$scratch/release/Cargo.toml" --target-dir "$2"
    mv "$2/debug/aether" "$2"
}

# need_old COMMIT: sets AETHER_OLD to that release's program, unless it is set. The program is built
# from the git history once, and kept in the target folder.
need_old() {
    local kept
    if [[ -z ${AETHER_OLD-} ]]; then
        kept=$(target_folder)/compat/$(commit_of "$1")
        AETHER_OLD=$kept/aether
        [[ -f $AETHER_OLD ]] || sharing_build build_release "$1" "$kept"
    fi
    [[ -f $AETHER_OLD && -x $AETHER_OLD ]] || fail "$AETHER_OLD isn't a program"
}
