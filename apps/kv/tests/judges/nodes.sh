# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: the store's nodes, and the processes around them.

# The process id of each program that must keep running, and each node's etcd URL and peer id.
declare -A pids=() etcd_urls=() peers=()

# launch NAME COMMAND...: starts a program that must keep running, with its output in NAME.log.
launch() {
    # Empty the log before returning, so that nobody reads an earlier run's lines.
    : >"$1.log"
    "${@:2}" >>"$1.log" 2>&1 &
    pids[$1]=$!
}

# end SIGNAL NAME: ends such a program.
end() {
    { kill "-$1" "${pids[$2]}" && wait "${pids[$2]}"; } 2>/dev/null || true
    unset "pids[$2]"
}

all_running() {
    local name
    for name in "${!pids[@]}"; do kill -0 "${pids[$name]}" 2>/dev/null || fail "$name has ended"; done
}

# expect TEXT COMMAND...: the command must succeed at once, with exactly this output.
expect() { prints "$@" || fail "wrong answer: ${*:2}"; }

# refused PATTERN COMMAND...: the command must fail, and say so in these words.
refused() {
    ! "${@:2}" >refused.log 2>&1 || fail "succeeded: ${*:2}"
    grep -qE "$1" refused.log || fail "failed without '$1': ${*:2}"
}

# Prints a free port, for programs that can't report the port they bound. It is below the ephemeral
# range, so that no outgoing connection takes it in the meantime.
free_port() { python3 "$here/free_port.py"; }

# on NODE ARGUMENT...: runs a command against a node.
on() { timeout 150 "$aether" --data "$1" "${@:2}"; }

# start_node NODE OPTION...
start_node() {
    launch "$1" "$aether" --data "$1" run --preset local --mesh judges --api 127.0.0.1:0 \
        --etcd 127.0.0.1:0 "${@:2}"
    eventually test -s "$1/api.json"
    eventually on "$1" status
    peers[$1]=$(on "$1" status -o json | jq -er .peer)
}

endpoint_of() { on "$1" kv status -o json | jq -er '.doors[0]'; }

# add_node NODE MEMBER OPTION...: starts a node that joins the store of a member.
add_node() {
    start_node "$1" --seed "$(on "$2" status -o json | jq -er '.addresses[0]')"
    on "$1" kv join "$(on "$2" kv ticket)" --timeout 120s "${@:3}" >join.log 2>&1
    etcd_urls[$1]=$(endpoint_of "$1")
    eventually is_settled "$1"
}

# Succeeds if all members that the node knows are voters that are up, one per started node (up to
# 3).
is_settled() {
    on "$1" kv status -o json | jq -e --argjson count "$((${#etcd_urls[@]} < 3 ? ${#etcd_urls[@]} : 3))" \
        '.members | length == $count and all(.is_voter and .is_up) and any(.is_leader)'
}

# Starts node1 to node3 with one store, and puts their etcd URLs in $endpoints.
start_store() {
    start_node node1
    on node1 kv create >/dev/null 2>create.log
    etcd_urls[node1]=$(endpoint_of node1)
    add_node node2 node1
    add_node node3 node1
    endpoints=${etcd_urls[node1]},${etcd_urls[node2]},${etcd_urls[node3]}
}

# leader NODE: prints the node that leads, as this one sees it.
leader() {
    local node peer
    peer=$(on "$1" kv status -o json | jq -er '.members[] | select(.is_leader).peer') || return
    for node in "${!peers[@]}"; do [[ ${peers[$node]} != "$peer" ]] || echo "$node"; done
}

# Run etcdctl against the given endpoints, against one node, and against the first three nodes.
ctl_at() { timeout 120 etcdctl --dial-timeout 30s --command-timeout 30s --endpoints "$@"; }
at() { ctl_at "${etcd_urls[$1]}" "${@:2}"; }
ctl() { ctl_at "$endpoints" "$@"; }

# lead NODE: makes it the leader. jq would round the member's id.
lead() {
    local id
    id=$(at "$1" endpoint status | cut -d, -f2 | tr -d ' ')
    [[ $(leader "$1") == "$1" ]] || ctl move-leader "$id"
    [[ $(leader "$1") == "$1" ]]
}
