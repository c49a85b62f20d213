#!/usr/bin/env bash
# Has edges order certificates from Pebble, the test authority of Let's Encrypt, on loopback.
#
#   acme.sh [PART...]     without a part: challenges, ten and example
#
# challenges  Orders by HTTP-01, by TLS-ALPN-01, and with a challenge that comes to another edge. One
#             certificate is renewed while its edge runs, and one is kept over a restart. A domain
#             that leads nowhere holds up no other, an account that the authority has lost is made
#             anew, and a certificate that can't be written is shown.
# ten         Ten edges that start at once order a name and a wildcard once, and renew them once. A
#             partner gets them only when it is allowed.
# example     The example `site` gets its certificate and answers DNS.
# faults      Ten edges join at once, one is wiped while the authority is away, and the edge that
#             ordered dies.
#
# Needs pebble, curl, openssl and python3; exits with 77 without them. AETHER_BUILT names a folder
# with an `aether` and a `site` that are built already.
set -euo pipefail
for program in pebble pebble-challtestsrv curl openssl python3; do
    command -v "$program" >/dev/null || {
        "$(dirname "$0")/../../../testkit/checks/omit.sh" judges/acme "$program is needed"
        exit 77
    }
done
(($#)) || set -- challenges ten example
built=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node -p aether-examples \
    --bin aether --bin site)
aether=$built/aether
unset AETHER_BUILT
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"

# These ports stay unbound for a while, so they are below those that the system hands out.
read -r acme admin dns control plain secure origin other < <(python3 -c '
import contextlib, random, socket
held = []
while len(held) < 8:
    with contextlib.suppress(OSError):
        held.append(socket.create_server(("127.0.0.1", random.randrange(11000, 32000))))
print(*(one.getsockname()[1] for one in held))')

fail() { echo "FAILED: $1"; tail -n 20 ./*.log; exit 1; }
until_ok() {
    for _ in $(seq 600); do "${@:2}" >/dev/null 2>&1 && return; sleep 0.2; done
    fail "$1"
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=pebble \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
    -keyout key.pem -out pebble.pem 2>/dev/null
mkdir www && echo hello >www/page
python3 -m http.server -b 127.0.0.1 -d www "$origin" >origin.log 2>&1 &
origin_process=$!

# start_pebble DNS_ADDRESS LIFE: sets $authority to its process. Each start has a new root, and knows
# no account. Certificates live for LIFE seconds.
start_pebble() {
    cat >pebble.json <<JSON
{"pebble": {"listenAddress": "127.0.0.1:$acme", "managementListenAddress": "127.0.0.1:$admin",
  "certificate": "$work/pebble.pem", "privateKey": "$work/key.pem", "httpPort": $plain,
  "tlsPort": $secure, "certificateValidityPeriod": $2}}
JSON
    PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 PEBBLE_WFE_NONCEREJECT=0 \
        pebble -config pebble.json -dnsserver "$1:$dns" >pebble.log 2>&1 &
    authority=$!
    until_ok "Pebble starts" curl -fsS --noproxy '*' --cacert "$work/pebble.pem" -o root.pem \
        "https://127.0.0.1:$admin/roots/0"
}
orders() { grep -c "Added order" pebble.log; }
issued() { grep -c "Issued certificate" pebble.log; }

# edge NAME ADDRESS:PORT [FLAG...]: serves $domains, and sets $edge to its process.
edge() {
    cat >"$1.toml" <<TOML
[cdn]
domains = [$domains]
acme_directory = "https://127.0.0.1:$acme/dir"
acme_ca = "$work/pebble.pem"
TOML
    "$aether" --data "$1" cdn run --config "$1.toml" --preset local --mesh "acme $PWD" \
        --api 127.0.0.1:0 --http "$2" "${@:3}" >>"$1.log" 2>&1 &
    edge=$!
}
stop() { kill "$1"; wait "$1"; }
crash() { kill -KILL "$@"; wait "$@" || true; }
ticket_of() { "$aether" --data "$1" cdn status | awk '$1 == "ticket" { print $2 }'; }
status_says() { "$aether" --data "$1" cdn status | grep "$2" >/dev/null; }
get_at() {
    [[ $(curl -fsSL -m 10 --noproxy '*' --cacert root.pem --connect-to "::$1:" "${@:2}") == hello ]]
}
get() { get_at 127.0.0.1 "$@"; }
# serial ADDRESS NAME
serial() {
    openssl s_client -connect "$1:$secure" -servername "$2" </dev/null 2>/dev/null |
        openssl x509 -noout -serial
}

part_challenges() {
    pebble-challtestsrv -dns01 "127.0.0.1:$dns" -management "127.0.0.1:$control" -defaultIPv6 '' \
        -http01 '' -https01 '' -tlsalpn01 '' >dns.log 2>&1 &
    start_pebble 127.0.0.1 40
    until_ok "DNS starts" curl -fsS --noproxy '*' -d '{"host": "a-gone.test"}' \
        "http://127.0.0.1:$control/set-servfail"
    domains='"www.aether.test", "aether.test", "a-gone.test"'

    edge first "127.0.0.1:$secure" --origin "http://127.0.0.1:$origin"
    until_ok "TLS-ALPN-01" get "https://aether.test:$secure/page"
    until_ok "TLS 1.2" get --tls-max 1.2 "https://www.aether.test:$secure/page"
    before=$(serial 127.0.0.1 aether.test)
    stop "$edge"
    edge first "127.0.0.1:$secure" --redirect "127.0.0.1:$plain"
    until_ok "the redirect" get "http://aether.test:$plain/page"
    [[ $(serial 127.0.0.1 aether.test) == "$before" && $(issued) == 2 ]] || fail "it ordered again"
    echo "ordered by TLS-ALPN-01, and kept over a restart"

    until_served "the renewal" aether.test "$before" 1
    grep -q "Attempting to validate w/ HTTP" pebble.log
    echo "renewed by HTTP-01, without a restart"

    ticket=$(ticket_of first)
    domains='"aether.test", "second.aether.test"'
    edge second "127.0.0.1:$other" --site "$ticket"
    until_ok "a challenge to another edge" get "https://second.aether.test:$other/page"
    echo "ordered by an edge that the authority doesn't come to"

    stop "$authority" || true
    start_pebble 127.0.0.1 40
    until_ok "a new account" get "https://aether.test:$secure/page"
    echo "renewed after the authority lost its accounts"

    # A folder in the file's place makes the write fail, also for root.
    stop "$edge"
    rm second/acme/aether.test.pem && mkdir second/acme/aether.test.pem
    edge second "127.0.0.1:$other" --site "$ticket"
    until_ok "a certificate that can't be written" get "https://aether.test:$other/page"
    until_ok "its status" status_says second "aether.test: valid until .*failed to write"
    rmdir second/acme/aether.test.pem && kill -HUP "$edge"
    until_ok "the second try at writing" test -f second/acme/aether.test.pem
    echo "shown although it can't be written, and written later"
}

# numbered N [FLAG...]: starts the edge at 127.0.0.N, which also answers DNS.
numbered() {
    edge "edge$1" "127.0.0.$1:$secure" --address "127.0.0.$1" --dns "127.0.0.$1:$dns" \
        --dns-name shop.test "${@:2}"
    processes[$1]=$edge
}
# Starts edge 11 as the first of a site, and sets $ticket.
found_site() {
    numbered 11 --origin "http://127.0.0.1:$origin"
    until_ok "the first edge" status_says edge11 ticket
    ticket=$(ticket_of edge11)
}
shows_new() {
    local shown
    shown=$(serial "$1" "$2") && [[ $shown != "$3" ]] && get_at "$1" "https://$2:$secure/page"
}
# until_served WHAT NAME OLD_SERIAL N...: waits until each of these edges has a new certificate for
# the name. The count of orders then shows that they share it.
until_served() {
    local number
    for number in "${@:4}"; do
        until_ok "$1: edge $number" shows_new "127.0.0.$number" "$2" "$3"
    done
}
# expect_orders COUNT WHAT: on a slow machine, certificates may have fallen due meanwhile.
expect_orders() {
    (($(orders) == $1 || $(orders) <= per_renewal * (1 + (SECONDS - began) / (life / 2)))) ||
        fail "$2: $(orders) orders instead of $1"
    (($(orders) >= $1)) || fail "$2: Pebble's log shows only $(orders) orders"
    echo "$2; orders so far: $(orders)"
}

part_ten() {
    life=50 per_renewal=2 domains=
    start_pebble 127.0.0.11 "$life"
    found_site
    kill -KILL "$edge"
    domains='"shop.test", "*.shop.test"' began=$SECONDS
    for number in {11..20}; do numbered "$number" --site "$ticket"; done
    until_served "a name at ten edges" shop.test none {11..20}
    until_served "a wildcard at ten edges" a.shop.test none {11..20}
    expect_orders 2 "ten edges started at once, with a name and a wildcard"
    name=$(serial 127.0.0.11 shop.test)
    wildcard=$(serial 127.0.0.11 a.shop.test)

    numbered 21 --site "$("$aether" --data edge11 cdn partner add friend)"
    until_ok "the partner's refusal" status_says edge21 "doesn't hand its certificates"
    ! grep -rq "PRIVATE KEY" edge21/acme 2>/dev/null || fail "the partner has a key"
    "$aether" --data edge12 cdn partner add friend --certificates >/dev/null
    until_served "the partner's wildcard" a.shop.test none 21
    "$aether" --data edge12 cdn status -o json | tr -d ' \n' |
        grep '"partners_with_certificates":\["friend"\]' >/dev/null
    echo "a partner got the certificates once it was allowed"

    until_served "the renewal of the name" shop.test "$name" {11..21}
    until_served "the renewal of the wildcard" b.shop.test "$wildcard" {11..21}
    expect_orders 4 "both were renewed"
}

part_faults() {
    life=3600 per_renewal=1 domains='"shop.test"' began=$SECONDS
    start_pebble 127.0.0.11 "$life"
    found_site
    for number in {12..21}; do numbered "$number" --site "$ticket"; done
    until_served "ten edges that join" shop.test none {11..21}
    expect_orders 1 "ten edges joined at once"

    stop "$authority" || true
    crash "${processes[12]}"
    rm -r edge12
    numbered 12 --site "$ticket"
    until_served "a wiped edge" shop.test none 12
    echo "a wiped edge got the certificate while the authority was away"

    crash "${processes[@]}"
    rm -r edge*/acme
    life=60 began=$SECONDS
    # The authority's name server has no domain, so it isn't the one that orders and dies.
    domains='' edge names "127.0.0.22:$other" --site "$ticket" --dns "127.0.0.22:$dns" \
        --dns-name shop.test
    start_pebble 127.0.0.22 "$life"
    # Most of the site's edges stay away, so these first wait for them.
    for number in 11 12; do numbered "$number" --site "$ticket"; done
    until_ok "a minority" status_says edge11 "waiting for other edges"
    for number in {13..21}; do numbered "$number" --site "$ticket"; done
    until_served "all edges" shop.test none {11..21}
    before=$(serial 127.0.0.13 shop.test)
    issuer=$(grep -L "from another edge" edge*/acme/shop.test.pem | tr -dc 0-9)
    kill -KILL "${processes[issuer]}"
    unset "processes[issuer]"
    until_served "the renewal by another edge" shop.test "$before" "${!processes[@]}"
    expect_orders 2 "another edge renewed after the one that had ordered died"
}

# Prints the IPv4 address that the name server at 127.0.0.11 gives for a name.
resolve() {
    python3 - "$dns" "$1" <<'PYTHON'
import socket, struct, sys
labels = b"".join(bytes([len(label)]) + label.encode() for label in sys.argv[2].split("."))
with socket.socket(type=socket.SOCK_DGRAM) as udp:
    udp.settimeout(10)
    query = struct.pack(">6H", 1, 0, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"
    udp.sendto(query, ("127.0.0.11", int(sys.argv[1])))
    print(socket.inet_ntoa(udp.recv(512)[-4:]))
PYTHON
}

part_example() {
    start_pebble 127.0.0.11 3600
    "$built/site" --local --origin "http://127.0.0.1:$origin" --domain shop.test \
        --address 127.0.0.11 --https "127.0.0.11:$secure" --dns "127.0.0.11:$dns" \
        --authority "https://127.0.0.1:$acme/dir" --roots "$work/pebble.pem" >site.log 2>&1 &
    until_ok "the example's certificate" get_at 127.0.0.11 "https://shop.test:$secure/page"
    [[ $(resolve shop.test) == 127.0.0.11 ]] || fail "the example's DNS"
    echo "the example got its certificate, and answers DNS"
}

for part in "$@"; do
    declare -F "part_$part" >/dev/null || { echo "unknown part $part" >&2; exit 2; }
    mkdir "$work/$part" && cd "$work/$part"
    processes=()
    "part_$part"
    for process in $(jobs -p | grep -vx "$origin_process"); do
        crash "$process" || true
    done 2>/dev/null
done
