#!/usr/bin/env bash
# Uses the ledger, the store, the site and a space of a large testnet, while a tenth of its other
# nodes are killed and come back, again and again. No request is repeated, so each failure shows.
#
#   churn.sh [NODES [ROUNDS]]     100 nodes and 5 rounds by default; 100 need an optimized build
#
# Needs curl and jq; exits with 77 without them. AETHER_BUILT names a folder with an `aether` that is
# built already.
set -euo pipefail
nodes=${1:-100} rounds=${2:-5}
servers=5
# In a smaller testnet all nodes vote, and the kills would hit validators.
((nodes > 30)) || { echo "NODES is $nodes: give a number from 31 to 100" >&2; exit 2; }
for program in curl jq; do
    command -v "$program" >/dev/null && continue
    "$(dirname "$0")/../../../testkit/checks/omit.sh" tour/churn "$program is needed"
    exit 77
done
aether=$("$(dirname "$0")/../../../testnet/built.sh" -p aether-node)/aether
unset AETHER_BUILT {http,all}_proxy
work=$(mktemp -d)
export AETHER_TESTNET=$work/testnet XDG_CONFIG_HOME=$work/config XDG_DATA_HOME=$work/data
trap '"$aether" testnet down; rm -rf "$work"' EXIT

fail() { echo "FAILED: $1"; exit 1; }
on() { "$aether" --data "$AETHER_TESTNET/node$1" "${@:2}"; }
until_ok() {
    local deadline=$((SECONDS + 90))
    until "${@:2}" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || fail "$1"
        sleep 0.5
    done
}
has_members() { [[ $(on 1 peers -o json | jq length) == "$1" ]]; }
has_few_links() { (($(on "$1" status -o json | jq .connections) <= 24 + servers)); }
has_note() { [[ $(on "$1" map get notes churn last) == "$2" ]]; }

# Writes through one server, and reads through the next.
uses=0
use() {
    local writer=$((uses % servers + 1)) reader=$(((uses + 1) % servers + 1))
    uses=$((uses + 1))
    on "$writer" ledger send dev bob 1 --from alice >/dev/null || fail "payment $uses"
    on "$writer" kv put count "$uses" >/dev/null || fail "put $uses"
    [[ $(on "$reader" kv get count) == "$uses" ]] || fail "get $uses"
    on "$writer" map put notes churn last "$uses" >/dev/null || fail "note $uses"
    curl -fsS --max-time 10 "$(jq -r ".nodes[$reader - 1].site" "$work/up.json")" |
        grep -q "It works" || fail "page $uses"
}
use_for() {
    local end=$((SECONDS + $1))
    while ((SECONDS < end)); do use; done
}

"$aether" testnet up --detach --port 0 --nodes "$nodes" -o json >"$work/up.json"
eval "$("$aether" testnet env --shell sh)"
echo "$nodes nodes are ready after $SECONDS s"
until_ok "node 1 doesn't list all" has_members $((nodes - 1))

tenth=$(((nodes - servers + 9) / 10))
for ((round = 0; round < rounds; round++)); do
    for ((step = 0; step < tenth; step++)); do
        "$aether" testnet kill $((servers + 1 + (round * tenth + step) % (nodes - servers))) >/dev/null
    done
    # In every other round, they come back before they are removed.
    use_for $((round % 2 ? 5 : 25))
    ((round % 2)) || until_ok "the killed nodes are still listed" has_members $((nodes - 1 - tenth))
    "$aether" testnet heal >/dev/null &
    use_for 10
    wait $! || fail "the nodes didn't come back"
    echo "round $((round + 1)): $uses uses after $SECONDS s"
done

until_ok "node 1 doesn't list all again" has_members $((nodes - 1))
for node in $(seq "$nodes"); do
    until_ok "node $node lacks the last note" has_note "$node" "$uses"
    ((node <= servers)) || until_ok "node $node has too many connections" has_few_links "$node"
done
on 1 ledger balance dev bob | tr -d , | grep -qw $((1000000 + uses)) || fail "bob's balance"
echo "ok: $uses payments, puts, gets and pages"
