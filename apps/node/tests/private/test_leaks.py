"""Content never reaches a keeper in the clear, and no node keeps the recovery words."""

import base64
import re
import secrets
from dataclasses import dataclass

import pytest

from archive import parse
from cipher import bits_from_words, decrypt_file, seed_from_words
from nodes import SPACE, Mesh, Node, converge, until
from reader import Reader
from scan import Files, collect_and_stop, find, unpack

pytestmark = pytest.mark.xdist_group("leaks")

STORED = ["map", "key", "value", "document", "text", "file", "media type", "content"]
TEXTS = {label: "m" + secrets.token_hex(12) for label in [*STORED, "presence"]}
MARKERS = {label: text.encode() for label, text in TEXTS.items()}
NODES = ["keeper", "laptop", "tablet"]
PLACES = ["folder", "log", "audit", "export", "backup", "bundle"]


@dataclass
class Traces:
    words: str
    nodes: dict[str, dict[str, Files]]


def write_markers(author: Node, other: Node) -> None:
    author.put(TEXTS["map"], TEXTS["key"], TEXTS["value"])
    author.run("doc", "write", SPACE, TEXTS["document"], stdin=MARKERS["text"])
    flags = ["--media-type", f"text/{TEXTS['media type']}"]
    content = MARKERS["content"] * 4000
    author.run("attachment", "put", SPACE, TEXTS["file"], "-", *flags, stdin=content)
    author.run("space", "wait", SPACE, "--nodes", "2")
    assert other.run("attachment", "get", SPACE, TEXTS["file"]) == content

    presence = ["doc", "presence", SPACE, TEXTS["document"]]
    heard = other.log.with_suffix(".presence")
    said = author.log.with_suffix(".presence")
    with (
        other.background(heard, *presence),
        author.background(said, *presence, "--say", TEXTS["presence"]),
    ):
        until("presence", lambda: MARKERS["presence"] in heard.read_bytes())


@pytest.fixture(scope="module")
def traces(tmp_path_factory: pytest.TempPathFactory) -> Traces:
    folder = tmp_path_factory.mktemp("leaks")
    config = folder / "config.toml"
    config.write_text('audit.level = "writes"\n')
    with Mesh(folder, "--log", "trace", "--config", str(config)) as mesh:
        keeper, laptop, tablet = nodes = [mesh.start(name) for name in NODES]
        words = laptop.text("person", "create", "Ada", "--name", "laptop")
        laptop.run("space", "create", SPACE, "--access", "private")
        laptop.link(keeper, words, keeper=True)
        converge(laptop, keeper)
        typed = words.encode()
        tablet.run("person", "recover", "--name", "tablet", "--words-file", "-", stdin=typed)
        converge(*nodes)
        write_markers(laptop, tablet)
        # Refused requests are logged too.
        assert laptop.attempt("person", "remove", "x", "--words-file", "-", stdin=typed).returncode
        laptop.run("space", "compact", SPACE, "--as-owner", "--words-file", "-", stdin=typed)
        converge(*nodes)
        return Traces(words, {node.name: collect_and_stop(node) for node in nodes})


@pytest.mark.parametrize("place", PLACES)
def test_the_keeper_has_no_marker_or_key(traces: Traces, place: str) -> None:
    keeper = traces.nodes["keeper"]
    reader = Reader(parse(keeper["export"]["export"]), seed_from_words(traces.words))
    assert MARKERS["content"] in reader.attachments()[TEXTS["file"]]
    keys = {f"key {name.hex()}": key[:32] for name, key in reader.keys.items()}
    for name, record in reader.puts("aether attachments"):
        keys[f"key of {name}"] = bytes.fromhex(record["key"])
    assert not find(MARKERS | keys, keeper[place])


@pytest.mark.parametrize("member", ["laptop", "tablet"])
def test_a_members_export_has_no_marker(traces: Traces, member: str) -> None:
    assert not find(MARKERS, traces.nodes[member]["export"])


@pytest.mark.parametrize("member", ["laptop", "tablet"])
def test_a_members_backup_has_the_markers(traces: Traces, member: str) -> None:
    files = unpack(traces.nodes[member]["backup"]["backup"])
    # Members store a file encrypted, and its key in the clear.
    archive = parse(traces.nodes[member]["export"]["export"])
    reader = Reader(archive, seed_from_words(traces.words))
    record = dict(reader.puts("aether attachments"))[TEXTS["file"]]
    key = bytes.fromhex(record["key"])
    assert find({"key": key}, files)
    (name,) = (name for name in files if name.endswith(f"blobs/{record['id']}"))
    encrypted = archive.files[bytes.fromhex(record["id"])]
    assert encrypted in files[name]
    files[name] = decrypt_file(key, encrypted)
    assert set(find(MARKERS, files)) == set(STORED)


def test_the_keepers_backup_and_log_can_be_searched(traces: Traces) -> None:
    keeper = traces.nodes["keeper"]
    assert b" TRACE " in keeper["log"]["log"]
    # Compression would change the operations' bytes.
    for entry in parse(keeper["export"]["export"]).entries:
        for ops in entry.payload.values():
            assert all(op in keeper["backup"]["backup"] for op in ops)


@pytest.mark.parametrize("offset", range(3))
def test_the_scan_finds_encoded_markers(offset: int) -> None:
    data = bytes(offset) + MARKERS["value"] + b"end"
    for encoded in data.hex().encode(), base64.b64encode(data):
        assert find(MARKERS, {"sample": encoded}) == {"value": "sample"}


@pytest.mark.parametrize("node", NODES)
def test_no_node_keeps_the_words(traces: Traces, node: str) -> None:
    words = traces.words
    forms = {"words": words.encode(), "bits": bits_from_words(words), "key": seed_from_words(words)}
    any_separator = re.compile(b".{0,4}".join(words.encode().split()[:4]), re.DOTALL)
    for place, files in traces.nodes[node].items():
        assert not find(forms, files), place
        assert not [name for name, content in files.items() if any_separator.search(content)], place
