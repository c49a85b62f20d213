"""Prints a crate's rustdoc JSON as if it defined what it takes from other crates of the workspace.

    merge.py FOLDER CRATE       FOLDER has the JSON of all these crates

cargo-semver-checks doesn't follow a re-export into another crate. It would report an item that has
moved as removed, and would miss every later change of it.
"""

import gc
import json
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]
# A crate's name, and an id in its JSON.
Reference = tuple[str, int]

# The keys under which rustdoc's numbers are ids of items.
ID_KEYS = {"fields", "id", "implementations", "items", "tuple", "variants"}


class Crate:
    def __init__(self, file: Path) -> None:
        self.json: Json = json.loads(file.read_bytes())
        self.definitions = {
            (summary["kind"], *summary["path"]): int(number)
            for number, summary in self.json["paths"].items()
            if summary["crate_id"] == 0
        }

    def is_blanket(self, number: int) -> bool:
        item = self.json["index"].get(str(number))
        return bool(item and item["inner"]["impl"]["blanket_impl"])


class Merger:
    """Copies all that can be reached from one crate's root, and gives it new ids."""

    def __init__(self, folder: Path) -> None:
        self.files = {file.stem: file for file in folder.glob("*.json")}
        self.crates: dict[str, Crate] = {}
        self.ids: dict[Reference, int] = {}
        self.pending: list[Reference] = []
        self.external: dict[str, tuple[int, Json]] = {}

    def crate(self, name: str) -> Crate:
        if name not in self.crates:
            self.crates[name] = Crate(self.files[name])
        return self.crates[name]

    def definition(self, name: str, number: int) -> Reference:
        summary = self.crate(name).json["paths"].get(str(number))
        if not summary or summary["crate_id"] == 0 or summary["path"][0] not in self.files:
            return name, number
        owner = summary["path"][0]
        found = self.crate(owner).definitions.get((summary["kind"], *summary["path"]))
        if found is None:
            sys.exit(f"{name} uses {'::'.join(summary['path'])}, which {self.files[owner]} lacks")
        return owner, found

    def new_id(self, name: str, number: int) -> int:
        reference = self.definition(name, number)
        if reference not in self.ids:
            self.ids[reference] = len(self.ids)
            self.pending.append(reference)
        return self.ids[reference]

    def copy(self, name: str, value: Any, key: str = "") -> Any:
        if key == "links":
            return {}
        if key == "impls":
            # Such as `Into`: they follow from the others, and are most of the file.
            value = [number for number in value if not self.crate(name).is_blanket(number)]
            return self.copy(name, value, "id")
        if key == "crate_id" and value != 0:
            crate = self.crate(name).json["external_crates"][str(value)]
            return self.external.setdefault(crate["name"], (len(self.external) + 1, crate))[0]
        if isinstance(value, dict):
            return {field: self.copy(name, inner, field) for field, inner in value.items()}
        if isinstance(value, list):
            return [self.copy(name, inner, key) for inner in value]
        return self.new_id(name, value) if key in ID_KEYS and isinstance(value, int) else value

    def merge(self, root: str) -> Json:
        merged: Json = {**self.crate(root).json, "index": {}, "paths": {}}
        merged["root"] = self.new_id(root, merged["root"])
        # The checker needs `Sized`, also where no item names it.
        for key, summary in self.crate(root).json["paths"].items():
            if summary["path"][:2] == ["core", "marker"]:
                self.new_id(root, int(key))
        while self.pending:
            name, number = self.pending.pop()
            for table in ("index", "paths"):
                if entry := self.crate(name).json[table].get(str(number)):
                    merged[table][self.ids[name, number]] = self.copy(name, entry)
        merged["external_crates"] = dict(self.external.values())
        return merged


if __name__ == "__main__":
    # Searching millions of live objects for cycles would take most of the time.
    gc.disable()
    print(json.dumps(Merger(Path(sys.argv[1])).merge(sys.argv[2])))
