"""Runs a command in a network of slow links. This needs no netem, which many kernels lack.

    unshare --net --map-root-user --pid --mount-proc --kill-child \
        python3 link.py ROUND-TRIP-MS LOSS MEGABITS SEED COMMAND...

A packet leaves by a TUN device, passes its sender's uplink, and arrives half a round trip later.
There are two kinds of senders:

- Four hosts, whose TCP defaults to CUBIC. Host N has the address 203.0.113.N, and the command
  reaches it without delay at 127.N.0.2. The variable HOSTS has the id of a process on each.
- The command's own sockets, when they send to 127.0.0.1. Each has an uplink, and TCP uses BBR.
  They reach each other without delay at 127.0.0.2.
"""

import fcntl
import heapq
import os
import random
import select
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_INFO = 0x1001
MTU = 1500
HOSTS = 4

OWN_ROUTES = f"""
link set lo up
address flush dev lo
address add 127.0.0.1/24 dev lo
address add 127.0.0.2/32 dev lo
link set far up mtu {MTU} txqueuelen 10000
rule add preference 10 lookup local
rule del preference 0
rule add preference 5 iif lo to 127.0.0.1 lookup 9
route add 127.0.0.1 dev far src 127.0.0.1 table 9 congctl bbr
"""

SETTINGS = {
    "conf/all/route_localnet": "1",
    "conf/far/accept_local": "1",
    "conf/far/rp_filter": "0",
    "conf/all/rp_filter": "0",
}


def open_device(name: bytes) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN_WITHOUT_INFO))
    return device


def configure(commands: str, *prefix: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input=commands, text=True, check=True)


def open_loopback() -> int:
    device = open_device(b"far")
    for name, value in SETTINGS.items():
        Path("/proc/sys/net/ipv4", name).write_text(value)
    configure(OWN_ROUTES)
    return device


def open_host(number: int) -> tuple[int, int]:
    """Returns a new host's device, and the id of the process that keeps the host."""
    script = "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet; echo; exec sleep infinity"
    keeper = subprocess.Popen(["unshare", "--net", "sh", "-c", script], stdout=subprocess.PIPE)
    assert keeper.stdout is not None
    keeper.stdout.readline()
    device = open_device(b"wan")
    configure(f"""
        link set wan netns {keeper.pid}
        link add near{number} type veth peer name near netns {keeper.pid}
        address add 127.{number}.0.1/24 dev near{number} scope global
        link set near{number} up""")
    inside = f"""
        link set lo up
        address flush dev lo
        address add 127.0.0.1/24 dev lo
        address add 127.{number}.0.2/24 dev near scope global
        link set near up
        address add 203.0.113.{number} dev wan
        link set wan up mtu {MTU} txqueuelen 10000
        route add default dev wan congctl cubic"""
    configure(inside, "nsenter", "--net", f"--target={keeper.pid}")
    return device, keeper.pid


def carry(
    devices: dict[bytes, int], ended: int, round_trip: float, loss: float, bits_per_second: float
) -> None:
    """Carries packets until `ended` is readable. An uplink queues a round trip's worth of them."""
    under_way: list[tuple[float, int, bytes]] = []
    free_at: dict[int | bytes, float] = {}
    watched = [ended, *devices.values()]
    while True:
        wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
        readable, _, _ = select.select(watched, [], [], wait)
        if ended in readable:
            return
        now = time.monotonic()
        for device in readable:
            packet = os.read(device, MTU)
            if packet[9] == socket.IPPROTO_UDP:
                # A host's own NAT spoils the checksums of datagrams that were sent in a batch.
                packet = packet[:26] + bytes(2) + packet[28:]
            target = devices.get(packet[16:20])
            uplink = packet[20:22] if target == device else device
            start = max(free_at.get(uplink, now), now)
            if target is not None and start - now < round_trip and random.random() >= loss:
                free_at[uplink] = start + 8 * len(packet) / bits_per_second
                heapq.heappush(under_way, (free_at[uplink] + round_trip / 2, target, packet))
        while under_way and under_way[0][0] <= now:
            os.write(*heapq.heappop(under_way)[1:])


def main() -> int:
    millis, loss, megabits, seed = map(float, sys.argv[1:5])
    random.seed(seed)
    devices = {bytes([127, 0, 0, 1]): open_loopback()}
    keepers = []
    for number in range(1, HOSTS + 1):
        devices[bytes([203, 0, 113, number])], keeper = open_host(number)
        keepers.append(str(keeper))
    with subprocess.Popen(sys.argv[5:], env={**os.environ, "HOSTS": " ".join(keepers)}) as command:
        carry(devices, os.pidfd_open(command.pid), millis / 1e3, loss, megabits * 1e6)
    return command.returncode


sys.exit(main())
