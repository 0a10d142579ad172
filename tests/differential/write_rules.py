"""Tests for the rules about writes, their conditions, and the rows that they store."""

import re

from answers import Column
from differences import Difference
from rule import ACCEPTED, column_types, outcomes, static_columns, values


def deletes_compact_row(found: Difference) -> bool:
    refused = outcomes(ACCEPTED, "Invalid DELETE statements must restrict all PRIMARY KEY columns", "DELETE FROM")
    return refused(found) and any(re.search(r"\(\([\w, ]+\)\)\) WITH COMPACT", step.text) for step in found.schema)


def is_batch_timestamp(found: Difference) -> bool:
    ours, theirs = found.first
    if found.aspect == "partition key":
        return not theirs and bool(re.search(r"BATCH USING TIMESTAMP [?:]", found.step.text))
    return found.aspect == "variables" and bool(ours) and theirs == ours._replace(table="[batch].[batch]")


def shows_hidden_column(found: Difference) -> bool:
    """Whether a failed condition has the same result once Cassandra's `column1` is left out."""
    ours, theirs = found.ours, found.theirs
    kept = [at for at, column in enumerate(theirs.columns) if column.name != "column1"]
    without = ([theirs.columns[at] for at in kept], [tuple(row[at] for at in kept) for row in theirs.rows])
    return theirs.is_not_applied and found.aspect == "columns" and without == (ours.columns, ours.rows)


def _tests_only_statics(found: Difference) -> bool:
    """Whether all conditions are on static columns, and an operation needs the old value of a row."""
    conditions = " ".join(re.findall(r" IF [^;]*", found.step.text))
    tested = set(re.findall(r"\b(V1|[av]\d+|EXISTS)\b", conditions))
    return tested <= static_columns(found) and bool(re.search(r'(\d|")( [-+]=? |\[)', found.step.text))


def shows_first_row(found: Difference) -> bool:
    """Whether a failed condition shows the first row in Cassandra, and no row or a row that was read in Starling."""
    ours, theirs = found.ours, found.theirs
    names_no_row = not re.search(r"\bc0\b|JSON", found.step.text)
    if not (ours.is_not_applied and theirs.is_not_applied and (names_no_row or _tests_only_statics(found))):
        return False
    if found.aspect == "columns":
        return len(ours.columns) == 1 and len(theirs.columns) > 1
    return values(lambda column, our, _: column.name.startswith("c") and (our is None or not names_no_row))(found)


def orders_map_values(found: Difference) -> bool:
    """Whether the servers decide a condition such as `m[k] < v` differently, and so return or store other rows."""
    conditions = " ".join(re.findall(r" IF [^;]*", found.step.text))
    compared = re.findall(r'("V1"|[av]\d+)\[(?:(?! AND ).)*?\] ([<>=!]|IN)', conditions)
    # Only these types of keys take different values for equal: they look at a part of the bytes.
    keys = {operator: "" if operator in "<>" else "((time)?uuid|tinyint|boolean)," for _, operator in compared}
    types = [(each, keys[operator]) for name, operator in compared for each in column_types(found, name)]
    is_map = any(re.match(f"(frozen<)?map<{key}", each) for each, key in types)
    return is_map and (found.aspect == "stored rows" or found.ours.is_not_applied != found.theirs.is_not_applied)


def reads_untested_row(found: Difference) -> bool:
    """Whether only columns differ that are added to or taken from, while all conditions are on static columns."""

    def is_computed(column: Column, *_: bytes | None) -> bool:
        is_operand = re.search(rf'{column.name}"? ([-+]= |= "?{column.name}"? [-+] )', found.step.text)
        return bool(is_operand) and column.name not in static_columns(found)

    is_conditional = found.aspect == "stored rows" and " IF " in found.step.text
    return is_conditional and _tests_only_statics(found) and values(is_computed)(found)


def adds_twice(found: Difference) -> bool:
    """Whether only numbers and texts differ that a conditional write adds to more than once."""

    def is_added_to_twice(column: Column, *_: bytes | None) -> bool:
        additions = re.findall(rf'\b{column.name}"? (?:\+= |= "?{column.name}"? \+ )', found.step.text)
        return len(additions) > 1 and "<" not in column.type

    return found.aspect == "stored rows" and " IF " in found.step.text and values(is_added_to_twice)(found)


def pads_key_after_new_field(found: Difference) -> bool:
    def has_further_nulls(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        added = len(ours or b"") - len(theirs or b"")
        return "user<" in column.type and added > 0 and added == ours.count(0xFF) - (theirs or b"").count(0xFF)

    is_new_field = found.aspect == "stored rows" and re.match(r"ALTER TYPE \w+ ADD", found.step.text)
    return bool(is_new_field) and values(has_further_nulls)(found)


def names_column_twice(found: Difference) -> bool:
    bound = [value for each in found.step.statements for value in each.values if isinstance(value, bytes)]
    text = " ".join([found.step.text, *(value.decode(errors="replace") for value in bound)])
    is_twice = any(f'"{name.lower()}":' in text for name in re.findall(r'"([ACKPV]\d+)":', text))
    return is_twice and outcomes("Invalid (Error decoding JSON value|JSON values map contains)", ACCEPTED)(found)


def writes_json_key(found: Difference) -> bool:
    """Whether Cassandra lacks at most one row for each INSERT JSON, in a compact table that has only key columns."""
    is_compact = any("COMPACT STORAGE" in step.text and " v0 " not in step.text for step in found.schema)
    ours, theirs = set(found.ours.rows), set(found.theirs.rows)
    lacks_rows = theirs < ours and len(ours - theirs) <= found.step.text.count("INTO t JSON")
    return found.aspect == "stored rows" and is_compact and lacks_rows


def repeats_static_addition(found: Difference) -> bool:
    """Whether only static lists and counters differ, after an UPDATE with IN on a clustering column."""
    definitions = " ".join(step.text for step in found.schema).replace('"', "")

    def is_static_sum(column: Column, *_: bytes | None) -> bool:
        is_static = re.search(rf"\b{column.name} (counter|list<[^()]*?>) STATIC", definitions)
        return bool(is_static and re.search(rf'{column.name}"? [-+]?= ', found.step.text))

    has_in = re.search(r"\b[ck]\d+\)? IN ", found.step.text)
    return found.aspect == "stored rows" and bool(has_in) and values(is_static_sum)(found)
