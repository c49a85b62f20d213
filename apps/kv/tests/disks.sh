#!/usr/bin/env bash
# Tests a three-member store with a slow, full or corrupt disk.
#
#   disks.sh [FAULT...]     all unless named
#
#   slow      each sync of a follower takes three seconds, and then each of the leader
#   full      a follower's disk is full for a while, and then the leader's
#   journal   a bit flips in the journals of a member that was stopped, and of one that was killed
#   table     the same in its tables
#
# A client writes continuously. Writes must keep succeeding, and after each fault every member must
# have all acknowledged writes. A corrupt member must never return wrong data, and must say how to
# repair it.
#
# Needs curl, jq, strace, and permission to mount in-memory disks in its own namespace; exits with
# 77 otherwise. AETHER_BUILT names a folder with a prebuilt `aether`.
# shellcheck source-path=SCRIPTDIR
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
if [[ -z ${own_disks-} ]]; then
    if ! { unshare -rm strace -qq -o /dev/null true && command -v curl && command -v jq; } &>/dev/null; then
        echo "skipped: needs curl, jq, unshare and strace, and permission to use them" >&2
        exit 77
    fi
    built=$("$here/../../../testnet/built.sh" -p aether-node)
    own_disks=$built exec unshare -rm "$0" "$@"
fi
aether=$own_disks/aether
source "$here/../../../testnet/compat/common.sh"
source "$here/judges/nodes.sh"
isolate
export LC_ALL=C
nodes=(node1 node2 node3)
trap 'stop_all; umount -l "$scratch"/node? 2>/dev/null || true; rm -rf "$scratch"' EXIT

# call NODE PATH: posts standard input to a node's etcd-compatible API.
call() {
    curl -sS --noproxy '*' --fail-with-body --max-time "${max_time:-30}" --data-binary @- \
        "$(<"$1.endpoint")/v3/$2"
}

# put NODE BYTES: writes a new key. The files `sent` and `acknowledged` get its row, in base64.
put() {
    local key value
    key=$(head -c 12 /dev/urandom | base64)
    value=$(head -c "$2" /dev/urandom | base64 -w 0 | base64 -w 0)
    echo "$key $value" >>sent
    echo "{\"key\":\"$key\",\"value\":\"$value\"}" | call "$1" kv/put >/dev/null &&
        echo "$key $value" >>acknowledged
}

write_on() {
    while sleep 0.02; do max_time=1 put "${nodes[RANDOM % 3]}" 60 2>/dev/null || true; done
}

count() { wc -l <acknowledged; }
has_count() { (($(count) >= $1)); }
advance() { eventually has_count $(($(count) + 20)); }

# reads NODE: succeeds if the node answers a read of all keys. A wrong answer ends the script.
reads() {
    head -n "$(count)" acknowledged | sort >expected
    echo '{"key":"AA==","range_end":"AA=="}' | call "$1" kv/range >answer 2>read.log || return
    jq -r '.kvs[]? | "\(.key) \(.value)"' answer | sort >found
    [[ -z $(comm -23 expected found) ]] || fail "$1 lacks writes that were acknowledged"
    [[ -z $(sort sent | comm -13 - found) ]] || fail "$1 has rows that nobody wrote"
}

all_have_all() {
    local node deadline=$((SECONDS + 120))
    for node in "${nodes[@]}"; do
        # Not `eventually`, which would hide the message of a failure.
        until reads "$node"; do
            ((SECONDS < deadline)) || fail "$node doesn't answer: $(head -c 500 answer)"
            sleep 0.2
        done
        eventually is_settled "$node"
    done
    all_running
}

# choose leader|follower: sets $victim to such a member, and $others to the rest.
choose() {
    local node leading
    eventually is_settled node1
    leading=$(leader node1)
    victim=$leading others=()
    for node in "${nodes[@]}"; do [[ $1 == leader || $node == "$leading" ]] || victim=$node; done
    for node in "${nodes[@]}"; do [[ $node == "$victim" ]] || others+=("$node"); done
}

has_handed_over() { [[ $(leader "${others[0]}") == @("${others[0]}"|"${others[1]}") ]]; }

fault_slow() {
    choose "$1"
    launch strace strace -f -qq -p "${pids[$victim]}" -e trace=fsync,fdatasync \
        -e inject=fsync,fdatasync:delay_enter=3000000
    eventually grep -q DELAYED strace.log
    eventually has_handed_over
    advance
    reads "$victim" || true
    end TERM strace
}

is_told() { on "$victim" status | grep -q 'disk is nearly full'; }

fault_full() {
    choose "$1"
    cat /dev/zero >"$victim/others" 2>/dev/null || true
    eventually is_told
    eventually has_handed_over
    advance
    max_time=5 reads "$victim" || true
    rm "$victim/others"
}

