"""CQL types, and random legal ones."""

from dataclasses import dataclass, replace
from random import Random

from .natives import NATIVES

COLLECTIONS = ("list", "set", "map")


@dataclass(frozen=True)
class Type:
    # The name of a native type, "list", "set", "map", "tuple", "vector", or "user".
    kind: str
    # A vector has its element type once for each dimension.
    parts: tuple[Type, ...] = ()
    is_frozen: bool = False
    # The name and the field names of a user-defined type.
    name: str = ""
    fields: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.kind == "vector":
            return f"vector<{self.parts[0]}, {len(self.parts)}>"
        text = self.name or (f"{self.kind}<{', '.join(map(str, self.parts))}>" if self.parts else self.kind)
        return f"frozen<{text}>" if self.is_frozen else text

    @property
    def is_multi_cell(self) -> bool:
        return self.kind in (*COLLECTIONS, "user") and not self.is_frozen

    @property
    def contains_collection(self) -> bool:
        return any(map(self.contains, COLLECTIONS))

    def contains(self, kind: str) -> bool:
        return self.kind == kind or any(part.contains(kind) for part in self.parts)


INT, BIGINT, TEXT, DURATION, COUNTER = (Type(name) for name in ("int", "bigint", "text", "duration", "counter"))


def native(random: Random) -> Type:
    return Type(random.choice(["int", "text"] * 3 + list(NATIVES)))


def frozen(random: Random, user_types: list[Type], is_key: bool = False, depth: int = 2) -> Type:
    """A type whose values are single cells. A key, a set's element or a map's key cannot contain durations."""
    while True:
        found = native(random) if depth == 0 or random.random() < 0.75 else composite(random, user_types, depth - 1)
        if not (is_key and found.contains("duration")):
            return replace(found, is_frozen=found.is_multi_cell)


def composite(random: Random, user_types: list[Type], depth: int = 1) -> Type:
    """A collection or user-defined type that is not frozen, a tuple, or a vector."""

    def part(is_key: bool = False) -> Type:
        return frozen(random, user_types, is_key, depth)

    kind = random.choice(["list", "set", "map"] * 2 + ["tuple", "vector"] + ["user"] * 2 * bool(user_types))
    if kind == "user":
        return random.choice(user_types)
    if kind == "vector":
        return Type(kind, (Type("float") if random.random() < 0.6 else part(),) * random.randint(1, 3))
    if kind == "tuple":
        return Type(kind, tuple(part() for _ in range(random.randint(1, 3))))
    return Type(kind, (part(True), part()) if kind == "map" else (part(kind == "set"),))


def user_type(random: Random, earlier: list[Type]) -> Type:
    fields = ("f1", "f0", '"F2"')[: random.randint(1, 3)]
    parts = tuple(frozen(random, earlier, depth=1) for _ in fields)
    return Type("user", parts, name=f"u{len(earlier)}", fields=fields)


def create_type(user: Type) -> str:
    fields = ", ".join(f"{name} {part}" for name, part in zip(user.fields, user.parts, strict=True))
    return f"CREATE TYPE {user.name} ({fields})"
