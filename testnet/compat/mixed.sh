#!/usr/bin/env bash
# Checks that two nodes of release 7561603 and two of this tree form one mesh and one group. It all
# runs twice, so that each version founds and serves once. Needs jq.
#
# AETHER_OLD names the release's `aether`; without it that is built from the git history.
# AETHER_BUILT names a folder with this tree's `aether`, built already.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"
need_old 75616030e60d41aac0d541900b4610eefe1641d3
built=$("$root/testnet/built.sh" -p aether-node)
declare -A programs=([old]=$(realpath "$AETHER_OLD") [new]=$built/aether)
isolate
cd "$scratch"

# on NODE ARGUMENT...: runs a command against a node, such as old1, with that node's version.
on() { timeout 120 "${programs[${1%?}]}" --data "$1" "${@:2}"; }

# must NODE ARGUMENT...: like `on`, but silent, and a failure ends the script.
must() { on "$@" >command.log 2>&1 || fail "failed: $*"; }

start() {
    "${programs[${1%?}]}" --data "$1" run --preset local --mesh mixed --api 127.0.0.1:0 "${@:2}" \
        >"$1.log" 2>&1 &
    eventually test -s "$1/api.json"
    eventually on "$1" status
}

# found KIND OPTION...: the founder creates a space, pmap or group, and the others join it.
found() {
    local node ticket
    must "$founder" "$1" create "a-$1" "${@:2}"
    ticket=$(on "$founder" "$1" ticket "a-$1")
    for node in "${others[@]}"; do must "$node" "$1" join "$ticket"; done
}

# all_print TEXT ARGUMENT...: waits until a command prints this text on every node.
all_print() {
    local node
    for node in "${nodes[@]}"; do eventually prints "$1" on "$node" "${@:2}"; done
}

delivers() { on "$founder" topic publish news <<<hello && grep -q hello "$1-topic.log"; }

check_topic() {
    for node in "${others[@]}"; do
        "${programs[${node%?}]}" --data "$node" topic subscribe news >"$node-topic.log" 2>&1 &
        eventually delivers "$node"
    done
}

# A partitioned map is served as a service. Only the founder holds it, so the others must call.
check_service() {
    found pmap --replicas 1 --partitions 4
    must "$founder" pmap serve a-pmap
    for node in "${others[@]}"; do
        eventually on "$node" pmap put a-pmap "$node" 36
        all_print 36 pmap get a-pmap "$node"
        eventually lists_founder "$node"
    done
}

lists_founder() { on "$1" service list -o json | grep "$founder_id"; }

check_blob() {
    local id
    seq 100000 >numbers
    id=$(on "$founder" blob add "$PWD/numbers" -o json | jq -er .id)
    for node in "${others[@]}"; do eventually fetches "$node" "$id"; done
}

fetches() { on "$1" blob cat "$2" | cmp - numbers; }

check_space() {
    local text=by
    found space
    for node in "${nodes[@]}"; do
        eventually on "$node" map put a-space ages "$node" 36
        all_print 36 map get a-space ages "$node"
        text+=" $node"
        must "$node" doc write a-space notes <<<"$text"
        all_print "$text" doc show a-space notes
    done
}

# A quorum is three of four, so nothing becomes final without votes of both versions.
check_group() {
    local sum=0
    found group --validators 4
    eventually on "$founder" group put a-group begun true
    all_print true group get a-group begun
    for node in "${nodes[@]}"; do
        must "$node" group add a-group sum 1 --deadline 60s
        all_print $((++sum)) group get a-group sum
    done
}

for order in "old1 new1 new2 old2" "new3 old3 old4 new4"; do
    read -ra nodes <<<"$order"
    founder=${nodes[0]} others=("${nodes[@]:1}")
    start "$founder"
    seed=$(on "$founder" status -o json | jq -er '.addresses[0]')
    founder_id=${seed##*/}
    for node in "${others[@]}"; do start "$node" --seed "$seed"; done
    for part in topic service blob space group; do
        "check_$part"
        echo "founded by the ${founder%?} version: $part works"
    done
    stop_all
done
