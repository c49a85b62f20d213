"""Packs a program that is built already into a wheel. deploy/build.sh calls this.

Installers put a wheel's scripts on the path as they are, so no Python runs when `aether` does.
"""

import argparse
import base64
import hashlib
import os
import stat
import time
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

METADATA = """\
Metadata-Version: 2.4
Name: aether-node
Version: {version}
Summary: The aether program: runs a node of a peer-to-peer mesh, and talks to it
License-Expression: MIT OR Apache-2.0
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: aether
Root-Is-Purelib: false
Tag: {tag}
"""


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(content)}\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True)
    parser.add_argument("--licences", type=Path, required=True, help="a folder of licence files")
    parser.add_argument("--readme", type=Path, help="the description, in Markdown")
    parser.add_argument("--version", required=True)
    parser.add_argument("--platform", required=True, help="such as manylinux_2_17_x86_64")
    parser.add_argument("--level", type=int, required=True, help="of compression, 1 to 9")
    parser.add_argument("--out", type=Path, required=True, help="the folder for the wheel")
    arguments = parser.parse_args()

    name = f"aether_node-{arguments.version}"
    tag = f"py3-none-{arguments.platform}"
    suffix = ".exe" if arguments.platform.startswith("win") else ""
    script = f"{name}.data/scripts/aether{suffix}"
    info = f"{name}.dist-info"
    files: dict[str, bytes] = {script: arguments.program.read_bytes()}
    metadata = METADATA.format(version=arguments.version)
    for licence in sorted(arguments.licences.iterdir()):
        files[f"{info}/licenses/{licence.name}"] = licence.read_bytes()
        metadata += f"License-File: {licence.name}\n"
    if arguments.readme:
        metadata += "Description-Content-Type: text/markdown\n\n"
        metadata += arguments.readme.read_text(encoding="utf-8")
    files[f"{info}/METADATA"] = metadata.encode()
    files[f"{info}/WHEEL"] = WHEEL.format(tag=tag).encode()
    record = "".join(record_line(path, content) for path, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    date = time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))[:6]
    with ZipFile(arguments.out / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = ZipInfo(path, date)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == script else 0o644)) << 16
            wheel.writestr(entry, content, ZIP_DEFLATED, arguments.level)


if __name__ == "__main__":
    main()
