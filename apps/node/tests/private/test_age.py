"""Encrypted backups and exports are in the age format, in both directions."""

import re
import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest

from age import Identity, Key, Passphrase
from archive import parse
from nodes import SPACE, Mesh, Node
from reader import Reader
from scan import unpack

PHOTO = secrets.token_bytes(300_000)
KINDS = [Identity, Passphrase]
DAMAGED = "truncated|damaged|corrupt|incomplete"
ERRORS = {
    "wrong identity": "identity|key",
    "wrong passphrase": "passphrase",
    "cut in the header": DAMAGED,
    "cut in the middle": DAMAGED,
    "cut by one byte": DAMAGED,
}


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Mesh(tmp_path_factory.mktemp("age")) as mesh:
        node = mesh.start("source")
        node.run("space", "create", SPACE, "--access", "private")
        node.put("days", "monday", "rain")
        node.attach("photo", PHOTO)
        yield node


def check_export(source: Node, export: bytes) -> None:
    reader = Reader(parse(export), source.seed)
    assert dict(reader.puts("days")) == {"monday": "rain"}
    assert reader.attachments() == {"photo": PHOTO}


def check_backup(source: Node, backup: bytes) -> None:
    assert unpack(backup)["files/identity.key"] == (source.data / "identity.key").read_bytes()
    source.run("backup", "verify", "-", stdin=backup)


@pytest.mark.parametrize("kind", KINDS)
def test_age_opens_what_commands_write(source: Node, tmp_path: Path, kind: type[Key]) -> None:
    key = kind(tmp_path / "key")
    check_backup(source, key.decrypt(source.save("backup", "create", *key.encrypt_flags)))
    check_export(source, key.decrypt(source.save("space", "export", *key.encrypt_flags, SPACE)))


def test_age_opens_downloads(source: Node, tmp_path: Path) -> None:
    key = Identity(tmp_path / "key")
    for path, check in ("backup", check_backup), (f"spaces/{SPACE}/archive", check_export):
        check(source, key.decrypt(source.download(f"{path}?recipient={key.recipient}")))


@pytest.mark.parametrize("kind", KINDS)
def test_aether_opens_what_age_writes(source: Node, tmp_path: Path, kind: type[Key]) -> None:
    key = kind(tmp_path / "key")
    file = tmp_path / "file.age"
    with Mesh(tmp_path) as mesh:
        file.write_bytes(key.encrypt(source.export()))
        importer = mesh.start("importer")
        importer.run("space", "import", file, *key.decrypt_flags)
        check_export(source, importer.export())

    file.write_bytes(key.encrypt(source.save("backup", "create")))
    restored = Node(tmp_path, "restored")
    restored.run("backup", "restore", file, *key.decrypt_flags)
    with Mesh(tmp_path, "--listen", "/ip4/127.0.0.1/tcp/0") as mesh:
        restored = mesh.start("restored")
        assert restored.get("days", "monday") == "rain"
        assert restored.run("attachment", "get", SPACE, "photo") == PHOTO


def check_refusal(node: Node, command: list[str], data: bytes, fault: str) -> None:
    folder = node.data.parent
    kind = Passphrase if fault == "wrong passphrase" else Identity
    key = kind(folder / "a")
    ends = {"cut in the header": 60, "cut in the middle": len(data) // 2, "cut by one byte": -1}
    file = folder / "file.age"
    file.write_bytes(key.encrypt(data)[: ends.get(fault)])
    if fault not in ends:
        key = kind(folder / "b")
    before = set(folder.iterdir())
    result = node.attempt(*command, file, *key.decrypt_flags)
    error = result.stderr.decode().replace(str(folder), "")
    assert result.returncode == 1
    assert re.search(ERRORS[fault], error), error
    assert set(folder.iterdir()) <= before | {node.data}


@pytest.mark.parametrize("fault", ERRORS)
def test_a_failed_restore_leaves_nothing(source: Node, tmp_path: Path, fault: str) -> None:
    node = Node(tmp_path, "restored")
    check_refusal(node, ["backup", "restore"], source.save("backup", "create"), fault)
    assert not list(node.data.rglob("*"))


@pytest.mark.parametrize("fault", ERRORS)
def test_a_failed_import_keeps_what_is_intact(source: Node, tmp_path: Path, fault: str) -> None:
    with Mesh(tmp_path) as mesh:
        node = mesh.start("importer")
        before = node.json("space", "list")
        check_refusal(node, ["space", "import"], source.export(), fault)
        has_intact_start = fault in ("cut in the middle", "cut by one byte")
        assert (node.json("space", "list") != before) == has_intact_start
