#!/usr/bin/env bash
# Upgrades a ledger of release 1820453 that is past a snapshot, and then votes for the newest rules.
# The first upgraded node must refuse the others, and say why. Once all are upgraded, each must have
# the founder's balances and statements, and know every request id. Nodes 3 and 4 join late, and node
# 4 is no archive. Needs jq.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder with this tree's `aether`, built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old 1820453
new=$("$root/testnet/built.sh" -p aether-node)/aether
old=$(realpath "$AETHER_OLD")
programs=("" "$old" "$old" "$old" "$old")
pids=()
isolate
export AETHER_PASSWORD=tea
cd "$scratch"

# on NODE ARGUMENT...: runs a command against a node, with that node's version.
on() { timeout 120 "${programs[$1]}" --data "node$1" "${@:2}"; }

# must NODE ARGUMENT...: like `on`, but silent, and a failure ends the script.
must() { on "$@" >command.log 2>&1 || fail "failed: $*"; }

start() {
    local archives=true
    (($1 != 4)) || archives=false
    AETHER_GROUPS__ARCHIVE=$archives "${programs[$1]}" --data "node$1" run --preset local \
        --mesh aged-ledger --api 127.0.0.1:0 >>"node$1.log" 2>&1 &
    pids[$1]=$!
    eventually on "$1" health --live
}

has_snapshot() { on 1 group status coins -o json | jq -e '.agreed.snapshot > 0'; }

statements() {
    local account
    for account in "${accounts[@]}"; do on "$1" ledger history coins "$account" --csv | cut -d, -f1-6,8-; done
    on "$1" ledger accounts coins -o json
}

advises() { { on "$1" doctor || true; } | grep 'upgrade all nodes to 0.1.2 first'; }

# call NODE NUMBER [AMOUNT]: makes the call with this number, under its id.
call() { on "$1" ledger call coins --id "call-$2" --deadline 60s "${calls[$2]//AMOUNT/${3-40}}"; }

check() {
    local number
    eventually prints "$expected" statements "$1"
    for number in "${!calls[@]}"; do
        prints "${ids[number]}" call "$1" "$number" || fail "node $1 has forgotten call $number"
        ! call "$1" "$number" 41 >command.log 2>&1 || fail "node $1 took the id of call $number again"
    done
    prints "$expected" statements "$1" || fail "repeated calls have changed the ledger at node $1"
}

main=$(on 1 ledger keys new)
bob=$(on 1 ledger keys new bob)
crowd=$(on 1 ledger keys new crowd)
accounts=("$main" "$bob")
for node in 1 2 3 4; do start "$node"; done
for node in 2 3 4; do cp -r node1/wallet "node$node/"; done
ticket=$(on 1 ledger create coins --validators 2 --fee 2 --fund main=1000 --fund crowd=10000000)
must 2 ledger join "$ticket"
eventually on 1 ledger balance coins

until=$((($(date +%s) + 86400) * 1000))
calls=(
    "{\"pay\": {\"to\": [[\"$bob\", AMOUNT]]}}"
    "{\"hold\": {\"payer\": \"$main\", \"payee\": \"$bob\", \"amount\": AMOUNT, \"until\": $until}}"
    '{"issue": {"token": "TEA", "amount": AMOUNT}}'
    '{"mint": {"token": "TEA", "amount": AMOUNT}}'
    '{"burn": {"token": "TEA", "amount": AMOUNT}}'
)
ids=()
for number in "${!calls[@]}"; do ids+=("$(call 1 "$number")"); done
large=$(jq -cn --arg to "$crowd" '{pay: {to: [range(256) | [$to, 1]]}}')
until has_snapshot >/dev/null; do
    for _ in {1..10}; do must 1 ledger call coins --from crowd "$large"; done
    ((SECONDS < 1800)) || fail "the ledger has made no snapshot"
done
for node in 3 4; do must "$node" ledger join "$ticket" && eventually on "$node" ledger balance coins; done
on 3 group status coins -o json | jq -e '.agreed.begins_after > 0' >/dev/null || fail "node 3 has all blocks"
must 3 ledger send coins bob 3
expected=$(statements 1)

for node in 1 4 2 3; do
    kill "${pids[node]}" && wait "${pids[node]}"
    programs[node]=$new
    start "$node"
    ((node != 1)) || eventually advises 1
done
for node in 1 4 2 3; do
    check "$node"
    must "$node" ledger send coins bob 1
    expected=$(statements 1)
done
for node in 1 2; do must "$node" ledger vote coins --rules 4; done
on 4 ledger status coins -o json | jq -e '.rules.edition == 2' >/dev/null || fail "the vote has failed"
calls+=("{\"pay\": {\"to\": [[\"$bob\", AMOUNT], [\"$main\", 1]]}}")
ids+=("$(call 4 $((${#calls[@]} - 1)))")
expected=$(statements 1)
for node in 1 2 3 4; do check "$node"; done
eventually prints "$(on 1 ledger export coins)" on 3 ledger export coins
echo "the ledger has kept its balances, statements and ids"
