"""Prints a port of the loopback address that is free for both TCP and UDP."""

import random
import socket


def is_free(port: int) -> bool:
    try:
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            with socket.socket(type=kind) as probe:
                probe.bind(("127.0.0.1", port))
    except OSError:
        return False
    return True


print(next(filter(is_free, random.sample(range(10_000, 32_000), 100))))
