"""Runs a command in a network in which 127.0.0.1 is far away, and 127.0.0.2 is near.

    unshare --net --map-root-user python3 link.py ROUND-TRIP-MS LOSS MEGABITS SEED COMMAND...

Each packet to 127.0.0.1 leaves by a TUN device, and comes back half a round trip later. This needs
no netem, which many kernels lack. All connections share one link, in both directions.
"""

import fcntl
import os
import random
import select
import struct
import subprocess
import sys
import time
from collections import deque
from pathlib import Path

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_INFO = 0x1001
MTU = 1500

ROUTES = f"""
link set lo up
address add 127.0.0.2/32 dev lo
link set far up mtu {MTU} txqueuelen 10000
rule add preference 10 lookup local
rule del preference 0
rule add preference 5 iif lo to 127.0.0.1 lookup 9
route add 127.0.0.1 dev far src 127.0.0.1 table 9
"""

SETTINGS = {
    "conf/far/route_localnet": "1",
    "conf/far/accept_local": "1",
    "conf/far/rp_filter": "0",
    "conf/all/rp_filter": "0",
}


def open_link() -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN_WITHOUT_INFO))
    for name, value in SETTINGS.items():
        Path("/proc/sys/net/ipv4", name).write_text(value)
    subprocess.run(["ip", "-batch", "-"], input=ROUTES, text=True, check=True)
    return device


def carry(device: int, ended: int, round_trip: float, loss: float, bits_per_second: float) -> None:
    """Carries packets until `ended` is readable. The link queues a round trip's worth of them."""
    under_way: deque[tuple[float, bytes]] = deque()
    free_at = 0.0
    while True:
        wait = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
        readable, _, _ = select.select([device, ended], [], [], wait)
        if ended in readable:
            return
        now = time.monotonic()
        if readable:
            packet = os.read(device, MTU)
            if free_at - now < round_trip and random.random() >= loss:
                free_at = max(free_at, now) + 8 * len(packet) / bits_per_second
                under_way.append((free_at + round_trip / 2, packet))
        while under_way and under_way[0][0] <= now:
            os.write(device, under_way.popleft()[1])


def main() -> int:
    millis, loss, megabits, seed = map(float, sys.argv[1:5])
    random.seed(seed)
    device = open_link()
    with subprocess.Popen(sys.argv[5:]) as command:
        carry(device, os.pidfd_open(command.pid), millis / 1e3, loss, megabits * 1e6)
    return command.returncode


sys.exit(main())
