"""Parses a space's archive, by the byte tables in the documentation of `aether_crdt::proto`.

Checksums and signatures are checked. Merkle roots and roles are not.
"""

from dataclasses import dataclass

from blake3 import blake3
from nacl.signing import VerifyKey

MAGIC = b"\x89aether\n"
PRIVATE_MODE = 4
ENTRY, END, PIECE = 1, 4, 5
HAS_AUTHORITY, HAS_ACCESS = 1, 2
REMOVAL = b"\x02"
MAP, REGISTER = b"\x02", b"\x05"

# The operations of each collection, by its id and kind.
Payload = dict[bytes, list[bytes]]


class FormatError(Exception):
    """The bytes differ from the documented format."""


def require(condition: bool, message: str) -> None:
    if not condition:
        raise FormatError(message)


def digest(name: str, data: bytes) -> bytes:
    return blake3(data, derive_key_context=f"aether 2026-11 {name} v1").digest()


@dataclass
class Cursor:
    data: bytes
    offset: int = 0

    def left(self) -> int:
        return len(self.data) - self.offset

    def take(self, length: int) -> bytes:
        require(length <= self.left(), f"truncated at byte {self.offset}")
        self.offset += length
        return self.data[self.offset - length : self.offset]

    def integer(self, width: int) -> int:
        return int.from_bytes(self.take(width), "big")

    def prefixed(self, width: int) -> bytes:
        return self.take(self.integer(width))

    def rest(self) -> bytes:
        return self.take(self.left())


@dataclass(frozen=True)
class Entry:
    author: bytes
    incarnation: bytes
    number: bytes
    hash: bytes
    time: int
    cited: list[bytes]
    authority: bytes
    access: bytes
    payload: Payload

    @property
    def feed(self) -> bytes:
        return self.author + self.incarnation

    @property
    def id(self) -> bytes:
        return self.feed + self.number + self.hash


@dataclass(frozen=True)
class Archive:
    space: bytes
    entries: list[Entry]
    files: dict[bytes, bytes]

    def removals_before(self, entry: Entry) -> list[Entry]:
        """Returns the removals in an entry's causal past, by id. No feed may be forked."""
        past: dict[bytes, Entry] = {}
        tips = [entry.id]
        while tips:
            tip = tips.pop()
            for other in self.entries:
                if tip.startswith(other.feed) and other.id <= tip and other.id not in past:
                    past[other.id] = other
                    tips += other.cited
        return [other for _, other in sorted(past.items()) if other.access.startswith(REMOVAL)]


def parse_payload(data: bytes) -> Payload:
    cursor = Cursor(data)
    groups = {}
    while cursor.left():
        collection = cursor.take(17)
        groups[collection] = [cursor.prefixed(4) for _ in range(cursor.integer(4))]
    return groups


def parse_entry(body: Cursor, space: bytes) -> Entry:
    header = Cursor(body.prefixed(2))
    require(header.integer(1) == 1, "unknown header version")
    flags = header.integer(1)
    require(header.take(32) == space, "entry of another space")
    author = header.take(32)
    incarnation = header.take(8)
    number = header.take(8)
    header.take(32)  # The previous header's hash.
    time = header.integer(8)
    require(body.left() in (0, header.integer(4)), "wrong payload length")
    header.take(2 + 32)  # The number of groups, and their root.
    cited = [header.take(80) for _ in range(header.integer(1))]
    authority = header.take(80) if flags & HAS_AUTHORITY else b""
    access = header.prefixed(2) if flags & HAS_ACCESS else b""
    signed = digest("feed header", header.data[: header.offset])
    VerifyKey(author).verify(signed, header.rest())
    payload = parse_payload(body.rest())
    return Entry(author, incarnation, number, signed, time, cited, authority, access, payload)


def check_sum(cursor: Cursor, length: int) -> None:
    expected = digest("space archive", cursor.data[: cursor.offset])[:length]
    require(cursor.take(length) == expected, f"wrong checksum before byte {cursor.offset}")


def parse(data: bytes) -> Archive:
    cursor = Cursor(data)
    require(cursor.take(9) == MAGIC + b"\x01", "not an archive of version 1")
    genesis = cursor.prefixed(2)
    check_sum(cursor, 8)
    require(genesis[1] == PRIVATE_MODE, "not a private space")
    archive = Archive(digest("space genesis", genesis), [], {})
    records = 0
    while (kind := cursor.integer(1)) != END:
        body = Cursor(cursor.prefixed(4))
        check_sum(cursor, 8)
        records += kind != PIECE
        if kind == ENTRY:
            archive.entries.append(parse_entry(body, archive.space))
        elif kind == PIECE:
            file = body.take(32)
            body.take(8)  # The file's size.
            archive.files[file] = archive.files.get(file, b"") + body.rest()
    require(cursor.integer(4) == 40, "wrong length of the end record")
    require(cursor.integer(8) == records, "wrong number of records")
    check_sum(cursor, 32)
    check_sum(cursor, 8)
    require(not cursor.left(), "bytes after the end record")
    return archive
