"""Expressions for selection clauses. None of them depends on a server's clock or random numbers."""

from collections.abc import Callable
from typing import NamedTuple

from . import datatypes, values
from .datatypes import BIGINT, COLLECTIONS, DURATION, INT, TEXT, Type
from .draft import Draft
from .natives import MOMENTS, NATIVES, NUMBERS, TEXTS
from .tables import Column, names

TIME_FUNCTIONS = {
    "toDate": "date",
    "to_date": "date",
    "toTimestamp": "timestamp",
    "to_timestamp": "timestamp",
    "toUnixTimestamp": "bigint",
    "to_unix_timestamp": "bigint",
    "minTimeuuid": "timeuuid",
    "max_timeuuid": "timeuuid",
    "dateOf": "timestamp",
    "unixTimestampOf": "bigint",
}
CLOCK_FUNCTIONS = "now uuid currentTimestamp current_date currentTime current_timeuuid".split()


class Expression(NamedTuple):
    text: str
    # None if the generator does not know the type. Nothing is then built on top of the expression.
    type: Type | None


def selector(draft: Draft) -> str:
    """A selector without aggregates."""
    column = draft.column(draft.table.columns)
    choice = draft.random.random()
    if choice < 0.2:
        return column.name
    if choice < 0.35:
        return _cell_metadata(draft, draft.column(draft.table.others))
    if choice < 0.45:
        return _without_column(draft)
    found = Expression(column.name, column.type)
    for _ in range(draft.pick([1, 1, 1, 2])):
        if found.type:
            found = _apply(draft, found, column)
    return found.text


def aggregate(draft: Draft) -> str:
    function = draft.pick(["count", "min", "max", "sum", "avg"])
    if function == "count" and draft.chance(0.5):
        return draft.pick(["count(*)", "COUNT(1)"])
    columns = draft.table.columns
    numbers = [column for column in columns if column.type.kind in (*NUMBERS, "counter")]
    argument = draft.column(numbers if function in ("sum", "avg") else columns).name
    return f"{function}({selector(draft) if draft.chance(0.1) else argument})"


def _cell_metadata(draft: Draft, column: Column) -> str:
    functions = ["ttl"] if draft.table.has_server_timestamps else ["ttl", "writetime", "WRITETIME", "maxwritetime"]
    target = Expression(column.name, column.type)
    if column.type.kind in ("set", "map", "user") and draft.chance(0.4):
        target = (_field if column.type.kind == "user" else _element)(draft, target, column)
    return f"{draft.pick(functions)}({target.text})"


def _without_column(draft: Draft) -> str:
    of = datatypes.frozen(draft.random, draft.table.user_types)
    first, second = draft.pick(draft.table.columns).name, draft.pick(draft.table.columns).name
    forms = [
        f"({of}) {draft.term(of)}",
        f"({of}) {values.draw(draft.random, of).literal}",
        f"token({names(draft.table.partition_key)})",
        f"mask_null({draft.pick(CLOCK_FUNCTIONS)}())",
        draft.pick([f"({first}, {second})", f"[{first}, {first}]", f"{{{first}}}", f"{{{first}: {second}}}"]),
    ]
    return draft.term(of) if draft.mistake() else draft.pick(forms)


def _apply(draft: Draft, inner: Expression, column: Column) -> Expression:
    """Puts a function or operator around the expression: one that suits its type, or by mistake any."""
    suitable = [build for kinds, build in BUILDERS if not kinds or inner.type.kind in kinds or draft.mistake(0.05)]
    specific = [build for kinds, build in BUILDERS if inner.type.kind in kinds]
    return draft.pick(suitable + specific)(draft, inner, column)


def _operand(draft: Draft, kinds: list[str]) -> str:
    """A column or term of one of these types."""
    columns = [column for column in draft.table.columns if column.type.kind in kinds]
    if columns and draft.chance(0.5):
        return draft.pick(columns).name
    of = Type(draft.pick(kinds))
    return f"({of}) {draft.term(of)}" if draft.chance(0.4) else values.draw(draft.random, of).literal


def _arithmetic(draft: Draft, inner: Expression, _: Column) -> Expression:
    if draft.chance(0.1):
        return Expression(f"-({inner.text})" if inner.text[0] == "-" else f"-{inner.text}", inner.type)
    # Cassandra rounds a bigint to a double before it combines it with a decimal.
    unlike = {"decimal": ["bigint"], "bigint": ["decimal"], "counter": ["decimal"]}.get(inner.type.kind, [])
    operands = [inner.text, _operand(draft, [kind for kind in NUMBERS if kind not in unlike])]
    draft.random.shuffle(operands)
    text = f" {draft.pick('+-*/%')} ".join(operands)
    return Expression(f"({text}) {draft.pick('+*')} {_operand(draft, ['int'])}" if draft.chance(0.1) else text, None)


def _mathematics(draft: Draft, inner: Expression, _: Column) -> Expression:
    # Cassandra would compute exp of a large decimal for hours, and the last bit of a double depends on the library.
    functions = ["abs", "round"] + (["exp", "log", "log10"] if inner.type.kind in ("tinyint", "float") else [])
    return Expression(f"{draft.pick(functions)}({inner.text})", inner.type)


