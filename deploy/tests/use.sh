#!/usr/bin/env bash
# Uses an installed program as a newcomer does: a testnet, a payment, a cached page. use.sh PROGRAM
set -euo pipefail
aether=$1
HOME=$(mktemp -d)
unset "${!AETHER_@}" "${!XDG_@}"
trap '"$aether" testnet down >/dev/null 2>&1 || true; rm -rf "$HOME"' EXIT
cd "$HOME"
fail() { echo "$aether: $*" >&2; exit 1; }

"$aether" testnet up --detach --nodes 1 --port 0 >/dev/null
eval "$("$aether" testnet env)"

"$aether" ledger send dev bob 5 --from alice >/dev/null
balance=$("$aether" ledger balance dev bob)
[[ $balance == 1000005 ]] || fail "bob has $balance coins after the payment"

fetch() { curl --silent --show-error --include --max-time 30 --noproxy '*' "$SITE_URL"; }
fetch >/dev/null
page=$(fetch)
[[ $page == *"cache-status: aether; hit"*"It works"* ]] || fail "the page is not cached: $page"
