#!/usr/bin/env bash
# A short tour of a temporary testnet, which fails at the first thing that doesn't hold:
#
#   testnet/tour.sh PATH-OF-AETHER
set -euo pipefail

program=${1:?usage: testnet/tour.sh PATH-OF-AETHER}
payments=40
folder=$(mktemp -d)
unset "${!AETHER_@}"
export AETHER_PASSWORD=dev XDG_CONFIG_HOME=$folder

testnet() { "$program" testnet --dir "$folder/net" "$@" >/dev/null; }
on() { "$program" --data "$folder/net/node$1" "${@:2}"; }
say() { printf '%3d s  %s\n' "$SECONDS" "$*"; }
fail() {
    echo "FAILED: $*" >&2
    "$program" testnet --dir "$folder/net" logs | grep -E 'WARN|ERROR' | tail -n 30 >&2
    exit 1
}
# Waits until a command prints the expected text.
expect() {
    local wanted=$1 end=$((SECONDS + 60)) got
    until got=$("${@:2}" 2>&1) && [ "$got" = "$wanted" ]; do
        [ "$SECONDS" -lt "$end" ] || fail "${*:2}: expected $wanted, got $got"
        sleep 0.2
    done
}
# With an id, a payment can be repeated until its outcome is known.
pay() { on "$1" ledger send dev bob 1 --from alice --id "tour-$2" >/dev/null; }
# Publishes a reading by the NATS protocol, and waits until it is stored. It has an id too.
sense() (
    eval "$("$program" testnet --dir "$folder/net" env)"
    headers=$'NATS/1.0\r\nNats-Msg-Id: '$1$'\r\n\r\n'
    message=$headers'{"at":"2026-01-01T'$1'Z","celsius":'$2'}'
    exec 3<>"/dev/tcp/127.0.0.1/${NATS_URL##*:}"
    printf '%s\r\n' 'CONNECT {"headers":true}' "SUB stored.$1 1" \
        "HPUB sensors.roof stored.$1 ${#headers} ${#message}" "$message" >&3
    until [[ ${reply-} == *'"seq":'[1-9]* ]]; do read -r -t 5 reply <&3 || exit; done
)
trap 'testnet down 2>/dev/null; rm -rf "$folder"' EXIT

testnet up --port 0 --detach
say "started five nodes: they founded a ledger, an EVM chain, a store, a broker, a space and a site"

errors=$(on 2 job run --on logs --grep ' 500 ' --reduce 'wc -l' 2>"$folder/said") || true
((errors == 5)) || fail "expected 5 errors, got '$errors': $(cat "$folder/said")"
say "ran a job: each node searched its own log, and together they had 5 server errors"

said=$(on 2 pipeline create temps --from 'sensors.>' --time at --value celsius --window 1h \
    --fold max --idle 1h 2>&1) || fail "$said"
expect "" sense 00:10:00 22

for payment in $(seq "$payments"); do
    if [ "$payment" = $((payments / 2)) ]; then testnet kill 2; fi
    expect "" pay $((3 + payment % 3)) "$payment"
done
expect $((1000000 + payments)) on 1 ledger balance dev bob
say "killed node 2: the ledger went on, $payments of $payments payments final"

expect "" sense 00:40:00 20
expect "" sense 02:00:00 18
expect '{"start":"2026-01-01T00:00:00Z","end":"2026-01-01T01:00:00Z","count":2,"max":22}' \
    on 3 pipeline tail temps --all --count 1 --timeout 30s
say "a pipeline went on too: its window has the readings from before and after the kill"

testnet cut 5
expect "" on 1 kv put leader ada
if on 5 kv get leader >/dev/null 2>&1; then fail "node 5 read the store without a majority"; fi
say "cut off node 5: the other three wrote to the store, and node 5 refused to guess"

on 1 map put notes shopping tea 1
on 5 map put notes shopping milk 2
if on 5 map get notes shopping tea >/dev/null 2>&1; then fail "a write crossed the cut"; fi
testnet heal
expect 2 on 2 map get notes shopping milk
expect 1 on 5 map get notes shopping tea
say "healed the cut: what both sides wrote to a space meanwhile has merged"

testnet pause 4
testnet delay 3 100ms
expect "" on 3 kv put leader grace
testnet heal
expect grace on 4 kv get leader
say "paused node 4 and delayed node 3: the store went on, and node 4 caught up"

testnet restart 1 --wipe
expect grace on 1 kv get leader
expect $((1000000 + payments)) on 1 ledger balance dev bob
say "deleted the disk of node 1: it took its place again, with all the data"

testnet down 2>/dev/null
testnet up --detach
expect grace on 3 kv get leader
expect 2 on 1 map get notes shopping milk
expect $((1000000 + payments)) on 2 ledger balance dev bob
say "stopped and started all nodes: nothing was lost"

printf '\n%-38s%s\n' "To keep a testnet up:" "$program testnet up"
printf '%-38s%s\n' "For the long stages and their tables:" "./testnet/run.sh --long"
