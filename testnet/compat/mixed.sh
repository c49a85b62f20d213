#!/usr/bin/env bash
# Checks that two nodes of the last release and two of this tree work together. It all runs
# twice, so that each version founds and serves once. Needs curl and jq.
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

# must NODE ARGUMENT...: like `on`, but silent, and a failure ends the script.
must() { on "$@" >command.log 2>&1 || fail "failed: $*"; }

start() {
    "${programs[${1%?}]}" --data "$1" run --preset local --mesh mixed --api 127.0.0.1:0 "${@:2}" \
        "${options[@]}" >"$1.log" 2>&1 &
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
    # Only an open space takes joiners of both releases by its ticket.
    found space --access open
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

# join_all ARGUMENT...: runs a command on all nodes but the founder.
join_all() { for node in "${others[@]}"; do must "$node" "$@"; done; }

check_store() {
    join_all kv join "$(on "$founder" kv create 2>create.log)"
    join_all kv map join "$(on "$founder" kv map create a-map --shards 2 2>create.log)"
    for node in "${nodes[@]}"; do
        eventually on "$node" kv put last "$node"
        all_print "$node" kv get last
        eventually on "$node" kv map put a-map "$node" 36
        all_print 36 kv map get a-map "$node"
    done
}

check_queue() {
    join_all queue join "$(on "$founder" queue create 2>create.log)"
    "${programs[${founder%?}]}" --data "$founder" queue work shout -- tr a-z A-Z >worker.log 2>&1 &
    all_print HELLO queue push shout hello --wait 30s
}

# Every node maps its own share, so the count is right only if all four took part.
check_jobs() { all_print $'word\t4' job run --on shared --words --fold count; }

# rpc NODE METHOD PARAMETERS: prints the result of a call to the chain.
rpc() {
    jq -n "{method: \"eth_$2\", params: [$3]}" |
        curl -s --max-time 60 -H 'content-type: application/json' -d @- \
            "$(jq -r .api "$1/api.json")/v1/chains/a-chain/rpc" | jq -er .result
}

check_chain() {
    local payer=0x1a642f0E3c3aF545E7AcBD38b07251B3990914F1
    local payee=0x2222222222222222222222222222222222222222
    # 7 wei on chain 77, signed by the key whose bytes are all 1.
    local payment=0xf8658085174876e80082520894222222222222222222222222222222222222222207
    payment+=8081bda04e6df56e2db78aadace56cf52974003fa3418dfcc611c568ae11bda5719cbb
    payment+=83a032a85dcb82cd47bb0e000667510d20fa542dc02bee71ae34800171966588d8e3
    join_all evm join "$(on "$founder" evm init a-chain --validators 4 --chain-id 77 \
        --fund "$payer=1" 2>create.log)"
    eventually rpc "${others[0]}" sendRawTransaction "\"$payment\""
    for node in "${nodes[@]}"; do
        eventually prints 0x7 rpc "$node" getBalance "\"$payee\", \"latest\""
    done
}

parts=(topic service blob space group store queue chain jobs)
mkdir shared
echo word >shared/words.txt
options=(--share "shared=$PWD/shared" --allow-jobs "$("${programs[old]}" job key 2>key.log)")

for order in "old1 new1 new2 old2" "new3 old3 old4 new4"; do
    read -ra nodes <<<"$order"
    founder=${nodes[0]} others=("${nodes[@]:1}")
    start "$founder"
    seed=$(on "$founder" status -o json | jq -er '.addresses[0]')
    founder_id=${seed##*/}
    for node in "${others[@]}"; do start "$node" --seed "$seed"; done
    for part in "${parts[@]}"; do
        "check_$part"
        echo "founded by the ${founder%?} version: $part works"
    done
    stop_all
done

# The version of the rules is part of a development chain's id, and no flag names it any more.
for version in old new; do
    rules=()
    [[ $version == new ]] || rules=(--rules 1)
    "${programs[$version]}" --data dev evm dev --evm 127.0.0.1:0 "${rules[@]}" >dev.log 2>&1 &
    eventually grep -q 'started with rules version 1' dev.log
    kill $! && wait $!
done
echo "a development chain of rules version 1 goes on"
