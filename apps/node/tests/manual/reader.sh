# shellcheck shell=bash
# What a reader of the manual does besides typing. pages.py puts a page's commands after this.
set -eo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR
ip link set lo up
ip address add 192.0.2.1/32 dev lo
FOUNDRY_SOLC=$(command -v solc.mjs)
export FOUNDRY_SOLC FOUNDRY_OFFLINE=true

open_testnet() {
    aether testnet up --detach >/dev/null
    eval "$(aether testnet env)"
}

# Opens a terminal without the testnet's variables, or returns to one with them.
own_terminal() { unset AETHER_DATA; }
testnet_terminal() { eval "$(aether testnet env)"; }

# Starts a command that runs until Ctrl-C, and waits for its banner. Unless it has a data folder or
# a home of its own, it takes the place of the one before.
serve() {
    local log
    if [[ $* != @(*--data*|HOME=*) && -n ${serving-} ]]; then
        kill -INT "$serving"
        wait "$serving"
    fi
    log=$(mktemp)
    env --default-signal=INT "$@" >"$log" 2>&1 &
    local started=$!
    [[ $* == @(*--data*|HOME=*) ]] || serving=$started
    until grep -q '^stop' "$log"; do
        kill -0 "$started" 2>/dev/null || { cat "$log" >&2; return 1; }
        sleep 0.1
    done
}

# Repeats a command until it succeeds with output that, without blanks, matches a pattern.
after_a_moment() {
    local end=$((SECONDS + 60)) output
    # shellcheck disable=SC2053
    until output=$(eval "$1") && [[ $(tr -d '[:space:]' <<<"$output") == $2 ]]; do
        if ((SECONDS > end)); then
            echo "$1: still prints $output" >&2
            return 1
        fi
        sleep 0.3
    done
    echo "$output"
}
