#!/usr/bin/env bash
# Checks that an edge of the last release and one of this tree serve a site together: they share
# responses, and confirm each other's purges and rules. Each version founds once. Needs curl, jq and
# Python 3.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder with this tree's `aether`, built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old "$last_release"
built=$("$root/testnet/built.sh" -p aether-node)
declare -A programs=([old]=$(realpath "$AETHER_OLD") [new]=$built/aether)
isolate
cd "$scratch"

# on NODE ARGUMENT...: runs a command against a node, such as old1, with that node's version.
on() { timeout 120 "${programs[${1%?}]}" --data "$1" "${@:2}"; }

start() {
    "${programs[${1%?}]}" --data "$1" cdn run --preset local --mesh "edges-${1: -1}" --api 127.0.0.1:0 \
        --http 127.0.0.1:0 "${@:2}" >"$1.log" 2>&1 &
    eventually grep -q '^site' "$1.log"
}

get() { curl -sf --max-time 30 "$(awk '$1 == "site" { print $2; exit }' "$1.log")/$2"; }
sees_both() { on "$1" cdn status -o json | jq -e '[.roster[] | select(.state == "ready")] | length == 2'; }
confirmed() { on "$1" cdn "${@:2}" -o json | jq -e '.done == 2' >/dev/null || fail "unconfirmed: $*"; }

mkdir pages
python3 -u -m http.server --bind 127.0.0.1 --directory pages 0 >origin.log 2>&1 &
eventually grep -q port origin.log
origin=$(grep -o 'http://[0-9.:]*' origin.log)

for order in "old1 new1" "new2 old2"; do
    read -r founder joiner <<<"$order"
    start "$founder" --origin "$origin"
    start "$joiner" --site "$(on "$founder" cdn status -o json | jq -er .ticket)"
    for node in $order; do eventually sees_both "$node"; done
    for pair in "$founder $joiner" "$joiner $founder"; do
        read -r one other <<<"$pair"
        confirmed "$one" rule "/$one" max-age=600
        echo first >"pages/$one"
        prints first get "$one" "$one" || fail "$one doesn't serve the page"
        echo second >"pages/$one"
        prints first get "$other" "$one" || fail "$other didn't get the response from $one"
        confirmed "$one" purge "/$one"
        prints second get "$other" "$one" || fail "$other has missed the purge of $one"
    done
    echo "founded by the ${founder%?} version: the edges work together"
done