is_up_or_gone() { ! kill -0 "${pids[$1]}" || grep -qs '^stop' "$1.log"; }

# restart NODE: starts a node that knows its peers already, and fails if it ends at once.
restart() {
    rm "$1.log"
    launch "$1" "$aether" --data "$1" run --preset local --mesh judges --api 127.0.0.1:0 \
        --etcd 127.0.0.1:0
    eventually is_up_or_gone "$1"
    grep -oP '^etcd +\K[^,]+' "$1.log" >"$1.endpoint"
}

# flip ROW FILE...: flips a bit in each copy of the row's value in these files.
flip() {
    local text file offset byte
    text=$(base64 -d <<<"${1#* }" | cut -c 21-44)
    grep -HaboF -e "$text" "${@:2}" >copies || fail "no copy of a value is in ${*:2}"
    while IFS=: read -r file offset _; do
        byte=$(od -An -tu1 -j "$offset" -N 1 "$file")
        printf '%b' "\\0$(printf %o $((byte ^ 1)))" |
            dd of="$file" bs=1 seek="$offset" conv=notrunc status=none
    done <copies
}

# end_healthy INT|KILL NAME: ends a member that must still be running. INT must stop it cleanly.
end_healthy() {
    kill "-$1" "${pids[$2]}" || fail "$2 has ended by itself"
    wait "${pids[$2]}" 2>/dev/null || [[ $1 == KILL ]] || fail "$2 didn't stop cleanly"
    unset "pids[$2]"
}

# damage stopped|killed journal|table: corrupts a member, and restarts it next to a member that
# missed the last writes. If these two formed a majority, writes that only the third has would be
# lost.
damage() {
    choose leader
    local behind=${others[0]} intact=${others[1]} signal=INT row
    [[ $1 == stopped ]] || signal=KILL
    end_healthy INT "$behind"
    advance
    row=$(tail -n 5 acknowledged | head -n 1)
    end_healthy "$signal" "$intact"
    end_healthy "$signal" "$victim"
    case $2 in
    journal) flip "$row" "$victim"/store/engine/*.jnl "$victim/store/logs/raft-journal.log" ;;
    table) flip "$(head -n 1 acknowledged)" "$victim"/store/engine/keyspaces/*/tables/* ;;
    esac
    restart "$behind"
    if restart "$victim"; then
        max_time=10 reads "$behind" || true
        ! reads "$victim" || fail "$victim hasn't noticed the damage"
        { cat answer; on "$victim" kv status; on "$victim" status; } >>said.log 2>&1 || true
    fi
    cat "$victim.log" >>said.log
    # The rest of the run doesn't depend on it.
    grep -q 'aether repair' said.log || unexplained+=("$2, $1")
    restart "$intact"
    advance
    end INT "$victim"
    on "$victim" repair >repair.log 2>&1 || fail "$victim can't be repaired"
    rm -r "$victim/store.damaged" said.log
    restart "$victim"
    # A copy that was mended, or only cut short, catches up by itself.
    if [[ $2 == journal ]] && ! grep -q 'dropped' repair.log; then
        grep -qE 'mended damage|aether kv recover' repair.log || fail "the repair names no damage"
        eventually on "$victim" health
        return
    fi
    grep -q 'aether kv join' repair.log || fail "the repair doesn't say to join again"
    on "$victim" kv join "$(on "$intact" kv ticket)" --timeout 120s >join.log 2>&1 ||
        fail "$victim can't join again"
}

fault_journal() { damage "$1" journal; }
fault_table() { damage "$1" table; }

declare -A cases=(
    [slow]='follower leader' [full]='follower leader' [journal]='stopped killed' [table]='stopped killed'
)
(($#)) || set -- slow full journal table
for fault; do [[ -n $fault && -v cases[$fault] ]] || fail "unknown fault '$fault': choose from ${!cases[*]}"; done

cd "$scratch"
for node in "${nodes[@]}"; do
    mkdir "$node"
    mount -t tmpfs -o size=512m none "$node"
done
start_store
for node in "${nodes[@]}"; do echo "${etcd_urls[$node]}" >"$node.endpoint"; done
# The engine writes a table for every 8 MiB.
for _ in {1..24}; do eventually put node1 300000; done
launch client write_on
unexplained=()

for fault; do
    for case in ${cases[$fault]}; do
        began=$SECONDS
        advance
        "fault_$fault" "$case"
        advance
        all_have_all
        echo "$fault, $case: ok in $((SECONDS - began)) s"
    done
done
if ((${#unexplained[@]})); then
    printf "nothing is lost, but the damaged member doesn't say what to do: %s\n" "${unexplained[@]}" >&2
    exit 1
fi
echo "disks ok: every member has the $(wc -l <expected) writes that were acknowledged"
