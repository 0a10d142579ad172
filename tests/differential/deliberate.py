"""The rules that excuse a difference. Each names its row in the manual's table of deliberate differences."""

from __future__ import annotations

import math
import re
import struct

from answers import Column
from differences import Difference
from rule import ACCEPTED, NOT_APPLIED, Rule, columns, outcomes, values

LOWEST_TOKEN = -(2**63)
LEGACY_TIMEUUID = "org.apache.cassandra.db.marshal.LegacyTimeUUIDType"
EMPTY_IN_LIST = struct.pack(">i", 0)

ERRORS = "a statement that makes Cassandra fail internally"
INFERENCE = "a type that Cassandra cannot infer, as in `SELECT 'a'` or `mask_hash(home.zip)`"
TO_JSON = "the column name of `to_json` and `toJson`"
UNUSED_VALUE = "an invalid value that a statement does not get to use: after a failed condition, or next to `IN ()`"
HIDDEN_COLUMN = "INSERT JSON and failed conditional batches on a compact table without clustering columns"
ODD_LITERALS = "a scalar literal for a tuple or user-defined type; an inet such as `'1'`"


def _has_only_an_empty_in(found: Difference) -> bool:
    is_bound = any(EMPTY_IN_LIST in statement.values for statement in found.step.statements)
    is_empty = "IN ()" in found.step.text or is_bound and re.search(r"IN [?:]", found.step.text)
    return bool(is_empty) and outcomes("Invalid (Invalid (null|unset) value|Key may not|The negation)", ACCEPTED)(found)


