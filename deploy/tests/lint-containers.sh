#!/bin/bash
# Lints the Containerfile and the chart, and checks which values the chart refuses. Starts no server.
# shellcheck source=deploy/tests/common.sh
. "$(dirname "$0")/common.sh"
need hadolint helm kubernetes-validate
chart=$root/deploy/chart
everything=$tests/containers/everything.yaml

hadolint "$root/deploy/image/Containerfile"
helm lint --quiet --strict "$chart"
helm lint --quiet --strict "$chart" --values "$everything"

render() { helm template aether "$chart" "$@"; }
render >default.yaml
render --set founders=1 >single.yaml
render --values "$everything" --set leave.from=6,existingSecret=own,secretMounts='{tls}' >all.yaml
kubernetes-validate --strict --quiet default.yaml single.yaml all.yaml

# The image, the Compose file and the chart name the workspace's version.
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -1)
expect 0 "localhost/aether:$version\"" cat default.yaml
expect 0 "localhost/aether:$version}" cat "$root/deploy/compose/compose.yaml"

expect 1 '' grep -e 7070 -e 'kind: Job' default.yaml
expect 0 'memory = 67108864' cat all.yaml
[[ $(render --set replicas=5 | grep aether/settings) == "$(grep aether/settings default.yaml)" ]] ||
    fail "scaling would restart the pods"

refuses() { expect 1 "$2" render --set "$1"; }
refuses replica=5 replica
refuses founders=33 founders
refuses founders=2 'survives no failure'
refuses replicas=2 "can't be scaled away"
refuses replicas=0 replicas
refuses founders=1,replicas=2 "can't be scaled up"
refuses 'settings.cluster.groups={sales}' 'at least 4 founders'
refuses 'founders=4,settings.cluster.ledgers={coins}' 'needs settings.cluster.accounts'
refuses settings.cluster.node=same 'set by the chart'
refuses 'settings.cluster.members={a}' 'set by the chart'
refuses settings.data=/tmp 'set by the chart'
refuses settings.nats.credentials=token 'stored in a ConfigMap'
refuses settings.nats.listen=4222 'an address with a port'
refuses settings.api.listen=0.0.0.0:7070 'open the API'
echo "$name: ok"
