"""A preprocessor for mdBook, which adds a page for each linked file or folder outside docs/.

So a link works in the repository and in the site, and the site needs no address of the repository.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"

# Code is matched too, so that what looks like a link in it stays as it is.
LINK = re.compile(r"(`+).*?\1|\]\((?P<path>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)", re.DOTALL)
LANGUAGES = {
    ".html": "html",
    ".js": "javascript",
    ".json": "json",
    ".mjs": "javascript",
    ".py": "python",
    # Under the name `rust`, mdBook would treat the file as an example, and hide lines.
    ".rs": "rs",
    ".sh": "bash",
    ".toml": "toml",
    ".ts": "typescript",
    ".tsx": "typescript",
    ".yaml": "yaml",
    ".yml": "yaml",
}
# A folder's page links to its source files, except for large ones, which are generated.
MAX_LISTED_BYTES = 50_000

Json = dict[str, Any]


def place(file: Path) -> Path:
    """Returns the path in the book of a file or folder of the repository."""
    if file in (DOCS, DOCS / "README.md"):
        return Path("index.md")
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    name = file.relative_to(ROOT)
    return Path("project", name) if file.suffix == ".md" else Path("source", f"{name}.md")


def relink(text: str, page: Path, outside: list[Path]) -> str:
    """Points a page's links into the book, and adds new targets outside docs/ to `outside`."""

    def replace(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (page.parent / link["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            # links.py reports it.
            return link[0]
        if not target.is_relative_to(DOCS) and target not in outside:
            outside.append(target)
        path = Path(os.path.relpath(place(target), place(page).parent))
        return f"]({path.as_posix()}{link['anchor'] or ''})"

    return LINK.sub(replace, text)


def listing(folder: Path) -> Iterator[str]:
    for entry in sorted(folder.iterdir()):
        if entry.name.startswith(".") or entry.name in ("node_modules", "target", "__pycache__"):
            continue
        if entry.is_dir():
            yield f"- `{entry.name}/`"
        elif entry.suffix in LANGUAGES and entry.stat().st_size <= MAX_LISTED_BYTES:
            yield f"- [`{entry.name}`]({folder.name}/{entry.name})"
        else:
            yield f"- `{entry.name}`"


def markdown(file: Path) -> str:
    title = f"# `{file.relative_to(ROOT).as_posix()}`\n\n"
    if file.is_dir():
        return title + "\n".join(listing(file))
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return text
    fence = "```" + max(re.findall("`+", text), default="")
    return f"{title}{fence}{LANGUAGES.get(file.suffix, 'text')}\n{text.rstrip()}\n{fence}\n"


def chapters(items: list[Json]) -> Iterator[Json]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def new_item(name: str, path: Path, content: str, number: list[int] | None = None) -> Json:
    """Returns a chapter. The length of its number is its depth in the sidebar."""
    paths = {"path": path.as_posix(), "source_path": path.as_posix()}
    tree: Json = {"number": number, "sub_items": [], "parent_names": []}
    return {"Chapter": {"name": name, "content": content, **paths, **tree}}


def add_sources(items: list[Json]) -> None:
    outside: list[Path] = []
    for chapter in chapters(items):
        if chapter["path"]:
            page = DOCS / chapter["path"]
            chapter["content"] = relink(chapter["content"], page, outside)
            chapter["path"] = place(page).as_posix()
    # The list grows while it is read, because the added pages have links too.
    contents = {file: relink(markdown(file), file, outside) for file in outside}

    items.append({"PartTitle": "Repository"})
    heading = "# Source files\n\nThe manual links to these files of the repository.\n\n"
    index = new_item("Source files", Path("source/index.md"), heading, [0])
    for file, content in sorted(contents.items()):
        name = file.relative_to(ROOT).as_posix()
        if file.suffix == ".md":
            items.append(new_item(name, place(file), content))
        else:
            index["Chapter"]["content"] += f"- [`{name}`]({name}.md)\n"
            index["Chapter"]["sub_items"].append(new_item(name, place(file), content, [0, 0]))
    items.append(index)


# mdBook first asks `supports RENDERER`, and takes status 0 for yes.
if __name__ == "__main__" and len(sys.argv) == 1:
    _, book = json.load(sys.stdin.buffer)
    add_sources(book["items"])
    json.dump(book, sys.stdout)
