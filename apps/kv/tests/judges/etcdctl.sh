# shellcheck shell=bash disable=SC2154
# Sourced by run.sh: etcd's own command line.

# json FILTER ARGUMENT...: prints a part of etcdctl's answer.
json() { ctl -w json "${@:2}" | jq -cr "$1"; }

lines() { printf '%s\n' "$@"; }

check_keys() {
    expect OK at node1 put /k/a 1
    expect OK at node2 put /k/b 2
    expect "$(lines OK /k/a 1)" at node3 put /k/a 3 --prev-kv
    for node in node1 node2 node3; do
        expect "$(lines /k/a 3 /k/b 2)" at "$node" get --prefix /k/
    done
    expect '[2,4,2]' json '.kvs[0] | [.create_revision, .mod_revision, .version]' get /k/a
    expect 1 ctl get /k/a --rev 2 --print-value-only
    expect 2 ctl get --prefix /k/ --order DESCEND --sort-by KEY --limit 1 --print-value-only
    expect '[2,true]' json '[.count, .more]' get --prefix /k/ --limit 1
    refused 'future revision' ctl get /k/a --rev 1000

    lines 'value("/k/a") = "3"' '' 'put /k/c won' 'del /k/b' '' 'put /k/c lost' '' >request
    expect '[true,5]' json '[.succeeded, .header.revision]' txn <request
    lines 'mod("/k/a") = "2"' '' 'put /k/c twice' '' 'get /k/c' '' >request
    expect "$(lines FAILURE '' /k/c won)" ctl txn <request

    launch watch etcdctl --endpoints "${etcd_urls[node2]}" watch --prefix /k/ --rev 4
    expect 2 ctl del --prefix /k/
    eventually prints "$(lines PUT /k/a 3 PUT /k/c won DELETE /k/b '' DELETE /k/a '' DELETE /k/c)" \
        cat watch.log
    end TERM watch

    expect 'compacted revision 5' ctl compact 5
    refused 'has been compacted' ctl get /k/a --rev 4
    refused 'has been compacted' ctl watch /k/a --rev 2
    head -c 1600000 /dev/zero >large
    refused 'request is too large' ctl put /large <large
}

grant() { ctl lease grant "$1" | cut -d' ' -f2; }

check_leases() {
    local lease
    lease=$(grant 600)
    expect OK ctl put /leased 1 --lease "$lease"
    expect "lease $lease keepalived with TTL(600)" ctl lease keep-alive --once "$lease"
    ctl lease timetolive --keys "$lease" | grep 'TTL(600s).*\[/leased\]' >/dev/null
    expect "$(lines 'found 1 leases' "$lease")" ctl lease list
    expect "lease $lease revoked" ctl lease revoke "$lease"
    expect '' ctl get /leased
    expect "lease $lease already expired" ctl lease timetolive "$lease"
    refused 'requested lease not found' ctl put /leased 1 --lease "$lease"

    eventually put_briefly
    eventually prints '' ctl get /brief
}

put_briefly() { ctl put /brief 1 --lease "$(grant 2)"; }

# contend COMMAND NAME ARGUMENT...: a second contender gets its turn only when the first gives up.
contend() {
    launch first etcdctl --endpoints "${etcd_urls[node1]}" "$@"
    eventually grep "^$2/" first.log
    launch second etcdctl --endpoints "${etcd_urls[node2]}" "$@"
    eventually prints 2 json .count get --prefix "$2/"
    expect '' cat second.log
    end TERM first
    eventually grep "^$2/" second.log
    end TERM second
}

agree_on_hash() { json '[.[].HashKV.hash] | length == 3 and (unique | length) == 1' endpoint hashkv; }

check_cluster() {
    expect "$(lines "${peers[@]}" | jq -Rnc '[inputs] | sort')" json '[.members[].name] | sort' member list
    eventually prints '[3,1]' json \
        '[([.[].Status.header.member_id], [.[].Status.leader]) | unique | length]' endpoint status
    expect '[true,true,true]' json '[.[].health]' endpoint health
    eventually prints true agree_on_hash
    expect '' ctl alarm list
    ctl defrag >defrag.log 2>&1
    refused 'aether kv join' ctl member add other --peer-urls http://127.0.0.1:1
    refused 'users and roles are not supported' ctl role add reader
    eventually lead node2

    expect OK ctl put /saved yes
    at node3 snapshot save snapshot >snapshot.log 2>&1
    on node3 kv restore "$PWD/snapshot" restored --members 1 >/dev/null
    expect yes on node3 kv get /saved --store restored
}

judge_etcdctl() {
    start_store
    check_keys
    check_leases
    contend lock /lock
    expect held ctl lock /lock echo held
    contend elect /election proposal
    check_cluster
}

# certificate NAME OPTION...: writes NAME.pem and NAME.key.
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$1" \
        -keyout "$1.key" -out "$1.pem" "${@:2}" 2>openssl.log
}

judge_tls() {
    local leaf=(-addext basicConstraints=CA:FALSE) trust=(--cacert ca.pem)
    local issued=("${leaf[@]}" -CA ca.pem -CAkey ca.key)
    certificate ca
    certificate server "${issued[@]}" -addext subjectAltName=IP:127.0.0.1
    certificate client "${issued[@]}" -addext extendedKeyUsage=clientAuth
    certificate stranger "${leaf[@]}" -addext extendedKeyUsage=clientAuth
    export AETHER_KV__CERTIFICATE=$PWD/server.pem AETHER_KV__KEY=$PWD/server.key
    export AETHER_KV__CLIENT_CA=$PWD/ca.pem
    start_store

    local client=("${trust[@]}" --cert client.pem --key client.key) server=${etcd_urls[node1]}
    local put=(timeout 60 etcdctl --dial-timeout 2s --command-timeout 2s put /secret changed)
    expect OK at node1 "${client[@]}" put /secret kept
    refused 'deadline exceeded' "${put[@]}" --endpoints "$server" "${trust[@]}"
    refused 'deadline exceeded' "${put[@]}" --endpoints "$server" "${trust[@]}" \
        --cert stranger.pem --key stranger.key
    refused 'deadline exceeded' "${put[@]}" --endpoints "http://${server#https://}"
    expect kept at node2 "${client[@]}" get /secret --print-value-only
    expect '[true,true,true]' json '[.[].health]' "${client[@]}" endpoint health
    at node1 "${client[@]}" member list | grep -F "$server" >/dev/null
    curl -sSf -m 60 "${client[@]}" "$server/health" | jq -e '.health == "true"' >/dev/null
}
