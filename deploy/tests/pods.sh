#!/bin/bash
# Runs the chart's pods as processes, each in a network namespace, behind a name server.
# shellcheck source=deploy/tests/containers/shared.sh
. "$(dirname "$0")/containers/shared.sh"
need helm unbound python3
python3 -c 'import yaml' 2>/dev/null || skip "PyYAML is needed"
find_program
isolate

# Only this test's mounts change.
mount -t tmpfs tmpfs /run
printf '%s\n' 'nameserver 192.0.2.1' 'options ndots:5' \
    'search test.svc.cluster.local svc.cluster.local cluster.local' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf
python3 -B "$tests/containers/scenario.py" || { tail -n 15 ./*/log >&2; fail "see above"; }
echo "$name: ok"
