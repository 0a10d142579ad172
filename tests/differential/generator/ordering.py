"""The order of CQL's values. The generator needs it to send sets and maps sorted, as drivers do."""

import decimal
import math
import struct

from .datatypes import Type
from .natives import INTEGERS, Value


def sort_key(of: Type, value: Value | None) -> tuple[object, ...]:
    """Null comes first."""
    if value is None:
        return ()
    if not of.parts:
        return (_native_key(of.kind, value),)
    parts = sorted_parts(of, value.parts)
    return ([sort_key(part_type, part) for part_type, part in zip(of.parts * len(parts), parts, strict=False)],)


def sorted_parts(of: Type, parts: tuple[Value | None, ...]) -> tuple[Value | None, ...]:
    """Sorts a set's elements or a map's entries, and removes duplicates. The parts of other types keep their order."""
    if of.kind not in ("set", "map"):
        return parts
    size = len(of.parts)
    entries = {parts[at].wire: parts[at : at + size] for at in range(0, len(parts), size)}
    return sum(sorted(entries.values(), key=lambda entry: sort_key(of.parts[0], entry[0])), ())


def _native_key(kind: str, value: Value) -> object:
    wire = value.wire
    if kind in INTEGERS or kind == "timestamp":
        return int.from_bytes(wire, "big", signed=True)
    if kind == "decimal":
        return decimal.Decimal(value.literal)
    if kind in ("float", "double"):
        number = float(value.literal)
        return (1,) if math.isnan(number) else (0, number, math.copysign(1, number))
    if kind in ("uuid", "timeuuid"):
        version = wire[6] >> 4
        high = wire[6:8] + wire[4:6] + wire[:4] if version == 1 else wire[:8]
        return version, high, struct.unpack("8b" if kind == "timeuuid" else "8B", wire[8:])
    return wire
