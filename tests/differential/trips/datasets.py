"""A data set is a generated table with its indexes and rows, made as awkward as CQL allows."""

import re
import struct
from dataclasses import dataclass, replace
from random import Random

from generator import datatypes, indexes, masks, sasi, tables, values, views, writes
from generator.datatypes import Type
from generator.natives import INTEGERS, NATIVES, TEXTS, Value, quoted, text_value
from generator.script import Script
from generator.tables import Column, Table
from steps import Step

# These TTLs outlast a run. The comparison looks at the time after each of them by sending a later "now".
SHORT_TTLS = (3_000, 6_000, 9_000)
LATER_SECONDS = (4_500, 7_500, 20_000, 70_000, 200_000)
KINDS = "plain plain counters plain compact indexed masked constrained altered sasi".split()
ODD_COLUMNS = (
    'true|false|null|select|token|text|A b|a.b|a,b|a""b|it\'s|é日|1st|#x|ttl|key|value|column1|nan|p1d|check|'
    "a;b| padded |=1+1|back\\slash|writetime(v0)|V0|json|masked|static|[applied]|--|/*"
).split("|")
ODD_TYPES = ("text", "date", "list", "true", "Mixed", "frozen", "select", "counter", "vector", "tuple")
ODD_TABLES = ("t", "t", '"T"', '"select"', '"true"', '"1"')
ODD_TEXTS = [
    *("null", "NULL", "\\N", "n/a", "\\.", "a,b;c\td|e", "two\nlines", "\r\n", "\0", " ", " padded ", "=1+1", "'"),
    *('"', '""', "\\", "\\n", "0x", "0x00", "007", "1,234", "{'a': 1}", "[]", "true", "#", "p0", "v0"),
]
# Bytes that are valid for their type, but that no literal has. Most types also take an empty value.
ODD_BYTES = {
    "varint": ["0001", "ffff", ""],
    "decimal": ["0000000204e2", "fffffffe01", "000000010005", ""],
    "boolean": ["02", ""],
    "float": ["ffc00000", "7fc00001", ""],
    "double": ["fff8000000000000", ""],
    "inet": ["00000000000000000000ffff7f000001", ""],
    "timestamp": ["7fffffffffffffff", "8000000000000000", "0000000065badf00", ""],
    "date": ["00000000", "ffffffff"],
    **{kind: [""] for kind in ("int", "bigint", "uuid", "timeuuid")},
}
LARGE_BYTES = 300_000


@dataclass(frozen=True)
class DataSet:
    seed: int
    table: Table
    # The name of the table in a statement.
    name: str
    steps: list[Step]
    # This many steps at the start create the table and its types.
    schema_length: int

    @property
    def keyspace(self) -> str:
        return f"{'Trip' if self.seed % 4 == 0 else 'trip'}{self.seed}"

    @property
    def full_name(self) -> str:
        return f'"{self.keyspace}".{self.name}'

    @property
    def has_counters(self) -> bool:
        return any(column.type.kind == "counter" for column in self.table.others)


def generate(seed: int, is_for_cassandra: bool) -> DataSet:
    """Some of the writes are illegal, and the source refuses them."""
    random, kind = Random(seed), KINDS[seed % len(KINDS)]
    make = {"counters": tables.with_counters, "compact": tables.compact, "sasi": sasi.table}.get(kind, tables.ordinary)
    table = make(random)
    if random.random() < 0.5:
        _rename(random, table)
    if random.random() < 0.5:
        _add_odd_values(random, table)
    for column in random.sample(table.columns, 3) if kind == "masked" else []:
        column.mask = masks.legal(random, column)
    if kind == "constrained" and not is_for_cassandra:
        _constrain(random, table)
    if random.random() < 0.2:
        table.options.append(f"comment = {quoted(random.choice(ODD_TEXTS + ['*/ true', ' MASKED WITH ']))}")
    script = Script(random, table, has_client_timestamps=kind != "counters")
    schema_length = len(table.create_statements())
    if kind in ("indexed", "sasi"):
        script.add_plain(*(indexes if kind == "indexed" else sasi).create_indexes(random, table))
    if kind == "counters":
        script.mix(30, share_of_writes=1, may_delete=False)
    else:
        _write_rows(script, kind == "altered")
    name = random.choice(ODD_TABLES)
    if kind in ("plain", "masked", "altered") and random.random() < 0.5:
        script.add_plain(views.view_of(random, table)[1])
    return DataSet(seed, table, name, [_for_table(name, step) for step in script.finish("").steps], schema_length)


