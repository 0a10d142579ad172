"""Values of the native types: a few ordinary ones and the extremes, as a literal, in wire format, and as JSON."""

import datetime
import decimal
import ipaddress
import json
import struct
import uuid
from typing import NamedTuple

from cassandra.marshal import varint_pack, vints_pack

DAY_MS = 86_400_000
EPOCH = datetime.date(1970, 1, 1)


class Value(NamedTuple):
    literal: str
    wire: bytes
    json: str
    # The elements of a collection, tuple or vector; a map's keys and values in turn; the fields of a user-defined type.
    parts: tuple[Value | None, ...] = ()


def quoted(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def text_value(text: str) -> Value:
    return Value(quoted(text), text.encode(), json.dumps(text))


def number(literal: object, layout: str) -> Value:
    """A number of fixed size. `layout` is its format character for `struct`."""
    text = str(literal)
    shown = json.dumps(text) if text[-1].isalpha() else text
    return Value(text, struct.pack(f">{layout}", float(text) if layout in "fd" else int(text)), shown)


def _integers(layout: str) -> list[Value]:
    limit = 1 << (8 * struct.calcsize(f">{layout}") - 1)
    return [number(each, layout) for each in (0, 1, 2, 3, 5, 10, 100, -1, -7, limit - 1, -limit)]


def _decimal(text: str) -> Value:
    sign, digits, exponent = decimal.Decimal(text).as_tuple()
    unscaled = int("".join(map(str, digits))) * (-1 if sign else 1)
    return Value(text, struct.pack(">i", -exponent) + varint_pack(unscaled), json.dumps(text))


def _string(text: str, wire: bytes) -> Value:
    return Value(quoted(text), wire, json.dumps(text))


def _bare(text: str, wire: bytes) -> Value:
    return Value(text, wire, json.dumps(text))


def _date(text: str) -> Value:
    return _string(text, struct.pack(">I", (datetime.date.fromisoformat(text) - EPOCH).days + (1 << 31)))


def _uuids(*texts: str) -> list[Value]:
    return [_bare(text, uuid.UUID(text).bytes) for text in texts]


_FRACTIONS = ["0.0", "1.0", "1.5", "-2.25", "3", "0.1", "100.5", "1e10", "1.0e-5", "-0.0"]
_NOT_FINITE = ["NaN", "Infinity", "-Infinity"]
_WORDS = ["", "a", "b", "ab", "abc", "B", "Abc", "it's", 'a "b"\\', "1", "hello world"]
_TIMEUUIDS = _uuids(
    "50554d6e-29bb-11e5-b345-feff819cdc9f",
    "50554d6e-29bb-11e5-8345-7eff819cdc9f",
    "50554d6e-29bb-11e5-b345-0eff819cdc9f",
    "00000000-29bc-11e5-8080-808080808080",
    "ffffffff-0000-11e0-bf7f-7f7f7f7f7f7f",
    "13814000-1dd2-11b2-8000-000000000000",
)

NATIVES: dict[str, list[Value]] = {
    "tinyint": _integers("b"),
    "smallint": _integers("h"),
    "int": _integers("i"),
    "bigint": _integers("q"),
    "varint": [Value(str(n), varint_pack(n), str(n)) for n in (0, 1, 2, 3, -1, 127, 128, -129, 2**64, -(10**25))],
    "float": [number(text, "f") for text in [*_FRACTIONS, "3.4028235e38", *_NOT_FINITE]],
    "double": [number(text, "d") for text in [*_FRACTIONS, "1.25e300", *_NOT_FINITE]],
    # None has trailing zeros or an exponent, which Starling does not keep in keys.
    "decimal": [_decimal(t) for t in ("0", "1", "3", "1.5", "-2.25", "0.001", "1000", "12345678901234567.891")],
    "boolean": [Value("false", b"\0", "false"), Value("true", b"\1", "true")],
    "ascii": [text_value(word) for word in _WORDS],
    "text": [text_value(word) for word in [*_WORDS, "é", "Ünï", "日本", "a😀", "\uffee"]],
    "blob": [_bare(f"0x{text}", bytes.fromhex(text)) for text in ("", "00", "01", "0000", "00ff", "7f", "80", "ffff")],
    "inet": [
        _string(text, ipaddress.ip_address(text).packed)
        for text in ("127.0.0.1", "10.0.0.2", "192.0.2.255", "0.0.0.0", "::1", "2001:db8::ff00:42:8329")
    ],
    "timeuuid": _TIMEUUIDS,
    "uuid": _TIMEUUIDS[2:5]
    + _uuids(
        "00000000-0000-0000-0000-000000000000",
        "123e4567-e89b-42d3-a456-426614174000",
        "f23e4567-e89b-42d3-8456-426614174000",
        "ffffffff-ffff-ffff-ffff-ffffffffffff",
    ),
    "date": [
        _date(text) for text in ("1970-01-01", "1969-12-31", "2020-02-29", "2020-03-31", "1600-06-15", "9999-12-31")
    ],
    "time": [
        _string(text, struct.pack(">q", nanoseconds))
        for text, nanoseconds in (
            ("00:00:00", 0),
            ("00:00:01.5", 1_500_000_000),
            ("08:30:00", 30_600 * 10**9),
            ("12:00:00.000000001", 43_200 * 10**9 + 1),
            ("23:59:59.999999999", 86_400 * 10**9 - 1),
        )
    ],
    "timestamp": [_bare(str(ms), struct.pack(">q", ms)) for ms in (0, 1, -1)]
    + [number(ms, "q") for ms in (1_582_934_400_001, 4_102_444_800_000)]
    + [
        _string(text, struct.pack(">q", ms))
        for text, ms in (
            ("2020-02-29", 18_321 * DAY_MS),
            ("2020-01-31 12:30:00+0000", 18_292 * DAY_MS + 45_000_000),
            ("2020-01-31T14:30:00.250+01:00", 18_292 * DAY_MS + 48_600_250),
            ("1900-01-01 00:00Z", -25_567 * DAY_MS),
        )
    ],
    "duration": [
        _bare(text, bytes(vints_pack(parts)))
        for text, parts in (
            ("1h", (0, 0, 3600 * 10**9)),
            ("10m", (0, 0, 600 * 10**9)),
            ("2d", (0, 2, 0)),
            ("1mo", (1, 0, 0)),
            ("1y2mo3d4ms", (14, 3, 4 * 10**6)),
            ("-1d12h", (0, -1, -43_200 * 10**9)),
            ("0s", (0, 0, 0)),
            ("5ns", (0, 0, 5)),
        )
    ],
}
INTEGERS = ["tinyint", "smallint", "int", "bigint", "varint"]
NUMBERS = [*INTEGERS, "float", "double", "decimal"]
TEXTS = ["ascii", "text"]
MOMENTS = ["timestamp", "date", "timeuuid"]
