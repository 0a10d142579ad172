"""INSERT, UPDATE, DELETE and batches."""

import json
from dataclasses import dataclass

from . import assignments, relations
from .conditions import if_clause
from .draft import Draft
from .natives import number, quoted
from .tables import Column, names


@dataclass(frozen=True)
class Manner:
    """What a write may do."""

    # The step's own timestamp. USING TIMESTAMP chooses one near it, which may be that of an earlier write.
    timestamp: int
    is_conditional: bool = False
    may_delete: bool = True
    may_update: bool = True
    # The TTLs that end during a scenario, in seconds.
    short_ttls: tuple[int, ...] = (5, 30, 30, 100)


def write(draft: Draft, manner: Manner) -> str:
    has_counters = any(column.type.kind == "counter" for column in draft.table.others)
    forms = [delete] * 2 * manner.may_delete
    if manner.may_update:
        forms += [update] * 4 + ([] if has_counters and not draft.mistake() else [insert] * 3 + [insert_json])
    return draft.pick(forms)(draft, manner)


def batch(draft: Draft, manner: Manner, parts: list[str]) -> str:
    return f"BEGIN {batch_kind(draft)}BATCH{_using(draft, manner, 0.0, 0.1)} {'; '.join(parts)}; APPLY BATCH"


def batch_kind(draft: Draft) -> str:
    has_counters = any(column.type.kind == "counter" for column in draft.table.others)
    return draft.pick(["COUNTER " if has_counters ^ draft.mistake() else "", "UNLOGGED "])


def insert(draft: Draft, manner: Manner, is_full: bool = False) -> str:
    others = (
        draft.table.others if is_full or draft.chance(0.25) else draft.some(draft.table.others, 4)[draft.chance(0.1) :]
    )
    key = _key_for(draft, others)
    if draft.mistake():
        key = key[:-1] if draft.chance(0.7) else key + key[:1]
    terms = [draft.term_for(column) for column in key] + [assignments.new_value(draft, column) for column in others]
    if draft.mistake(0.02):
        terms.append("1")
    # When an INSERT expires, Cassandra hides older values of its row from queries that do not select them.
    end = _insert_end(draft, manner, may_expire=others == draft.table.others and not draft.has_markers)
    return f"INSERT INTO t ({names(key + others)}) VALUES ({', '.join(terms)}){end}"


def insert_json(draft: Draft, manner: Manner) -> str:
    others = draft.some(draft.table.others, 3)
    members = []
    for column in _key_for(draft, others) + others:
        document = "null" if column in others and draft.chance(0.1) else draft.value(column).json
        if draft.mistake(0.15):
            document = draft.pick(["null", "1", "1.5", '"1"', '""', "true", '"true"', "[]", "{}", "[null]", '"[1]"'])
        name = draft.column([column]).name if draft.mistake() else column.name
        members.append(f"{json.dumps(name.upper() if draft.chance(0.05) else name)}: {document}")
    document = "{" + ", ".join(members) + "}"
    if draft.mistake():
        document = draft.pick([document[:-1], "null", "[]", "{}", ""])
    term = draft.marker(document.encode()) if draft.has_markers else quoted(document)
    return f"INSERT INTO t JSON {term}{draft.pick(['', ' DEFAULT NULL', ' DEFAULT UNSET'])}{_insert_end(draft, manner)}"


def update(draft: Draft, manner: Manner) -> str:
    columns = [draft.column([column]) for column in draft.some(draft.table.others, 2)] or [draft.column([])]
    if columns[0].type.is_multi_cell and draft.chance(0.15):
        columns.append(columns[0])
    changes = ", ".join(assignments.assignment(draft, column, manner.is_conditional) for column in columns)
    return f"UPDATE t{_using(draft, manner, 0.2, 0.15)} SET {changes}{_rows(draft, manner, columns)}"


def delete(draft: Draft, manner: Manner) -> str:
    table = draft.table
    using = _using(draft, manner, 0.0, 0.15)
    if table.others and draft.chance(0.55):
        columns = [draft.column([column]) for column in draft.some(table.others, 2)]
        deleted = ", ".join(assignments.deleted(draft, column) for column in columns)
        return f"DELETE {deleted} FROM t{using}{_rows(draft, manner, columns)}"
    if draft.chance(0.9 if manner.is_conditional else 0.4):
        return f"DELETE FROM t{using}{_rows(draft, manner, [])}"
    found = relations.exact(draft, table.partition_key, 0.1) + relations.clustering_slice(draft)
    condition = if_clause(draft, table.others) if manner.is_conditional else ""
    return f"DELETE FROM t{using}{relations.where(draft, found) or ' WHERE p0 = null'}{condition}"


def _key_for(draft: Draft, columns: list[Column]) -> list[Column]:
    """The key columns that a write to these columns names."""
    are_static = bool(columns) and all(column.is_static for column in columns)
    return draft.table.partition_key if are_static and draft.chance(0.85) else draft.table.primary_key


def _rows(draft: Draft, manner: Manner, columns: list[Column]) -> str:
    """The WHERE and IF clauses of a write to single rows."""
    key = _key_for(draft, columns)
    found = relations.exact(draft, key, 0.02 if manner.is_conditional else 0.1) or relations.token_range(draft)
    testable = [column for column in draft.table.others if column.is_static or key == draft.table.primary_key]
    return relations.where(draft, found) + (if_clause(draft, testable) if manner.is_conditional else "")


def _insert_end(draft: Draft, manner: Manner, may_expire: bool = False) -> str:
    return " IF NOT EXISTS" * manner.is_conditional + _using(
        draft, manner, 0.5 if may_expire else 0.2, 0.15, may_expire
    )


def _using(
    draft: Draft, manner: Manner, chance_of_ttl: float, chance_of_timestamp: float, may_expire: bool = True
) -> str:
    def term(value: int, layout: str) -> str:
        if not draft.has_markers:
            return str(value)
        return draft.null() if draft.chance(0.1) else draft.marker(number(value, layout).wire)

    has_counters = any(column.type.kind == "counter" for column in draft.table.others)
    options = []
    if draft.chance(chance_of_ttl) and not has_counters or draft.mistake(0.03):
        legal = [0, 100_000, 630_720_000] + list(manner.short_ttls) * may_expire
        seconds = draft.pick([-1, 630_720_001] if draft.mistake(0.3) else legal)
        options.append(f"TTL {term(seconds, 'i')}")
    if draft.chance(chance_of_timestamp) and not (has_counters or manner.is_conditional) or draft.mistake(0.03):
        offset = draft.pick([-100_000, -300, -20, -11, -10, -10, -1, 0, 10, 200])
        options.append(f"TIMESTAMP {term(manner.timestamp + offset, 'q')}")
    return f" USING {' AND '.join(options)}" if options else ""
