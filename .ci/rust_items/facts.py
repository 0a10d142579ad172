"""Lists what a program can rely on for each public item, as short texts."""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from .paths import Item, Json, Name, Workspace, is_hidden
from .signatures import Writer, enclosed

# How the facts begin that mean more than "this exists".
ALIAS = "is "
EXHAUSTIVE = "has only "
REQUIRED = "must be implemented"
# No program can name these traits on stable Rust.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


class Fact(NamedTuple):
    """One thing that holds for a path."""

    path: str
    text: str
    # The item of a module that the fact is about, or that has the member.
    owner: Item
    # The entry that declares the path; `None` for a further fact about a declared path.
    declaration: Item | None
    is_shown: bool


class Describer:
    """Describes each item under one of its paths. Its other paths are aliases."""

    def __init__(self, workspace: Workspace, preferred: Collection[str]) -> None:
        self._workspace = workspace
        self._paths: dict[Item, str] = {}

        def rank(name: Name) -> tuple[bool, bool, bool, int, str]:
            is_foreign = name.path.partition("::")[0] != name.item.crate
            return name.path not in preferred, is_foreign, not name.is_shown, len(name.path), name.path

        for name in sorted(workspace.names.values(), key=rank):
            self._paths.setdefault(name.item, name.path)
        self._described = set(self._paths.values())

    def facts(self) -> Iterator[Fact]:
        """Lists the facts about all paths."""
        # The members of an item are shown if any of its paths is shown.
        shown = {name.item for name in self._workspace.names.values() if name.is_shown}
        for (path, kind), name in self._workspace.names.items():
            declared = Fact(path, kind, name.item, name.declaration, name.is_shown)
            if kind in ("external", "module"):
                yield declared
            elif path != self._paths[name.item]:
                yield declared._replace(text=ALIAS + self._paths[name.item])
            else:
                yield from self._describe(name.item, declared)
                yield from self._members(name.item, declared._replace(is_shown=name.item in shown))

    def _writer(self, item: Item, block: Json = None) -> Writer:
        return Writer(self._workspace, self._paths, item.crate, block and block["for"])

    def _describe(self, item: Item, declared: Fact, block: Json = None) -> Iterator[Fact]:
        """Lists an item's declaration and its own properties. `block` is the `impl` that has the item."""
        kind, content = self._workspace.content(item)
        writer = self._writer(item, block)
        has_generics = isinstance(content, dict) and "generics" in content
        parameters, demands = writer.generics(content["generics"]) if has_generics else ("", "")
        properties = []
        if kind == "function":
            qualifiers = [word for word in ("async", "unsafe") if content["header"][f"is_{word}"]]
            text = " ".join([*qualifiers, "fn"]) + parameters + writer.signature(content)
            properties += ["const"] * content["header"]["is_const"]
        elif kind in ("constant", "assoc_const", "static"):
            text = f"{kind.removeprefix('assoc_').removesuffix('ant')} {writer.type(content['type'])}"
        elif kind == "struct_field":
            text = f"field {writer.type(content)}"
        elif kind == "type_alias":
            text = f"type{parameters} = {writer.type(content['type'])}"
        elif kind in ("trait", "assoc_type"):
            text = kind.removeprefix("assoc_") + parameters + enclosed(": ", [writer.bounds(content["bounds"])])
            properties += ["dyn compatible"] * content.get("is_dyn_compatible", False)
        else:
            text = kind + parameters
        if block and (block["generics"]["params"] or block["for"].get("resolved_path", {}).get("args")):
            text += f"{demands} in {writer.type(block['for'])}"
            demands = writer.generics(block["generics"])[1]
        yield declared._replace(text=text + demands)
        yield from (declared._replace(text=text, declaration=None) for text in properties)

    def _member(self, crate: str, member_id: int, parent: Fact, block: Json = None) -> Iterator[Fact]:
        member = Item(crate, str(member_id))
        entry = self._workspace.entry(member)
        is_shown = parent.is_shown and not is_hidden(entry)
        declared = Fact(f"{parent.path}::{entry['name']}", "", parent.owner, member, is_shown)
        yield from self._describe(member, declared, block)
        yield from self._members(member, declared)

    def _is_public(self, crate: str, member_id: int) -> bool:
        return bool(self._workspace.entry(Item(crate, str(member_id)))["visibility"] == "public")

    def _members(self, item: Item, parent: Fact) -> Iterator[Fact]:
        kind, content = self._workspace.content(item)
        about = parent._replace(declaration=None)
        if kind in ("enum", "struct", "variant"):
            shape, ids = ("variants", content["variants"]) if kind == "enum" else fields_of(content["kind"])
            public = [member for member in ids if kind != "struct" or self._is_public(item.crate, member)]
            for member_id in public:
                yield from self._member(item.crate, member_id, parent)
            if public == ids and "non_exhaustive" not in self._workspace.entry(item)["attrs"]:
                names = [self._workspace.entry(Item(item.crate, str(member)))["name"] for member in ids]
                yield about._replace(text=f"{EXHAUSTIVE}{shape}{enclosed(' ', names)}")
        if kind in ("enum", "struct"):
            for block_id in content["impls"]:
                yield from self._block(Item(item.crate, str(block_id)), about)
        if kind == "trait":
            for member_id in content["items"]:
                declared, *properties = self._member(item.crate, member_id, parent)
                yield from (declared, *properties)
                member_kind, member = self._workspace.content(Item(item.crate, str(member_id)))
                if not member[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[member_kind]]:
                    yield declared._replace(text=REQUIRED, declaration=None)
            for block_id in content["implementations"]:
                yield from self._block(Item(item.crate, str(block_id)), about)

    def _block(self, item: Item, about: Fact) -> Iterator[Fact]:
        """Lists the methods of an inherent `impl`, or the implementation of a trait."""
        _, block = self._workspace.content(item)
        if block["trait"] is None:
            parent = about._replace(is_shown=about.is_shown and not is_hidden(self._workspace.entry(item)))
            for member_id in block["items"]:
                if self._is_public(item.crate, member_id):
                    yield from self._member(item.crate, member_id, parent, block)
            return
        writer = self._writer(item, block)
        trait, implementer = writer.path(block["trait"]), writer.type(block["for"])
        # Rustdoc derives the bounds of auto traits, and another version may write them differently.
        demands = "" if block["is_synthetic"] else writer.generics(block["generics"])[1]
        if block["blanket_impl"] or block["is_negative"] or writer.has_private_item or trait in UNSTABLE_TRAITS:
            return
        # A crate cannot see the implementations in later crates, so each is listed only with the type that has it.
        owner = implementer.partition("<")[0]
        if owner != about.path and owner in self._described:
            return
        is_plain = block["is_synthetic"] or implementer == about.path
        yield about._replace(text=f"impl {trait}{'' if is_plain else f' for {implementer}'}{demands}")


def fields_of(shape: Json) -> tuple[str, list[int]]:
    """Returns the shape of a struct or a variant, and its fields."""
    if isinstance(shape, str):
        return "a name", []
    [(name, fields)] = shape.items()
    return ("fields", fields if name == "tuple" else fields["fields"])
