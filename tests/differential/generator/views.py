"""Materialized views: a legal view of the scenario's table with its queries, and definitions that are often illegal."""

from dataclasses import replace
from random import Random

from steps import KEYSPACE

from . import definitions, selects
from .draft import Draft
from .tables import Column, Table, names

FIXTURE = [
    *definitions.FIXTURE,
    "CREATE TABLE t0 (p int, q text, c int, v text, x int, m map<int, text>, d duration, PRIMARY KEY ((p, q), c))",
    "CREATE TABLE counts (p int, q text, c int, v counter, PRIMARY KEY ((p, q), c))",
]
SCHEMA_QUERIES = [
    "SELECT view_name, base_table_name, include_all_columns, where_clause, comment, default_time_to_live, "
    f"gc_grace_seconds FROM system_schema.views WHERE keyspace_name = '{KEYSPACE}'",
    f"SELECT * FROM system_schema.columns WHERE keyspace_name = '{KEYSPACE}'",
    f"SELECT table_name FROM system_schema.tables WHERE keyspace_name = '{KEYSPACE}'",
    *(f"DESCRIBE {what}" for what in ("TABLES", "TABLE t0", "MATERIALIZED VIEW mv0", "mv1", "TABLE mv0")),
]
_KEYS = (
    "v, p, q, c|(v, p), q, c|c, q, p|(p, q), v, c|(q, c, x), p|x, c, p, q|(p, q), c|"
    "v, p, q|v, x, p, q, c|m, p, q, c|d, p, q, c|p, q, c, d|v, p, q, c, c|y, p, q, c|s, p, q, c|w, p, q, c"
).split("|")
_RESTRICTIONS = (
    "c = 1|c > 1|c >= 1 AND c < 5|c IN (1, 2)|(c) > (1)|p = 1|p > 1|p = 1 AND q = 'it''s'|p IN (1, 2)|q < 'a'|v = 'a'|"
    "x > 1|x IS NOT NULL|m CONTAINS 'a'|token(p, q) > 0|c = 'a'|c = ?|y = 1|c = blob_as_int(0x00000001)"
).split("|")


def view_of(random: Random, table: Table) -> tuple[Table, str]:
    """A view named `mv`, as a table for the generator of queries, and the statement that creates it."""
    regular = [column for column in table.others if not column.is_static]
    keyable = [column for column in regular if not column.type.is_multi_cell and not column.type.contains("duration")]
    added = random.sample(keyable, 1) if keyable and random.random() < 0.8 else []
    key = random.sample(table.primary_key + added, len(table.primary_key + added))
    # In a view's partition key, Cassandra keeps the descending order that a column has in the table.
    first = [column for column in key if not column.is_descending][: random.randint(1, 2)]
    key, length = [replace(each) for each in first + [each for each in key if each not in first]], len(first)
    others = [column for column in regular if column not in added]
    selects_all = regular == table.others and random.random() < 0.6
    others = others if selects_all else random.sample(others, random.randint(min(1, len(others)), len(others)))
    view = Table(key[:length], key[length:], others, table.user_types)
    view.has_server_timestamps = table.has_server_timestamps
    for column in view.clustering:
        column.is_descending = random.random() < 0.35 and not column.type.is_frozen and column.type.kind != "vector"
    order = ", ".join(f"{each.name} {'DESC' if each.is_descending else 'ASC'}" for each in view.clustering)
    where = " AND ".join(_restriction(random, column, column not in added) for column in table.primary_key + added)
    primary_key = ", ".join([f"({names(view.partition_key)})", *(column.name for column in view.clustering)])
    return view, (
        f"CREATE MATERIALIZED VIEW mv AS SELECT {'*' if selects_all else names(view.columns)} FROM t WHERE {where} "
        f"PRIMARY KEY ({primary_key})" + f" WITH CLUSTERING ORDER BY ({order})" * bool(order)
    )


def _restriction(random: Random, column: Column, may_filter: bool) -> str:
    if may_filter and not column.type.parts and random.random() < 0.1:
        return f"{column.name} {random.choice(['=', '>=', '<='])} {random.choice(column.favourites).literal}"
    return f"{column.name} IS NOT NULL"


def select(draft: Draft, view: Table) -> str:
    draft.table = view
    return selects.select(draft).replace(" FROM t", " FROM mv", 1)


def definition(random: Random) -> str:
    name = random.choice(["mv0"] * 4 + ["mv1"] * 3 + ["mv2", "t0", "missing.mv0"])
    if random.random() < 0.6:
        return _create(random, name)
    if_exists = "IF EXISTS " * (random.random() < 0.3)
    return random.choice(
        [
            *[f"ALTER MATERIALIZED VIEW {if_exists}{name} WITH {definitions.option(random)}"] * 3,
            *[f"DROP MATERIALIZED VIEW {if_exists}{name}"] * 3,
            f"ALTER TABLE t0 {random.choice(['ADD y int', 'DROP x', 'RENAME c TO y', 'WITH gc_grace_seconds = 0'])}",
            f"ALTER TABLE {name} ADD z int",
            f"DROP TABLE {if_exists}{name}",
            f"TRUNCATE {name}",
            f"CREATE INDEX ON {name} (x)",
            f"INSERT INTO {name} (p, q, c, v, x) VALUES (1, 'a', 1, 'a', 1)",
            f"DELETE FROM {name} WHERE p = 1 AND q = 'a'",
        ]
    )


def _create(random: Random, name: str) -> str:
    def rarely(usual: str, *others: str) -> str:
        return random.choice(others) if random.random() < 0.15 else usual

    key = random.choice(_KEYS if random.random() < 0.3 else _KEYS[:7])
    columns = list(dict.fromkeys(key.replace("(", "").replace(")", "").split(", ")))
    extra = [random.choice(_RESTRICTIONS)] * (random.random() < 0.4)
    restricted = [each for each in columns if not any(text.startswith(each) for text in extra)]
    where = [f"{each} IS NOT NULL" for each in restricted if random.random() < 0.97] + extra
    listed = ", ".join(columns)
    selection = rarely(random.choice(["*", listed]), "v", f"{listed}, m", f"{listed}, s", f"{listed}, ttl(x)", "p AS z")
    order = ", ".join(f"{each} {random.choice(['ASC', 'DESC'])}" for each in key.split("), ")[-1].split(", ")[-3:])
    options = [each for each in (f"CLUSTERING ORDER BY ({order})", definitions.option(random)) if random.random() < 0.2]
    return (
        f"CREATE MATERIALIZED VIEW {rarely('', 'IF NOT EXISTS ')}{name} AS SELECT {selection} "
        f"FROM {rarely('t0', 't', 't', 'counts', 'mv0', 'missing')} WHERE {' AND '.join(where)} PRIMARY KEY ({key})"
        + f" WITH {' AND '.join(options)}"
        * bool(options)
    )
