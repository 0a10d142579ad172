"""SELECT statements."""

from . import expressions, relations
from .draft import Draft
from .natives import number
from .tables import names


def select(draft: Draft) -> str:
    """Each statement either has an interesting selection clause or selects rows in an interesting way."""
    return draft.pick([_expressions] * 4 + [_slice] * 3 + [_filtered] * 3 + [_grouped] * 2 + [_distinct])(draft)


def limits(draft: Draft) -> str:
    def limit() -> str:
        if draft.mistake(0.3):
            return draft.pick(["0", "-1", "2147483648", draft.null()])
        count = number(draft.pick([1, 2, 3, 5, 100]), "i")
        return draft.marker(count.wire) if draft.has_markers and draft.chance(0.5) else count.literal

    per_partition = f" PER PARTITION LIMIT {limit()}" if draft.chance(0.15) else ""
    return per_partition + (f" LIMIT {limit()}" if draft.chance(0.3) else "")


def columns(draft: Draft) -> str:
    json = "JSON " if draft.chance(0.1) else ""
    return json + ("*" if draft.chance(0.5) else names(draft.some(draft.table.columns, 3)))


def _expressions(draft: Draft) -> str:
    selectors = [expressions.selector(draft) for _ in range(draft.pick([1, 1, 1, 2]))]
    if draft.chance(0.1):
        selectors[0] += " AS " + draft.pick(["a", '"A b"', "v0"])
    return f"SELECT {'JSON ' if draft.chance(0.1) else ''}{', '.join(selectors)} FROM t"


def _partitions(draft: Draft) -> list[str]:
    """Restricts the partition key exactly, by token, or not at all."""
    choice = draft.random.random()
    if choice < 0.6:
        return relations.exact(draft, draft.table.partition_key, 0.3)
    return relations.token_range(draft) if choice < 0.75 else []


def _order(draft: Draft) -> str:
    clustering = draft.table.clustering
    if not (clustering and draft.chance(0.4) or draft.mistake()):
        return ""
    start = 1 if draft.chance(0.15) else 0
    chosen = clustering[start : start + draft.random.randint(1, 3)] or [draft.column(clustering)]
    is_reversed = draft.chance(0.7)
    orderings = [
        f"{each.name} {'DESC' if each.is_descending ^ is_reversed ^ draft.mistake() else 'ASC'}" for each in chosen
    ]
    return f" ORDER BY {', '.join(orderings)}"


def _slice(draft: Draft) -> str:
    if draft.chance(0.15):
        return f"SELECT {columns(draft)} FROM t{relations.where(draft, relations.token_range(draft))}{limits(draft)}"
    found = relations.exact(draft, draft.table.partition_key, 0.25) + relations.clustering_slice(draft)
    return f"SELECT {columns(draft)} FROM t{relations.where(draft, found)}{_order(draft)}{limits(draft)}"


def _filtered(draft: Draft) -> str:
    found = _partitions(draft) if draft.chance(0.5) else []
    order = _order(draft) if found else ""
    if draft.chance(0.25):
        found += relations.clustering_slice(draft)
    for column in draft.some(draft.table.columns, draft.pick([1, 1, 2])):
        found += relations.filtering(draft, column)
    allow = "" if draft.mistake(0.3) else " ALLOW FILTERING"
    return f"SELECT {columns(draft)} FROM t{relations.where(draft, found)}{order}{limits(draft)}{allow}"


def _grouped(draft: Draft) -> str:
    table = draft.table
    selectors = [expressions.aggregate(draft) for _ in range(draft.pick([0, 1, 1, 2]))]
    selectors += [column.name for column in draft.some(table.columns, 2) if not selectors or draft.chance(0.4)]
    found = _partitions(draft)
    order = _order(draft) if found and draft.chance(0.5) else ""
    allow = ""
    if draft.chance(0.3):
        found += (
            relations.clustering_slice(draft) if draft.chance(0.5) else relations.filtering(draft, draft.column([]))
        )
        allow = " ALLOW FILTERING"
    group = ""
    if draft.chance(0.65):
        chosen = table.primary_key[: draft.random.randint(len(table.partition_key), len(table.primary_key))]
        chosen = draft.some(table.columns, 2) if draft.mistake(0.2) else chosen[draft.chance(0.1) :] or chosen
        keys = [column.name for column in chosen]
        if chosen[-1].type.kind in ("timestamp", "timeuuid", "date", "time") and draft.chance(0.5):
            keys[-1] = f"floor({keys[-1]}, {draft.pick(['1h', '2d', '1mo'])})"
        group = f" GROUP BY {', '.join(keys)}"
    return f"SELECT {', '.join(selectors)} FROM t{relations.where(draft, found)}{group}{order}{limits(draft)}{allow}"


def _distinct(draft: Draft) -> str:
    table = draft.table
    statics = [column for column in table.others if column.is_static]
    chosen = table.partition_key + [column for column in statics if draft.chance(0.5)]
    selectors = names(draft.some(table.columns, 2) if draft.mistake(0.3) else chosen)
    if draft.chance(0.15):
        selectors = draft.pick([f"token({names(table.partition_key)})", f"{selectors}, count(*)", "*"])
    found, allow = _partitions(draft), ""
    if statics and draft.chance(0.3) or draft.mistake():
        found, allow = found + relations.filtering(draft, draft.column(statics)), " ALLOW FILTERING"

    return f"SELECT DISTINCT {selectors} FROM t{relations.where(draft, found)}{limits(draft)}{allow}"