def _same_json_name(_: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    return bool(ours and theirs) and ours.replace(b".tojson(", b".to_json(") == theirs.replace(
        b".tojson(", b".to_json("
    )


def _same_but_zero_duration(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    return bool(ours and theirs) and _same_json_name(column, ours.replace(b'"0s"', b'""'), theirs)


def _both_nan(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    layout = {"float": ">f", "double": ">d"}.get(column.type)
    is_computed = re.search(r"[-+*/%(]", column.name)
    return bool(layout and is_computed) and all(v and math.isnan(struct.unpack(layout, v)[0]) for v in (ours, theirs))


def _selects_lowest_token(found: Difference) -> bool:
    is_bound = struct.pack(">q", LOWEST_TOKEN) in found.step.statements[0].values
    operand = r"[?:]" if is_bound else rf"\S* ?'?{LOWEST_TOKEN}|blob_as_bigint\(0x80"
    return found.aspect == "rows" and bool(re.search(rf"token\([\w, ]+\) = ({operand})", found.step.text))


def _deletes_compact_row(found: Difference) -> bool:
    refused = outcomes(ACCEPTED, "Invalid DELETE statements must restrict all PRIMARY KEY columns", "DELETE FROM")
    return refused(found) and any(re.search(r"\(\([\w, ]+\)\)\) WITH COMPACT", step.text) for step in found.schema)


def _needs_no_filtering(found: Difference) -> bool:
    """Whether Cassandra wants ALLOW FILTERING although each restricted column has an index or is in the key."""
    indexed = {name for step in found.schema for name in re.findall(r'INDEX .*ON t \((?:\w+\()?([\w"]+)', step.text)}
    restricted = set(re.findall(r'(?:WHERE|AND) ("V1"|[av]\d+)', found.step.text))
    is_refused = outcomes(ACCEPTED, "Invalid Cannot execute this query as it might involve data filtering")(found)
    return is_refused and bool(indexed) and restricted <= indexed and any(name in found.step.text for name in indexed)


def _is_batch_timestamp(found: Difference) -> bool:
    ours, theirs = found.first
    return found.aspect == "variables" and bool(ours) and theirs == ours._replace(table="[batch].[batch]")


def _shows_hidden_column(found: Difference) -> bool:
    """Whether a failed condition has the same result once Cassandra's `column1` is left out."""
    ours, theirs = found.ours, found.theirs
    kept = [at for at, column in enumerate(theirs.columns) if column.name != "column1"]
    without = [theirs.columns[at] for at in kept], [tuple(row[at] for at in kept) for row in theirs.rows]
    return theirs.is_not_applied and found.aspect == "columns" and without == (ours.columns, ours.rows)


def _shows_first_row(found: Difference) -> bool:
    """Whether a failed condition shows the key of a row in Cassandra, and no row in Starling."""
    ours, theirs = found.ours, found.theirs
    if not (ours.is_not_applied and theirs.is_not_applied) or re.search(r"\bc0\b|JSON", found.step.text):
        return False
    if found.aspect == "columns":
        return len(ours.columns) == 1 and any(column.name == "c0" for column in theirs.columns)
    return values(lambda column, our, _: column.name.startswith("c") and our is None)(found)


RULES = [
    Rule("BETWEEN, `!=`, NOT and LIKE as filters", "!=", outcomes(ACCEPTED, 'Invalid Unsupported "!=" relation')),
    Rule(
        "IN, ranges, LIKE or several predicates on indexed columns, without ALLOW FILTERING",
        "accepted",
        _needs_no_filtering,
    ),
    Rule(
        "an index together with ORDER BY, or with IN on the partition key",
        "accepted",
        outcomes(ACCEPTED, "Invalid (ORDER BY with 2ndary indexes|Select on indexed columns and with IN clause)"),
    ),
    Rule("the table of the variable in `BEGIN BATCH USING TIMESTAMP ?`", "table", _is_batch_timestamp),
    Rule("a failed condition in a statement on static columns only", "key", _shows_first_row),
    Rule(HIDDEN_COLUMN, "INSERT JSON", outcomes(ACCEPTED, "Invalid Undefined column name column1 ", "JSON")),
    Rule(HIDDEN_COLUMN, "a failed batch", _shows_hidden_column),
    Rule(
        "a conditional DELETE of a row in a compact table without clustering columns",
        "accepted",
        _deletes_compact_row,
    ),
    Rule(
        "a dropped column added again with another type",
        "accepted",
        outcomes(ACCEPTED, "Invalid Cannot add a column .* incompatible with previously dropped column"),
    ),
    Rule(ERRORS, "an exception", outcomes("(?!ServerError)", "ServerError java")),
    Rule(
        ERRORS,
        "paging through groups",
        outcomes("(?!ServerError)", "ReadFailure|ProtocolError Invalid value for the paging state", "GROUP BY"),
    ),
    Rule(
        "`dateOf` and `unixTimestampOf`",
        "accepted",
        outcomes("accepted|FunctionFailure", "Invalid Unknown function '(dateof|unixtimestampof)'"),
    ),
    Rule(
        "bind markers inside the literal of a collection",
        "accepted",
        outcomes(ACCEPTED, "Invalid Invalid (list|set|map) literal for .*: bind variables are not supported"),
    ),
    Rule(INFERENCE, "a literal or argument", outcomes(ACCEPTED, "Invalid Cannot infer type (for term|of argument)")),
    Rule(
        INFERENCE,
        "a cast of a descending column to its own type",
        outcomes(ACCEPTED, r"Invalid Invalid call to function system\.cast_as_", r"CAST\([ck]\d+ AS"),
    ),
    Rule(
        INFERENCE,
        "the time of an element in an aggregate",
        outcomes(ACCEPTED, "Invalid Invalid call to function (sum|avg)", r"(?i)(sum|avg)\((writetime|ttl)\(\S+[\[.]"),
    ),
    Rule(TO_JSON, "name", columns(lambda column: column._replace(name=column.name.replace(".tojson(", ".to_json(")))),
    Rule(TO_JSON, "key in SELECT JSON", values(_same_json_name)),
    Rule(
        "the type of `min`, `max` and the masking functions of a timeuuid",
        "type",
        columns(lambda column: column._replace(type=column.type.replace(LEGACY_TIMEUUID, "timeuuid"))),
    ),
    Rule("a duration of zero as JSON", "value", values(_same_but_zero_duration)),
    Rule(
        "a timestamp in JSON as a number that fits 32 bits",
        "accepted",
        outcomes(ACCEPTED, "(Invalid|FunctionFailure) .* of a timestamp value, but got a Integer"),
    ),
    Rule("the sign of a computed NaN", "value", values(_both_nan)),
    Rule(f"`token(k) = {LOWEST_TOKEN}`", "rows", _selects_lowest_token),
    Rule(
        "null as the bound of a range of clustering keys",
        "refused",
        outcomes("Invalid Invalid null value in condition for column [ck]", ACCEPTED, r"[<>]=? \(?.*(null|\?|:m)"),
    ),
    Rule(
        UNUSED_VALUE,
        "a failed condition",
        outcomes(
            "Invalid (A TTL must be|ttl is too large|Invalid ('unset' value in condition|comparison with|negative list)"
            r"|Column \w+ is mandatory|Not enough bytes)|FunctionFailure .* / by zero",
            NOT_APPLIED,
        ),
    ),
    Rule(UNUSED_VALUE, "an empty IN", _has_only_an_empty_in),
    Rule(
        ODD_LITERALS,
        "tuple or user-defined type",
        outcomes(r"Invalid Invalid [A-Z]+ constant .* of type (frozen<)?(tuple|u\d)", ACCEPTED),
    ),
    Rule(ODD_LITERALS, "inet", outcomes("Invalid .*Unable to make inet address from '[\\d.]*'", ACCEPTED)),
    Rule(
        "ranges of clustering columns that overlap, as in `(a, b) <= (1, 2) AND b > 0`, with ALLOW FILTERING",
        "accepted",
        outcomes(ACCEPTED, "Invalid Column .* cannot be restricted by two inequalities", "ALLOW FILTERING"),
    ),
    Rule(
        "`min` and `max` of durations; `<` and `>` on vectors and sets that contain durations",
        "min and max",
        outcomes("Invalid Invalid call to function (min|max), .* none for .*duration", ACCEPTED),
    ),
    Rule(
        "ORDER BY with IN on the partition key, with paging",
        "accepted",
        outcomes(ACCEPTED, "Invalid Cannot page queries with both ORDER BY and a IN", "LIMIT"),
    ),
]


def excuse(difference: Difference) -> Rule | None:
    return next((rule for rule in RULES if rule.applies(difference)), None)
