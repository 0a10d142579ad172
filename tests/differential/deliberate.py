"""The rules that excuse a difference. Each names its row in the manual's tables of deliberate differences."""

import mask_rules
import query_rules
import role_rules
import schema_rules
import value_rules
import view_rules
import write_rules
from answers import REFUSALS
from differences import Difference, compare
from rule import ACCEPTED, NOT_APPLIED, Rule, columns, outcomes, static_columns, values
from twin import has_indexes

LEGACY_TIMEUUID = "org.apache.cassandra.db.marshal.LegacyTimeUUIDType"
ANSWERED = "|".join([ACCEPTED, *REFUSALS])

ERRORS = "a statement that makes Cassandra fail internally"
INFERENCE = "a type that Cassandra cannot infer, as in `SELECT 'a'` or `mask_hash(home.zip)`"
TO_JSON = "the column name of `to_json` and `toJson`"
UNUSED_VALUE = "an invalid value that is never used, for example after a failed condition or next to `IN ()`"
HIDDEN_COLUMN = "INSERT JSON and failed conditional batches on a compact table without clustering columns"
ODD_FILTERS = "a filter on clustering columns with only static columns selected; a range of a tuple as a filter"
ODD_ARGUMENTS = "`to_date` of a date, `to_timestamp` of a timestamp; subtracting 9223372036854775808 from a counter"
FAR_MOMENTS = "adding months to a time before 1582; a timeuuid for a time outside the years 1582 to 5236"
SHORT_TUPLE = "a tuple that lacks its last fields, in a clustering key, a set or a map's key"
OLD_VALUE = "`v = v + 1` or a list operation in a conditional batch, on a row that no condition tests"
INT_AS_DATE = "an int in place of a date: in `to_timestamp`, `to_unix_timestamp`, `floor` and CAST, or plus a duration"
NOT_PERMITTED = "a statement that is both invalid and not permitted"
SURROGATES = "`mask_inner` and `mask_outer` of a character such as an emoji"
LONG_PADDING = "`mask_inner` and `mask_outer` of null, with a padding of several characters"
ODD_LITERALS = "a scalar literal for a tuple or user-defined type; an inet such as `'1'`; `0x7f` for a tinyint"


def _agrees_with_scan(found: Difference) -> bool:
    """Whether Starling's rows are those of Cassandra's scan, although Cassandra has answered with other rows."""
    if found.scan is None or found.scan.is_error or found.theirs.is_error or found.aspect != "rows":
        return False
    return all(excuse(each) for each in compare(found.step, found.ours, found.scan) if each.is_about_result)


def _is_cut_at_page_size(found: Difference) -> bool:
    is_cut = " ANN OF " in found.step.text and len(found.theirs.rows) == found.step.page_size < len(found.ours.rows)
    return is_cut and _agrees_with_scan(found)


def _misses_rows_by_static_filter(found: Difference) -> bool:
    where = found.step.text.partition(" WHERE ")[2]
    return any(name in where for name in static_columns(found)) and _agrees_with_scan(found)


