"""Finds what differs between two answers, and decides which differences are equal."""

import re
from dataclasses import dataclass
from itertools import zip_longest

from answers import Answer, Column
from steps import Step

ROWS_SHOWN = 4
# Messages quote the statement's names, types and values. Equal differences have equal messages without them.
PARTICULARS = re.compile(r"(?<!\w)'.*'|\".*\"|[(\[{<].*[)\]}>]|\S*\d\S*")
NATIVE_TYPES = re.compile(
    r"\b(ascii|blob|boolean|date|decimal|double|float|inet|(big|small|tiny|var)?int|text|time(stamp|uuid)?|uuid)\b"
)


@dataclass(frozen=True)
class Difference:
    """`ours` is Starling's answer and `theirs` is Cassandra's."""

    step: Step
    ours: Answer
    theirs: Answer
    # "outcome", "variables", "partition key", "announced columns", "columns" or "rows"; or "stored rows" if the table
    # differs after the step. The answers are then those of the scenario's audit.
    aspect: str
    # The two sides of what differs: outcomes, columns, or the first rows that differ.
    first: tuple[object, object]
    # The schema statements that came before the step.
    schema: tuple[Step, ...] = ()
    # For a query: Cassandra's answer without indexes, pages and LIMIT (see scan.py).
    scan: Answer | None = None

    @property
    def is_about_result(self) -> bool:
        return self.aspect in ("outcome", "rows")

    @property
    def signature(self) -> str:
        """Differences with the same signature probably have the same cause."""
        if self.aspect == "outcome":
            return " / ".join(_general_outcome(answer) for answer in (self.ours, self.theirs))
        words = sorted(set(re.findall(r"^[A-Z]+|\bIF\b|GROUP BY|DISTINCT|JSON|ANN", self.step.text)))
        return f"{self.aspect.removeprefix('announced ')}: {self._particular() or ' '.join(words)}"

    def differing_columns(self) -> list[Column]:
        """The columns with different values, if the results have equally many rows."""
        if len(self.ours.rows) != len(self.theirs.rows):
            return []
        pairs = list(zip(self.ours.rows, self.theirs.rows, strict=False))
        return [column for at, column in enumerate(self.theirs.columns) if any(a[at] != b[at] for a, b in pairs)]

    def describe(self) -> str:
        lines = [f"  differs in: {self.aspect}"]
        for name, answer, other, first in zip(
            ("Starling: ", "Cassandra:"), (self.ours, self.theirs), (self.theirs, self.ours), self.first, strict=False
        ):
            if self.aspect == "outcome":
                first = f"{answer.outcome} {answer.message or ''}"
            elif self.aspect.endswith("rows"):
                first = _describe_rows(answer, other)
            lines.append(f"  {name} {first}")
        if self.scan:
            lines.append(f"  its scan:  {self.scan.message or _describe_rows(self.scan, self.ours)}")
        return "\n".join(lines)

    def _particular(self) -> str:
        ours, theirs = self.first
        if isinstance(ours, Column) and isinstance(theirs, Column):
            part = next(part for part in Column._fields if getattr(ours, part) != getattr(theirs, part))
            return f"{part} of {_shape(theirs.name)}"
        if self.aspect == "rows":
            return next((_shape(column.name) for column in self.differing_columns() if "(" in column.name), "")
        return ""


def compare(step: Step, ours: Answer, theirs: Answer) -> list[Difference]:
    """All differences between two answers. An error is the same whether PREPARE or EXECUTE returns it."""
    aspects = [("outcome", [ours.outcome], [theirs.outcome])]
    for our, their in zip(ours.prepared, theirs.prepared, strict=False):
        aspects.append(("variables", our.variables, their.variables))
        aspects.append(("partition key", [our.partition_key], [their.partition_key]))
        aspects.append(("announced columns", our.columns, their.columns))
    if ours.outcome == theirs.outcome:
        aspects.append(("columns", ours.columns, theirs.columns))
        if len(ours.columns) == len(theirs.columns):
            aspects.append(("rows", ours.rows, theirs.rows))
    found = []
    if ours.outcome == theirs.outcome and not ours.is_regular:
        # An internal error of Starling is wrong even if Cassandra has one too.
        found.append(Difference(step, ours, theirs, "outcome", (ours.outcome, theirs.outcome)))
    for aspect, our, their in aspects:
        if our == their:
            continue
        pairs = [pair for pair in zip_longest(our, their) if pair[0] != pair[1]]
        # Each column counts by itself, so that a deliberate difference in one cannot hide a difference in the next.
        found += [Difference(step, ours, theirs, aspect, pair) for pair in (pairs[:1] if aspect == "rows" else pairs)]
    return found


def _general_outcome(answer: Answer) -> str:
    if not answer.is_error:
        return "accepted"
    message = NATIVE_TYPES.sub("_", PARTICULARS.sub("_", answer.message))
    return f"{answer.outcome} {' '.join(message.split()[:8])}"


def _shape(name: str) -> str:
    """The outermost function or operator in a column's name."""
    found = re.search(r"[a-z_]*\(|[\[{]| [-+*/%] ", name)
    return found.group().strip() if found else "a column"


def _describe_rows(answer: Answer, other: Answer) -> str:
    """Shows the rows from the first one that differs, and only the values that differ if the counts are equal."""
    pairs = [pair for pair in zip_longest(answer.rows, other.rows) if pair[0] != pair[1] and pair[0] is not None]
    is_aligned = len(answer.rows) == len(other.rows)
    lines = [f"{len(answer.rows)} rows"]
    for row, other_row in pairs[:ROWS_SHOWN]:
        shown = [at for at in range(len(row)) if not is_aligned or row[at] != other_row[at]]
        lines.append(", ".join(f"{answer.columns[at].name} = {_value(answer.columns[at], row[at])}" for at in shown))
    return "\n      ".join(lines)


def _value(column: Column, value: bytes | None) -> str:
    if value is None:
        return "null"
    return repr(value.decode(errors="replace")) if column.type in ("text", "ascii") else f"0x{value.hex()}"
