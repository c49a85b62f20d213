"""Prints the licences of others' code in the `aether` program: licences.py TARGET"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
SOURCE_SUFFIXES = {".c", ".h", ".py", ".rs", ".sh", ".yml"}
# These ask for no notice in a copy.
NO_NOTICE = {"0BSD", "CC0-1.0"}
MINGW_NOTICES = Path("/usr/share/doc/mingw-w64-common/copyright")
HEADING = """\
The aether program contains the following work of others. The numbers in brackets refer to the
licence texts after the list. The source of each crate is at https://crates.io/crates/NAME/VERSION.
"""


@dataclass
class Work:
    name: str
    licence: str
    authors: list[str]
    repository: str | None
    texts: list[str]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=ROOT, encoding="utf-8")


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


def texts_in(folder: Path) -> list[str]:
    """Returns a crate's licence files, with those of the C libraries that it brings."""
    named = (path for path in folder.rglob("*") if LICENCE_FILE.match(path.name))
    files = (path for path in named if path.is_file() and path.suffix not in SOURCE_SUFFIXES)
    return [read(path) for path in sorted(files)]


def crates(target: str) -> list[Work]:
    """Returns the crates that are linked: not those of tests, build scripts or macros."""
    edges = "--edges=normal,no-proc-macro"
    tree = cargo("tree", "--package=aether-node", edges, "--prefix=none", f"--target={target}")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={target}"))
    return [
        Work(
            name=f"{crate['name']} {crate['version']}",
            licence=crate["license"] or "see its text",
            authors=crate["authors"],
            repository=crate["repository"],
            texts=texts_in(Path(crate["manifest_path"]).parent),
        )
        for crate in metadata["packages"]
        if crate["source"] and f"{crate['name']} v{crate['version']}" in linked
    ]


def other_works() -> list[Work]:
    """Returns what Cargo doesn't list: the standard library, and the scripts of web pages."""
    works = [
        Work("Rust's standard library", "MIT OR Apache-2.0", ["The Rust Project"], None, []),
    ]
    # apps/web/build.ts begins each bundle with the licence of each package in it.
    packages: dict[str, set[str]] = {}
    for bundle in (ROOT / "apps/web/built").iterdir():
        banner = read(bundle).partition("*/")[0]
        for section in banner.split("\n# node_modules/")[1:]:
            folder, _, text = section.partition("\n")
            name = folder.rpartition("node_modules/")[2]
            packages.setdefault(name, set()).add(text.strip("\n"))
    for name, texts in sorted(packages.items()):
        works.append(Work(f"{name} (npm)", "see its text", [], None, sorted(texts)))
    return works


def mingw_runtime() -> Work:
    """Returns the part of the C library that MinGW links into a program for Windows."""
    if not MINGW_NOTICES.exists():
        sys.exit(f"{MINGW_NOTICES} not found: install Debian's package mingw-w64-common")
    return Work("MinGW-w64's runtime", "see its text", [], None, [read(MINGW_NOTICES)])


def substitute_texts(work: Work, works: list[Work]) -> list[str]:
    """Returns the texts for a work that names its licence, but was published without the file."""
    for other in works:
        is_sibling = work.repository and other.repository == work.repository
        if is_sibling and other.licence == work.licence and other.texts:
            return other.texts
    choices = re.split(r" OR |/", work.licence)
    if "Apache-2.0" in choices:
        return [read(ROOT / "LICENSE-APACHE")]
    if "MIT" in choices:
        holders = "Copyright (c) the authors of the work"
        return [re.sub(r"(?m)^Copyright .*", holders, read(ROOT / "LICENSE-MIT"))]
    if work.licence in NO_NOTICE:
        return []
    sys.exit(f"{work.name} has no text of its licence, {work.licence}: add a rule to {__file__}")


def main() -> None:
    target = sys.argv[1]
    works = crates(target) + other_works()
    if target.endswith("windows-gnu"):
        works.append(mingw_runtime())
    numbers: dict[str, int] = {}
    print(HEADING)
    for work in works:
        texts = work.texts or substitute_texts(work, works)
        references = sorted({numbers.setdefault(text, len(numbers) + 1) for text in texts})
        print(f"{work.name}: {work.licence}", *(f"[{number}]" for number in references))
        if work.authors and not work.texts:
            print(f"    by {', '.join(work.authors)}")
    for text, number in numbers.items():
        print(f"\n{f' [{number}] ':=^80}\n\n{text}")


if __name__ == "__main__":
    main()
