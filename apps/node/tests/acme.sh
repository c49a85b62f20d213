#!/usr/bin/env bash
# Has edges order certificates from Pebble, the test authority of Let's Encrypt, on loopback: by
# HTTP-01, by TLS-ALPN-01, and with a challenge that comes to another edge. One is renewed while
# its edge runs, and one is kept over a restart. A domain that leads nowhere holds up no other,
# an account that the authority has lost is made anew, and a certificate that can't be written is
# shown.
#
# Needs pebble, curl, openssl and python3; exits with 77 without them. AETHER_BUILT names a folder
# with an `aether` that is built already.
set -euo pipefail
for program in pebble pebble-challtestsrv curl openssl python3; do
    command -v "$program" >/dev/null || { echo "ACME not tested: $program is needed" >&2; exit 77; }
done
aether=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)/aether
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

until_ok() {
    for _ in $(seq 600); do "${@:2}" >/dev/null 2>&1 && return; sleep 0.2; done
    echo "FAILED: $1"; tail -n 20 ./*.log; exit 1
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=pebble \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
    -keyout key.pem -out pebble.pem 2>/dev/null
cat >pebble.json <<JSON
{"pebble": {"listenAddress": "127.0.0.1:$acme", "managementListenAddress": "127.0.0.1:$admin",
  "certificate": "pebble.pem", "privateKey": "key.pem", "httpPort": $plain, "tlsPort": $secure,
  "certificateValidityPeriod": 60}}
JSON
pebble-challtestsrv -dns01 "127.0.0.1:$dns" -management "127.0.0.1:$control" -defaultIPv6 '' \
    -http01 '' -https01 '' -tlsalpn01 '' >dns.log 2>&1 &
mkdir www && echo hello >www/page
python3 -m http.server -b 127.0.0.1 -d www "$origin" >origin.log 2>&1 &

# Sets $authority to its process. Each start has a new root, and knows no account.
start_pebble() {
    PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 PEBBLE_WFE_NONCEREJECT=0 \
        pebble -config pebble.json -dnsserver "127.0.0.1:$dns" >pebble.log 2>&1 &
    authority=$!
    until_ok "Pebble starts" curl -fsS --noproxy '*' --cacert pebble.pem -o root.pem \
        "https://127.0.0.1:$admin/roots/0"
}
start_pebble

curl -fsS --noproxy '*' -d '{"host": "a-gone.test"}' "http://127.0.0.1:$control/set-servfail"

# edge NAME PORT [FLAG...]: sets $edge to its process.
edge() {
    cat >"$1.toml" <<TOML
[cdn]
domains = ["www.aether.test", "aether.test", "a-gone.test"]
acme_directory = "https://127.0.0.1:$acme/dir"
acme_ca = "pebble.pem"
TOML
    "$aether" --data "$1" cdn run --config "$1.toml" --preset local --mesh "acme $work" \
        --api 127.0.0.1:0 --http "127.0.0.1:$2" "${@:3}" >>"$1.log" 2>&1 &
    edge=$!
}
stop() { kill "$1"; wait "$1"; }
get() {
    curl -fsSL --noproxy '*' --cacert root.pem --connect-to ::127.0.0.1: "$@" | grep -qx hello
}
serial() {
    openssl s_client -connect "127.0.0.1:$secure" -servername aether.test \
        </dev/null 2>/dev/null | openssl x509 -noout -serial
}
issued() { grep -c "Issued certificate" pebble.log; }

edge first "$secure" --origin "http://127.0.0.1:$origin"
until_ok "TLS-ALPN-01" get "https://aether.test:$secure/page"
until_ok "TLS 1.2" get --tls-max 1.2 "https://www.aether.test:$secure/page"
before=$(serial)
stop "$edge"
edge first "$secure" --redirect "127.0.0.1:$plain"
until_ok "the redirect" get "http://aether.test:$plain/page"
[[ $(serial) == "$before" && $(issued) == 2 ]] || { echo "FAILED: it ordered again"; exit 1; }
echo "ordered by TLS-ALPN-01, and kept over a restart"

is_renewed() { [[ $(serial) != "$before" ]] && get "https://aether.test:$secure/page"; }
until_ok "the renewal" is_renewed
grep -q "Attempting to validate w/ HTTP" pebble.log
echo "renewed by HTTP-01, without a restart"

ticket=$("$aether" --data first cdn status | awk '$1 == "ticket" { print $2 }')
edge second "$other" --site "$ticket"
until_ok "a challenge to another edge" get "https://aether.test:$other/page"
echo "ordered by an edge that the authority doesn't come to"

stop "$authority" || true
start_pebble
until_ok "a new account" get "https://aether.test:$secure/page"
echo "renewed after the authority lost its accounts"

# A folder in the file's place makes the write fail, also for root.
stop "$edge"
rm second/acme/aether.test.pem && mkdir second/acme/aether.test.pem
edge second "$other" --site "$ticket"
until_ok "a certificate that can't be written" get "https://aether.test:$other/page"
"$aether" --data second cdn status | grep -q "aether.test: valid until .*failed to write"
rmdir second/acme/aether.test.pem && kill -HUP "$edge"
until_ok "the second try at writing" test -f second/acme/aether.test.pem
echo "shown although it can't be written, and written later"
