"""Tests for the rules about which queries are accepted, and which rows they return."""

import re
import struct
from collections import Counter

from differences import Difference
from rule import ACCEPTED, column_types, outcomes, static_columns
from twin import analysed_columns, depends_on_analyser, has_indexes

LOWEST_TOKEN = -(2**63)
EMPTY_IN_LIST = struct.pack(">i", 0)


def has_only_an_empty_in(found: Difference) -> bool:
    is_bound = any(EMPTY_IN_LIST in statement.values for statement in found.step.statements)
    is_empty = "IN ()" in found.step.text or is_bound and re.search(r"IN [?:]", found.step.text)
    return bool(is_empty) and outcomes(
        "Invalid (Invalid (null|unset) value|Key may not|The negation|Attempted to|List index|A TTL must|ttl is too"
        "|Not enough bytes|String didn.t validate)|FunctionFailure",
        ACCEPTED,
    )(found)


def selects_nothing(found: Difference) -> bool:
    """Whether one server returns no rows, and the other refuses a null or empty value in the WHERE clause."""
    refusal = "Invalid (Key may not be empty|(Unsupported|Invalid) (null|unset) (map )?value for (column|counter))"
    # An aggregate of no rows is one row.
    has_no_rows = not found.ours.rows and not found.theirs.rows or "IN ()" in found.step.text
    is_empty = has_no_rows and "ALLOW FILTERING" in found.step.text
    return is_empty and (outcomes(ACCEPTED, refusal)(found) or outcomes("Invalid Key may not", ACCEPTED)(found))


def looks_into_frozen_with_analyser(found: Difference) -> bool:
    """Whether Cassandra finds nothing by CONTAINS on a frozen collection. With an analyser, its scan fails too."""
    names = re.findall(r'([\w"]+) CONTAINS', found.step.text)
    is_frozen = any(each.startswith("frozen") for name in names for each in column_types(found, name))
    return (
        found.aspect == "rows" and not found.theirs.rows and is_frozen and depends_on_analyser(found.schema, found.step)
    )


def selects_lowest_token(found: Difference) -> bool:
    is_bound = struct.pack(">q", LOWEST_TOKEN) in found.step.statements[0].values
    operand = r"[?:]" if is_bound else rf"\S* ?'?{LOWEST_TOKEN}|blob_as_bigint\(0x80"
    # That is also the token of the empty key.
    is_empty_bound = b"" in found.step.statements[0].values
    operand += r"|token\((0x|''|\$\$\$\$)\)" + r"|token\([?:]" * is_empty_bound
    return found.aspect == "rows" and bool(re.search(rf"token\([\w, ]+\) = ({operand})", found.step.text))


def needs_no_filtering(found: Difference) -> bool:
    """Whether Cassandra wants ALLOW FILTERING although each restricted column has an index or is in the key."""
    indexed = {name for step in found.schema for name in re.findall(r'INDEX .*ON t \((?:\w+\()?([\w"]+)', step.text)}
    restricted = set(re.findall(r'(?:WHERE|AND) ("V1"|[av]\d+)', found.step.text))
    out_of_order = re.match(r'[\w ]+ column "(\w+)" cannot be restricted', found.theirs.message or "")
    restricted |= {out_of_order.group(1)} if out_of_order else set()
    is_refused = outcomes(ACCEPTED, "Invalid (Cannot execute this query as it might|(PRIMARY KEY|Clustering) column)")(
        found
    )
    return is_refused and bool(indexed) and restricted <= indexed and any(name in found.step.text for name in indexed)


def keeps_unfiltered_partition(found: Difference) -> bool:
    """Whether SELECT DISTINCT with a filter has further rows in Cassandra, whose static columns are all null."""
    ours, theirs = set(found.ours.rows), set(found.theirs.rows)
    is_filtered = re.match("SELECT DISTINCT .* ALLOW FILTERING", found.step.text)
    statics = [at for at, column in enumerate(found.theirs.columns) if column.name in static_columns(found)]
    are_null = all(row[at] is None for row in theirs - ours for at in statics)
    return found.aspect == "rows" and bool(is_filtered) and ours < theirs and are_null


