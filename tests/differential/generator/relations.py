"""Relations for WHERE clauses."""

from . import values
from .datatypes import BIGINT, COLLECTIONS, Type
from .draft import Draft
from .natives import Value
from .tables import Column, names

LOWER, UPPER = (">", ">="), ("<", "<=")


def equal(draft: Draft, column: Column) -> str:
    return f"{column.name} = {draft.term_for(column)}"


def in_list(draft: Draft, of: Type, listed: list[Value]) -> str:
    """The right side of IN: a list of terms, or one marker for all of them."""
    if draft.has_markers and draft.chance(0.4):
        return draft.null() if draft.mistake() else draft.marker(values.compose(Type("list", (of,)), listed).wire)
    return f"({', '.join(draft.term(of, value) for value in listed)})"


def among(draft: Draft, column: Column) -> str:
    listed = [draft.value(column) for _ in range(draft.pick([0, 1, 2, 2, 2, 3, 3]))]
    return f"{column.name} IN {in_list(draft, column.type, listed)}"


def exact(draft: Draft, columns: list[Column], chance_of_in: float) -> list[str]:
    """Restricts each column by = or IN."""
    found = [among(draft, column) if draft.chance(chance_of_in) else equal(draft, column) for column in columns]
    if found and draft.mistake():
        del found[draft.random.randrange(len(found))]
    if draft.mistake():
        found += filtering(draft, draft.column(draft.table.columns))
    return found


def bounds(draft: Draft) -> list[str]:
    """The operators of a range with one or two ends."""
    sides = draft.pick([[LOWER], [UPPER], [LOWER, UPPER]]) + ([LOWER] if draft.mistake() else [])
    return [draft.pick(side) for side in sides]


def ranged(draft: Draft, column: Column) -> list[str]:
    return [f"{column.name} {operator} {draft.term_for(column)}" for operator in bounds(draft)]


def token_range(draft: Draft) -> list[str]:
    key = draft.table.partition_key

    def token() -> str:
        return draft.term(BIGINT) if draft.chance(0.3) else f"token({', '.join(map(draft.term_for, key))})"

    left = f"token({names(draft.some(draft.table.columns, 2) if draft.mistake() else key)})"
    return [f"{left} {operator} {token()}" for operator in (["="] if draft.chance(0.15) else bounds(draft))]


def clustering_slice(draft: Draft) -> list[str]:
    """Restricts some leading clustering columns exactly, and perhaps the following ones by a range or as a tuple."""
    columns = draft.table.clustering
    count = draft.random.randint(0, len(columns))
    found, rest = exact(draft, columns[:count], 0.2), columns[count:]
    if not rest or draft.chance(0.2):
        return found
    if draft.chance(0.55):
        return found + ranged(draft, draft.column(rest[:1]))
    operators = [draft.pick(["=", "IN"])] if draft.chance(0.35) else bounds(draft)
    return found + [_multi_column(draft, rest[: draft.random.randint(1, len(rest))], each) for each in operators]


def filtering(draft: Draft, column: Column) -> list[str]:
    """Relations on any column, which need ALLOW FILTERING or an index."""
    kind = draft.pick(COLLECTIONS) if draft.mistake() else column.type.kind
    if kind in COLLECTIONS and (column.type.is_multi_cell or draft.chance(0.5)) and not draft.mistake():
        form = draft.pick(["value", "key", "entry"]) if kind == "map" else "value"
        if form == "entry":
            return [f"{column.name}[{draft.part_of(column, 0)}] = {draft.part_of(column, -1)}"]
        if form == "key":
            return [f"{column.name} CONTAINS KEY {draft.part_of(column, 0)}"]
        return [f"{column.name} CONTAINS {draft.part_of(column, -1)}"]
    if draft.mistake(0.05):
        return [f"{column.name} {draft.pick(['IS NOT NULL', f'!= {draft.term_for(column)}'])}"]
    if draft.chance(0.4):
        return ranged(draft, column)
    return [among(draft, column) if draft.chance(0.2) else equal(draft, column)]


def where(draft: Draft, relations: list[str]) -> str:
    if draft.chance(0.2):
        draft.random.shuffle(relations)
    return f" WHERE {' AND '.join(relations)}" if relations else ""


def _multi_column(draft: Draft, columns: list[Column], operator: str) -> str:
    if draft.mistake():
        columns = draft.some(draft.table.columns, 2)
    of = Type("tuple", tuple(column.type for column in columns))

    def row() -> Value:
        return values.compose(of, [draft.value(column) for column in columns])

    def term() -> str:
        if draft.has_markers and draft.chance(0.4):
            return draft.marker(row().wire)
        return f"({', '.join(map(draft.term_for, columns))})"

    if operator != "IN":
        return f"({names(columns)}) {operator} {term()}"
    count = draft.random.randint(0, 3)
    if draft.has_markers and draft.chance(0.4):
        rows = values.compose(Type("list", (of,)), [row() for _ in range(count)])
        return f"({names(columns)}) IN {draft.marker(rows.wire)}"
    if draft.has_markers and draft.chance(0.4):
        return f"({names(columns)}) IN ({', '.join(draft.marker(row().wire) for _ in range(count))})"
    return f"({names(columns)}) IN ({', '.join(row().literal for _ in range(count))})"
