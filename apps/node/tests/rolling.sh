#!/usr/bin/env bash
# Restarts three edges in turn behind HAProxy, on loopback, while wrk reads and curl uploads. HAProxy
# follows the edges' readiness and retries nothing, so each request that an edge drops shows.
#
# Needs haproxy, wrk, curl and python3; exits with 77 without them. AETHER_BUILT names a folder with
# an `aether` that is built already.
set -euo pipefail
PATH=$PATH:/usr/sbin
for program in haproxy wrk curl python3; do
    command -v "$program" >/dev/null && continue
    "$(dirname "$0")/../../../testkit/checks/omit.sh" web/rolling "$program is needed"
    exit 77
done
aether=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)/aether
unset AETHER_BUILT {http,all}_proxy
work=$(mktemp -d)
trap 'jobs -p | xargs -r kill -KILL 2>/dev/null; wait 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"

read -r -a ports < <(python3 -c '
import socket
held = [socket.create_server(("127.0.0.1", 0)) for _ in range(8)]
print(*(one.getsockname()[1] for one in held))')
front=${ports[6]} origin=${ports[7]}

fail() { echo "FAILED: $1"; tail -n 20 ./*.log; exit 1; }
until_ok() {
    for _ in $(seq 600); do "${@:2}" >/dev/null 2>&1 && return; sleep 0.2; done
    fail "$1"
}

python3 - "$origin" >origin.log 2>&1 <<'PYTHON' &
import http.server, sys

class Origin(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        read = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        body = b"%d" % read if read else b"page " * 2000
        self.send_response(200)
        self.send_header("Cache-Control", "max-age=1")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = answer

http.server.ThreadingHTTPServer.request_queue_size = 256
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Origin).serve_forever()
PYTHON

declare -a edges site=()
start() {
    AETHER_EDGE__LINGER=2s "$aether" --data "edge$1" cdn run --preset local --mesh "rolling $work" \
        --http "127.0.0.1:${ports[$1]}" --api "127.0.0.1:${ports[$1 + 3]}" \
        --origin "http://127.0.0.1:$origin" "${site[@]}" >>"edge$1.log" 2>&1 &
    edges[$1]=$!
    until_ok "edge $1 starts" curl -fsS "http://127.0.0.1:${ports[$1 + 3]}/health/ready"
}
start 0
site=(--site "$("$aether" --data edge0 cdn status | awk '$1 == "ticket" { print $2 }')")
start 1
start 2

cat >haproxy.cfg <<CONFIG
defaults
    mode http
    retries 0
    timeout connect 30s
    timeout client 60s
    timeout server 60s
    timeout check 30s
listen site
    bind 127.0.0.1:$front
    option httpchk GET /health/ready?local=true
    default-server check inter 250ms fall 1 rise 1
$(for n in 0 1 2; do echo "    server edge$n 127.0.0.1:${ports[n]} port ${ports[n + 3]}"; done)
CONFIG
haproxy -db -f haproxy.cfg >haproxy.log 2>&1 &
until_ok "the site" curl -fsS "http://127.0.0.1:$front/"

# Each upload takes eight seconds: longer than an edge lingers. Each uploader has its own file,
# because curl writes an answer and its line break separately.
head -c 800000 /dev/urandom >upload
upload() {
    while [[ ! -e finished ]]; do
        curl -sS --limit-rate 100k -T upload -w '\n' "http://127.0.0.1:$front/upload" || true
    done >"answers$1" 2>&1
}
uploaders=()
for n in 1 2 3 4; do
    upload "$n" &
    uploaders+=($!)
done
wrk --threads 1 --connections 16 --duration 10m --timeout 60s "http://127.0.0.1:$front/" >wrk.log &
reader=$!

for n in 0 1 2; do
    sleep 3
    kill "${edges[n]}"
    wait "${edges[n]}" || fail "edge $n did not stop cleanly"
    start "$n"
done
sleep 1
touch finished
kill -INT "$reader"
wait "$reader" "${uploaders[@]}"
cat answers? >uploads

grep -q 'requests in' wrk.log || fail "wrk did not finish"
! grep 'Socket errors\|Non-2xx' wrk.log || fail "requests failed"
! grep -vx 800000 uploads || fail "uploads failed"
echo "three edges restarted under $(awk '/requests in/ { print $1 }' wrk.log) requests and" \
    "$(wc -l <uploads) uploads: none failed"
