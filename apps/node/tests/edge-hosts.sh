#!/usr/bin/env bash
# What three edges do if the machine of one has a clock that is hours off, or a full disk.
#
# Needs curl, dig, faketime, iproute2 and user namespaces, and exits with 77 without the last three.
# AETHER_BUILT names a folder with an `aether` that is built already.
# shellcheck source-path=SCRIPTDIR
set -euo pipefail
PATH=$PATH:/usr/sbin
built=${in_namespace-$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)}
if [[ -z ${in_namespace-} ]]; then
    if ! unshare -rmn faketime now ip link set lo up 2>/dev/null; then
        echo "nothing tried: faketime, ip and user namespaces are needed" >&2
        exit 77
    fi
    in_namespace=$built exec unshare -rmn "$0"
fi
source "$(dirname "$0")/../../../testnet/compat/common.sh"
isolate
ip link set lo up
cd "$scratch"
mkdir site 3
mount -t tmpfs -o size=256m none 3
trap 'stop_all; umount 3; rm -rf "$scratch"' EXIT
faketime=$(faketime -m now printenv LD_PRELOAD)
site=()

on() { "$built/aether" --data "$1/data" "${@:2}"; }
get() { curl --silent --fail --noproxy '*' --max-time 10 "$1"; }

# start EDGE [CLOCK-OFFSET]
start() {
    LD_PRELOAD=${2:+$faketime} FAKETIME=${2-} FAKETIME_DONT_FAKE_MONOTONIC=1 \
        AETHER_EDGE__LINGER=0s "$built/aether" --data "$1/data" cdn run --preset local \
        --api "127.0.0.1:710$1" --listen "/ip4/127.0.0.1/tcp/400$1" --http "127.0.1.$1:80" \
        --address "127.0.1.$1" --dns "127.0.1.$1:53" --dns-name www.example.org "${site[@]}" \
        >"$1.log" 2>&1 &
    last=$!
    eventually on "$1" cdn status
}

restart_third() {
    kill "$last"
    wait "$last"
    start 3 "$@"
    eventually all_name 1 2 3
}

named_by() { dig +short +tries=1 "@127.0.1.$1" www.example.org | cut -d. -f4 | sort | xargs; }

all_name() {
    local edge
    for edge in 1 2 3; do prints "$*" named_by "$edge" || return; done
}

publish() {
    echo "$1" >site/index.html
    on 1 cdn publish site >publish.log 2>&1 || fail "failed to publish '$1'"
}

start 1
publish first
site=(--site "$(on 1 cdn status -o json | grep -o '"ticket": *"[^"]*' | cut -d'"' -f4)")
start 2
start 3
eventually all_name 1 2 3

echo "an edge whose clock is behind is left out once it misses a change"
restart_third -2h
publish second
grep -q '2 of 3 edges' publish.log || fail "the edge that missed the change wasn't counted"
eventually all_name 1 2

echo "an edge whose clock is ahead takes changes, and makes none"
restart_third +2h
publish third
eventually prints third get http://127.0.1.3
! on 3 cdn purge --all >purge.log 2>&1 || fail "a purge was dated two hours ahead"
grep -q 'minutes ahead' purge.log || fail "the refusal doesn't name the clock"

echo "a load balancer keeps an edge on a full disk until it misses a change"
restart_third
is_unready() { ! get "http://127.0.0.1:7103/health/ready${1-}"; }
cat /dev/zero >3/filler 2>/dev/null || true
eventually is_unready
eventually get 'http://127.0.0.1:7103/health/ready?local=true'
publish fourth
eventually is_unready '?local=true'
eventually all_name 1 2
echo "edges ok"
