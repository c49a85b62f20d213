#!/bin/bash
# The Compose file's three nodes keep a store through the loss of one, with its volume.
#
# Like image.sh, this needs root to make namespaces, and AETHER_PODMAN_USER to name the user who
# runs podman. It uses one shared network with fixed names, not a bridge.
# shellcheck source=deploy/tests/containers/shared.sh
. "$(dirname "$0")/containers/shared.sh"
need docker-compose podman-compose openssl curl
need_podman
isolate
load_image

podman() { rootless podman "$@"; }
stop() { podman rm --all --force --time 0 >/dev/null; }
compose() {
    rootless AETHER_IMAGE="$image" podman-compose --in-pod false \
        -f compose.yaml -f etcd.yaml -f host-network.yaml "$@" >/dev/null
}
on() { podman exec "aether-node$1" aether "${@:2}"; }
is_healthy() { [[ $(on "$1" kv status) == *"3 of 3 voters up"* ]] && on "$1" health; }

rootless podman-compose --help >/dev/null || skip "$AETHER_PODMAN_USER may not run podman-compose"
cp "$root"/deploy/compose/{compose,etcd}.yaml "$tests/containers/host-network.yaml" home
cd home
mkdir -m 700 secrets && openssl rand -hex 16 >secrets/cluster && chmod 644 secrets/cluster
chown -R "$AETHER_PODMAN_USER:" secrets ./*.yaml
docker-compose config --quiet

compose up --detach
eventually is_healthy 1
eventually podman healthcheck run aether-node3
on 1 kv put before 1

podman rm --force --time 0 aether-node1 >/dev/null
podman volume rm aether_node1 >/dev/null
eventually on 2 kv put during 2
expect 0 1 on 3 kv get before
expect 0 '"health":"true"' curl -s 127.0.0.13:2379/health

compose up --detach --no-recreate node1
eventually is_healthy 1
expect 0 2 on 1 kv get during
echo "$name: ok"
