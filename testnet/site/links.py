"""Fails if a built site has a link to a file or an anchor that it lacks: links.py FOLDER"""

import sys
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: set[str] = set()
        self.feed(file.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base":
                self.links.add(value)


def dead_links(site: Path) -> Iterator[str]:
    pages = {file: Page(file) for file in sorted(site.rglob("*.html"))}
    if not pages:
        yield f"{site} has no pages: run testnet/site/build.sh"
    for file, page in pages.items():
        for link in sorted(page.links):
            url = urlsplit(link)
            if url.scheme:
                continue
            target = (file.parent / unquote(url.path)).resolve() if url.path else file
            if not target.is_file() or not target.is_relative_to(site):
                yield f"{file.relative_to(site)}: no such file: {link}"
            elif target in pages and unquote(url.fragment) not in pages[target].anchors:
                yield f"{file.relative_to(site)}: no such anchor: {link}"


if __name__ == "__main__":
    sys.exit("\n".join(dead_links(Path(sys.argv[1]).resolve())) or None)
