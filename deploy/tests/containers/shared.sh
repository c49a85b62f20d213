# shellcheck shell=bash
# What the tests of the image, the Compose file and the chart share.
# shellcheck source=deploy/tests/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../common.sh"

# Sets AETHER_BUILT, building the program if necessary.
find_program() {
    AETHER_BUILT=$("$root/testnet/built.sh" -p aether-node)
    export AETHER_BUILT
}

# Runs the test again with a network, mounts and processes of its own, which all end with it.
isolate() {
    if [[ -n ${AETHER_ISOLATED:-} ]]; then
        ip link set lo up
        return
    fi
    need ip unshare
    local unshare=(unshare --net --pid --mount-proc --fork --kill-child)
    "${unshare[@]}" true 2>/dev/null || skip "root is needed, to make namespaces"
    AETHER_ISOLATED=1 timeout --foreground -s KILL 1800 "${unshare[@]}" "$tests/$name.sh"
    exit
}

need_podman() {
    need podman runc newuidmap setpriv jq
    cut -d: -f1 /etc/subuid | grep -qxF "${AETHER_PODMAN_USER:-?}" ||
        skip "set AETHER_PODMAN_USER to an ordinary user who is listed in /etc/subuid"
    [[ -n ${AETHER_PACKAGES:-} ]] || { need buildah readelf strip; find_program; }
}

# Runs a command as that user, with a home in the scratch folder.
rootless() {
    setpriv --reuid "$AETHER_PODMAN_USER" --regid "$(id -g "$AETHER_PODMAN_USER")" --clear-groups \
        env -i PATH="$PATH" USER="$AETHER_PODMAN_USER" HOME="$scratch/home" \
        XDG_RUNTIME_DIR="$scratch/home/run" TMPDIR="$scratch/home/run" "$@"
}

# Loads the image into that user's podman, and sets `image` to its name.
load_image() {
    if [[ -n ${AETHER_PACKAGES:-} ]]; then
        cp "$AETHER_PACKAGES"/aether-*-"$arch".oci.tar image.tar
    else
        strip -o stripped "$AETHER_BUILT/aether"
        "$root/deploy/image/build.sh" stripped "$arch" image.tar
    fi
    # A node that has only loopback addresses isn't ready.
    ip address add 10.99.0.1/24 dev lo
    mkdir -p home/run home/.config/containers
    # These work without a systemd session, and with either version of cgroups.
    printf '%s\n' '[engine]' 'runtime = "runc"' 'cgroup_manager = "cgroupfs"' \
        'events_logger = "file"' >home/.config/containers/containers.conf
    chown -R "$AETHER_PODMAN_USER:" home
    chmod 755 "$scratch" image.tar
    rootless podman pull --quiet docker-archive:image.tar >/dev/null
    # shellcheck disable=SC2034
    image=$(tar -xOf image.tar manifest.json | jq -r '.[0].RepoTags[0]')
}
