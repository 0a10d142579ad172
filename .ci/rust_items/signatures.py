"""Writes the types and bounds of rustdoc's JSON as Rust, so that a stored signature outlasts the JSON's format."""

from collections.abc import Iterable

from .paths import Item, Json, Workspace

STANDARD_CRATES = ("alloc", "core", "std")


def enclosed(opening: str, parts: Iterable[str], closing: str = "", separator: str = ", ") -> str:
    """Joins the parts between two texts. Without parts, the result is empty."""
    joined = separator.join(parts)
    return f"{opening}{joined}{closing}" if joined else ""


class Writer:
    """Writes the types of one crate. An item appears under its path in `paths`, so moving it changes no signature."""

    def __init__(self, workspace: Workspace, paths: dict[Item, str], crate: str, self_type: Json = None) -> None:
        self._workspace, self._paths, self._crate, self._self_type = workspace, paths, crate, self_type
        # Whether the text so far names an item of the workspace that no program can name.
        self.has_private_item = False

    def path(self, path: Json) -> str:
        """Writes a type or a trait, with its arguments."""
        item = self._workspace.resolve(self._crate, path["id"])
        kind, content = self._workspace.content(item)
        if kind == "type_alias" and not content["generics"]["params"]:
            return Writer(self._workspace, self._paths, item.crate).type(content["type"])
        parts = self._workspace.crates[item.crate]["paths"].get(item.id, {}).get("path") or path["path"].split("::")
        if kind == "external":
            name = parts[-1] if parts[0] in STANDARD_CRATES else f"{parts[0]}::{parts[-1]}"
        else:
            name = self._paths.get(item, parts[-1])
            self.has_private_item |= item not in self._paths
        return name + self._arguments(path["args"])

    def _arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        if "parenthesized" in arguments:
            return self._call(arguments["parenthesized"]["inputs"], arguments["parenthesized"]["output"])
        listed = [self._term(argument) for argument in arguments["angle_bracketed"]["args"]]
        for constraint in arguments["angle_bracketed"]["constraints"]:
            [(kind, value)] = constraint["binding"].items()
            text = f" = {self._term(value)}" if kind == "equality" else f": {self.bounds(value)}"
            listed.append(constraint["name"] + text)
        return enclosed("<", listed, ">")

    def _term(self, term: Json) -> str:
        [(kind, value)] = term.items()
        return self.type(value) if kind == "type" else str(value if kind == "lifetime" else value["expr"])

    def _call(self, inputs: Iterable[Json], output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def signature(self, function: Json) -> str:
        """Writes the parameters and the result of a function, without the names of the parameters."""
        return self._call((parameter for _name, parameter in function["sig"]["inputs"]), function["sig"]["output"])

    def type(self, written: Json) -> str:
        """Writes a type."""
        [(kind, value)] = written.items()
        if kind == "generic" and value == "Self" and self._self_type:
            return self.type(self._self_type)
        if kind in ("generic", "primitive"):
            return str(value)
        if kind == "resolved_path":
            return self.path(value)
        if kind == "tuple":
            return f"({', '.join(map(self.type, value))}{',' * (len(value) == 1)})"
        if kind == "slice":
            return f"[{self.type(value)}]"
        if kind == "array":
            return f"[{self.type(value['type'])}; {value['len']}]"
        if kind == "borrowed_ref":
            lifetime = f"{value['lifetime']} " if value["lifetime"] else ""
            return f"&{lifetime}{'mut ' * value['is_mutable']}{self.type(value['type'])}"
        if kind == "raw_pointer":
            return f"*{'mut' if value['is_mutable'] else 'const'} {self.type(value['type'])}"
        if kind == "function_pointer":
            return f"fn{self.signature(value)}"
        if kind == "impl_trait":
            return f"impl {self.bounds(value)}"
        if kind == "dyn_trait":
            traits = [self.path(bound["trait"]) for bound in value["traits"]]
            return enclosed("dyn ", filter(None, [*traits, value["lifetime"]]), separator=" + ")
        if kind == "qualified_path":
            return f"{self.type(value['self_type'])}::{value['name']}{self._arguments(value['args'])}"
        raise ValueError(f"rustdoc has a new kind of type: {written}")

    def bounds(self, bounds: Json) -> str:
        """Writes a list of bounds."""
        return " + ".join(self._bound(*next(iter(bound.items()))) for bound in bounds)

    def _bound(self, kind: str, value: Json) -> str:
        if kind == "trait_bound":
            return ("?" if value["modifier"] == "maybe" else "") + self.path(value["trait"])
        return str(value) if kind == "outlives" else f"use<{', '.join(next(iter(name.values())) for name in value)}>"

    def generics(self, generics: Json) -> tuple[str, str]:
        """Writes generic parameters, and a where clause with all their bounds."""
        parameters, demands = [], []
        for parameter in generics["params"]:
            [(kind, value)] = parameter["kind"].items()
            if value.get("is_synthetic"):
                continue
            default = f" = {self.type(value['default'])}" if kind == "type" and value["default"] else ""
            parameters.append(parameter["name"] + (f": {self.type(value['type'])}" if kind == "const" else default))
            bounds = self.bounds(value.get("bounds", [])) or " + ".join(value.get("outlives", []))
            demands += [f"{parameter['name']}: {bounds}"] if bounds else []
        for predicate in generics["where_predicates"]:
            [(kind, value)] = predicate.items()
            if kind == "bound_predicate":
                demands.append(f"{self.type(value['type'])}: {self.bounds(value['bounds'])}")
            else:
                demands.append(f"{value['lifetime']}: {' + '.join(value['outlives'])}")
        return enclosed("<", parameters, ">"), enclosed(" where ", sorted(demands))
