"""Tests for the rules about single values, names and types in a result."""

import math
import re
import struct
from collections.abc import Callable
from datetime import date
from fractions import Fraction

from answers import Column
from differences import Difference
from rule import ACCEPTED, column_types, columns, outcomes, values

# Cassandra rounds an average of decimals at each value, to as many digits as the values so far have. That may be none.
AVERAGE_ERROR = Fraction(1, 2)
FRACTION = re.compile(rb"-?\d+\.\d+(?:E-?\d+)?")
FLOAT_DIGITS, FLOAT_MAX = 9, 3.4028235e38
DAY_MS = 86_400_000
GREGORIAN_START_MS = -12_219_292_800_000
DAY_MS = 86_400_000
EPOCH_DAY = 2**31
DATE = re.compile(rb"\d{4}-\d\d-\d\d")


def same_json_name(_: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    return bool(ours and theirs) and ours.replace(b".tojson(", b".to_json(") == theirs.replace(
        b".tojson(", b".to_json("
    )


def same_but_zero_duration(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    return bool(ours and theirs) and same_json_name(column, re.sub(rb'(\\*")0s\1', rb"\1\1", ours), theirs)


def computes_nan(found: Difference) -> bool:
    text = found.step.text

    def both_nan(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        layout = {"float": ">f", "double": ">d"}.get(column.type)
        is_written = found.aspect == "stored rows" and re.search(" [-+*/%]=? ", text)
        is_computed = re.search(r"[-+*/%(]", column.name) or " AS " in text or is_written
        return bool(layout and is_computed) and all(
            v and math.isnan(struct.unpack(layout, v)[0]) for v in (ours, theirs)
        )

    return values(both_nan)(found)


def masks_only_null(found: Difference) -> bool:
    masked = [at for at, column in enumerate(found.ours.columns) if re.match(r"system.mask_(inner|outer)", column.name)]
    are_null = all(row[at] is None for row in found.ours.rows for at in masked)
    return are_null and outcomes(ACCEPTED, "Invalid The padding argument .* should be single-character")(found)


def masks_surrogates(found: Difference) -> bool:
    """Whether each masked text that differs has more UTF-16 units in Cassandra than characters in Starling."""

    def is_longer(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        is_text = column.type in ("text", "ascii") and bool(ours and theirs)
        return is_text and len(theirs.decode().encode("utf-16-be")) > 2 * len(ours.decode())

    return bool(re.search(r"mask_(inner|outer)\(", found.step.text)) and values(is_longer)(found)


def rounds_date_up(found: Difference) -> bool:
    """Whether computed dates are one day later in Cassandra. They must be before 1970, unless a duration was added."""
    last_day = 2**32 if re.search(" [-+] ", found.step.text) else EPOCH_DAY

    def is_next_day(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        if not (ours and theirs):
            return False
        if column.type == "date" or re.match(r"system.date_?as_?blob", column.name):
            return int.from_bytes(ours) + 1 == int.from_bytes(theirs) <= last_day
        if column.type == "timestamp":
            return int.from_bytes(ours, signed=True) + DAY_MS == int.from_bytes(theirs, signed=True) <= 0
        days = zip(*([_day(text) for text in DATE.findall(value)] for value in (ours, theirs)), strict=False)
        is_rest_equal = column.type in ("text", "ascii") and DATE.sub(b"", ours) == DATE.sub(b"", theirs)
        return is_rest_equal and all(our == their or our + 1 == their <= last_day for our, their in days)

    return bool(re.search(r"(?i)AS date\)|to_?date\(", found.step.text)) and values(is_next_day)(found)


def _day(text: bytes) -> int:
    return (date.fromisoformat(text.decode()) - date(1970, 1, 1)).days + EPOCH_DAY


def _decimal(wire: bytes) -> Fraction:
    return int.from_bytes(wire[4:], signed=True) * Fraction(10) ** -int.from_bytes(wire[:4], signed=True)


def rounds_average(found: Difference) -> bool:
    def is_near(our: str | Fraction, their: str | Fraction) -> bool:
        # Starling rounds too, if the values are whole numbers: the average of 3 and 0 is 2, and in Cassandra 1.
        own_error = Fraction(1, 2) if Fraction(our).denominator == 1 else 0
        return abs(Fraction(our) - Fraction(their)) <= AVERAGE_ERROR + own_error

    def is_rounded(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        if not (ours and theirs):
            return False
        if column.name == "[json]":
            return _same_but_numbers(ours, theirs, is_near)
        is_average = column.type == "decimal" and ("avg(" in column.name or " AS " in found.step.text)
        return is_average and is_near(_decimal(ours), _decimal(theirs))

    names = re.findall(r'avg\(([\w"]+)\)', found.step.text)
    is_decimal = any("decimal" in each for name in names for each in column_types(found, name))
    return (is_decimal or "avg(" in found.step.text and "JSON" not in found.step.text) and values(is_rounded)(found)


def _same_but_numbers(ours: bytes, theirs: bytes, are_alike: Callable[[str, str], bool]) -> bool:
    """Whether two texts differ only in numbers with a fraction, for which `are_alike` holds."""
    numbers = zip(FRACTION.findall(ours), FRACTION.findall(theirs), strict=False)
    is_rest_equal = FRACTION.sub(b"#", ours) == FRACTION.sub(b"#", theirs)
    return is_rest_equal and all(our == their or are_alike(our.decode(), their.decode()) for our, their in numbers)


def same_floats_as_text(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    def is_longer(our: str, their: str) -> bool:
        digits = len(their.partition("E")[0].strip("-")) - 1
        is_float = digits <= FLOAT_DIGITS and max(abs(float(our)), abs(float(their))) <= FLOAT_MAX
        layout = ">f" if is_float else ">d"
        return (
            "E" in our
            and len(our) <= len(their)
            and struct.pack(layout, float(our)) == struct.pack(layout, float(their))
        )

    if column.type not in ("text", "ascii") or not (ours and theirs):
        return False
    return _same_but_numbers(*(text.replace(b".tojson(", b".to_json(") for text in (ours, theirs)), is_longer)


def casts_float_to_varint(found: Difference) -> bool:
    def is_cut(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        return column.type == "varint" and bool(ours and theirs) and len(ours) > len(theirs) == 8

    if not re.search(r"CAST\(.* AS varint\)", found.step.text):
        return False
    return outcomes("Invalid NaN and infinity", f"{ACCEPTED}|FunctionFailure")(found) or values(is_cut)(found)


def floors_by_months(found: Difference) -> bool:
    def is_a_month_later(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        day = {"date": 1, "timestamp": DAY_MS}.get(column.type)
        if not (day and ours and theirs):
            return False
        later = int.from_bytes(theirs, signed=day > 1) - int.from_bytes(ours, signed=day > 1)
        return 28 * day <= later <= 31 * day

    return bool(re.search(r"floor\([^,]+, [^,]+, ", found.step.text)) and values(is_a_month_later)(found)


def computes_far_moment(found: Difference) -> bool:
    def is_far(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        if not (ours and theirs):
            return False
        if column.type == "timeuuid":
            return ours[:6] + ours[7:] == theirs[:6] + theirs[7:] and ours[6] >> 4 == 1 != theirs[6] >> 4
        is_moved = column.type == "timestamp" and re.search(" [-+] ", column.name)
        return bool(is_moved) and int.from_bytes(ours, signed=True) < GREGORIAN_START_MS

    return values(is_far)(found)


def both_true(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    is_clustering = column.type == "boolean" and re.fullmatch(r"[ck]\d+", column.name)
    return bool(is_clustering) and ours == b"\1" and theirs not in (None, b"", b"\0")


def without_frozen_classes(column: Column) -> Column:
    return column._replace(type=re.sub(r"[\w.]+FrozenType\(|\)", "", column.type))


def as_single_time(column: Column) -> Column:
    is_of_field = re.match(r"system\.(min|max)\((writetime|ttl)\(\S+[\[.]", column.name)
    return column._replace(type=re.sub(r"list<(\w+)>", r"\1", column.type)) if is_of_field else column


def misjudges_descending_column(found: Difference) -> bool:
    """Whether Cassandra does not recognise the type of a column because it is in descending order."""
    arguments = re.findall(r"(?:CAST|similarity_\w+)\(([ck]\d+)", found.step.text)
    if not (arguments and any(" DESC" in step.text for step in found.schema)):
        return False
    refusals = r"Invalid (Invalid call to function system\.cast_as_|\w+ cannot be cast|Function \S+ requires a float)"
    bare = columns(lambda column: column._replace(name=re.sub(r"cast\(([ck]\d+) as \w+\)", r"\1", column.name)))
    return outcomes(ACCEPTED, refusals)(found) or bare(found)


def hashes(argument: str, of_type: str) -> Callable[[Difference], bool]:
    """Matches different hashes of a function's result, where its argument is a column that contains a type."""

    def applies(found: Difference) -> bool:
        names = re.findall(rf'(?i)mask_hash\((?=(?:{argument}))\w+\(([\w"]+)', found.step.text)
        has_type = any(of_type in each for name in names for each in column_types(found, name))
        return has_type and values(lambda column, *_: column.type == "blob")(found)

    return applies


def orders_durations(found: Difference) -> bool:
    names = re.findall(r'(?:min|max)\((?:\w+\()?([\w"]+)', found.step.text)
    types = [found.ours.message or "", *(each for name in names for each in column_types(found, name))]
    is_refused = outcomes("Invalid Invalid call to function (min|max), .* none for ", ACCEPTED)(found)
    return is_refused and any("duration" in each for each in types)


def stores_further_zero(found: Difference) -> bool:
    def are_equal(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        return column.type == "decimal" and bool(ours and theirs) and _decimal(ours) == _decimal(theirs)

    is_computed = found.aspect == "stored rows" and re.search(r"\d [-+*/%] -?\d", found.step.text)
    return bool(is_computed) and values(are_equal)(found)


def sorted_name(column: Column) -> Column:
    has_literal = re.search(r'\[.*\{("F2"|\w+): ', column.name)
    return column._replace(name="".join(sorted(column.name))) if has_literal else column


def same_varint(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    is_padded = column.type == "varint" and bool(ours and theirs) and len(ours) < len(theirs) == 4
    return is_padded and int.from_bytes(ours, signed=True) == int.from_bytes(theirs, signed=True)


def refuses_int_as_date(found: Difference) -> bool:
    is_refused = outcomes(
        "Invalid (Type error: .* function system.to_?(unix_?)?timestamp|Ambiguous call to function floor|int cannot)",
        ACCEPTED,
    )
    arguments = re.findall(r'(?i)(?:timestamp|floor|cast)\((?=([\w"]+))', found.step.text)
    is_int = any(f"{name} int" in step.text or name[0] == "k" for name in arguments for step in found.schema)
    return is_int and is_refused(found)


def moves_int_as_date(found: Difference) -> bool:
    refused = outcomes(r"Invalid the '[-+]' operation is not", f"{ACCEPTED}|FunctionFailure the operation 'date [-+] d")
    names = re.findall(r"supported between (\S+)", found.ours.message or "")
    return refused(found) and any(each.startswith("int") for name in names for each in column_types(found, name))


def shows_null_element_as_text(found: Difference) -> bool:
    def is_same(_: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        return re.sub(rb"(?<=[\[ ])null(?=[,\]])", b'""', ours or b"") == re.sub(
            rb"(?<= )null(?=,)", b'""', theirs or b""
        )

    return bool(re.match(r"SELECT .*JSON (.*, )?\[", found.step.text)) and values(is_same)(found)


def rounds_timeuuid_up(found: Difference) -> bool:
    def is_next_millisecond(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        our, their = (int.from_bytes(value or b"", signed=True) for value in (ours, theirs))
        return bool(re.search(r"max_?timeuuid\(", column.name)) and our + 1 == their <= 0

    return values(is_next_millisecond)(found)


def same_decimal_key(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    def number(wire: bytes) -> Fraction:
        return int.from_bytes(wire[4:], signed=True) / Fraction(10) ** int.from_bytes(wire[:4], signed=True)

    is_key = column.type == "decimal" and re.fullmatch(r"c\d", column.name)
    return bool(is_key and ours and theirs) and number(ours) == number(theirs)


def masks_zero_duration(found: Difference) -> bool:
    names = re.findall(r'(?i)mask_outer\(to_?json\(([\w"]+)', found.step.text)
    is_duration = any("duration" in column_types(found, name) for name in names)
    return is_duration and values(lambda _, ours, theirs: bool(ours and ours.replace(b"0s", b"") == theirs))(found)


def hashes_negated_float(found: Difference) -> bool:
    """Only the hash of a NaN can differ, so all differing hashes of a server must be one value."""
    names = re.findall(r'mask_hash\(-([\w"]+)', found.step.text)
    is_float = any({"float", "double"} & set(column_types(found, name)) for name in names)
    pairs = {
        pair
        for rows in zip(found.ours.rows, found.theirs.rows, strict=False)
        for pair in zip(*rows, strict=False)
        if pair[0] != pair[1]
    }
    return is_float and len(pairs) == 1 and values(lambda column, *_: column.type == "blob")(found)


def casts_descending_column(found: Difference) -> bool:
    casts = re.findall(r'CAST\(([\w"]+) AS (\w+)\)', found.step.text)
    schema = " ".join(step.text for step in found.schema)
    names = [name.strip('"') for name, to in casts if f"{name} DESC" in schema and to in column_types(found, name)]
    is_renamed = found.aspect.endswith("columns") and any(
        getattr(found.first[0], "name", None) == name and found.first[1].name.startswith("cast(") for name in names
    )
    return is_renamed or bool(names) and outcomes(ACCEPTED, "Invalid .* cannot be cast to")(found)
