"""Starts servers on loopback. They die with the thread that started them, however it ends."""

import ctypes
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

PR_SET_PDEATHSIG = 1
LIBC = ctypes.CDLL(None)


def die_with_parent() -> None:
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def spawn(command: list[str], log: Path, env: dict[str, str]) -> subprocess.Popen:
    with log.open("w") as file:
        return subprocess.Popen(
            command, stdout=file, stderr=file, env=os.environ | env, preexec_fn=die_with_parent
        )


def until(attempt: Callable, what: object = "a condition"):
    """Repeats an attempt until it gives something, for up to a minute."""
    deadline = time.monotonic() + 60
    while not (found := attempt()):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.02)
    return found


def wait_for(log: Path, pattern: str) -> str:
    """Returns the pattern's group, once it is in the log."""
    return until(lambda: re.search(pattern, log.read_text()), f"{pattern!r} in {log}")[1]


class Node:
    """A node of the program that JUDGED names. After a restart, it has the same ports."""

    def __init__(self, data: str, *flags: str, **env: str) -> None:
        self.data, self.log, self.flags, self.env = data, Path(f"{data}.log"), flags, env
        self.ports: dict[str, int] = {}

    def command(self) -> list[str]:
        command = [os.environ["JUDGED"], "--data", self.data, "run", "--preset", "local"]
        command += ["--api", "127.0.0.1:0", *self.flags]
        return command + [f"--{name}=127.0.0.1:{port}" for name, port in self.ports.items()]

    def start(self, **ports: int) -> "Node":
        """Starts the node, with listeners on these ports, which may be 0."""
        self.ports |= ports
        self.process = spawn(self.command(), self.log, self.env)
        return self

    def ready(self) -> "Node":
        banner = wait_for(self.log, r"(?s)\n(\n.*)\ninterface ")
        self.address = re.search(r"/ip4/\S+/p2p/\S+", banner)[0]
        self.ports = {d: int(re.search(rf"\n{d} +\S+:(\d+)", banner)[1]) for d in self.ports}
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def queue(self, *words: str) -> str:
        command = [os.environ["JUDGED"], "--data", self.data, "queue", *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    @property
    def url(self) -> str:
        return f"nats://127.0.0.1:{self.ports['nats']}"


def form_broker(first: Node, *others: Node) -> None:
    ticket = first.queue("create", "--members", "3")
    for node in others:
        node.queue("join", ticket)
