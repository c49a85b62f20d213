"""One space's history, which the tests of the format and of removals share."""

import secrets
from dataclasses import dataclass, field

import pytest

from archive import Archive, parse
from cipher import CHUNK_BYTES, seed_from_words
from nodes import SPACE, Mesh, Node, converge


@dataclass
class Content:
    values: dict[str, object] = field(default_factory=dict)
    files: dict[str, bytes] = field(default_factory=dict)

    def attach(self, author: Node, name: str, size: int) -> None:
        self.files[name] = secrets.token_bytes(size)
        author.attach(name, self.files[name])

    def write(self, keeper: Node, *authors: Node) -> "Content":
        """Has the authors catch up, write and sync. Returns a copy of all content so far."""
        converge(keeper, *authors)
        for author in authors:
            name = f"{author.name}-{len(self.values)}"
            self.values[name] = {"text": secrets.token_hex(8), "list": [1, None, True]}
            author.put("days", name, self.values[name])
            author.run("doc", "write", SPACE, name, stdin=name.encode())
            self.attach(author, name, 100)
        for author in authors:
            author.run("space", "wait", SPACE, "--nodes", str(len(authors)))
        converge(keeper, *authors)
        return Content(dict(self.values), dict(self.files))


@dataclass
class Removed:
    """The space before a node's removal, and what that node holds in the end."""

    content_before: Content
    archive_before: Archive
    archive: Archive
    backup: bytes


@dataclass
class History:
    """The keeper's last export, and the secret key of each node and person."""

    archive: Archive
    content: Content
    seeds: dict[str, bytes]
    removed: dict[str, Removed]


@pytest.fixture(scope="session")
def history(tmp_path_factory: pytest.TempPathFactory) -> History:
    """Ada expels Ben with his desktop, removes her phone, and then invites a newcomer."""
    with Mesh(tmp_path_factory.mktemp("history")) as mesh:
        names = ["keeper", "laptop", "phone", "desktop", "friend", "newcomer"]
        nodes = [mesh.start(name) for name in names]
        keeper, laptop, phone, desktop, friend, newcomer = nodes
        words = laptop.text("person", "create", "Ada", "--name", "laptop")
        ben = desktop.json("person", "create", "Ben", "--name", "desktop")
        laptop.run("space", "create", SPACE, "--access", "private")
        laptop.link(keeper, words, keeper=True)
        laptop.link(phone, words)
        for guest in desktop, friend:
            guest.run("space", "join", laptop.text("space", "invite", SPACE, "writer"))

        content = Content()
        for size in 0, CHUNK_BYTES - 1, CHUNK_BYTES, 20 * CHUNK_BYTES + 7:
            content.attach(laptop, f"sizes/{size}", size)
        before = {}
        before[desktop] = content.write(keeper, laptop, phone, desktop, friend), keeper.export()

        # One author is offline during the removal. The removed nodes stay online to the end.
        friend.stop()
        laptop.run("space", "expel", SPACE, ben["person"]["name"])
        friend = mesh.start("friend")
        before[phone] = content.write(keeper, laptop, phone, friend), keeper.export()

        laptop.run("person", "remove", "phone", "--words-file", "-", stdin=words.encode())
        content.write(keeper, laptop, friend)
        newcomer.run("space", "join", laptop.text("space", "invite", SPACE, "reader"))
        converge(keeper, laptop, friend, newcomer)

        seeds = {node.name: node.seed for node in nodes}
        seeds |= {"Ada": seed_from_words(words), "Ben": seed_from_words(ben["words"])}
        removed = {
            node.name: Removed(
                written, parse(export), parse(node.export()), node.save("backup", "create")
            )
            for node, (written, export) in before.items()
        }
        return History(parse(keeper.export()), content, seeds, removed)
