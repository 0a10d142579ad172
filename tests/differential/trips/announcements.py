"""The differences that a tool may cause, each only if the tool has printed the given words."""

from collections.abc import Callable
from dataclasses import dataclass

from .contents import Difference, Key, Rows, key_meaning
from .datasets import DataSet
from .meaning import has_invalid_part, meaning

WITHOUT_TIMES = "not their write times and TTLs"
MERGED = "has a partition key in an unusual encoding"


@dataclass(frozen=True)
class Case:
    data: DataSet
    # The source's rows at the time of the copy.
    source: Rows
    difference: Difference
    # Whether the difference appears only after some TTLs have passed.
    is_later: bool

    @property
    def cells(self) -> dict[str, object]:
        return next((self.source[key] for key in self.twins), {})

    @property
    def twins(self) -> list[Key]:
        """The source's keys that mean the same as the key of the difference, with that key first."""
        wanted = key_meaning(self.data, self.difference.key)
        found = [key for key in self.source if key_meaning(self.data, key) == wanted]
        return sorted(found, key=lambda key: key != self.difference.key)

    def is_respelled(self, keeps_scale: bool) -> bool:
        found = self.difference
        if found.kind != "value":
            return found.kind == "key bytes"
        return len({meaning(found.column.type, value, keeps_scale) for value in (found.source, found.target)}) == 1


def _is_in_merged_partition(case: Case) -> bool:
    """Two encodings of one value are two partitions on the source."""
    length = len(case.data.table.partition_key)
    wanted = key_meaning(case.data, case.difference.key[:length])
    return len({key[:length] for key in case.source if key_meaning(case.data, key[:length]) == wanted}) > 1


def _is_respelled_by_starling(case: Case) -> bool:
    found, length = case.difference, len(case.data.table.partition_key)
    if found.kind == "key bytes":
        return found.key[:length] == found.target[:length]
    return found.kind == "value" and found.column.type.contains_collection and case.is_respelled(keeps_scale=False)


def _has_latest_write_time(case: Case) -> bool:
    found = case.difference
    if found.kind != "write time" or not found.column.type.is_multi_cell or found.column.name not in case.cells:
        return False
    latest = max(time for time in case.cells[found.column.name].write_times if time is not None)
    return found.target == tuple(None if time is None else latest for time in found.source)


def _has_mixed_ttls(case: Case) -> bool:
    """A rejected row takes its partition's static values along, and static values are in each row."""
    length = len(case.data.table.partition_key)
    keys = [key for key in case.source if len(case.difference.key) == length == len(case.difference.key[: len(key)])]
    keys = [key for key in keys if key[:length] == case.difference.key] + [
        case.difference.key,
        case.difference.key[:length],
    ]
    for cell in (cell for key in keys for cell in case.source.get(key, {}).values()):
        ttls = cell.ttls + (None,) * len(cell.write_times)
        if len({ttl for ttl, time in zip(ttls, cell.write_times, strict=False) if time is not None}) > 1:
            return case.difference.kind == "missing row"
    return False


def _lacks_required_value(case: Case) -> bool:
    length = len(case.data.table.partition_key)
    statics = case.source.get(case.difference.key[:length], {})
    required = {column.name for column in case.data.table.others if column.constraint == "NOT NULL"}
    return (
        case.difference.kind == "missing row"
        and bool(required)
        and not (case.cells and required <= {*case.cells, *statics})
    )


def _has_invalid_value(case: Case) -> bool:
    values = [
        (column.type, case.cells[column.name].value) for column in case.data.table.others if column.name in case.cells
    ]
    return case.difference.kind == "missing row" and any(has_invalid_part(*each) for each in values)


def _has_only_key(case: Case) -> bool:
    return (
        case.is_later and case.difference.kind in ("missing row", "extra row") and bool(case.twins) and not case.cells
    )


def _outlives_values(case: Case) -> bool:
    return case.is_later and case.difference.kind == "missing row" and not case.difference.source


RULES: dict[str, Callable[[Case], bool]] = {
    # COPY
    WITHOUT_TIMES: lambda case: case.difference.kind in ("write time", "TTL"),
    "unusual encodings": lambda case: case.is_respelled(keeps_scale=True),
    MERGED: _is_in_merged_partition,
    "gets the latest write time of its elements": _has_latest_write_time,
    "rejects a row if those elements have different TTLs": _has_mixed_ttls,
    # COPY and migrate
    "violate its constraints": _lacks_required_value,
    "the TTL of a row that has only its primary key": _has_only_key,
    "a primary key that outlives its values": _outlives_values,
    # migrate
    "the spelling of numbers in clustering keys": _is_respelled_by_starling,
    " is refused: ": _has_invalid_value,
}


def announcement(case: Case, printed: str) -> str | None:
    """The words by which the tool has announced the difference."""
    return next((words for words, applies in RULES.items() if words in printed and applies(case)), None)
