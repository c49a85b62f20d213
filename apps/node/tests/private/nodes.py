"""Runs real nodes on loopback, and drives them through the command line."""

import json
import secrets
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from cipher import seed_from_key_file

SPACE = "diary"
TIMEOUT_SECONDS = 60
Arg = str | Path


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


class Node:
    """A data folder and its process."""

    def __init__(self, folder: Path, name: str) -> None:
        self.name = name
        self.data = folder / name
        self.log = folder / f"{name}.log"
        self.running = ExitStack()

    def attempt(self, *args: Arg, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        return subprocess.run(
            ["aether", "--data", self.data, *args],
            input=stdin,
            capture_output=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )

    def run(self, *args: Arg, stdin: bytes = b"") -> bytes:
        result = self.attempt(*args, stdin=stdin)
        assert result.returncode == 0, f"{self.name}: {args}: {result.stderr.decode()}"
        return result.stdout

    def text(self, *args: Arg, stdin: bytes = b"") -> str:
        return self.run(*args, stdin=stdin).decode().strip()

    def json(self, *args: Arg) -> Any:
        return json.loads(self.run("--output", "json", *args))

    @contextmanager
    def background(self, output: Path, *args: Arg) -> Iterator[subprocess.Popen[bytes]]:
        with output.open("ab") as file:
            process = subprocess.Popen(
                ["aether", "--data", self.data, *args], stdout=file, stderr=file
            )
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(TIMEOUT_SECONDS)
            finally:
                process.kill()

    def start(self, *flags: str) -> None:
        command = ["run", "--preset", "local", "--api", "127.0.0.1:0", *flags]
        process = self.running.enter_context(self.background(self.log, *command))

        def is_ready() -> bool:
            assert process.poll() is None, self.log.read_text()[-2000:]
            return (self.data / "api.json").exists() and self.attempt("health").returncode == 0

        until(f"{self.name} to start", is_ready)

    def stop(self) -> None:
        self.running.close()

    @property
    def seed(self) -> bytes:
        return seed_from_key_file(self.data / "identity.key")

    def download(self, path: str) -> bytes:
        api = json.loads((self.data / "api.json").read_text())["api"]
        with urlopen(f"{api}/v1/{path}", timeout=TIMEOUT_SECONDS) as response:
            return bytes(response.read())

    def save(self, *command: Arg) -> bytes:
        """Runs a command whose last argument is a file to write, and returns the file."""
        file = self.data.parent / secrets.token_hex(8)
        self.run(*command, file)
        return file.read_bytes()

    def export(self) -> bytes:
        return self.save("space", "export", SPACE)

    def put(self, name: str, key: str, value: object) -> None:
        self.run("map", "put", SPACE, name, key, json.dumps(value))

    def get(self, name: str, key: str) -> Any:
        return json.loads(self.run("map", "get", SPACE, name, key))

    def attach(self, name: str, content: bytes) -> None:
        self.run("attachment", "put", SPACE, name, "-", stdin=content)

    def digest(self) -> str | None:
        """Returns the hash of the space's entries, if the node has the space."""
        spaces = json.loads(self.download("spaces"))["spaces"]
        return next((space["status"]["digest"] for space in spaces if space["name"] == SPACE), None)

    def link(self, other: "Node", words: str, *, keeper: bool = False) -> None:
        flags = ["--keeper"] if keeper else []
        code = self.text("person", "link", *flags, "--words-file", "-", stdin=words.encode())
        command = ["keeper", "add"] if keeper else ["person", "join"]
        other.run(*command, code, "--name", other.name)


class Mesh(ExitStack):
    """Nodes that have the first one as their seed, and that stop at the end of a `with` block."""

    def __init__(self, folder: Path, *flags: str) -> None:
        super().__init__()
        self.folder = folder
        self.flags = ["--mesh", secrets.token_hex(8), *flags]

    def start(self, name: str) -> Node:
        """Starts a node, on its earlier data folder if it has one."""
        node = Node(self.folder, name)
        self.callback(node.stop)
        node.start(*self.flags)
        if "--seed" not in self.flags:
            self.flags += ["--seed", node.json("status")["addresses"][0]]
        return node


def converge(*nodes: Node) -> None:
    def agree() -> bool:
        digests = {node.digest() for node in nodes}
        return len(digests) == 1 and None not in digests

    until(f"equal entries on {[node.name for node in nodes]}", agree)