RULES = [
    Rule("BETWEEN, `!=`, NOT and LIKE as filters", "!=", outcomes(ACCEPTED, 'Invalid Unsupported "!=" relation')),
    Rule(
        "IN, ranges, LIKE or several predicates on indexed columns, without ALLOW FILTERING",
        "accepted",
        query_rules.needs_no_filtering,
    ),
    Rule(
        "BETWEEN, `!=`, NOT and LIKE as filters",
        "LIKE",
        outcomes(ACCEPTED, "Invalid .*LIKE .*is only supported on properly indexed columns"),
    ),
    Rule(
        "an index together with ORDER BY, or with IN on the partition key",
        "accepted",
        outcomes(ACCEPTED, "Invalid (ORDER BY with 2ndary indexes|Select on indexed columns and with IN clause)"),
    ),
    Rule(
        "the table that PREPARE reports for the marker in `BEGIN BATCH USING TIMESTAMP ?`",
        "table",
        write_rules.is_batch_timestamp,
    ),
    Rule("the result of a failed write whose conditions test only static columns", "key", write_rules.shows_first_row),
    Rule(HIDDEN_COLUMN, "INSERT JSON", outcomes(ACCEPTED, "Invalid Undefined column name column1 ", "JSON")),
    Rule(HIDDEN_COLUMN, "a failed batch", write_rules.shows_hidden_column),
    Rule(
        "a conditional DELETE of a row in a compact table without clustering columns",
        "accepted",
        write_rules.deletes_compact_row,
    ),
    Rule(
        "a dropped column added again with another type",
        "accepted",
        outcomes(ACCEPTED, "Invalid Cannot add a column .* incompatible with previously dropped column"),
    ),
    Rule(ERRORS, "an exception", outcomes(ANSWERED, "ServerError (java|org.apache.cassandra)")),
    Rule(
        ERRORS,
        "paging through groups",
        outcomes(ANSWERED, "ReadFailure|ProtocolError Invalid value for the paging state", "GROUP BY"),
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
        "the time of an element in an aggregate",
        outcomes(ACCEPTED, "Invalid Invalid call to function (sum|avg)", r"(?i)(sum|avg)\((writetime|ttl)\(\S+[\[.]"),
    ),
    Rule(TO_JSON, "name", columns(lambda column: column._replace(name=column.name.replace(".tojson(", ".to_json(")))),
    Rule(TO_JSON, "key in SELECT JSON", values(value_rules.same_json_name)),
    Rule(
        "the type of `min`, `max` and the masking functions of a timeuuid",
        "type",
        columns(lambda column: column._replace(type=column.type.replace(LEGACY_TIMEUUID, "timeuuid"))),
    ),
    Rule("a duration of zero as JSON", "value", values(value_rules.same_but_zero_duration)),
    Rule(
        "a timestamp in JSON as a number that fits 32 bits",
        "accepted",
        outcomes(ACCEPTED, "(Invalid|FunctionFailure) .* of a timestamp value, but got a Integer"),
    ),
    Rule("the sign of a computed NaN", "value", value_rules.computes_nan),
    Rule(f"`token(k) = {query_rules.LOWEST_TOKEN}`", "rows", query_rules.selects_lowest_token),
    Rule(
        "null as the start or end of a range of clustering keys, as in `c > ?`",
        "refused",
        outcomes("Invalid Invalid null value in condition for column [ck]", ACCEPTED, r"[<>]=? \(?.*(null|\?|:m)"),
    ),
    Rule(
        UNUSED_VALUE,
        "a failed condition",
        outcomes(
            "Invalid (A TTL must be|ttl is too large|Invalid ('unset' value in condition|comparison with|negative list)"
            r"|Column \w+ is mandatory|Not enough bytes|Expected (at least )?\d+ (or \d+ )?byte|String didn.t validate"
            r"|Invalid (null|unset) (value|map key|set element))|FunctionFailure .* / by zero",
            NOT_APPLIED,
        ),
    ),
    Rule(UNUSED_VALUE, "an empty IN", query_rules.has_only_an_empty_in),
    Rule(
        UNUSED_VALUE, "an index in a null list", outcomes("Invalid Invalid negative list index", ACCEPTED, r" IF .*\[")
    ),
    Rule(UNUSED_VALUE, "a query that selects nothing", query_rules.selects_nothing),
    Rule(
        ODD_LITERALS,
        "tuple or user-defined type",
        outcomes(
            r"Invalid (Invalid [A-Z]+ constant|Invalid \w+ literal .* value [^(\[{]\S* is not"
            r"|Type error: [^(\[{]\S* cannot).* of type (frozen<)?(tuple|u\d)",
            ACCEPTED,
        ),
    ),
    Rule(ODD_LITERALS, "tinyint", outcomes(r"Invalid Invalid HEX constant \(0x..\) .* of type tinyint", ACCEPTED)),
    Rule(ODD_LITERALS, "inet", outcomes("Invalid .*Unable to make inet address from '[\\d.]*'", ACCEPTED)),
    Rule(
        "ranges of clustering columns that overlap, as in `(a, b) <= (1, 2) AND b > 0`, with ALLOW FILTERING",
        "accepted",
        outcomes(ACCEPTED, "Invalid Column .* cannot be restricted by two inequalities", "ALLOW FILTERING"),
    ),
    Rule(
        "`min` and `max` of durations; `<` and `>` on vectors and sets that contain durations",
        "min and max",
        value_rules.orders_durations,
    ),
    Rule(
        "ORDER BY with IN on the partition key, with paging",
        "accepted",
        outcomes(ACCEPTED, "Invalid Cannot page queries with both ORDER BY and a IN", r"LIMIT|IN \(\)|IN [?:]"),
    ),
    Rule("a varint that is computed from small literals, such as `2 * 3`", "encoding", values(value_rules.same_varint)),
    Rule(ODD_FILTERS, "static", outcomes(ACCEPTED, "Invalid Cannot restrict clustering columns when selecting only")),
    Rule(ODD_FILTERS, "tuple", outcomes(ACCEPTED, "Invalid Multi-column slice restrictions cannot be used for filter")),
    Rule(
        "null as the key in `SELECT m[?]` or `s[? .. ]`",
        "accepted",
        outcomes(ACCEPTED, "Invalid Invalid null value for (element|slice) selection"),
    ),
    Rule("null or an unset value in a filter's `IN (...)`", "rows", query_rules.has_null_in_list),
    Rule(
        "`ALTER TABLE ... RENAME IF EXISTS` of a missing column",
        "accepted",
        outcomes(ACCEPTED, "Invalid Undefined column name", "^ALTER TABLE .* RENAME IF EXISTS"),
    ),
    Rule("the order of fields in a column name such as `m[{b: 1, a: 2}]`", "name", columns(value_rules.sorted_name)),
    Rule(
        "a date without leading zeros, such as `'2020-1-5'`",
        "accepted",
        outcomes(ACCEPTED, r"Invalid Unable to coerce '\d{4}-\d-\d' to a"),
    ),
    Rule("INSERT JSON into a compact table without regular columns", "stored rows", write_rules.writes_json_key),
    Rule("a schema statement with several mistakes", "code", schema_rules.names_another_mistake),
    Rule("the default of the table option `compaction`", "DESCRIBE", values(schema_rules.same_but_default_compaction)),
    Rule(
        "a schema statement that does nothing because of IF EXISTS or IF NOT EXISTS",
        "accepted",
        schema_rules.is_unchecked,
    ),
    Rule("the name of a type such as `vector<list<int>, 2>`", "schema", values(schema_rules.same_but_frozen_elements)),
    Rule(
        "a keyspace without a replication factor",
        "refused",
        outcomes("ConfigurationError SimpleStrategy requires a replication_factor", ACCEPTED, "'SimpleStrategy'}"),
    ),
    Rule(SURROGATES, "value", value_rules.masks_surrogates),
    Rule(
        "an index on vectors that are elements of a collection",
        "accepted",
        outcomes(ACCEPTED, "Invalid SAI ANN indexes are only allowed on vector columns with float"),
    ),
    Rule(
        INFERENCE,
        "a hint on the keys to remove from a map",
        outcomes(ACCEPTED, r"Invalid Value for a map substraction has to be a set, but was: '\(set<"),
    ),
    Rule(ERRORS, "a read failure", query_rules.cannot_read),
    Rule(
        "setting or adding to a static list or counter, with IN on a clustering column",
        "stored rows",
        write_rules.repeats_static_addition,
    ),
    Rule("SELECT DISTINCT with a filter on a static column", "rows", query_rules.keeps_unfiltered_partition),
    Rule("the date of a timestamp before 1970", "value", value_rules.rounds_date_up),
    Rule("IN on a column whose index has an analyser", "rows", query_rules.compares_exact_text_in_list),
    Rule(
        ODD_ARGUMENTS, "to_date", outcomes(ACCEPTED, "Invalid Invalid call to function to_?(date|timestamp), none of")
    ),
    Rule(ODD_ARGUMENTS, "counter", outcomes(ACCEPTED, f"Invalid Unable to make long from '{2**63}'", f"-=? {2**63}")),
    Rule(
        '`""` in JSON for a tinyint, smallint or varint',
        "refused",
        outcomes(
            "Invalid Error decoding JSON value for .*: Unable to make (byte|short) from ''", f"{ACCEPTED}|WriteFailure"
        ),
    ),
    Rule(
        OLD_VALUE,
        "accepted",
        outcomes(ACCEPTED, r"Invalid Attempted to \w+ an element \w+ a list which is null", " IF "),
    ),
    Rule(INT_AS_DATE, "an argument", value_rules.refuses_int_as_date),
    Rule(INT_AS_DATE, "a sum", value_rules.moves_int_as_date),
    Rule("a filter on a static column, with LIMIT or pages", "rows", _misses_rows_by_static_filter),
    Rule("`IF m['k'] < v` or `= v`", "applied", write_rules.orders_map_values),
    Rule("`avg` of decimals", "value", value_rules.rounds_average),
    Rule("a float or double as text", "digits", values(value_rules.same_floats_as_text)),
    Rule("`CAST AS varint` of a float or double", "value", value_rules.casts_float_to_varint),
    Rule("`floor` by months, with a start that is not the beginning of a month", "value", value_rules.floors_by_months),
    Rule(FAR_MOMENTS, "value", value_rules.computes_far_moment),
    Rule(
        "a boolean in a clustering key that a driver sends as a byte other than 0 or 1",
        "value",
        values(value_rules.both_true),
    ),
    Rule(SHORT_TUPLE, "after ALTER TYPE", write_rules.pads_key_after_new_field),
    Rule("a JSON document that names a column twice, as `v` and `V`", "refused", write_rules.names_column_twice),
    Rule("an ALTER KEYSPACE that changes nothing", "result", schema_rules.alters_nothing),
    Rule("the name of a type such as `vector<list<int>, 2>`", "class", columns(value_rules.without_frozen_classes)),
    Rule(INFERENCE, "a descending column", value_rules.misjudges_descending_column),
    Rule(
        INFERENCE,
        "a literal with a hint, a tuple, or from_json in a literal",
        outcomes(
            ACCEPTED,
            r"Invalid (Type error: \(.* function system.(mask_replace|count|min|max)|from_?json\(\) cannot be used)",
        ),
    ),
    Rule(INFERENCE, "the type of a field's time in an aggregate", columns(value_rules.as_single_time)),
    Rule(
        '`""` in JSON for a tinyint, smallint or varint',
        "accepted",
        outcomes(
            ACCEPTED, "Invalid Error decoding JSON value for .*: Value '' is not a valid representation of a varint"
        ),
    ),
    Rule(
        "the date of a timestamp before 1970",
        "hash",
        value_rules.hashes(r"CAST\(\S+ AS date\)|to_?date\(", "timestamp"),
    ),
    Rule("a duration of zero as JSON", "hash", value_rules.hashes(r"to_?json\(", "duration")),
    Rule(OLD_VALUE, "stored rows", write_rules.reads_untested_row),
    Rule("several additions to one cell in a conditional statement or batch", "stored rows", write_rules.adds_twice),
    Rule("the rows of a query by index", "frozen and analysed", query_rules.looks_into_frozen_with_analyser),
    Rule("a decimal that a write computes from an integer literal", "scale", value_rules.stores_further_zero),
    Rule("a tuple in JSON that lacks its last fields", "accepted", outcomes(ACCEPTED, ".*Tuple is missing items")),
    Rule(
        "an empty value in the only clustering column of a compact table",
        "accepted",
        outcomes(ACCEPTED, "Invalid Invalid empty or null value for column c0"),
    ),
    Rule("CONTAINS on a static column of a named partition", "rows", query_rules.matches_removed_element),
    Rule(LONG_PADDING, "accepted", value_rules.masks_only_null),
    Rule("SELECT JSON with ORDER BY, and IN on the partition key", "order", query_rules.leaves_json_unsorted),
    Rule("DESCRIBE of a compact table", "comment", values(schema_rules.describes_compact_table)),
    Rule(
        "GROUP BY on a part of the partition key, with `=` on the rest",
        "accepted",
        outcomes(ACCEPTED, "Invalid Group by is not supported on only a part", r"\b(p1|k\d+) (=|IN) "),
    ),
    Rule(ERRORS, "a write failure", outcomes(ACCEPTED, "WriteFailure")),
    Rule(
        "an index on vectors that are elements of a collection",
        "a query",
        outcomes(ACCEPTED, "Invalid Use of ANN OF in an ORDER BY clause requires", "^(?!.* ANN OF ).* CONTAINS "),
    ),
    Rule(NOT_PERMITTED, "Invalid", outcomes("Invalid", "Unauthorized")),
    Rule(NOT_PERMITTED, "Unauthorized", outcomes("Unauthorized", "Invalid")),
    Rule(
        "the argument of `mask_replace` in DESCRIBE and `column_masks`",
        "spelling",
        mask_rules.spells_argument_as_written,
    ),
    Rule("GROUP BY a function of a masked column", "groups", mask_rules.groups_by_mask),
    Rule("`writetime` and `ttl` of an element or field of a masked column", "null", mask_rules.hides_time_of_element),
    Rule(SURROGATES, "the mask of a column", mask_rules.masks_stored_surrogates),
    Rule(LONG_PADDING, "the mask of a column", mask_rules.has_long_padding),
    Rule("null in a selected list, as JSON", "value", value_rules.shows_null_element_as_text),
    Rule("`max_timeuuid` of a time before 1970", "value", value_rules.rounds_timeuuid_up),
    Rule("the argument of `mask_replace` in DESCRIBE and `column_masks`", "the same mask", mask_rules.sets_same_mask),
    Rule(
        "`token()` of a masked partition key, next to a filter",
        "refused",
        outcomes("Unauthorized .* cannot query masked columns", ACCEPTED, r"token\(.* ALLOW FILTERING"),
    ),
    Rule("the permissions on a dropped table", "listed", role_rules.keeps_permissions_on_dropped_table),
    Rule(
        "ACCESS TO DATACENTERS twice in one statement",
        "refused",
        outcomes("SyntaxError Multiple definition for property 'ACCESS TO DATACENTERS'", ANSWERED),
    ),
    Rule(
        "BETWEEN, `!=`, NOT and LIKE as filters",
        "LIKE next to another relation",
        outcomes(ACCEPTED, "Invalid .* cannot be restricted by more than one relation if it includes a LIKE"),
    ),
    Rule(
        "SASI's SPARSE mode on a text column in descending order",
        "refused",
        outcomes("ConfigurationError SPARSE mode is only supported on non-literal", ACCEPTED, r"ON t \(c\d\)"),
    ),
    Rule("a vector search whose LIMIT is above the page size", "rows", _is_cut_at_page_size),
    Rule(
        "the rows of a query by index",
        "as in a scan",
        lambda found: has_indexes(found.schema) and _agrees_with_scan(found),
    ),
    Rule("the rows of a materialized view", "as in its table", view_rules.only_ours_equals_table),
    Rule(
        "the default of `bloom_filter_fp_chance` with LeveledCompactionStrategy",
        "DESCRIBE and ALTER",
        schema_rules.differs_in_default_bloom_filter,
    ),
    Rule("a decimal in a clustering key or a map's key", "a clustering key", values(value_rules.same_decimal_key)),
    Rule("a duration of zero as JSON", "masked", value_rules.masks_zero_duration),
    Rule("the sign of a computed NaN", "hash", value_rules.hashes_negated_float),
    Rule("CAST of a column in descending order to its own type", "name", value_rules.casts_descending_column),
    Rule(
        "null as the start or end of a range of clustering keys, as in `c > ?`",
        "in a view",
        outcomes("Invalid Invalid null value in condition", ACCEPTED, r" FROM mv .*[<>]=? \(?.*(null|\?|:m)"),
    ),
    Rule(
        ERRORS,
        "a DELETE with an invalid clustering key",
        outcomes("Invalid Invalid (null value in condition|HEX constant)", "(Read|Write)Failure", "^DELETE"),
    ),
    Rule(
        INFERENCE,
        "next to an operation that fails",
        outcomes("FunctionFailure the operation", r"Invalid (Cannot infer type for term|fromjson\(\) cannot be used)"),
    ),
    Rule(
        UNUSED_VALUE,
        "a selector of a query without rows",
        lambda found: not found.theirs.rows and outcomes("Invalid Invalid unset value in the sel", ACCEPTED)(found),
    ),
    Rule(
        "a value that is repeated in IN on a clustering column, with a range of a tuple of later columns",
        "rows",
        query_rules.repeats_value_before_tuple_range,
    ),
    Rule("an apostrophe in a text in the WHERE clause of a view", "text", values(view_rules.lacks_apostrophe)),
]


def excuse(difference: Difference) -> Rule | None:
    return next((rule for rule in RULES if rule.applies(difference)), None)
