"""The SET clause of an UPDATE, and the columns of a DELETE."""

from . import values
from .datatypes import BIGINT, COLLECTIONS, INT, Type
from .draft import Draft
from .natives import NUMBERS, TEXTS, number
from .tables import Column


def new_value(draft: Draft, column: Column) -> str:
    """A term to store in a regular or static column."""
    if draft.chance(0.1):
        return draft.null()
    if column.type.kind == "decimal" and draft.chance(0.2):
        return draft.pick(["7.50", "1E+3", "0.00", "1e-2"])
    if str(column.type) == "set<decimal>" and draft.chance(0.3):
        return "{7.50, 2E+3, 0.010}"
    if column.type.kind in NUMBERS and draft.chance(0.08):
        first, second = (draft.value(column).literal for _ in range(2))
        return f"{first} {draft.pick('+-*/%')} {second}"
    return draft.term_for(column)


def assignment(draft: Draft, column: Column, is_conditional: bool) -> str:
    name, kind = column.name, column.type.kind
    if kind == "counter" and not draft.mistake():
        return _addition(draft, name, draft.pick("+-"), draft.null() if draft.chance(0.03) else draft.term(BIGINT))
    if kind in (*NUMBERS, *TEXTS) and is_conditional and draft.chance(0.2):
        return _addition(draft, name, "+", draft.term_for(column))
    if not (column.type.is_multi_cell and draft.chance(0.75) or draft.mistake()):
        return f"{name} = {new_value(draft, column)}"
    if kind == "user" or kind != "set" and draft.chance(0.35):
        target, of = part(draft, column)
        return f"{target} = {draft.null() if draft.chance(0.15) else draft.term(of)}"
    operand = draft.null() if draft.chance(0.05) else draft.term_for(column)
    if (kind == "list" or draft.mistake()) and draft.chance(0.3):
        return f"{name} = {operand} + {name}"
    if draft.chance(0.6):
        return _addition(draft, name, "+", operand)
    if kind == "map":
        keys = Type("set", column.type.parts[:1])
        operand = draft.term(keys, values.compose(keys, draft.value(column).parts[::2]))
    return _addition(draft, name, "-", operand)


def part(draft: Draft, column: Column) -> tuple[str, Type]:
    """An element or field of the column, and its type."""
    of = column.type
    if of.kind == "user":
        name, field_type = draft.pick(list(zip(of.fields, of.parts, strict=True)))
        return f"{column.name}.{'f9' if draft.mistake() else name}", field_type
    if of.kind == "list":
        return (f"{column.name}[{draft.term(INT, number(draft.pick([0, 0, 0, 1, 1, 2, -1]), 'i'))}]", of.parts[0])
    return f"{column.name}[{draft.part_of(column, 0)}]", of.parts[-1] if of.kind in COLLECTIONS else INT


def deleted(draft: Draft, column: Column) -> str:
    is_partial = column.type.is_multi_cell and draft.chance(0.6) or draft.mistake()
    return part(draft, column)[0] if is_partial else column.name


def _addition(draft: Draft, name: str, operator: str, operand: str) -> str:
    return f"{name} {operator}= {operand}" if draft.chance(0.25) else f"{name} = {name} {operator} {operand}"
