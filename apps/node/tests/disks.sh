#!/usr/bin/env bash
# What nodes do on disks that are full, and on one that fails.
#
#   apps/node/tests/disks.sh
#
# Four validators of a ledger have disks of their own, which are full at the same moment: payments wait,
# the nodes say why, and once there is room all goes on without a restart, each payment made once. Then
# a sync of one node fails: it says that only a restart helps, and what was acknowledged is there after
# it. At last that node starts on a nearly full disk, and deletes a space.
# Needs strace, and to be allowed to mount small disks in memory, in a namespace of its own.
# AETHER_BUILT names a folder with an `aether` that is built already.
set -euo pipefail
built=${own_disks-$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)}
if [[ -z ${own_disks-} ]]; then
    if ! { unshare -rm true && strace -qq -o /dev/null true; } 2>/dev/null; then
        echo "nothing tried: unshare and strace are needed, and to be allowed to use them" >&2
        exit 77
    fi
    own_disks=$built exec unshare -rm "$0"
fi
unset AETHER_BUILT

scratch=$(mktemp -d)
pids=()
end() {
    kill "${pids[@]}" 2>/dev/null || true
    wait
    umount "$scratch"/? 2>/dev/null || true
    rm -rf "$scratch"
}
trap end EXIT
trap 'exit 130' INT TERM
export HOME=$scratch AETHER_PASSWORD=full
nodes=(a b c d)
seeds=()

fail() {
    echo "disks: $*" >&2
    tail -n 5 "$scratch"/*.log >&2
    exit 1
}
on() { timeout 60 "$built/aether" --data "$scratch/$1/data" "${@:2}"; }
# The reasons that a node gives for not being well, if it does.
health() {
    local api
    api=$(sed 's/.*"api":"\([^"]*\)".*/\1/' "$scratch/$1/data/api.json")
    curl -sS --max-time 10 "$api/health/$2"
}
until_true() { # SECONDS WHAT COMMAND...
    for ((look = 0; look < $1 * 2; look++)); do "${@:3}" && return; sleep 0.5; done
    fail "$2"
}

for node in "${nodes[@]}"; do
    mkdir "$scratch/$node"
    mount -t tmpfs -o size=256m none "$scratch/$node"
    "$built/aether" --data "$scratch/$node/data" run --preset local --mesh "full-$$" \
        --api 127.0.0.1:0 "${seeds[@]}" 2>"$scratch/$node.log" &
    pids+=($!)
    until_true 60 "node $node doesn't start" grep -qs '^stop' "$scratch/$node.log"
    address=$(grep -o '/ip4/127.0.0.1/tcp/[0-9]*/p2p/[A-Za-z0-9]*' "$scratch/$node.log" | head -n 1)
    seeds+=(--seed "$address")
done
on a ledger keys new >/dev/null
on a ledger keys new other >/dev/null
ticket=$(on a ledger init coins --fund main=1000 2>/dev/null)
for node in b c d; do on "$node" group join "$ticket" >/dev/null 2>&1; done
to=$(on a ledger keys list -o json | grep -o '"address":"[^"]*"' | tail -n 1 | cut -d '"' -f 4)
pay() { on a ledger send coins "$to" 1 >/dev/null 2>"$scratch/said"; }
until_true 60 "no payment is made" pay
paid=$(on a ledger balance coins "$to")

for node in "${nodes[@]}"; do
    # What is left is less than a block.
    head -c 300M /dev/zero >"$scratch/$node/others" 2>/dev/null || true
done
pay &
waits=$!
is_told() { health "$1" ready | grep -q 'disk is nearly full'; }
for node in "${nodes[@]}"; do until_true 20 "node $node doesn't say that its disk is full" is_told "$node"; done
[[ $(health a live) == *'"ok":true'* ]] || fail "a full disk is no reason to restart a node"
on a status | grep -q 'disk is nearly full' || fail "the status says nothing of the disk"
sleep 5

rm "$scratch"/?/others
# It was asked for before there was room, and is made or refused.
wait "$waits" && paid=$((paid + 1))
for ((more = 0; more < 5; more++)); do
    until_true 60 "once there is room no payment is made: $(cat "$scratch/said")" pay
    paid=$((paid + 1))
done
has_all() { [[ $(on "$1" ledger balance coins "$to" 2>/dev/null) == "$paid" ]]; }
for node in "${nodes[@]}"; do until_true 60 "node $node hasn't all $paid payments" has_all "$node"; done
if grep -hE 'stopping the group|signed conflicting votes|provider misbehaved' "$scratch"/*.log; then
    fail "a group has stopped, or a node has misbehaved"
fi

mkdir "$scratch/e"
journal=$scratch/e/data/store/engine/0.jnl
failing=(strace -f -qq -o /dev/null -P "$journal" -e trace=fdatasync
    -e inject=fdatasync:error=EIO:when=20+)
start_e() {
    # The last run's log would say that the node is up before the new one has emptied it.
    rm -f "$scratch/e/data/api.json" "$scratch/e.log"
    "$@" "$built/aether" --data "$scratch/e/data" run --preset local --mesh "fail-$$" \
        --api 127.0.0.1:0 2>"$scratch/e.log" &
    pids+=($!)
    until_true 60 "a node doesn't start" grep -qs '^stop' "$scratch/e.log"
}
start_e "${failing[@]}"
on e space create guests >/dev/null
written=0
while ((written < 1000)) && on e map put guests all "$written" 1 2>/dev/null; do
    written=$((written + 1))
done
((written < 1000)) || fail "no sync has failed"
[[ $(health e live) == *'"ok":false'* ]] ||
    fail "after a failed sync a node says that it is well"
on e status | grep -q 'reopen' || fail "the status says nothing of a failed sync"
pkill -INT -P "${pids[-1]}"
wait "${pids[-1]}" || true
start_e env
found=$(on e map scan guests all -o json | wc -l)
((found >= written)) || fail "$written rows were acknowledged, and $found are there"

kill -INT "${pids[-1]}"
wait "${pids[-1]}"
mv "$scratch/e/data" "$scratch/moved"
mount -t tmpfs -o size=256m none "$scratch/e"
mv "$scratch/moved" "$scratch/e/data"
fallocate -l $(($(df -m --output=avail "$scratch/e" | tail -n 1) - 48))M "$scratch/e/others"
start_e env
is_told e || fail "a disk with less than the reserve isn't said to be full"
[[ $(on e map get guests all 0) == 1 ]] || fail "nothing is read from a nearly full disk"
on e space delete guests --yes &>/dev/null || fail "nothing is deleted from a nearly full disk"
echo "disks ok: $paid payments were made, each once, and $written rows survived a failed sync"
