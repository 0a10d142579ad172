"""Tests for the rules about masked columns."""

import json
import re

from answers import Column
from differences import Difference
from rule import values

MASK_CALL = re.compile(rb"(mask_replace\().*(\)(?: PRIMARY KEY)?,)$", re.MULTILINE)


def masked_columns(found: Difference) -> set[str]:
    """The columns that have a mask, or have had one."""
    texts = [step.text.replace('"', "") for step in found.schema]
    altered = {name for text in texts for name in re.findall(r"ALTER (\w+) MASKED", text)}
    pattern = r"(?:\(|, )(V1|[cpv]\d) (?:(?!, (?:V1|[cpv]\d) ).)*? MASKED"
    return altered | {name for text in texts if text.startswith("CREATE TABLE") for name in re.findall(pattern, text)}


def spells_argument_as_written(found: Difference) -> bool:
    def are_alike(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        if column.name == "create_statement":
            return MASK_CALL.sub(rb"\1\2", ours or b"") == MASK_CALL.sub(rb"\1\2", theirs or b"")
        return column.name == "function_argument_values"

    return any(" MASKED WITH mask_replace(" in step.text for step in found.schema) and values(are_alike)(found)


def groups_by_mask(found: Difference) -> bool:
    grouped = re.search(r"GROUP BY .*floor\((\w+),", found.step.text)
    return found.is_about_result and found.ours.is_regular and bool(grouped) and grouped[1] in masked_columns(found)


def hides_time_of_element(found: Difference) -> bool:
    names = re.findall(r'(?i)(?:writetime|ttl)\("?(\w+)"?[\[.]', found.step.text)
    is_hidden = values(lambda column, ours, _: ours is None or column.name == "[json]" and b": null" in ours)
    return bool(found.step.role) and bool(masked_columns(found) & set(names)) and is_hidden(found)


def masks_stored_surrogates(found: Difference) -> bool:
    """Whether a column with `mask_inner` or `mask_outer` is selected, and differs as it would for an emoji."""
    texts = [step.text for step in found.schema]
    partly_masked = any(re.search(r"MASKED WITH mask_(inner|outer)", text) for text in texts)
    names = masked_columns(found)
    if not (partly_masked and found.step.role and found.aspect == "rows"):
        return False

    def is_longer(name: str, ours: str, theirs: str) -> bool:
        return bool(names & set(re.findall(r"\w+", name))) and len(theirs.encode("utf-16-be")) > 2 * len(ours)

    def is_masked_text(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        aliased = re.search(rf"(?:SELECT|,) ((?:(?!, ).)+) AS {re.escape(column.name)}[, ]", found.step.text)
        selector = aliased[1] if aliased else column.name.removeprefix("system.")
        argument = re.fullmatch(r"(?i)(?:\w+as_?blob|mask_hash|to_?json)\((.*)\)", selector)
        if argument or not (ours and theirs) or column.type not in ("text", "ascii"):
            return bool(argument) and bool(names & set(re.findall(r"\w+", argument[1])))
        if column.name != "[json]":
            return is_longer(selector, ours.decode(), theirs.decode())
        our, their = json.loads(ours), json.loads(theirs)
        return all(
            is_longer(name, str(our[name]), str(their.get(name))) for name in our if our[name] != their.get(name)
        )

    return values(is_masked_text)(found)


def sets_same_mask(found: Difference) -> bool:
    """Cassandra compares the values of the arguments, and Starling their texts."""
    return (
        " MASKED WITH mask_replace(" in found.step.text and not found.ours.is_error and found.theirs.outcome == "Void"
    )


def has_long_padding(found: Difference) -> bool:
    """Cassandra accepts such a mask for a column, and then refuses every read of the table."""
    is_refused = found.theirs.is_error and "should be single-character" in found.theirs.message
    return is_refused and not found.ours.is_error and " MASKED WITH " in found.step.text
