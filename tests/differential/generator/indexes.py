"""Indexes, and the queries that use them."""

from random import Random

from . import relations, selects, tables, values
from .datatypes import INT, Type
from .draft import Draft
from .natives import TEXTS, Value, number
from .tables import Column, Table

DIMENSIONS = 3


def create_indexes(random: Random, table: Table) -> list[str]:
    """Legal indexes on a few columns, mostly all of one class. Adds the columns to `table.indexed`."""
    share_of_sai = random.choice([0.0, 0.0, 0.5, 1.0, 1.0, 1.0])
    columns = table.columns[len(table.partition_key) == 1 :]
    columns = [c for c in columns if not (c.type.contains("duration") or c.type.kind == "vector")]
    columns = [c for c in columns if not (c.type.kind == "user" and c.type.is_multi_cell)]
    statements = []
    for column in random.sample(columns, min(4, len(columns))):
        table.indexed.append(column)
        is_sai = random.random() < share_of_sai
        for target in _targets(random, column):
            using = _sai(random, column, target) if is_sai else random.choice(["", " USING 'legacy_local_table'"])
            statements.append(f"CREATE INDEX i{len(statements)} ON t ({target}){using}")
    return statements


def select(draft: Draft) -> str:
    table = draft.table
    found = []
    for column in draft.some(table.indexed, draft.pick([1, 1, 2])):
        found += relations.filtering(draft, column)
    if draft.chance(0.15):
        found += relations.filtering(draft, draft.column([]))
    if draft.chance(0.3):
        found += relations.token_range(draft) if draft.chance(0.3) else relations.exact(draft, table.partition_key, 0.1)
        found += relations.clustering_slice(draft) if draft.chance(0.4) else []
    elif draft.chance(0.15):
        found += relations.clustering_slice(draft)
    selectors = "count(*)" if draft.chance(0.1) else selects.columns(draft)
    order = f" ORDER BY {table.clustering[0].name} DESC" if table.clustering and draft.mistake() else ""
    key = tables.names(table.partition_key)
    if draft.chance(0.05):
        selectors, order = draft.pick([(f"{key}, count(*)", f" GROUP BY {key}"), (f"DISTINCT {key}", "")])
    allow = " ALLOW FILTERING" * draft.chance(0.5)
    return f"SELECT {selectors} FROM t{relations.where(draft, found)}{order}{selects.limits(draft)}{allow}"


def vector_table(random: Random) -> Table:
    """The table is so small that Cassandra's approximate search is exact."""
    key, clustering = (Column(name, INT, [number(n, "i") for n in range(4)]) for name in ("p0", "c0"))
    embedding = Column("embedding", Type("vector", (Type("float"),) * DIMENSIONS), [])
    embedding.favourites.append(vector(random, embedding.type))
    others = [embedding, tables.column(random, "v0", INT, 2), tables.column(random, "v1", INT, 2)]
    return Table([key], [clustering], others, indexed=others[:2])


def create_vector_indexes(random: Random) -> list[str]:
    function = random.choice(["cosine", "EUCLIDEAN", "dot_product"])
    return [
        f"CREATE INDEX ON t (embedding) USING 'sai' WITH OPTIONS = {{'similarity_function': '{function}'}}",
        "CREATE CUSTOM INDEX ON t (v0) USING 'StorageAttachedIndex'",
    ]


def vector(random: Random, of: Type) -> Value:
    """A new vector of length 1. No two rows get the same vector, because the order of ties is not defined."""
    parts = [random.gauss(0, 1) for _ in of.parts]
    length = sum(part * part for part in parts) ** 0.5
    return values.compose(of, [number(f"{part / length:.5f}", "f") for part in parts])


def write_vector(draft: Draft) -> str:
    embedding, tag, _ = draft.table.others
    row = " AND ".join(relations.equal(draft, column) for column in draft.table.primary_key)
    if draft.chance(0.15):
        return f"DELETE {draft.pick(['', 'embedding '])}FROM t WHERE {row}"
    new = draft.term(embedding.type, vector(draft.random, embedding.type))
    return f"UPDATE t SET embedding = {new}, v0 = {draft.term_for(tag)} WHERE {row}"


def nearest(draft: Draft) -> str:
    embedding, tag, _ = draft.table.others
    found = relations.filtering(draft, draft.column([tag])) if draft.chance(0.3) else []
    found += relations.exact(draft, draft.table.partition_key, 0.1) if draft.chance(0.2) else []
    query = draft.term(embedding.type, vector(draft.random, embedding.type))
    order = f" ORDER BY {'v0' if draft.mistake() else 'embedding'} ANN OF {query}{' DESC' * draft.mistake()}"
    limit = draft.pick(["", " LIMIT 1001"]) if draft.mistake() else f" LIMIT {draft.pick([1, 2, 5, 100])}"
    selectors = "count(*)" if draft.mistake() else selects.columns(draft)
    return f"SELECT {selectors} FROM t{relations.where(draft, found)}{order}{limit}"


def _targets(random: Random, column: Column) -> list[str]:
    if column.type.kind not in ("list", "set", "map"):
        return [column.name]
    if column.type.is_frozen:
        return [f"FULL({column.name})"]
    of_values = random.choice([column.name, f"VALUES({column.name})"])
    if column.type.kind == "map":
        return random.sample([of_values, f"KEYS({column.name})", f"ENTRIES({column.name})"], random.randint(1, 3))
    return [of_values]


def _sai(random: Random, column: Column, target: str) -> str:
    options = ["'case_sensitive': 'false'", "'normalize': 'true'", "'ascii': 'true'"]
    term = column.type
    if term.is_multi_cell and not target.startswith("ENTRIES"):
        term = term.parts[0 if target.startswith("KEYS") else -1]
    if term.kind in TEXTS and column.name.lower().strip('"')[0] == "v" and random.random() < 0.5:
        return f" USING 'sai' WITH OPTIONS = {{{', '.join(random.sample(options, random.randint(1, 3)))}}}"
    return " USING 'sai'"
