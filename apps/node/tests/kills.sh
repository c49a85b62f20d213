#!/usr/bin/env bash
# Kills a ledger's node (SIGKILL) at each step by which payments get to disk, and looks whether all is
# there when it starts again.
#
#   apps/node/tests/kills.sh [STEPS]     at most so many writes and syncs of each file; 10 unless said
#
# The steps are system calls: the node is killed as it begins its first write to its log of votes,
# then, on the same data, as it begins the second, and so on; then at each sync; and the same with the
# record of that log's synced length, and with the journal of its storage engine.
# Needs strace. AETHER_BUILT names a folder with an `aether` that is built already.
set -euo pipefail
steps=${1:-10}
if ! strace -qq -o /dev/null true 2>/dev/null; then
    "$(dirname "$0")/../../../testkit/checks/omit.sh" node/kills "strace is missing or not allowed"
    exit 77
fi
built=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)
# To the program it would be a setting.
unset AETHER_BUILT

scratch=$(mktemp -d)
node=
trap '[[ -z $node ]] || end KILL; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
export HOME=$scratch AETHER_DATA=$scratch/data AETHER_PASSWORD=dev

fail() {
    tail -n 30 "$scratch/log" >&2
    echo "after a kill at $at: $*" >&2
    exit 1
}

ledger() { timeout 60 "$built/aether" ledger "$@"; }

# Starts the node, below another program if one is named, and waits until it is up or gone.
start() {
    rm -f "$AETHER_DATA/api.json" "$scratch/told"
    "$@" "$built/aether" ledger dev --data "$AETHER_DATA" --api 127.0.0.1:0 -o json \
        >"$scratch/told" 2>"$scratch/log" &
    node=$!
    # Its death is nothing to report.
    disown "$node"
    until [[ -s $scratch/told ]]; do
        kill -0 "$node" 2>/dev/null || return 1
        sleep 0.02
    done
}

# Ends the node; what watches it ends with it.
end() {
    pkill "-$1" -P "$node" 2>/dev/null || kill "-$1" "$node" 2>/dev/null || true
    while kill -0 "$node" 2>/dev/null; do sleep 0.02; done
    node=
}

# Whether what was acknowledged is final, each once, and the balance is what came of it.
look() {
    # It answers once the node has caught up with all that is final; the history says what is here.
    local has paid missing
    has=$(ledger balance dev bob)
    ledger history dev bob --limit 100000 -o json | grep '"kind":"payment"' >"$scratch/history" || true
    missing=$(comm -23 <(sort "$scratch/paid") \
        <(sed 's/.*"id":"\([0-9a-f]*\)".*/\1/' "$scratch/history" | sort | uniq -u))
    [[ -z $missing ]] || fail "these payments were acknowledged, and aren't there once: $missing"
    paid=$(wc -l <"$scratch/history")
    [[ $has == $((1000000 + paid)) ]] || fail "$paid coins were paid, and $has are there"
}

# Pays until the node is dead. Fails if it outlives 200 payments.
pay_until_killed() {
    for _ in {1..200}; do
        ledger send dev bob 1 --from alice >>"$scratch/paid" 2>"$scratch/refusal" && continue
        timeout 30 tail --pid "$node" --sleep-interval 0.02 -f /dev/null ||
            fail "a payment failed on a running node: $(cat "$scratch/refusal")"
        return 0
    done
    return 1
}

# kill_at_each CALL FILE: kills the node at its first such call, then at its second, and so on. The
# journal is written only now and then, so the payments may not reach its later steps.
kill_at_each() {
    local step reached=0
    for ((step = 1; step <= steps && step == reached + 1; step++)); do
        at="$1 $step of ${2##*/}"
        if ! start strace -f -qq -o /dev/null -P "$2" -e trace="$1" \
            -e inject="$1:signal=KILL:when=$step" || pay_until_killed; then
            reached=$step
        fi
        end KILL
        start || fail "it doesn't start"
        look
        end INT
    done
    ((reached > 0)) || fail "the node never made that call: correct the calls in this script"
    echo "$reached kills at $1 of ${2##*/}"
    kills=$((kills + reached))
}

at="no step"
touch "$scratch/paid"
start || fail "it doesn't start"
ledger send dev bob 1 --from alice >>"$scratch/paid"
end INT
kills=0
kill_at_each pwrite64 "$AETHER_DATA"/store/logs/group-[0-9a-f]*.log
kill_at_each fdatasync "$AETHER_DATA"/store/logs/group-[0-9a-f]*.log
kill_at_each pwrite64 "$AETHER_DATA"/store/logs/group-[0-9a-f]*.kept
kill_at_each write "$AETHER_DATA"/store/engine/0.jnl
kill_at_each fdatasync "$AETHER_DATA"/store/engine/0.jnl

# Another node, which executes all of that anew, comes to the same state.
at="all"
start || fail "it doesn't start"
ticket=$(timeout 60 "$built/aether" group ticket dev)
other() { AETHER_DATA=$scratch/other timeout 60 "$built/aether" "$@"; }
(AETHER_DATA=$scratch/other exec "$built/aether" run --preset local --mesh dev --api 127.0.0.1:0 \
    2>"$scratch/log") &
follower=$!
disown "$follower"
trap 'kill -9 "$follower" "$node" 2>/dev/null; rm -rf "$scratch"' EXIT
until [[ -s $scratch/other/api.json ]]; do
    kill -0 "$follower" 2>/dev/null || fail "a node that follows doesn't start"
    sleep 0.02
done
other group join --follow "$ticket" 2>/dev/null >&2
state() { sed 's/.*"height":\([0-9]*\).*"root":"\([0-9a-f]*\)".*/\1 \2/'; }
for _ in {1..300}; do
    same=$(other ledger status dev -o json 2>/dev/null | state || true)
    [[ $same == "$(ledger status dev -o json | state)" ]] && break
    sleep 0.1
    same=
done
[[ -n $same ]] || fail "a node that follows has another state"
echo "kills ok: $kills, and $(wc -l <"$scratch/paid") payments that were acknowledged are there once"
