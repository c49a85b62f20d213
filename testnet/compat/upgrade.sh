#!/usr/bin/env bash
# Upgrades five nodes from a release to this tree one by one, while clients write to a space,
# a ledger, a store and a queue. Then backs one node up, and takes one back to the release. Checks
# that no acknowledged write is lost, and that the restored backup has all that came before it.
# Prints each client's longest wait. Needs jq.
#
#   testnet/compat/upgrade.sh [COMMIT]     the last release unless named; a1b1ee6 or later
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder with this tree's `aether`, built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
release=${1:-$last_release}
need_old "$release"
old=$(realpath "$AETHER_OLD")
new=$("$root/testnet/built.sh" -p aether-node)/aether
isolate
cd "$scratch"
export AETHER_PASSWORD=dev
kinds=(space ledger store queue)
declare -A programs pids

# on NODE ARGUMENT...: runs a command against a node, with that node's version.
on() { timeout 120 "${programs[$1]}" --data "$1" "${@:2}"; }

# must COMMAND...: runs a command silently. A failure ends the script.
must() { "$@" >command.log 2>&1 || fail "failed: $*"; }

# start NODE PROGRAM: starts a node, with all that run as its seeds.
start() {
    local seeds=() other
    for other in "${!pids[@]}"; do seeds+=(--seed "$(<"$other.address")"); done
    programs[$1]=$2
    "$2" --data "$1" run --preset local --mesh upgrade --api 127.0.0.1:0 "${seeds[@]}" \
        >>"$1.log" 2>&1 &
    pids[$1]=$!
    eventually test -s "$1/api.json"
    cp -a wallet/wallet "$1/"
    on "$1" status -o json | jq -er '.addresses[0]' >"$1.address"
}

stop() {
    kill -TERM "${pids[$1]}"
    wait "${pids[$1]}" || fail "node $1 didn't stop cleanly"
    unset "pids[$1]"
}

# Takes the keys of a development ledger. Unlocking any other would take longer than a payment.
make_wallet() {
    AETHER_API__LISTEN=127.0.0.1:0 "$old" --data wallet ledger dev >wallet.log 2>&1 &
    local pid=$!
    eventually test -s wallet/api.json
    kill -TERM "$pid"
    wait "$pid" || true
}

found() {
    local node space ledger store broker
    must on 1 space create notes
    space=$(on 1 space ticket notes)
    ledger=$(on 1 ledger init coins --validators 5 --fund alice=100000 2>command.log)
    store=$(on 1 kv create --members 5 2>command.log)
    broker=$(on 1 queue create --members 5 2>command.log)
    for node in 2 3 4 5; do
        must on "$node" space join "$space"
        must on "$node" group join "$ledger"
        must on "$node" kv join "$store"
        must on "$node" queue join "$broker"
    done
    eventually on 1 ledger balance coins bob
}

# write KIND NODE NUMBER: makes one write, which is safe to repeat. Clients are never upgraded.
write() {
    local api command
    api=$(jq -er .api "$2/api.json") || return
    case $1 in
        space) command=(map put notes keys "write-$3" "$3") ;;
        ledger) command=(ledger send coins bob 1 --from alice --id "write-$3") ;;
        store) command=(kv put "write-$3" "$3") ;;
        queue) command=(queue push work "$3" --kind "write-$3" --id "write-$3") ;;
    esac
    AETHER_API=$api timeout 30 "$old" --data wallet "${command[@]}"
}

