"""Searches for secrets in all that a node stores or hands out."""

import base64
import io
import tarfile
from collections.abc import Iterator

from nodes import Node

Files = dict[str, bytes]


def encodings(secret: bytes) -> Iterator[bytes]:
    yield secret
    yield secret.hex().encode()
    yield secret.hex().upper().encode()
    # Rust's debug output of bytes.
    yield ", ".join(map(str, secret)).encode()
    # Base64 depends on the secret's offset in the encoded data.
    for skip in range(3):
        aligned = secret[skip : len(secret) - (len(secret) - skip) % 3]
        yield base64.b64encode(aligned)
        yield base64.urlsafe_b64encode(aligned)


def find(secrets: dict[str, bytes], files: Files) -> dict[str, str]:
    """Maps each secret that is found to a file that has it in its name or content."""
    assert any(files.values()), "nothing to search"
    return {
        label: name
        for label, secret in secrets.items()
        for form in set(encodings(secret))
        for name, content in files.items()
        if form in content or form in name.encode()
    }


def unpack(data: bytes) -> Files:
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return {member.name: file.read() for member in tar if (file := tar.extractfile(member))}


def collect_and_stop(node: Node) -> dict[str, Files]:
    places = {
        # A compaction may still be discarding entries. In this order the backup has all exported.
        "backup": {"backup": node.save("backup", "create")},
        "export": {"export": node.export()},
        "bundle": unpack(node.save("debug", "bundle")),
        "audit": {"audit": node.run("--output", "json", "debug", "audit")},
    }
    node.stop()
    places["log"] = {"log": node.log.read_bytes()}
    places["folder"] = {
        # Files that were allocated in advance end in many zeros.
        str(path.relative_to(node.data)): path.read_bytes().rstrip(b"\0") + bytes(32)
        for path in node.data.rglob("*")
        if path.is_file()
    }
    return places
