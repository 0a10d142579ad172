"""Compares what cargo-semver-checks does not: re-exports between crates, and the types and bounds of public items.

The input is rustdoc's JSON, with private items, of all published crates of a workspace.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Json = Any

# The fields of rustdoc's JSON that make up the signature of each kind of item.
SIGNATURE_FIELDS = {
    "assoc_const": ["type"],
    "assoc_type": ["generics", "bounds", "type"],
    "constant": ["type"],
    "enum": ["generics"],
    "function": ["generics", "sig"],
    "static": ["type"],
    "struct": ["generics"],
    "trait": ["generics", "bounds"],
    "type_alias": ["generics", "type"],
}


class Item(NamedTuple):
    """An item by its id in the JSON of a crate."""

    crate: str
    id: str


class Api:
    """Every path by which a program can name an item of the workspace."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: json.loads(file.read_bytes()) for file in sorted(directory.glob("*.json"))}
        self.definitions = {
            (summary["kind"], *summary["path"]): Item(name, item_id)
            for name, crate in self.crates.items()
            for item_id, summary in crate["paths"].items()
            if summary["crate_id"] == 0
        }
        # The keys are a path and a kind, because a field and a method can have the same path.
        self.items: dict[tuple[str, str], Item] = {}
        # The `impl` block of each inherent method and constant.
        self.blocks: dict[Item, Json] = {}
        for name, crate in self.crates.items():
            self._add(name, Item(name, str(crate["root"])), ())

    def _entry(self, item: Item) -> Json:
        return self.crates[item.crate]["index"].get(item.id)

    def _content(self, item: Item) -> tuple[str, Json]:
        """Returns an item's kind and its description. Items from outside the workspace have no description."""
        entry = self._entry(item)
        return next(iter(entry["inner"].items())) if entry else ("external", None)

    def _resolve(self, crate: str, item_id: int) -> Item:
        """Follows a reference to the crate that defines the item, and through aliases that only rename a type."""
        item = Item(crate, str(item_id))
        summary = self.crates[crate]["paths"].get(item.id)
        if summary and summary["crate_id"] != 0:
            item = self.definitions.get((summary["kind"], *summary["path"]), item)
        kind, content = self._content(item)
        renamed = content["type"].get("resolved_path") if kind == "type_alias" else None
        return self._resolve(item.crate, renamed["id"]) if renamed and not renamed["args"] else item

    def _public(self, crate: str, ids: list[int]) -> list[int]:
        return [item_id for item_id in ids if self._entry(Item(crate, str(item_id)))["visibility"] == "public"]

    def _member_ids(self, item: Item) -> Iterator[int]:
        kind, content = self._content(item)
        if kind == "module":
            yield from self._public(item.crate, content["items"])
        elif kind in ("trait", "enum"):
            yield from content["items" if kind == "trait" else "variants"]
        elif kind in ("struct", "variant") and isinstance(content["kind"], dict):
            [(shape, fields)] = content["kind"].items()
            ids = fields if shape == "tuple" else fields["fields"]
            yield from self._public(item.crate, ids) if kind == "struct" else ids
        for block_id in content["impls"] if kind in ("struct", "enum") else []:
            _, block = self._content(Item(item.crate, str(block_id)))
            for member_id in self._public(item.crate, block["items"]) if block["trait"] is None else []:
                self.blocks[Item(item.crate, str(member_id))] = block
                yield member_id

    def _add(self, path: str, item: Item, ancestors: tuple[Item, ...]) -> None:
        self.items.setdefault((path, self._content(item)[0]), item)
        self._add_members(path, item, ancestors)

    def _add_members(self, path: str, item: Item, ancestors: tuple[Item, ...]) -> None:
        if item in ancestors:
            return
        ancestors, globs = (*ancestors, item), []
        for member_id in self._member_ids(item):
            member = Item(item.crate, str(member_id))
            kind, content = self._content(member)
            if kind != "use":
                self._add(f"{path}::{self._entry(member)['name']}", self._resolve(item.crate, member_id), ancestors)
            elif content["is_glob"]:
                globs.append(self._resolve(item.crate, content["id"]))
            else:
                self._add(f"{path}::{content['name']}", self._resolve(item.crate, content["id"]), ancestors)
        # Globs come last, because explicit names shadow them.
        for module in globs:
            self._add_members(path, module, ancestors)

    def signature(self, item: Item, names: dict[Item, str]) -> Json:
        """Returns an item's types and bounds. Types appear under `names`, so moving a type changes no signature."""
        block = self.blocks.get(item)

        def plain(value: Json) -> Json:
            if isinstance(value, list):
                return [plain(element) for element in value]
            if not isinstance(value, dict):
                return value
            if block and value == {"generic": "Self"}:
                return plain(block["for"])
            if "id" in value:
                name = names.get(self._resolve(item.crate, value["id"]))
                summary = self.crates[item.crate]["paths"].get(str(value["id"]), {"path": [value["path"]]})
                return [name or [summary["path"][0], summary["path"][-1]], plain(value["args"])]
            if "is_c_variadic" in value:
                return [[plain(argument) for _name, argument in value["inputs"]], plain(value["output"])]
            if value.get("name", "").startswith("impl "):
                # The name of an anonymous type parameter is its source text.
                return plain(value["kind"])
            return {key: plain(field) for key, field in value.items()}

        kind, content = self._content(item)
        parts = [content] if kind == "struct_field" else [content[field] for field in SIGNATURE_FIELDS.get(kind, [])]
        return plain([parts, block and block["generics"], kind == "function" and content["header"]["is_async"]])


def differences(released: Api, current: Api) -> list[str]:
    """Names the released paths that are gone, and the items whose signature has changed."""
    gone = {path: kind for path, kind in released.items.keys() - current.items.keys()}
    problems = [f"{path} ({kind}) is gone" for path, kind in gone.items() if path.rpartition("::")[0] not in gone]
    # Both sides call an item by its first released path.
    pairs: dict[tuple[Item, Item], str] = {}
    for key in sorted(released.items.keys() & current.items.keys()):
        pairs.setdefault((released.items[key], current.items[key]), key[0])
    old_names = {old: path for (old, _), path in pairs.items()}
    new_names = {new: path for (_, new), path in pairs.items()}
    for (old, new), path in pairs.items():
        if released.signature(old, old_names) != current.signature(new, new_names):
            problems.append(f"{path} has other types or bounds")
    return sorted(problems)
