"""Reads an exported private space. It follows the documentation, and shares no code with Aether.

    reader = Reader(archive.parse(data), cipher.seed_from_words(words))
    print(dict(reader.puts("days")), reader.attachments())

It shows all that a key reveals, so it doesn't apply deletions or roles.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import cbor2
from blake3 import blake3

from archive import MAP, REGISTER, Archive, Cursor, Payload, digest, parse_payload, require
from cipher import Ciphertext, KeyRecord, decrypt_file, derive, key_id

SEALED = b"aether sealed v1" + REGISTER
KEY_RECORDS = b"aether keyrec v1" + REGISTER
HASHES = b"aether hashes v1" + MAP
PUT = 1


def key_records(archive: Archive) -> Iterator[KeyRecord]:
    for entry in archive.entries:
        if KEY_RECORDS in entry.payload:
            grounds, *ops = entry.payload[KEY_RECORDS]
            for record in map(KeyRecord.parse, ops):
                require(record.grounds_hash == derive("key grounds", grounds), "wrong grounds")
                yield record


def ciphertexts(archive: Archive) -> Iterator[Ciphertext]:
    for entry in sorted(archive.entries, key=lambda entry: entry.time):
        for op in entry.payload.get(SEALED, []):
            yield Ciphertext.parse(op, archive.space, entry)


def map_id(name: str) -> bytes:
    return digest("collection id", MAP + name.encode())[:16] + MAP


def puts_in(payload: Payload, collection: bytes) -> Iterator[tuple[str, Any]]:
    for op in map(Cursor, payload.get(collection, [])):
        if op.integer(1) == PUT:
            key = op.prefixed(2)
            op.take(40 * op.integer(1))  # The feeds.
            op.take(21 * op.integer(1))  # The dots.
            yield key.decode(), cbor2.loads(op.rest())


class Reader:
    """What a node's or person's secret key opens, together with content keys from elsewhere."""

    def __init__(self, archive: Archive, seed: bytes, known: Iterable[bytes] = ()) -> None:
        self.archive = archive
        received = [record.open(seed, archive.space) for record in key_records(archive)]
        self.keys = {key_id(key): key for key in [*known, *received] if key}
        self.plaintexts = {
            sealed.entry.id: plaintext
            for sealed in ciphertexts(archive)
            for key in self.keys.values()
            if (plaintext := sealed.open(key)) is not None
        }

    def puts(self, name: str) -> Iterator[tuple[str, Any]]:
        """Yields the keys and values that were put in a map, oldest first."""
        for plaintext in self.plaintexts.values():
            yield from puts_in(parse_payload(plaintext), map_id(name))

    def attachments(self) -> dict[str, bytes]:
        """Returns the latest file of each name, if the archive has its content."""
        files = {}
        for name, record in dict(self.puts("aether attachments")).items():
            if encrypted := self.archive.files.get(bytes.fromhex(record["id"])):
                require(blake3(encrypted).hexdigest() == record["id"], f"wrong hash of {name}")
                files[name] = decrypt_file(bytes.fromhex(record["key"]), encrypted)
                require(len(files[name]) == record["size"], f"wrong size of {name}")
        return files
