"""Writes the types of rustdoc's JSON much as Rust does. Paths are left out, so items may move."""

from collections.abc import Iterable
from typing import Any

from merge import Json

# Stands for the name of an item that isn't public.
PRIVATE = "{private}"


def variant(value: Json | str) -> tuple[str, Any]:
    """Returns the name and content of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Signatures:
    def __init__(self, crate: Json) -> None:
        self.index: dict[int, Json] = crate["index"]
        self.paths: dict[int, Json] = crate["paths"]

    def path(self, path: Json) -> str:
        item = self.index.get(path["id"])
        if item and item["visibility"] != "public":
            return PRIVATE
        summary = self.paths.get(path["id"])
        name: str = (summary["path"] if summary else path["path"].split("::"))[-1]
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        if not arguments:
            return ""
        kind, inner = variant(arguments)
        if kind == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        named = [f"{one['name']}{self.term(one['binding'])}" for one in inner["constraints"]]
        return angled([*map(self.term, inner["args"]), *named])

    def call(self, inputs: Iterable[Json], output: Json | None) -> str:
        result = f" -> {self.term(output)}" if output else ""
        return f"({', '.join(map(self.term, inputs))}){result}"

    def function(self, function: Json) -> str:
        inputs = function["sig"]["inputs"]
        notes = [word for word in ("async", "unsafe") if function["header"][f"is_{word}"]]
        notes += ["method" for name, _ in inputs if name == "self"]
        call = self.call((term for _, term in inputs), function["sig"]["output"])
        return ", ".join([call, *notes])

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(sorted(map(self.term, bounds)))

    def generics(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            _, inner = variant(parameter["kind"])
            if not inner.get("is_synthetic"):
                bounds = self.bounds(inner.get("bounds", [])) or " + ".join(
                    inner.get("outlives", [])
                )
                default = " = _" if inner.get("default") else ""
                parts.append(parameter["name"] + (bounds and f": {bounds}") + default)
        return angled([*parts, *sorted(map(self.term, generics["where_predicates"]))])

    def term(self, term: Json | str) -> str:
        """Writes a type, a generic argument, a bound or a predicate."""
        kind, inner = variant(term)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive" | "lifetime" | "outlives" | "param":
                return str(inner)
            case "type":
                return self.term(inner)
            case "const" | "constant":
                return str(inner["expr"])
            case "tuple":
                return self.call(inner, None)
            case "slice":
                return f"[{self.term(inner)}]"
            case "array":
                return f"[{self.term(inner['type'])}; {inner['len']}]"
            case "borrowed_ref" | "raw_pointer":
                words = [inner.get("lifetime"), inner["is_mutable"] and "mut"]
                sign = "&" if kind == "borrowed_ref" else "*"
                return sign + " ".join([*filter(None, words), self.term(inner["type"])])
            case "function_pointer":
                return f"fn{self.function(inner)}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = sorted(self.path(one["trait"]) for one in inner["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, inner["lifetime"]]))
            case "qualified_path":
                name = inner["name"] + self.arguments(inner["args"])
                return f"{self.term(inner['self_type'])}::{name}"
            case "trait_bound":
                return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            case "use":
                return f"use<{self.bounds(inner)}>"
            case "equality":
                return f" = {self.term(inner)}"
            case "constraint":
                return f": {self.bounds(inner)}"
            case "bound_predicate":
                return f"where {self.term(inner['type'])}: {self.bounds(inner['bounds'])}"
            case "lifetime_predicate":
                return f"where {inner['lifetime']}: {' + '.join(inner['outlives'])}"
        raise ValueError(f"unknown kind of type {kind!r}: add it to {__file__}")
