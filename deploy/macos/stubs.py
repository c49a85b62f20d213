"""Writes what the linker needs in place of Apple's SDK: stubs.py LIBSYSTEM-OF-ZIG FOLDER

A stub tells the linker which symbols a library of macOS has. A symbol in the wrong stub would link,
and fail only on a Mac. So a symbol gets into a stub only if two sources agree: a crate that links
the library declares it, and it has the library's prefix. Any other symbol fails the link.
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
EXTERN_BLOCK = re.compile(r'extern "C(?:-unwind)?" \{([^}]*)\}')
DECLARATION = re.compile(r"\b(?:fn|static(?: mut)?) (\w+)")
COMMENT = re.compile(r"//.*")
STUB = """\
--- !tapi-tbd
tbd-version: 4
targets: [ arm64-macos ]
install-name: '{install_name}'
exports:
  - targets: [ arm64-macos ]
    symbols: [ {symbols} ]
...
"""


@dataclass
class Library:
    name: str
    stub: str
    install_name: str
    prefix: str
    crates: tuple[str, ...]


def framework(name: str, prefix: str, *crates: str) -> Library:
    folder = f"System/Library/Frameworks/{name}.framework"
    return Library(name, f"{folder}/{name}.tbd", f"/{folder}/Versions/A/{name}", prefix, crates)


def dylib(name: str, version: str, prefix: str, *crates: str) -> Library:
    stem = f"usr/lib/lib{name}"
    return Library(name, f"{stem}.tbd", f"/{stem}.{version}.dylib", prefix, crates)


LIBRARIES = [
    framework("CoreFoundation", "k?CF", "core-foundation-sys", "objc2-core-foundation"),
    framework("IOKit", "k?IO", "objc2-io-kit", "sysinfo"),
    framework("Security", "k?Sec", "security-framework-sys"),
    framework("SystemConfiguration", "k?SC", "system-configuration-sys"),
    dylib("iconv", "2", "iconv", "libc"),
    dylib("objc", "A", "objc_", "sysinfo"),
]


def locked_crates() -> list[tuple[str, Path]]:
    """Returns the name and the folder of each crate that is compiled for macOS."""
    options = ["--locked", "--format-version=1", "--filter-platform=aarch64-apple-darwin"]
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", *options], cwd=ROOT))
    return [(crate["name"], Path(crate["manifest_path"]).parent) for crate in metadata["packages"]]


def declared_symbols(library: Library, crate: Path) -> set[str]:
    files = (path.read_text(encoding="utf-8") for path in crate.rglob("*.rs"))
    source = COMMENT.sub("", "\n".join(files))
    if not re.search(rf'(link\(name = "|rustc-link-lib=framework=){library.name}"', source):
        sys.exit(f"{crate.name} doesn't link {library.name}: correct the table in {__file__}")
    names = DECLARATION.findall("\n".join(EXTERN_BLOCK.findall(source)))
    return {f"_{name}" for name in names if re.match(library.prefix, name)}


def write(path: Path, text: str) -> None:
    # Another build's linker may be reading the file.
    if not path.exists() or path.read_text(encoding="utf-8") != text:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


def main() -> None:
    libsystem, sdk = map(Path, sys.argv[1:])
    # The system's libraries are built for variants of arm64, not all of which the linker knows.
    system = re.sub(r"arm64e[.\w]*-", "arm64-", libsystem.read_text(encoding="utf-8"))
    for name in ["System", "c", "m"]:
        write(sdk / f"usr/lib/lib{name}.tbd", system)

    crates = locked_crates()
    for library in LIBRARIES:
        symbols: set[str] = set()
        for name, folder in crates:
            if name in library.crates:
                symbols |= declared_symbols(library, folder)
        stub = STUB.format(install_name=library.install_name, symbols=", ".join(sorted(symbols)))
        write(sdk / library.stub, stub)


if __name__ == "__main__":
    main()
