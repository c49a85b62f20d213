"""Two laptops that never run at the same time converge through a keeper."""

import secrets
from pathlib import Path

from nodes import SPACE, Mesh, Node, converge

FILES = {name: secrets.token_bytes(200_000) for name in ("first", "second")}


def write_and_stop(laptop: Node, text: str) -> None:
    laptop.put("days", laptop.name, text)
    laptop.run("doc", "write", SPACE, "notes", stdin=text.encode())
    laptop.attach(laptop.name, FILES[laptop.name])
    laptop.run("space", "wait", SPACE)
    laptop.stop()


def sync_and_stop(laptop: Node, keeper: Node) -> str:
    """Returns the hash of the laptop's state."""
    converge(laptop, keeper)
    state = str(laptop.json("space", "show", SPACE)["state"])
    laptop.stop()
    return state


def check(laptop: Node, author: str, text: str) -> None:
    assert laptop.get("days", author) == text
    assert laptop.text("doc", "show", SPACE, "notes") == text
    assert laptop.run("attachment", "get", SPACE, author) == FILES[author]


def test_laptops_converge_without_meeting(tmp_path: Path) -> None:
    with Mesh(tmp_path) as mesh:
        keeper = mesh.start("keeper")
        first = mesh.start("first")
        words = first.text("person", "create", "Ada", "--name", "first")
        first.run("space", "create", SPACE, "--access", "private")
        first.link(keeper, words, keeper=True)
        write_and_stop(first, "rain")

        # A link code would need both laptops running.
        second = mesh.start("second")
        address = keeper.json("status")["addresses"][0]
        flags = ["--name", "second", "--words-file", "-"]
        second.run("person", "recover", address, *flags, stdin=words.encode())
        check(second, "first", "rain")
        write_and_stop(second, "rain, then sun")

        first = mesh.start("first")
        converge(first, keeper)
        check(first, "second", "rain, then sun")

        # A laptop may add to the person's card when it returns, which takes another turn.
        state = sync_and_stop(first, keeper)
        for name in "second", "first", "second":
            previous, state = state, sync_and_stop(mesh.start(name), keeper)
            if state == previous:
                break
        assert state == previous
