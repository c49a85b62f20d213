"""Prints what users of libraries may rely on, one fact on a line.

    listing.py FOLDER CRATE...      FOLDER has rustdoc's JSON of the workspace's crates

A compatible change almost always only adds lines. So a struct that users can build has a line
with all its fields, as has an exhaustive enum with its variants and a trait with what it requires.
"""

import gc
import sys
from collections.abc import Iterator
from pathlib import Path

from merge import Crate, Json, Merger
from signatures import PRIVATE, Signatures, variant

# The compiler implements these, and stable Rust can't name them.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def is_hidden(item: Json) -> bool:
    return "doc(hidden)" in str(item["attrs"]) and not item["deprecation"]


def is_usable(item: Json) -> bool:
    return item["visibility"] in ("public", "default") and not is_hidden(item)


class Listing(Signatures):
    def items(self, ids: list[int]) -> list[Json]:
        return [self.index[number] for number in ids if number in self.index]

    def members(self, path: str, ids: list[int], above: tuple[int, ...] = ()) -> Iterator[str]:
        """Lists items below a path. `above` has the modules on it, which may be exported again."""
        for item in filter(is_usable, self.items(ids)):
            kind, inner = variant(item["inner"])
            if kind != "use":
                yield from self.item(f"{path}::{item['name']}", item, above)
            elif not (target := self.index.get(inner["id"])):
                yield f"{path}::{inner['name']}: of another project"
            elif inner["is_glob"] and target["id"] not in above:
                _, content = variant(target["inner"])
                exported = content.get("items", content.get("variants"))
                yield from self.members(path, exported, (*above, target["id"]))
            elif not inner["is_glob"] and not is_hidden(target):
                yield from self.item(f"{path}::{inner['name']}", target, above)

    def item(self, path: str, item: Json, above: tuple[int, ...] = ()) -> Iterator[str]:
        kind, inner = variant(item["inner"])
        details = inner if isinstance(inner, dict) else {}
        head = f"{path}: {kind}"
        if "generics" in details:
            head += self.generics(inner["generics"])
        if details.get("bounds"):
            head += f": {self.bounds(inner['bounds'])}"
        if details.get("type"):
            head += f" {self.term(inner['type'])}"
        match kind:
            case "module" if item["id"] not in above:
                yield from self.members(path, inner["items"], (*above, item["id"]))
            case "function":
                head += self.function(inner)
                if inner["header"]["is_const"]:
                    yield f"{path}: is const"
            case "struct_field":
                head += f" {self.term(inner)}"
            case "struct" | "variant":
                shape, fields = variant(inner["kind"])
                ids = fields["fields"] if isinstance(fields, dict) else fields or []
                yield from self.parts(path, item, shape, ids)
            case "enum":
                yield from self.parts(path, item, "one of", inner["variants"])
                yield from self.discriminants(path, self.items(inner["variants"]))
            case "trait":
                yield from self.trait(path, inner)
        yield head
        for block in self.items(details.get("impls", [])):
            if not is_hidden(block):
                yield from self.implementation(path, block["inner"]["impl"])

    def parts(self, path: str, item: Json, shape: str, ids: list[int]) -> Iterator[str]:
        yield from self.members(path, ids)
        names = [part["name"] for part in self.items(ids) if is_usable(part)]
        if "non_exhaustive" not in item["attrs"] and len(names) == len(ids):
            yield f"{path}: is exactly {shape} ({', '.join(sorted(names))})"

    def discriminants(self, path: str, variants: list[Json]) -> Iterator[str]:
        """Lists what `as` makes of each variant, if none of them has fields."""
        if any(item["inner"]["variant"]["kind"] != "plain" for item in variants):
            return
        number = -1
        for item in variants:
            explicit = item["inner"]["variant"]["discriminant"]
            number = int(explicit["value"]) if explicit else number + 1
            if is_usable(item):
                yield f"{path}::{item['name']}: casts to {number}"

    def trait(self, path: str, trait: Json) -> Iterator[str]:
        yield from self.members(path, trait["items"])
        default_keys = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
        required = []
        for item in self.items(trait["items"]):
            kind, inner = variant(item["inner"])
            if not inner[default_keys[kind]]:
                required.append(item["name"])
        yield f"{path}: requires ({', '.join(sorted(required))})"
        if trait["is_dyn_compatible"]:
            yield f"{path}: is dyn compatible"
        for block in self.items(trait["implementations"]):
            if not block["inner"]["impl"]["blanket_impl"]:
                yield from self.implementation(path, block["inner"]["impl"])

    def implementation(self, path: str, block: Json) -> Iterator[str]:
        trait = block["trait"] and self.path(block["trait"])
        if block["is_negative"] or trait in UNSTABLE_TRAITS:
            return
        if block["is_synthetic"]:
            yield f"{path}: is {trait}"
            return
        head = f"impl{self.generics(block['generics'])}"
        subject = self.term(block["for"])
        if not trait:
            suffix = f", in {head} {subject}" if "<" in subject else ""
            yield from (line + suffix for line in self.members(path, block["items"]))
            return
        head = f"{path}: {head} {trait} for {subject}"
        yield head
        for item in self.items(block["items"]):
            if associated := item["inner"].get("assoc_type"):
                yield f"{head}, with {item['name']} = {self.term(associated['type'])}"


def main(folder: Path, libraries: list[str]) -> None:
    parsed: dict[str, Crate] = {}
    for library in libraries:
        merger = Merger(folder)
        merger.crates = parsed
        crate = merger.merge(library)
        lines = Listing(crate).item(library, crate["index"][crate["root"]])
        print(*sorted({line for line in lines if PRIVATE not in line}), sep="\n")


if __name__ == "__main__":
    gc.disable()
    main(Path(sys.argv[1]), sys.argv[2:])
