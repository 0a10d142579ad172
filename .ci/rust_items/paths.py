"""Finds every path by which a program can name an item. The input is rustdoc's JSON, with private items."""

import json
from pathlib import Path
from typing import Any, NamedTuple

Json = Any


class Item(NamedTuple):
    """An item by its id in the JSON of a crate."""

    crate: str
    id: str


class Name(NamedTuple):
    """One path to a module or to an item of a module."""

    path: str
    item: Item
    # The item itself, or its re-export.
    declaration: Item
    # Whether the documentation shows this path: no part of it has `#[doc(hidden)]`.
    is_shown: bool


def is_hidden(entry: Json) -> bool:
    """Whether an entry of the JSON has `#[doc(hidden)]`."""
    return any("doc(hidden)" in str(attribute) for attribute in entry["attrs"])


class Workspace:
    """The JSON of all published crates, with the re-exports between them resolved."""

    def __init__(self, directory: Path) -> None:
        self.crates = {file.stem: json.loads(file.read_bytes()) for file in sorted(directory.glob("*.json"))}
        self._definitions = {
            (summary["kind"], *summary["path"]): Item(name, item_id)
            for name, crate in self.crates.items()
            for item_id, summary in crate["paths"].items()
            if summary["crate_id"] == 0
        }
        # The keys are a path and a kind, because a function and a module can have the same path.
        self.names: dict[tuple[str, str], Name] = {}
        for name, crate in self.crates.items():
            root = Item(name, str(crate["root"]))
            self._add(Name(name, root, root, not is_hidden(self.entry(root))), ())

    def entry(self, item: Item) -> Json:
        """Returns `None` for an item from outside the workspace."""
        return self.crates[item.crate]["index"].get(item.id)

    def content(self, item: Item) -> tuple[str, Json]:
        """Returns an item's kind and its description."""
        entry = self.entry(item)
        return next(iter(entry["inner"].items())) if entry else ("external", None)

    def resolve(self, crate: str, item_id: int) -> Item:
        """Follows a reference to the crate that defines the item."""
        item = Item(crate, str(item_id))
        summary = self.crates[crate]["paths"].get(item.id)
        if summary and summary["crate_id"] != 0:
            return self._definitions.get((summary["kind"], *summary["path"]), item)
        return item

    def _add(self, name: Name, ancestors: tuple[Item, ...]) -> None:
        if self.names.setdefault((name.path, self.content(name.item)[0]), name) is name:
            self._add_members(name, ancestors)

    def _add_members(self, module: Name, ancestors: tuple[Item, ...]) -> None:
        kind, content = self.content(module.item)
        if kind != "module" or module.item in ancestors:
            return
        ancestors, globs = (*ancestors, module.item), []
        for member_id in content["items"]:
            member = Item(module.item.crate, str(member_id))
            entry = self.entry(member)
            if entry["visibility"] != "public":
                continue
            use = entry["inner"].get("use")
            target = self.resolve(member.crate, use["id"]) if use else member
            is_shown = module.is_shown and not is_hidden(entry)
            if use and use["is_glob"]:
                globs.append(Name(module.path, target, member, is_shown))
                continue
            target_entry = self.entry(target)
            is_shown &= not (target_entry and is_hidden(target_entry))
            self._add(Name(f"{module.path}::{(use or entry)['name']}", target, member, is_shown), ancestors)
        # Globs come last, because explicit names shadow them.
        for glob in globs:
            self._add_members(glob, ancestors)
