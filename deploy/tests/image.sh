#!/bin/bash
# Runs the image with rootless podman, a read-only root and no capabilities.
# shellcheck source=deploy/tests/containers/shared.sh
. "$(dirname "$0")/containers/shared.sh"
need unbound curl
need_podman
isolate
load_image

podman() { rootless podman "$@"; }
stop() { podman rm --all --force --time 0 >/dev/null; }
# The host's network is the test's own.
run() {
    podman run --detach --network host --read-only --cap-drop all \
        --security-opt no-new-privileges "$@" >/dev/null
}
peer_id() { podman exec "$1" aether status -o json | jq -er .peer; }

# The archive is an OCI layout too.
podman pull --quiet oci-archive:image.tar >/dev/null
podman rmi --all >/dev/null
podman pull --quiet docker-archive:image.tar >/dev/null

layer=$(tar -xOf image.tar manifest.json | jq -r '.[0].Layers[0]')
tar -xOf image.tar "$layer" | tar -t >files
[[ $(grep 'bin/.' files) == usr/bin/aether ]] || fail "the image has other programs than aether"
expect 0 '' grep -x etc/ssl/certs/ca-certificates.crt files
expect 0 65532:65532 podman image inspect --format '{{.Config.User}}' "$image"
size=$(podman image inspect --format '{{.Size}}' "$image")
echo "unpacked: $size bytes"

podman create --name first --network host --read-only --cap-drop all --volume data:/data \
    "$image" >/dev/null
began=$(date +%s%3N)
podman start first >/dev/null
eventually curl -sf localhost:7070/health/live
echo "from podman start to the first answer: $(($(date +%s%3N) - began)) ms"
eventually podman healthcheck run first
before=$(peer_id first)

# The node stops by itself at SIGTERM, and its volume keeps its identity.
podman stop --time 45 first >/dev/null
expect 0 'status 0' podman inspect --format 'status {{.State.ExitCode}}' first
podman rm first >/dev/null
run --name first --volume data:/data "$image"
eventually peer_id first
[[ $(peer_id first) == "$before" ]] || fail "the node has lost its key"

# Seeds and origins are found by different resolvers: the program's own, and glibc's.
cat >unbound.conf <<CONF
server:
  interface: 127.0.0.53
  username: ""
  chroot: ""
  pidfile: ""
  local-zone: "." static
  local-data: "first.example.org A 127.0.0.1"
CONF
unbound -d -c unbound.conf &
run --name second --dns 127.0.0.53 "$image" run --api 127.0.0.1:7071 \
    --listen /ip4/127.0.0.1/tcp/4002 --seed /dns4/first.example.org/tcp/4001
is_connected() { [[ $(podman exec second aether peers) == *"$before"* ]]; }
eventually is_connected
# The first node refuses this host name, which shows that it was reached.
expect 1 'not allowed' podman exec second aether status --api http://first.example.org:7070
echo "$name: ok"
