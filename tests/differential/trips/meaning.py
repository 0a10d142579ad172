"""Decodes bytes into the value that they mean, so that two encodings of one value are equal."""

import io
import math
import struct
from collections.abc import Hashable, Iterator
from fractions import Fraction

from generator.datatypes import Type
from generator.values import FIXED_SIZE


def parts(data: bytes, skipped: int = 0) -> Iterator[bytes | None]:
    """The values in a tuple, or after the `skipped` bytes of a collection's count."""
    body = io.BytesIO(data[skipped:])
    while head := body.read(4):
        (length,) = struct.unpack(">i", head)
        yield None if length < 0 else body.read(length)


def meaning(of: Type, data: bytes | None, keeps_scale: bool = True) -> Hashable:
    """Without `keeps_scale`, 12.5 and 12.50 mean the same."""
    # An empty tuple is one that lacks all its fields.
    if data is None or not data and of.kind not in ("tuple", "user"):
        return data
    if of.kind in ("tuple", "user"):
        found = [meaning(part_type, part, keeps_scale) for part_type, part in zip(of.parts, parts(data), strict=False)]
        # ALTER TYPE may have added fields that `of` does not have.
        found += list(parts(data))[len(of.parts) :]
        while found and found[-1] is None:
            found.pop()
        return tuple(found)
    if of.kind in ("list", "set", "map"):
        items = [meaning(of.parts[at % len(of.parts)], part, keeps_scale) for at, part in enumerate(parts(data, 4))]
        return tuple(items) if of.kind == "list" else frozenset(zip(*[iter(items)] * len(of.parts), strict=False))
    if of.kind == "vector":
        return tuple(meaning(of.parts[0], element, keeps_scale) for element in _elements(of, data))
    if of.kind == "decimal":
        scale, unscaled = struct.unpack_from(">i", data)[0], int.from_bytes(data[4:], "big", signed=True)
        return (scale, unscaled) if keeps_scale else unscaled / Fraction(10) ** scale
    if of.kind in ("float", "double") and math.isnan(struct.unpack(f">{of.kind[0]}", data)[0]):
        return "NaN"
    return {"varint": int.from_bytes(data, "big", signed=True), "boolean": data != b"\0"}.get(of.kind, data)


def has_invalid_part(of: Type, data: bytes | None) -> bool:
    """Whether a part is empty, although its type has no empty value. Cassandra does not always check that."""
    if data is None or of.kind == "vector" or not of.parts:
        return data == b"" and of.kind in ("date", "time", "tinyint", "smallint", "duration")
    found = parts(data, 0 if of.kind in ("tuple", "user") else 4)
    return any(has_invalid_part(of.parts[at % len(of.parts)], part) for at, part in enumerate(found))


def _elements(vector: Type, data: bytes) -> Iterator[bytes]:
    innermost, body = vector, io.BytesIO(data)
    while innermost.kind == "vector":
        innermost = innermost.parts[0]
    for _ in vector.parts:
        if innermost.kind in FIXED_SIZE:
            yield body.read(len(data) // len(vector.parts))
        else:
            (first,) = body.read(1)
            yield body.read(first if first < 0x80 else (first & 0x3F) << 8 | body.read(1)[0])
