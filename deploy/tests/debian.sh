#!/usr/bin/env bash
# Takes the Debian package through its life under a real systemd, in a container without a network.
#
# Needs root, systemd-container and mmdebstrap. AETHER_DEBIAN_ROOT names a system to copy instead
# of fetching one, made by the mmdebstrap line below.
# shellcheck source=deploy/tests/common.sh
source "$(dirname "$0")/common.sh"
need dpkg-deb nsenter objdump pgrep systemd-nspawn
unshare --mount --net --pid --fork true 2>/dev/null || skip "root is needed, with namespaces"
if [[ -n ${AETHER_DEBIAN_ROOT:-} ]]; then
    cp -a "$AETHER_DEBIAN_ROOT" system
else
    need mmdebstrap
    mmdebstrap --quiet --variant=apt --include=systemd,systemd-sysv,adduser,curl bookworm system
fi
package deb

cp "$AETHER_PACKAGES"/aether_*_"$arch".deb system/srv/old.deb
cp "$tests/use.sh" system/srv
dpkg-deb --raw-extract system/srv/old.deb next
expect 0 "libc6 (>= $(glibc_needed next/usr/bin/aether))" cat next/DEBIAN/control
sed -i '/^Version:/s/$/+next/' next/DEBIAN/control
dpkg-deb -Znone --build next system/srv/new.deb >/dev/null

timeout --kill-after 30 600 systemd-nspawn --quiet --directory system --boot --register=no \
    --keep-unit --private-network --console=passive --machine "aether-test-$$" >console 2>&1 &
container=$!
stop() {
    kill "$container" 2>/dev/null || cat console >&2
    wait "$container" || true
}
find_init() { init=$(pgrep -x systemd -P "$(pgrep -P "$container")"); }
eventually find_init
inside() {
    nsenter --target "$init" --all env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"
}
as_user() { inside runuser -u visitor -- "$@"; }
main_pid() { inside systemctl show --value -p MainPID aether; }
peer() { inside aether status -o json | grep -oP '"peer":"\K\w+' | sed -n 1p; }
logged() { [[ $(inside journalctl -u aether) == *"$1"* ]]; }
config=system/etc/aether/config.toml
eventually inside systemctl is-active multi-user.target
inside useradd --create-home visitor

echo "debian: install"
expect 0 "Setting up aether" inside dpkg -i /srv/old.deb
expect 0 enabled inside systemctl is-enabled aether
expect 0 aether inside stat -c %U "/proc/$(main_pid)"
first_peer=$(peer)
problems=$(inside systemd-analyze verify --man=no aether.service 2>&1)
[[ -z $problems ]] || fail "systemd-analyze verify: $problems"
expect 0 "exposure level" inside systemd-analyze security --threshold=20 aether.service
echo kept >system/srv/file
blob=$(inside aether blob add /srv/file | grep -oP '^\S+' | sed -n 1p)

echo "debian: a plain user"
expect 1 "run the command with sudo" as_user aether status
token=$(inside aether api token --role reader 2>/dev/null)
expect 0 "$first_peer" as_user env "AETHER_TOKEN=$token" aether status
as_user /srv/use.sh aether
unreadable=$(inside runuser -u aether -- find /var/lib/aether ! -readable)
[[ -z $unreadable ]] || fail "root's commands left files that the node can't read: $unreadable"

echo "debian: reload"
pid=$(main_pid)
cp "$config" valid.toml
echo 'no_such_key = 1' >>"$config"
expect 1 "failed" inside systemctl reload aether
# The container's own network is where the preset `lan` can be tried inside the unit's sandbox.
sed 's/^preset = .*/preset = "lan"/' valid.toml >"$config"
inside systemctl reload aether
eventually logged preset
[[ $(main_pid) == "$pid" ]] || fail "a reload restarted the node"

echo "debian: upgrade"
expect 0 "+next" inside dpkg -i /srv/new.deb
[[ $(main_pid) != @("$pid"|0) ]] || fail "the upgrade did not restart the node"
[[ $(peer) == "$first_peer" ]] || fail "the upgrade changed the node's key"
expect 0 'preset = "lan"' cat "$config"
expect 0 "${blob:0:8}" inside aether blob list -o json

echo "debian: a backup is restored, and a stopped service stays stopped"
expect 0 saved inside aether backup create /srv/node.backup
inside systemctl stop aether
expect 1 "sudo -u" inside aether run --config /etc/aether/config.toml
inside find /var/lib/aether -mindepth 1 -delete
expect 0 "Setting up aether" inside dpkg -i /srv/new.deb
expect 3 inactive inside systemctl is-active aether
expect 0 restored inside aether backup restore /srv/node.backup
inside systemctl start aether
[[ $(peer) == "$first_peer" ]] || fail "the service doesn't run the restored node"

echo "debian: a disabled service stays off"
inside systemctl disable --quiet --now aether
expect 0 success inside systemctl show --value -p Result aether
expect 0 "Setting up aether" inside dpkg -i /srv/new.deb
expect 3 inactive inside systemctl is-active aether
inside systemctl enable --quiet --now aether

echo "debian: remove"
pid=$(main_pid)
expect 0 "Removing aether" inside dpkg --remove aether
inside test ! -e "/proc/$pid" || fail "the node still runs after removal"
[[ -e $config ]] || fail "removal deleted the settings"

echo "debian: purge"
expect 0 "Keeping the node's key and data" inside dpkg --purge aether
left=$(find system/{etc,usr,var/log,var/lib/systemd} -name '*aether*')
[[ -z $left ]] || fail "left after the purge: $left"
expect 0 "Setting up aether" inside dpkg -i /srv/new.deb
[[ $(peer) == "$first_peer" ]] || fail "the purge destroyed the node's key"
echo "debian: ok"
