# shellcheck shell=bash
# Sourced by the scripts in this folder: a scratch folder, cleanup and polling.
set -euo pipefail
compat=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${compat%/testnet/compat}
scratch=$(mktemp -d)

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

# need_old COMMIT: builds that release's program from the git history, unless AETHER_OLD names it.
need_old() {
    local release=$1 target
    if [[ -z ${AETHER_OLD-} ]]; then
        git -C "$root" cat-file -e "$release" ||
            fail "no commit $release: fetch it, or set AETHER_OLD"
        target=$(target_folder)/compat/$release
        mkdir "$scratch/release"
        git -C "$root" archive "$release" | tar -x -C "$scratch/release"
        RUSTC_WORKSPACE_WRAPPER='' CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked -p aether-node \
            --manifest-path "$scratch/release/Cargo.toml" --target-dir "$target"
        AETHER_OLD=$target/debug/aether
    fi
    [[ -f $AETHER_OLD && -x $AETHER_OLD ]] || fail "$AETHER_OLD isn't a program"
}
