# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: long-running programs. start_NAME starts one with the first three endpoints,
# and `check_NAME ROUND` checks that it works with the data written in that round.

round() {
    local service
    rounds=$((${rounds:-0} + 1))
    for service in "${chosen[@]}"; do "check_$service" "$rounds"; done
    all_running
    echo "${chosen[*]}: working $1"
}

judge_services() {
    local service node dead others=()
    chosen=("$@")
    start_store
    for service; do "start_$service"; done
    round "at the start"

    # Patroni sticks to one endpoint, so make that node the one that fails.
    for node in "${!etcd_urls[@]}"; do
        if grep -qsxF "the primary uses ${etcd_urls[$node]}" patroni.log; then eventually lead "$node"; fi
    done
    eventually leader node1
    dead=$(<"$scratch/attempt.log")
    for node in node1 node2 node3; do [[ $node == "$dead" ]] || others+=("$node"); done
    end KILL "$dead"
    survivor=${others[0]}
    round "after the leader was killed"

    add_node node4 "$survivor" --replace "${peers[$dead]}"
    round "after it was replaced"

    # This node keeps running, and the programs still have its endpoint in their lists.
    add_node node5 "$survivor" --replace "${peers[${others[1]}]}"
    round "after a running member was replaced"
    [[ ! -v pids[patroni] ]] || hand_over_patroni
}

# The script's own reads and writes go to a member that stays.
survivor=node1
store() { at "$survivor" "$@"; }

# Never repeats a put, so each key is written at most once.
write_on() {
    local count=0
    while sleep 0.2; do
        etcdctl --endpoints "$endpoints" put "/watched/$((++count))" "$count" >/dev/null 2>&1 || true
    done
}

start_watch() {
    launch watcher etcdctl --endpoints "$endpoints" watch --prefix /watched/ --rev 1
    launch writer write_on
}

# The watch has seen every put once and in order, also those while the store had no leader.
check_watch() {
    eventually store put "/watched/round$1" "$1"
    eventually has_seen_all
}

has_seen_all() {
    store get --prefix /watched/ --sort-by CREATE --print-value-only >written || return
    sleep 0.3
    # A round's own put may be repeated.
    awk 'NR % 3 == 2 { key = $0 } NR % 3 == 0 && !(key ~ /round/ && seen[key]++)' watcher.log >seen
    diff written <(head -n "$(wc -l <written)" seen)
}

start_patroni() {
    local bin=$cache/venv/bin
    "$bin/ruff" check --quiet --no-cache "$here"
    "$bin/ruff" format --check --quiet --no-cache "$here"
    "$bin/mypy" --strict --no-error-summary --cache-dir "$scratch/mypy" "$here"/*.py
    launch patroni "$bin/python" -uB "$here/patroni_pair.py" "${endpoints//http:\/\//}"
}

# says TEXT: waits until the pair has printed this line, or has given up.
says() {
    eventually has_said "$1"
    grep -qxF "$1" patroni.log || fail "Patroni has given up"
}

has_said() { grep -qxF "$1" patroni.log || ! kill -0 "${pids[patroni]}"; }

check_patroni() {
    eventually store put /service/judge/config "{\"round\": $1}"
    says "the replica sees round $1"
}

hand_over_patroni() {
    eventually store put /service/judge/config '{"hand_over": true}'
    says "the replica leads"
    unset 'pids[patroni]'
}

# kube PATH OPTION...: calls kube-apiserver.
kube() {
    curl -sS --fail-with-body -m 30 --cacert kube/apiserver.crt -H 'Authorization: Bearer judge' \
        -H 'Content-Type: application/json' "$kube_url$1" "${@:2}"
}

maps=/api/v1/namespaces/default/configmaps

start_kubernetes() {
    local port
    port=$(free_port)
    kube_url=https://127.0.0.1:$port
    openssl genrsa -out accounts.key 2048 2>/dev/null
    echo judge,judge,1,system:masters >tokens.csv
    launch kubernetes "$cache/kubernetes/env/bin/kube-apiserver" --etcd-servers "$endpoints" \
        --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port "$port" --cert-dir kube \
        --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24 \
        --authorization-mode AlwaysAllow --token-auth-file tokens.csv \
        --service-account-issuer judge --service-account-key-file accounts.key \
        --service-account-signing-key-file accounts.key --etcd-compaction-interval 20s
    eventually kube /readyz
    eventually kube /api/v1/namespaces/default
    launch kube-watch curl -sSN --cacert kube/apiserver.crt -H 'Authorization: Bearer judge' \
        "$kube_url$maps?watch=true&resourceVersion=0"
}

# write_objects ROUND: ten calls in a row must succeed, so even one failing endpoint is noticed.
write_objects() {
    local index
    name=round$1-$SECONDS-$RANDOM
    for index in 1 2 3 4 5 6; do
        kube "$maps" -d "{\"metadata\": {\"name\": \"$name-$index\", \"labels\": {\"try\": \"$name\"}}}" \
            >object || return
    done
    jq '.data.state = "changed"' object >changed
    kube "$maps/$name-6" -X PUT -d @changed && kube "$maps/$name-1" -X DELETE || return
    # An event has a lease.
    kube /api/v1/namespaces/default/events \
        -d "{\"metadata\": {\"name\": \"$name\"}, \"involvedObject\": {\"namespace\": \"default\"}}" || return
    kube "$maps/$name-6" -X PUT -d @changed | jq -e '.reason == "Conflict"'
    [[ ${PIPESTATUS[1]} == 0 ]]
}

watched() {
    jq -rs --arg name "$name" \
        'map(select(.object.metadata.labels.try == $name).type[:1]) | add' kube-watch.log
}

listed() { kube "$maps?labelSelector=try%3D$name$1" | jq -c '[(.items | length), .metadata.continue != null]'; }

check_kubernetes() {
    local name
    eventually write_objects "$1"
    eventually prints AAAAAAMD watched
    eventually prints '[5,false]' listed ''
    eventually prints '[2,true]' listed '&limit=2'
    eventually kube /readyz
}

start_traefik() {
    traefik_port=$(free_port)
    # It needs a key below its root.
    store put traefik/http/routers/first/rule "Path(\`/first\`)" >/dev/null
    store put traefik/http/routers/first/service ping@internal >/dev/null
    launch traefik "$cache/traefik/env/bin/traefik" --global.checkNewVersion=false \
        --global.sendAnonymousUsage=false "--entryPoints.web.address=127.0.0.1:$traefik_port" \
        --ping.manualRouting=true --providers.providersThrottleDuration=100ms \
        "--providers.etcd.endpoints=${endpoints//http:\/\//}"
}

routed() { curl -s -m 30 -o /dev/null -w '%{http_code}' "http://127.0.0.1:$traefik_port/$1"; }

check_traefik() {
    eventually store put traefik/http/routers/first/rule "Path(\`/round$1\`)"
    eventually prints 200 routed "round$1"
    expect 404 routed "round$(($1 - 1))"
}

start_coredns() {
    dns_port=$(free_port)
    printf '%s\n' "judge.test:$dns_port {" 'bind 127.0.0.1' errors 'etcd {' \
        "endpoint ${endpoints//,/ }" '}' '}' >Corefile
    launch coredns "$cache/coredns/env/bin/coredns" -conf Corefile
}

check_coredns() {
    eventually store put /skydns/test/judge/www "{\"host\": \"192.0.2.$1\"}"
    eventually prints "192.0.2.$1" "$cache/venv/bin/python" -B "$here/resolve.py" "$dns_port" www.judge.test
}
