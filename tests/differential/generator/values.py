"""Random values of any type."""

import json
import struct
from collections.abc import Sequence
from random import Random

from .datatypes import Type
from .natives import NATIVES, Value
from .ordering import sorted_parts

# In a vector, elements of these types have no length before them.
FIXED_SIZE = {"boolean", "int", "bigint", "float", "double", "timestamp", "uuid", "timeuuid"}


def draw(random: Random, of: Type) -> Value:
    if not of.parts:
        return random.choice(NATIVES["bigint" if of.kind == "counter" else of.kind])
    if of.kind in ("tuple", "user"):
        return compose(of, [None if random.random() < 0.15 else draw(random, part) for part in of.parts])
    if of.kind == "vector":
        return compose(of, [_not_empty(random, part) for part in of.parts])
    count = random.choice([0, 1, 1, 2, 2, 3, 4])
    if of.kind == "map":
        keys = {key.wire: key for key in (draw(random, of.parts[0]) for _ in range(count))}
        return compose(of, [part for key in keys.values() for part in (key, draw(random, of.parts[1]))])
    return compose(of, [draw(random, of.parts[0]) for _ in range(count)])


def compose(of: Type, parts: Sequence[Value | None]) -> Value:
    """The value with these parts. A set or map is sorted in wire format, but not in its literal or JSON."""
    literals = [part.literal if part else "null" for part in parts]
    documents = [part.json if part else "null" for part in parts]
    stored = sorted_parts(of, tuple(parts))
    wire = b"".join(struct.pack(">i", len(part.wire)) + part.wire if part else b"\xff" * 4 for part in stored)
    if of.kind == "vector":
        wire = b"".join((b"" if _has_fixed_size(of) else _vint(len(part.wire))) + part.wire for part in parts)
    elif of.kind not in ("tuple", "user"):
        wire = struct.pack(">i", len(stored) // len(of.parts)) + wire
    if of.kind == "map":
        keys = [key if key.startswith('"') else json.dumps(key) for key in documents[::2]]
        document = _braces(keys, documents[1::2])
    elif of.kind == "user":
        document = _braces([json.dumps(name) for name in of.fields], documents)
    else:
        document = f"[{', '.join(documents)}]"
    return Value(literal(of, literals), wire, document, tuple(parts))


def literal(of: Type, terms: Sequence[str]) -> str:
    """The literal of a composite type with these terms as its parts."""
    if of.kind == "map":
        return _braces(terms[::2], terms[1::2])
    if of.kind == "user":
        return _braces(of.fields, terms)
    opening, closing = {"set": "{}", "tuple": "()"}.get(of.kind, "[]")
    return opening + ", ".join(terms) + closing


def _braces(keys: Sequence[str], values: Sequence[str]) -> str:
    return "{" + ", ".join(f"{key}: {value}" for key, value in zip(keys, values, strict=False)) + "}"


def _not_empty(random: Random, of: Type) -> Value:
    while not (value := draw(random, of)).wire:
        pass
    return value


def _has_fixed_size(of: Type) -> bool:
    return _has_fixed_size(of.parts[0]) if of.kind == "vector" else of.kind in FIXED_SIZE


def _vint(length: int) -> bytes:
    return bytes([length]) if length < 0x80 else struct.pack(">H", 0x8000 | length)