def matches_removed_element(found: Difference) -> bool:
    """Whether Cassandra has further rows for a filter on the elements of a static column in named partitions."""
    text = found.step.text
    is_filtered = any(
        re.search(rf'{name}"?( CONTAINS|\[)', text.partition(" WHERE ")[2]) for name in static_columns(found)
    )
    has_more = found.aspect == "rows" and set(found.ours.rows) < set(found.theirs.rows)
    return is_filtered and has_more and bool(re.search(r"\b[pk]\d+ (=|IN) ", text))


def compares_exact_text_in_list(found: Difference) -> bool:
    has_list = any(f"{name} IN " in found.step.text for name in analysed_columns(found.schema))
    return found.aspect == "rows" and has_list and depends_on_analyser(found.schema, found.step)


def has_null_in_list(found: Difference) -> bool:
    """Whether the rows differ for a query with null or an unset value among several values of an IN."""
    statement = found.step.statements[0]
    bound = iter(statement.values)
    text = re.sub(r"\?|:m\d+", lambda _: "?" if isinstance(next(bound, b""), bytes) else "null", statement.text)
    lists = re.findall(r" IN \((.*?, .*?)\)(?= [A-Z]|$)", text)
    return found.aspect == "rows" and any("null" in each.split(", ") for each in lists)


def _elements(value: object) -> list[bytes]:
    """The elements of a bound list. It has none if the value is not a list."""
    if not isinstance(value, bytes):
        return []
    elements, at = [], 4
    while at + 4 <= len(value):
        end = at + 4 + max(struct.unpack_from(">i", value, at)[0], 0)
        elements.append(value[at:end])
        at = end
    return elements if at == len(value) and value[:4] == struct.pack(">i", len(elements)) else []


def repeats_value_before_tuple_range(found: Difference) -> bool:
    """Whether only Cassandra has some rows for a query with a range of a tuple, and a value twice in one IN."""
    statement = found.step.statements[0]
    # A bound integer has to equal its literal. Other bound values only have to equal each other.
    bound = (int.from_bytes(each, "big", signed=True) if isinstance(each, bytes) else each for each in statement.values)
    text = re.sub(r"\?|:m\d+", lambda _: str(next(bound, None)), statement.text)
    lists = [each.split(", ") for each in re.findall(r" IN \((.*?, .*?)\)(?= [A-Z]|$)", text)]
    bound_lists = map(_elements, statement.values if re.search(r" IN [?:]", statement.text) else [])
    is_repeated = any(len(set(each)) < len(each) for each in [*lists, *bound_lists])
    has_more = bool(Counter(found.theirs.rows) - Counter(found.ours.rows))
    return found.aspect == "rows" and is_repeated and has_more and bool(re.search(r"(WHERE|AND) \([^()]+\) [<>]", text))


def cannot_read(found: Difference) -> bool:
    """Whether Cassandra fails to read: by its index, or because it has damaged the table's files."""
    if found.aspect == "rows":
        return has_indexes(found.schema) and bool(found.scan) and found.scan.outcome == "ReadFailure"
    return found.ours.outcome == "Rows" and found.theirs.outcome == "ReadFailure"


def leaves_json_unsorted(found: Difference) -> bool:
    is_sorted = re.search(r"^SELECT JSON .*\b[pk]\d+ IN .* ORDER BY [ck]", found.step.text)
    ours, theirs = found.ours.rows, found.theirs.rows
    # With LIMIT, the order decides which rows are returned.
    are_alike = len(ours) == len(theirs) if " LIMIT " in found.step.text else Counter(ours) == Counter(theirs)
    return found.aspect == "rows" and bool(is_sorted) and are_alike
