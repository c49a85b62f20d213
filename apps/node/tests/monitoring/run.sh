#!/usr/bin/env bash
# Judges the metrics and deploy/monitoring with Prometheus' own tools: promtool checks the rules, runs their
# tests and lints a node's metrics, and a Prometheus scrapes a testnet and runs the dashboard's queries.
#
# Needs promtool, prometheus, curl and jq; exits with 77 if one is missing. AETHER_BUILT names a folder with
# an `aether` that is built already.
here=$(cd "$(dirname "$0")" && pwd)
for tool in promtool prometheus curl jq; do
    if ! command -v "$tool" >/dev/null; then
        "$(dirname "$0")/../../../../testkit/checks/omit.sh" judges/monitoring "$tool is needed"
        exit 77
    fi
done
# shellcheck source-path=SCRIPTDIR source=../../../../testnet/compat/common.sh
source "$here/../../../../testnet/compat/common.sh"
aether=$("$root/testnet/built.sh" -p aether-node)/aether
deploy=$root/deploy/monitoring
isolate

promtool check config "$deploy/prometheus.yml"
promtool check rules "$deploy/alerts.yml"
promtool test rules "$here/alerts.test.yml"

# Three nodes with everything, and one whose API is locked, with a port for monitoring.
"$aether" testnet up -n 3 --port 0 >"$scratch/testnet.log" 2>&1 &
AETHER_METRICS__LISTEN=127.0.0.1:0 "$aether" run --preset local --data "$scratch/locked" \
    --api 127.0.0.1:0 --api-auth token --api-tls 2>"$scratch/locked.log" &
is_ready() {
    "$aether" testnet status -o json | tee "$scratch/status.json" |
        jq -e '[.nodes[] | select(.ready)] | length == 3'
}
# The nodes are ready before the site is published, and the addresses are printed after that.
eventually grep '^dashboard ' "$scratch/testnet.log"
eventually is_ready
eventually grep '^metrics ' "$scratch/locked.log"
mapfile -t targets < <(
    jq -r '.nodes[].api | ltrimstr("http://")' "$scratch/status.json"
    sed -n 's|^metrics  *http://||p' "$scratch/locked.log"
)

# A family that nothing has counted yet has no series to check.
"$aether" queue push mail hello --api "${targets[0]}" >/dev/null
"$aether" service call math add '[1, 2]' --api "${targets[0]}" >/dev/null
curl -fsS --noproxy '*' "$(jq -r '.nodes[0].site' "$scratch/status.json")" >/dev/null
for target in "${targets[@]}"; do
    curl -fsS --noproxy '*' -H 'Accept: text/plain' "$target/metrics" >"$scratch/metrics.txt"
    promtool check metrics <"$scratch/metrics.txt" || fail "promtool rejects the metrics of $target"
    while read -r family; do
        grep -qF "| \`$family\` |" "$root/docs/reference/metrics.md" ||
            fail "add $family to list/families.toml"
    done < <(sed -n 's/^# TYPE \(aether_[^ ]*\).*/\1/p' "$scratch/metrics.txt")
done

# The shipped configuration, with these targets and a shorter interval.
cp "$deploy/alerts.yml" "$scratch"
sed -e "s/targets: .*/targets: $(jq -cn '$ARGS.positional' --args "${targets[@]}")/" -e 's/15s/2s/' \
    "$deploy/prometheus.yml" >"$scratch/prometheus.yml"
prometheus --config.file "$scratch/prometheus.yml" --storage.tsdb.path "$scratch/tsdb" \
    --web.listen-address 127.0.0.1:0 2>"$scratch/prometheus.log" &
eventually grep 'Listening on' "$scratch/prometheus.log"
api=$(sed -n 's/.*Listening on.* address=\([0-9.:]*\).*/\1/p' "$scratch/prometheus.log")/api/v1

# query EXPRESSION [FILTER]: prints what jq's filter makes of the result, by default its first value.
query() {
    curl -fsS --noproxy '*' "$api/query" --data-urlencode "query=$1" | jq -r ".data.result | ${2:-.[0].value[1]}"
}
eventually prints 4 query 'sum(up{job="aether"})'
for kind in store broker ledger; do
    eventually prints 3 query "sum(aether_replica_state{kind=\"$kind\",state=\"healthy\"})"
done
eventually prints 3 query 'sum(aether_queue_tasks{queue="mail",state="ready"})'

rules_work() {
    curl -fsS --noproxy '*' "$api/rules" | jq -e '[.data.groups[].rules[].health] | unique == ["ok"]'
}
eventually rules_work
prints '' query 'ALERTS{alertstate="firing"}' '.[].metric.alertname' || fail "a healthy testnet raises alerts"

while read -r expression; do
    expression=${expression//\$instance/.+}
    query "${expression//\$__rate_interval/1m}" >/dev/null || fail "Prometheus rejects $expression"
done < <(jq -r '.panels[].targets[]?.expr' "$deploy/grafana.json")
echo "monitoring: ok"
