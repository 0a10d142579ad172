"""The IF clause of an UPDATE or DELETE."""

from . import assignments, relations, values
from .datatypes import COLLECTIONS
from .draft import Draft
from .tables import Column


def if_clause(draft: Draft, suitable: list[Column]) -> str:
    if draft.chance(0.25):
        return " IF EXISTS"
    return " IF " + " AND ".join(_condition(draft, draft.column(suitable)) for _ in range(draft.pick([1, 1, 1, 2])))


def _condition(draft: Draft, column: Column) -> str:
    kind = column.type.kind
    if kind in COLLECTIONS and draft.chance(0.25) or draft.mistake(0.03):
        if (kind == "map" or draft.mistake()) and draft.chance(0.5):
            return f"{column.name} CONTAINS KEY {draft.part_of(column, 0)}"
        return f"{column.name} CONTAINS {draft.part_of(column, -1)}"
    left, of = column.name, column.type
    candidates = [draft.value(column) for _ in range(3)]
    if kind in ("list", "map", "user") and draft.chance(0.4) or draft.mistake(0.03):
        left, of = assignments.part(draft, column)
        candidates = [values.draw(draft.random, of) for _ in range(3)]
    operator = draft.pick(["=", "=", "!=", "!=", "<", "<=", ">", ">=", "IN"])
    if operator == "IN":
        if draft.chance(0.3):
            return f"{left} IN ({draft.term(of, candidates[0])}, {draft.null()})"
        return f"{left} IN {relations.in_list(draft, of, candidates[: draft.random.randint(0, 3)])}"
    is_null = operator in ("=", "!=") and draft.chance(0.3)
    return f"{left} {operator} {draft.null() if is_null else draft.term(of, candidates[0])}"
