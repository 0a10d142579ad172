"""Reads a table's schema and its cells as raw bytes, and compares two copies of them."""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

from generator.tables import Column
from server import Server
from steps import plain
from view_rules import rows_by_table

from .datasets import DataSet
from .meaning import meaning, parts

# Cassandra and Starling have other defaults for the options that are not listed.
SCHEMA_COLUMNS = {
    "keyspaces": "*",
    "types": "*",
    "columns": "*",
    # Cassandra shows a collection among a mask's arguments in hexadecimal digits.
    "column_masks": "table_name, column_name, function_name, function_argument_types, function_argument_nulls",
    "indexes": "*",
    "tables": "table_name, flags, comment, default_time_to_live, gc_grace_seconds",
    "views": "view_name, base_table_name, include_all_columns, where_clause",
}
Key = tuple[bytes | None, ...]


class Cell(NamedTuple):
    """A column's value. If the column is not frozen, it has a write time and a TTL for each element or field."""

    value: bytes | None
    write_times: tuple[int | None, ...]
    ttls: tuple[int | None, ...]


# The static columns of a partition are under its partition key alone. Only values that are not null are listed.
Rows = dict[Key, dict[str, Cell]]


@dataclass(frozen=True)
class Difference:
    # "missing row", "extra row", "key bytes", "value", "write time" or "TTL".
    kind: str
    key: Key
    column: Column | None = None
    source: object = None
    target: object = None

    def __str__(self) -> str:
        key = ", ".join("null" if part is None else f"0x{part.hex()}" for part in self.key)
        column = f" {self.column.definition()}" if self.column else ""
        return f"{self.kind} ({key}){column}: {str(self.source)[:300]} became {str(self.target)[:300]}"


def schema(server: Server, data: DataSet, is_exact: bool) -> dict[str, list[object]]:
    """Unless the result `is_exact`, it lacks the quotes of names, which Cassandra sometimes leaves out."""

    def without_quotes(type_name: str, cell: bytes | None) -> list[bytes]:
        texts = parts(cell, 4) if cell and type_name.startswith(("list", "map")) else [cell or b""]
        return [(text or b"").replace(b'"', b"") for text in texts]

    # A type called "text" is not the built-in type, and only the description of a result tells them apart.
    columns = server.require(f"SELECT * FROM {data.full_name} LIMIT 1").columns
    found: dict[str, list[object]] = {
        "result": sorted((each.name, "VectorType" in each.type or each.type) for each in columns)
    }
    for table, selectors in SCHEMA_COLUMNS.items():
        answer = server.require(
            f"SELECT {selectors} FROM system_schema.{table} WHERE keyspace_name = '{data.keyspace}'"
        )
        types = [column.type for column in answer.columns]
        found[table] = (
            answer.rows if is_exact else [list(map(without_quotes, types, row, strict=False)) for row in answer.rows]
        )
    if is_exact:
        # Only DESCRIBE shows constraints.
        found["DESCRIBE"] = server.require(f'DESCRIBE KEYSPACE "{data.keyspace}"').rows
    return found


def rows(server: Server, data: DataSet, seconds: int) -> Rows:
    """The rows as they are at the "now" that is `seconds` after the server's start time."""
    table, width = data.table, 1 if data.has_counters else 3
    selectors = [column.name for column in table.primary_key]
    for column in table.others:
        selectors += [column.name, f"writetime({column.name})", f"ttl({column.name})"][:width]
    select = plain(f"SELECT {', '.join(selectors)} FROM {data.full_name}", seconds=seconds)
    answer, found = server.run(replace(select, page_size=20)), {}
    if answer.is_error:
        raise RuntimeError(f"{select}: {answer.message}")
    for row in answer.rows:
        key, rest = row[: len(table.primary_key)], row[len(table.primary_key) :]
        partition_key = key[: len(table.partition_key)]
        if not table.clustering or key[len(partition_key)] is not None:
            found[key] = {}
        for at, column in enumerate(table.others):
            value, *times = rest[at * width : (at + 1) * width]
            if value is not None:
                cell = Cell(value, *[_numbers(column, each) for each in times or [None, None]])
                found.setdefault(partition_key if column.is_static else key, {})[column.name] = cell
    return found


def view_problem(server: Server, data: DataSet, seconds: int) -> str | None:
    """Compares the data set's materialized view, if it has one, with its table on the same server."""
    server.require(f'USE "{data.keyspace}"')
    server.wait_for_views()
    if not server.require(f"SELECT * FROM system_schema.views WHERE keyspace_name = '{data.keyspace}'").rows:
        return None
    view = server.run(plain("SELECT * FROM mv", seconds=seconds))
    table = rows_by_table(server, data.steps, view, seconds)
    if table is None or table.is_error:
        return f"the view or its table cannot be read: {(table or view).message}"
    by_name = {
        column.name.removeprefix('"').removesuffix('"').replace('""', '"'): column for column in data.table.columns
    }
    types = [by_name[column.name].type for column in view.columns]
    # A clustering key of the view does not keep the spelling of a value.
    ours, theirs = (
        {tuple(meaning(of, cell, keeps_scale=False) for of, cell in zip(types, row, strict=False)) for row in each.rows}
        for each in (view, table)
    )
    return None if ours == theirs else f"only the view has {ours - theirs}, only the table {theirs - ours}"


def _numbers(column: Column, data: bytes | None) -> tuple[int | None, ...]:
    each = parts(data, 4) if data and column.type.is_multi_cell else [data]
    numbers = [None if number is None else int.from_bytes(number, "big", signed=True) for number in each]
    while numbers and numbers[-1] is None:
        numbers.pop()
    return tuple(numbers)


def key_meaning(data: DataSet, key: Key) -> Hashable:
    """Two decimals that differ only in scale are the same clustering key, but not the same partition key."""
    columns, length = data.table.primary_key, len(data.table.partition_key)
    return tuple(meaning(columns[at].type, part, keeps_scale=at < length) for at, part in enumerate(key))


def differences(data: DataSet, source: Rows, target: Rows, ttl_slack: int) -> Iterator[Difference]:
    """A copy may expire `ttl_slack` seconds later, because TTLs count from the write."""
    length = len(data.table.partition_key)
    respelled = {key_meaning(data, key): key for key in target}
    within_partition = {(key[:length], key_meaning(data, key)): key for key in target}
    matched = set()
    for key, cells in source.items():
        meant = key_meaning(data, key)
        copy_key = within_partition.get((key[:length], meant)) or respelled.get(meant)
        matched.add(copy_key)
        if copy_key is None:
            yield Difference("missing row", key, source=cells)
            continue
        if copy_key != key:
            yield Difference("key bytes", key, target=copy_key)
        for column in data.table.others:
            ours, theirs = (row.get(column.name, Cell(None, (), ())) for row in (cells, target[copy_key]))
            if ours.value != theirs.value:
                yield Difference("value", key, column, ours.value, theirs.value)
            if ours.write_times != theirs.write_times:
                yield Difference("write time", key, column, ours.write_times, theirs.write_times)
            pairs = zip(ours.ttls, theirs.ttls, strict=False)
            if len(ours.ttls) != len(theirs.ttls) or not all(
                a == b or a and b and -1 <= b - a <= ttl_slack for a, b in pairs
            ):
                yield Difference("TTL", key, column, ours.ttls, theirs.ttls)
    yield from (Difference("extra row", key, target=cells) for key, cells in target.items() if key not in matched)
