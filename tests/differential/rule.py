"""A rule that excuses a difference, and the narrow tests that rules are made of."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from answers import Answer, Column
from differences import Difference

ACCEPTED = "accepted"
NOT_APPLIED = "accepted, not applied"


@dataclass(frozen=True)
class Rule:
    # The first cell of the row in docs/manual/differences.md.
    row: str
    name: str
    applies: Callable[[Difference], bool]

    @property
    def title(self) -> str:
        return f"{self.row}: {self.name}"


def outcomes(ours: str, theirs: str, text: str = "") -> Callable[[Difference], bool]:
    """Matches different outcomes. The patterns are for the start of each outcome with its message, and for the text."""

    def applies(found: Difference) -> bool:
        matches = re.match(ours, _outcome(found.ours)) and re.match(theirs, _outcome(found.theirs))
        return found.aspect == "outcome" and bool(matches and re.search(text, found.step.text))

    return applies


def columns(convert: Callable[[Column], Column]) -> Callable[[Difference], bool]:
    """Matches a column or variable whose two descriptions are equal once they are converted."""

    def applies(found: Difference) -> bool:
        ours, theirs = found.first
        return isinstance(ours, Column) and isinstance(theirs, Column) and convert(ours) == convert(theirs)

    return applies


def values(are_alike: Callable[[Column, bytes | None, bytes | None], bool]) -> Callable[[Difference], bool]:
    """Matches results with equally many rows, if `are_alike` holds for each pair of values that differ."""

    def applies(found: Difference) -> bool:
        ours, theirs = found.ours, found.theirs
        if not found.aspect.endswith("rows") or len(ours.rows) != len(theirs.rows):
            return False
        cells = (
            cell
            for rows in zip(ours.rows, theirs.rows, strict=False)
            for cell in zip(ours.columns, *rows, strict=False)
        )
        return all(are_alike(column, our, their) for column, our, their in cells if our != their)

    return applies


def static_columns(found: Difference) -> set[str]:
    definitions = ", ".join(step.text.replace("ALTER TABLE t ADD ", "") for step in found.schema).replace('"', "")
    return set(re.findall(r"\b(V1|[av]\d+) (?:(?!, (?:V1|[av]\d+) ).)*? STATIC", definitions))


def column_types(found: Difference, name: str) -> list[str]:
    """The types that the schema statements give to a column, with the fields of user-defined types appended."""
    texts = [step.text.replace('"', "") for step in found.schema]
    end = r"(?=, (?:V1|[acpv]\d+) |, PRIMARY|$)"
    types = [each for text in texts for each in re.findall(rf"(?:\(|, |ADD ){name.strip(chr(34))} (.*?){end}", text)]
    for user_type in ("u1", "u0"):
        fields = " ".join(text.partition(user_type)[2] for text in texts if re.match(rf"\w+ TYPE {user_type}", text))
        types = [f"{each} {fields}" if user_type in each else each for each in types]
    return types


def _outcome(answer: Answer) -> str:
    if answer.is_error:
        return f"{answer.outcome} {answer.message}"
    return NOT_APPLIED if answer.is_not_applied else ACCEPTED