milliseconds() { echo $((${EPOCHREALTIME//[.,]/} / 1000)); }

# client KIND: writes until the file `done` exists, and records each write and its wait. After a
# failure it moves to the next node, which is the next to be stopped.
client() {
    local node=1 number=0 begun
    until [[ -e "done" ]]; do
        number=$((number + 1)) begun=$(milliseconds)
        until write "$1" "$node" "$number" >/dev/null 2>>"$1-client.log"; do
            node=$((node % 5 + 1))
            sleep 0.05
        done
        echo "write-$number $(($(milliseconds) - begun))" >>"$1.acked"
        sleep 0.5
    done
}

count() { wc -l <"$1"; }

has_more() { (($(count "$1.acked") > $2)); }

# Waits until each client has made a write from start to end.
await_writes() {
    local kind
    local -A before
    for kind in "${kinds[@]}"; do before[$kind]=$(count "$kind.acked"); done
    for kind in "${kinds[@]}"; do eventually has_more "$kind" $((before[$kind] + 1)); done
}

# holds NODE KIND LIST: succeeds if the node has all the writes in the list, and none twice.
holds() {
    case $2 in
        space) on "$1" map export notes keys ;;
        ledger) on "$1" ledger balance coins bob --local -o json | payments ;;
        store) keys "$1" "$3" ;;
        queue) on "$1" queue tasks work --limit 10000 -o json | jq -r '.[].kind' ;;
    esac | grep -oE 'write-[0-9]+' | sort >held || return
    ! { cut -d' ' -f1 "$3" | sort | comm -23 - held && uniq -d held; } | grep .
}

# keys NODE LIST: prints the store's keys. a1b1ee6 can't scan, so releases are asked for the listed ones.
keys() {
    local key
    [[ ${programs[$1]} == "$old" ]] || { on "$1" kv scan --limit 10000 -o json; return; }
    while read -r key _; do on "$1" kv get "$key" >/dev/null && echo "$key"; done <"$2"
}

# Each payment is one coin, so a balance stands for the first so many.
payments() { seq -f 'write-%.0f' "$(jq -er .coins)"; }

# holds_all NODE ENDING: waits until the node has the writes in each file KIND.ENDING.
holds_all() {
    local kind
    for kind in "${kinds[@]}"; do eventually holds "$1" "$kind" "$kind.$2"; done
}

# Notes the writes that are acknowledged by now, and waits until the node has them.
catch_up() {
    local kind
    for kind in "${kinds[@]}"; do cp "$kind.acked" "$kind.so-far"; done
    holds_all "$1" so-far
}

# replace NODE PROGRAM
replace() {
    stop "$1"
    await_writes
    start "$1" "$2"
    eventually on "$1" kv get write-1
    catch_up "$1"
}

make_wallet
for node in 1 2 3 4 5; do start "$node" "$old"; done
found
clients=()
for kind in "${kinds[@]}"; do
    touch "$kind.acked"
    client "$kind" &
    clients+=($!)
done
await_writes

for node in 1 2 3 4 5; do
    must "$new" --data "$node" upgrade check
    replace "$node" "$new"
    eventually on "$node" health
    echo "node $node is upgraded, after $SECONDS s"
done

catch_up 5
for kind in "${kinds[@]}"; do cp "$kind.so-far" "$kind.saved"; done
must on 5 backup create node.backup
must "$new" backup verify node.backup

way_back=$(on 1 upgrade check --to "${release:0:7}" -o json | jq -r .way_back)
if [[ $way_back == true ]]; then
    must on 1 drain --timeout 60s
    replace 1 "$old"
    echo "node 1 is back at the release"
else
    [[ $release != "$last_release" ]] || fail "there must be a way back to the last release"
    echo "there is no way back"
fi

await_writes
touch "done"
wait "${clients[@]}"
for node in 1 2 3 4 5; do holds_all "$node" acked; done
paid=$(on 2 ledger balance coins bob -o json | payments | wc -l)
((paid == $(count ledger.acked))) || fail "$paid payments took effect, not $(count ledger.acked)"
for kind in "${kinds[@]}"; do
    longest=$(cut -d' ' -f2 "$kind.acked" | sort -n | tail -n 1)
    echo "$kind: $(count "$kind.acked") writes, none lost; longest wait $longest ms (goal: 2000)"
done

# The restored node runs alone, so all that it has is from the backup.
for node in 1 2 3 4 5; do stop "$node"; done
must "$new" --data restored backup restore node.backup
start restored "$new"
must on restored kv recover --force
must on restored queue recover --force
holds_all restored saved
echo "the backup has all that was acknowledged before it"