def _write_rows(script: Script, is_altered: bool) -> None:
    random, table = script.random, script.table
    script.fill(8, short_ttls=SHORT_TTLS)
    if is_altered:
        # Stored values then lack the new field, and the table has a gap in its column ids.
        script.add_plain(*(f"ALTER TYPE {each.name} ADD added int" for each in table.user_types))
        dropped = [column for column in table.others if column.type.kind != "user"][:1]
        script.add_plain(*(f"ALTER TABLE t DROP {column.name}" for column in dropped))
        table.others = [column for column in table.others if column not in dropped]
    script.mix(25, share_of_writes=1, short_ttls=SHORT_TTLS)
    for using in ("", f" USING TTL {SHORT_TTLS[1]}"):
        script.add_write(
            lambda draft, using=using: (
                f"INSERT INTO t ({tables.names(table.primary_key)}) "
                f"VALUES ({', '.join(draft.term(column.type) for column in table.primary_key)}){using}"
            )
        )
    if "COMPACT STORAGE" in table.options and len(table.clustering) > 1:
        # A compact table's row may lack its last clustering column.
        short = table.primary_key[:-1] + table.others
        script.add_write(
            lambda draft: f"INSERT INTO t ({tables.names(short)}) VALUES ({', '.join(map(draft.term_for, short))})"
        )
    large = [column for column in table.others if column.type.kind in (*TEXTS, "blob")][:1]
    for column in large if random.random() < 0.1 else []:
        wire = "".join(random.choices("ab,\n\"'\\ ", k=LARGE_BYTES)).encode()
        column.favourites = [
            Value(f"0x{wire.hex()}", wire, "") if column.type.kind == "blob" else text_value(wire.decode())
        ]
        for _ in range(5):
            script.add_write(lambda draft: writes.insert(draft, writes.Manner(script.timestamp, short_ttls=()), True))


def _for_table(name: str, step: Step) -> Step:
    def renamed(text: str) -> str:
        return re.sub(r"\b(INTO|UPDATE|FROM|TABLE|ON) t\b", rf"\1 {name}", text)

    return replace(step, statements=tuple(replace(each, text=renamed(each.text)) for each in step.statements))


def _rename(random: Random, table: Table) -> None:
    """Gives odd names to some columns, and to the user-defined types and their fields."""
    for column, name in zip(
        random.sample(table.columns, min(3, len(table.columns))), random.sample(ODD_COLUMNS, 3), strict=False
    ):
        column.name = f'"{name}"'
    new_names = {
        old.name: (f'"{name}"', tuple(f'"{field}"' for field in random.sample(ODD_COLUMNS, len(old.fields))))
        for old, name in zip(table.user_types, random.sample(ODD_TYPES, 2), strict=False)
    }

    def renamed(of: Type) -> Type:
        name, fields = new_names.get(of.name, ("", ()))
        return replace(of, parts=tuple(map(renamed, of.parts)), name=name, fields=fields)

    table.user_types = list(map(renamed, table.user_types))
    for column in table.columns:
        column.type = renamed(column.type)
        column.favourites = [values.draw(random, column.type) for _ in column.favourites]


def _add_odd_values(random: Random, table: Table) -> None:
    # An export to Parquet refuses empty values, so most tables have none.
    has_empty_values = random.random() < 0.2
    for column in table.columns:
        odd = [_odd_value(random, column.type) for _ in range(2)]
        column.favourites += [value for value in odd if value and (value.wire or has_empty_values)]


def _odd_value(random: Random, of: Type) -> Value | None:
    usual = values.draw(random, of)
    if of.kind in TEXTS:
        return text_value(random.choice(ODD_TEXTS))
    if of.kind in ODD_BYTES:
        wire = bytes.fromhex(random.choice(ODD_BYTES[of.kind]))
        return Value(f"blob_as_{of.kind}(0x{wire.hex()})", wire, usual.json)
    if of.kind == "tuple" and usual.parts[0] and len(of.parts) > 1:
        # A tuple that lacks its last fields is another partition key than one that has nulls there.
        first = usual.parts[0]
        return Value(f"({first.literal})", struct.pack(">i", len(first.wire)) + first.wire, usual.json)
    if of.kind in ("list", "set", "tuple", "user") and all(part.kind in TEXTS for part in of.parts):
        return values.compose(of, [text_value(random.choice(ODD_TEXTS)) for _ in of.parts])
    return None


def _constrain(random: Random, table: Table) -> None:
    table.others[:2] = [tables.column(random, table.others[0].name, datatypes.INT), *table.others[1:2]]
    for column in random.sample([each for each in table.others if not each.type.is_multi_cell], 1) + table.others[:1]:
        column.constraint = random.choice(_constraints(random, column))


def _constraints(random: Random, column: Column) -> list[str]:
    if column.type.kind in INTEGERS:
        return ["NOT NULL", *[f"{column.name} != {random.choice(NATIVES[column.type.kind]).literal}"] * 2]
    if column.type.kind in TEXTS:
        return ["NOT NULL", "OCTET_LENGTH() <= 5", "REGEXP() != 'it''s|a\\\\'"]
    return ["NOT NULL"]
