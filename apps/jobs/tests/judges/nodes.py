"""Five workers in the current folder. The first three are the members of the broker."""

import json
import os
import random
import socket
import subprocess
import sys
import time
import urllib.request
from contextlib import contextmanager, suppress
from pathlib import Path

AETHER = os.environ["AETHER"]
IS_ALL = sys.argv[1:] == ["all"]
ROOT = Path(__file__).resolve().parents[4]
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
# A process that is started with this prefix dies with the judge.
LEASH = ["setpriv", "--pdeathsig", "KILL"]


def shell(line):
    return subprocess.check_output(["bash", "-eo", "pipefail", "-c", line], text=True).strip()


def until(what, condition, pause=0.05):
    """Returns the first true value of a condition, which may ask a node that is down."""
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with suppress(OSError):
            if value := condition():
                return value
        time.sleep(pause)
    raise TimeoutError(f"waited in vain for {what}")


def free_ports():
    """Yields ports below those of outgoing connections, so that they stay free in a restart."""
    for port in random.sample(range(10_000, 32_000), 1000):
        with suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield port


class Node:
    def __init__(self, name, port):
        self.data = Path(name).resolve()
        self.share = Path(f"{name}-share")
        self.share.mkdir()
        self.address = f"/ip4/127.0.0.1/tcp/{port}"
        self.process = None
        self.peer = None

    def command(self, *arguments):
        return [*LEASH, AETHER, "--data", self.data, *arguments]

    def start(self):
        (self.data / "api.json").unlink(missing_ok=True)
        flags = ["--config", "node.toml", "--listen", self.address, "--share", f"data={self.share}"]
        with open(f"{self.data}.log", "a") as log:
            self.process = subprocess.Popen(self.command("run", *flags), stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def get(self, path):
        api = json.loads((self.data / "api.json").read_text())["api"]
        with HTTP.open(f"{api}/v1/{path}", timeout=30) as response:
            return json.load(response)

    def run(self, *arguments, status=0):
        ran = subprocess.run(self.command(*arguments), capture_output=True, text=True, check=False)
        assert ran.returncode == status, f"{arguments}: status {ran.returncode}\n{ran.stderr}"
        return ran

    def leftovers(self):
        """Returns the blobs with their pins, the scratch files, and the processes of tasks."""
        scratch = self.data / "job-scratch"
        found = [*self.get("blobs")["blobs"], *scratch.glob("*")]
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (folder / "cwd").readlink().is_relative_to(scratch):
                    found.append((folder / "cmdline").read_text())
        return found


def until_whole(nodes):
    def workers(node):
        return sum(worker["is_up"] for worker in node.get("jobs/nodes"))

    until("all workers", lambda: all(workers(node) == len(nodes) for node in nodes))
    until("three voters", lambda: nodes[0].get("replication")[0]["spare"] == 1)


def check_nothing_is_left(nodes):
    for job in nodes[0].get("jobs"):
        if job["result"]:
            nodes[-1].run("job", "delete", job["id"])
    began = time.monotonic()
    with suppress(TimeoutError):
        until("the nodes to clean up", lambda: not any(node.leftovers() for node in nodes))
    for node in nodes:
        assert not node.leftovers(), f"left on {node.data.name}: {node.leftovers()}"
    print(f"no blob, scratch file or process is left after {time.monotonic() - began:.1f} s")


@contextmanager
def five_nodes(lease="3s"):
    ports = free_ports()
    nodes = [Node(f"node{number}", next(ports)) for number in range(5)]
    Path("node.toml").write_text(f"""
        preset = "local"
        mesh = "judges-{os.getpid()}"
        api.listen = "127.0.0.1:0"
        network.mdns = false
        network.seeds = {[node.address for node in nodes]}
        jobs.allow_commands = ["{nodes[0].run("job", "key").stdout.strip()}"]
        jobs.slots = 2
        jobs.lease = "{lease}"
    """)
    try:
        for node in nodes:
            node.start()
        for node in nodes:
            node.peer = until("a node to start", lambda node=node: node.get("status"))["peer"]
        nodes[0].run("queue", "create", "--members", "3")
        ticket = nodes[0].run("queue", "ticket").stdout.strip()
        for node in nodes[1:3]:
            node.run("queue", "join", ticket)
        until_whole(nodes)
        yield nodes
    except Exception:
        print(shell("tail -n 15 node?.log"), file=sys.stderr)
        raise
    finally:
        for node in nodes:
            if node.process:
                node.kill()
