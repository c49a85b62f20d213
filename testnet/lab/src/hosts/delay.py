"""Carries frames between two new TAP devices, each a fixed time late.

Arguments: the names of the devices, and the delay in milliseconds.
This stands in for netem, which not every kernel has.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF = 0x400454CA
TAP_WITHOUT_HEADER = 0x1002
MAX_FRAMES = 10_000


def tap(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    request = struct.pack("16sH", name.encode(), TAP_WITHOUT_HEADER)
    fcntl.ioctl(device, TUNSETIFF, request)
    return device


def carry(near: int, far: int, delay: float) -> None:
    frames: deque[tuple[float, int, bytes]] = deque()
    while True:
        wait = max(0.0, frames[0][0] - time.monotonic()) if frames else None
        for device in select.select([near, far], [], [], wait)[0]:
            frame = os.read(device, 65536)
            if len(frames) < MAX_FRAMES:
                other = far if device == near else near
                frames.append((time.monotonic() + delay, other, frame))
        while frames and frames[0][0] <= time.monotonic():
            _, device, frame = frames.popleft()
            try:
                os.write(device, frame)
            except OSError:
                continue  # A device that is down loses its frames.


if __name__ == "__main__":
    ends = tap(sys.argv[1]), tap(sys.argv[2])
    # The caller goes on once the devices are there.
    if os.fork() == 0:
        os.closerange(0, 3)
        carry(*ends, int(sys.argv[3]) / 1000)
