"""Decodes responses. Values stay in wire format: decoded values would hide the order of a set, or an empty value."""

import functools
import io
from dataclasses import dataclass, field
from typing import NamedTuple

from cassandra import protocol as wire
from cassandra import type_codes

ERROR_NAMES = {
    0x0000: "ServerError",
    0x000A: "ProtocolError",
    0x1300: "ReadFailure",
    0x1400: "FunctionFailure",
    0x1500: "WriteFailure",
    0x2000: "SyntaxError",
    0x2100: "Unauthorized",
    0x2200: "Invalid",
    0x2300: "ConfigurationError",
    0x2400: "AlreadyExists",
    0x2500: "Unprepared",
}
# The errors that blame the statement, and not the server.
REFUSALS = ("FunctionFailure", "SyntaxError", "Unauthorized", "Invalid", "ConfigurationError", "AlreadyExists")
TYPE_NAMES = {code: name.removesuffix("Type").lower() for name, code in vars(type_codes).items() if name[0] != "_"}
TYPE_NAMES.update({0x02: "bigint", 0x05: "counter", 0x09: "int", 0x0D: "text", 0x0E: "varint", 0x11: "date"})
TYPE_NAMES.update({0x03: "blob", 0x0B: "timestamp", 0x10: "inet", 0x13: "smallint", 0x14: "tinyint"})
OPCODE_ERROR, OPCODE_AUTH_SUCCESS = 0x00, 0x10
GLOBAL_TABLE, MORE_PAGES, NO_METADATA, METADATA_CHANGED = 1, 2, 4, 8


class Column(NamedTuple):
    table: str
    name: str
    type: str


class Prepared(NamedTuple):
    """What PREPARE announces."""

    variables: list[Column]
    partition_key: list[int]
    columns: list[Column]


@dataclass(frozen=True)
class Answer:
    """A server's answer to a step, with the rows of all pages."""

    # "Void", "Rows", "Prepared", a schema change such as "CREATED TABLE t", or the name of an error code.
    outcome: str
    # Only errors have a message. Messages are shown and tell differences apart, but are not compared.
    message: str | None = None
    columns: list[Column] = field(default_factory=list)
    rows: list[tuple[bytes | None, ...]] = field(default_factory=list)
    prepared: list[Prepared] = field(default_factory=list)
    paging_state: bytes | None = None
    # The ids that EXECUTE needs: of the statement, and of its result's metadata.
    ids: tuple[bytes, bytes] = (b"", b"")

    @property
    def is_error(self) -> bool:
        return self.message is not None

    @property
    def is_regular(self) -> bool:
        """Whether the server has answered or refused the statement, and has not failed."""
        return not self.is_error or self.outcome in REFUSALS

    @property
    def is_not_applied(self) -> bool:
        """Whether this is the result of a conditional write whose condition has failed."""
        return bool(self.columns) and self.columns[0].name == "[applied]" and self.rows[0][0] == b"\0"

    @property
    def has_changed_nothing(self) -> bool:
        return self.is_error or self.is_not_applied


# Both servers mostly send the same bytes.
@functools.lru_cache(maxsize=64)
def decode(opcode: int, flags: int, content: bytes) -> Answer:
    """Decodes the body of an ERROR, RESULT or AUTH_SUCCESS message."""
    if opcode == OPCODE_AUTH_SUCCESS:
        return Answer("LoggedIn")
    body = io.BytesIO(content)
    if flags & wire.WARNING_FLAG:
        wire.read_stringlist(body)
    if flags & wire.CUSTOM_PAYLOAD_FLAG:
        wire.read_bytesmap(body)
    kind = wire.read_int(body)
    if opcode == OPCODE_ERROR:
        return Answer(ERROR_NAMES.get(kind, f"error 0x{kind:04x}"), wire.read_string(body))
    if kind == wire.RESULT_KIND_ROWS:
        columns, paging_state = _result_metadata(body)
        rows = [tuple([wire.read_value(body) for _ in columns]) for _ in range(wire.read_int(body))]
        return Answer("Rows", columns=columns, rows=rows, paging_state=paging_state)
    if kind == wire.RESULT_KIND_PREPARED:
        ids = wire.read_binary_string(body), wire.read_binary_string(body)
        flags, count = wire.read_int(body), wire.read_int(body)
        partition_key = [wire.read_short(body) for _ in range(wire.read_int(body))]
        variables = _columns(body, flags, count)
        return Answer("Prepared", prepared=[Prepared(variables, partition_key, _result_metadata(body)[0])], ids=ids)
    if kind == wire.RESULT_KIND_SCHEMA_CHANGE:
        change, target, _keyspace = (wire.read_string(body) for _ in range(3))
        return Answer(f"{change} {target}" + ("" if target == "KEYSPACE" else f" {wire.read_string(body)}"))
    return Answer("Void" if kind == wire.RESULT_KIND_VOID else "SetKeyspace")


def _result_metadata(body: io.BytesIO) -> tuple[list[Column], bytes | None]:
    flags, count = wire.read_int(body), wire.read_int(body)
    paging_state = wire.read_binary_longstring(body) if flags & MORE_PAGES else None
    if flags & METADATA_CHANGED:
        wire.read_binary_string(body)
    return ([] if flags & NO_METADATA else _columns(body, flags, count)), paging_state


def _columns(body: io.BytesIO, flags: int, count: int) -> list[Column]:
    def table() -> str:
        return f"{wire.read_string(body)}.{wire.read_string(body)}"

    shared = table() if flags & GLOBAL_TABLE else None
    return [Column(shared or table(), wire.read_string(body), _type(body)) for _ in range(count)]


def _type(body: io.BytesIO) -> str:
    code = wire.read_short(body)
    if code == type_codes.CUSTOM_TYPE:
        return wire.read_string(body)
    if code in (type_codes.ListType, type_codes.SetType):
        parts = [_type(body)]
    elif code == type_codes.MapType:
        parts = [_type(body), _type(body)]
    elif code == type_codes.TupleType:
        parts = [_type(body) for _ in range(wire.read_short(body))]
    elif code == type_codes.UserType:
        parts = [wire.read_string(body), wire.read_string(body)]
        parts += [f"{wire.read_string(body)} {_type(body)}" for _ in range(wire.read_short(body))]
    else:
        return TYPE_NAMES[code]
    return f"{TYPE_NAMES[code]}<{', '.join(parts)}>"
