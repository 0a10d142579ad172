"""Indexes in the SASI spelling, and queries with LIKE."""

from dataclasses import replace
from random import Random

from . import indexes, relations, selects, tables
from .datatypes import Type
from .draft import Draft
from .natives import TEXTS, quoted
from .tables import Column, Table

USING = "USING 'org.apache.cassandra.index.sasi.SASIIndex'"
IGNORE_CASE = (
    "'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.NonTokenizingAnalyzer', 'case_sensitive': 'false'"
)
_ODD_OPTIONS = [
    *(f"'mode': '{mode}'" for mode in ("PREFIX", "CONTAINS", "SPARSE", "prefix", "x")),
    IGNORE_CASE,
    "'analyzer_class': 'Missing'",
    "'analyzed': 'true'",
    "'is_literal': 'false'",
    "'max_compaction_flush_memory_in_mb': '16'",
    "'unknown': '1'",
]


def table(random: Random) -> Table:
    """An ordinary table whose first two regular columns hold text."""
    found = tables.ordinary(random)
    found.others[:2] = [tables.column(random, each.name, Type(random.choice(TEXTS)), 6) for each in found.others[:2]]
    return found


def create_indexes(random: Random, table: Table) -> list[str]:
    """Legal indexes on the two text columns, and on up to two others. Only the first index may ignore case.
    Adds the columns of the other indexes to `table.indexed`."""
    others = [each for each in table.clustering + table.others[2:] if not each.type.parts]
    others = [each for each in others if each.type.kind != "duration"]
    statements = []
    for at, column in enumerate(table.others[:2] + random.sample(others, min(2, len(others)))):
        options = [f"'mode': '{random.choice(['PREFIX', 'CONTAINS'])}'"] if at < 2 else []
        options += [IGNORE_CASE] * (at == 0 and random.random() < 0.5)
        table.indexed += [column] * (at != 0 or IGNORE_CASE not in options)
        end = f" WITH OPTIONS = {{{', '.join(options)}}}" if options else ""
        statements.append(f"CREATE CUSTOM INDEX i{at} ON t ({column.name}) {USING}{end}")
    return statements


def select(draft: Draft) -> str:
    if draft.chance(0.5):
        # Only LIKE is generated for a column whose index ignores case: no scan could check the rows of `=`.
        others = draft.table.others[draft.table.others[0] not in draft.table.indexed :]
        draft.table = replace(draft.table, others=others)
        return indexes.select(draft)
    # scan.py expects LIKE as the first relation.
    found = [_like(draft, draft.column(draft.table.others[:2]))]
    if draft.chance(0.2):
        found += relations.exact(draft, draft.table.partition_key, 0.0)
    end = draft.pick(["", "", " LIMIT 2"]) + " ALLOW FILTERING" * draft.chance(0.3)
    return f"SELECT {selects.columns(draft)} FROM t WHERE {' AND '.join(found)}{end}"


def definition(random: Random, table: Table) -> list[str]:
    """Creates an index that is often illegal, shows it, and drops it again."""
    options = random.choice(_ODD_OPTIONS)
    end = f" WITH OPTIONS = {{{options}}}" if random.random() < 0.7 else ""
    column = random.choice([each for each in table.primary_key + table.others[2:] if each not in table.indexed])
    return [f"CREATE CUSTOM INDEX odd ON t ({column.name}) {USING}{end}", "DESCRIBE odd", "DROP INDEX IF EXISTS odd"]


def _like(draft: Draft, column: Column) -> str:
    whole = draft.value(column).wire.decode(errors="replace") if column.type.kind in TEXTS else "a"
    first, last = whole[:1] or "a", whole[-1:] or "a"
    patterns = [f"{first}%", f"{first}%", f"{whole or 'a'}%", whole or "a", f"%{last}", f"%{first}%"]
    pattern = draft.pick(["", "%", "%%"]) if draft.mistake(0.2) else draft.pick(patterns)
    return f"{column.name} LIKE {draft.marker(pattern.encode()) if draft.has_markers else quoted(pattern)}"