def _cast(draft: Draft, inner: Expression, _: Column) -> Expression:
    targets = NUMBERS if inner.type.kind in (*NUMBERS, "counter") else MOMENTS if inner.type.kind in MOMENTS else []
    target = draft.pick(list(NATIVES) if draft.mistake(0.3) else targets + TEXTS)
    return Expression(f"CAST({inner.text} AS {target})", Type(target))


def _blob(draft: Draft, inner: Expression, _: Column) -> Expression:
    if inner.type.kind == "blob":
        target = draft.pick([name for name in NATIVES if name not in ("blob", "decimal")])
        return Expression(f"blob_as_{target}({inner.text})", None)
    kind = "int" if inner.type.parts else inner.type.kind
    return Expression(f"{kind}{draft.pick(['AsBlob', '_as_blob'])}({inner.text})", None)


def _time(draft: Draft, inner: Expression, _: Column) -> Expression:
    function = draft.pick(list(TIME_FUNCTIONS))
    return Expression(f"{function}({inner.text})", Type(TIME_FUNCTIONS[function]))


def _shift(draft: Draft, inner: Expression, _: Column) -> Expression:
    return Expression(f"{inner.text} {draft.pick('+-')} {_operand(draft, ['duration'])}", None)


def _floor(draft: Draft, inner: Expression, _: Column) -> Expression:
    start = f", {draft.term(Type('date' if inner.type.kind == 'date' else 'timestamp'))}" if draft.chance(0.3) else ""
    return Expression(f"floor({inner.text}, {draft.term(DURATION)}{start})", None)


def _concatenation(draft: Draft, inner: Expression, _: Column) -> Expression:
    return Expression(f"{inner.text} + {_operand(draft, TEXTS)}", None)


def _json(draft: Draft, inner: Expression, _: Column) -> Expression:
    return Expression(f"{draft.pick(['toJson', 'to_json'])}({inner.text})", TEXT)


def _mask(draft: Draft, inner: Expression, _: Column) -> Expression:
    forms = ["mask_null({})", "mask_default({})", "mask_hash({})", "mask_hash({}, 'SHA-512')"]
    text = draft.pick(forms).format(inner.text)
    return Expression(f"mask_replace({inner.text}, {draft.term(inner.type)})" if draft.chance(0.2) else text, None)


def _partial_mask(draft: Draft, inner: Expression, _: Column) -> Expression:
    lengths = ", ".join(draft.pick(["0", "1", "2", "-1", "null"]) for _ in range(2))
    padding = draft.pick(["", "", ", '#'", ", '##'", ", null"])
    return Expression(f"{draft.pick(['mask_inner', 'mask_outer'])}({inner.text}, {lengths}{padding})", None)


def _collection_function(draft: Draft, inner: Expression, _: Column) -> Expression:
    of_maps = inner.type.kind == "map" or draft.mistake()
    functions = ["map_keys", "map_values"] if of_maps else [f"collection_{n}" for n in ("min", "max", "sum", "avg")]
    return Expression(f"{draft.pick([*functions, 'collection_count'])}({inner.text})", None)


def _element(draft: Draft, inner: Expression, column: Column) -> Expression:
    def key() -> str:
        is_column = inner.text == column.name
        return draft.part_of(column, 0) if is_column else draft.term(inner.type.parts[0] if inner.type.parts else INT)

    if draft.chance(0.5):
        return Expression(f"{inner.text}[{key()}]", inner.type.parts[-1] if inner.type.parts else None)
    start, end = draft.pick([(key(), ""), ("", key()), (key(), key())])
    return Expression(f"{inner.text}[{start} .. {end}]", inner.type)


def _field(draft: Draft, inner: Expression, _: Column) -> Expression:
    name, of = draft.pick(list(zip(inner.type.fields, inner.type.parts, strict=False)) or [("f9", BIGINT)])
    return Expression(f"{inner.text}.{name}", of)


def _similarity(draft: Draft, inner: Expression, _: Column) -> Expression:
    function = draft.pick(["cosine", "euclidean", "dot_product"])
    return Expression(f"similarity_{function}({inner.text}, {draft.term(inner.type)})", None)


# The kinds of types that each builder suits. No kinds means all.
BUILDERS: list[tuple[tuple[str, ...], Callable[[Draft, Expression, Column], Expression]]] = [
    ((*NUMBERS, "counter"), _arithmetic),
    ((*NUMBERS, "counter"), _arithmetic),
    ((*NUMBERS, "counter"), _mathematics),
    ((*NATIVES, "counter"), _cast),
    ((*NATIVES, "counter"), _blob),
    (tuple(MOMENTS), _time),
    (("timestamp", "date"), _shift),
    ((*MOMENTS, "time"), _floor),
    (tuple(TEXTS), _concatenation),
    (tuple(TEXTS), _partial_mask),
    (COLLECTIONS, _collection_function),
    (("set", "map"), _element),
    (("user",), _field),
    (("vector",), _similarity),
    ((), _json),
    ((), _mask),
]
