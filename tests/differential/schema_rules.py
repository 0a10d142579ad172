"""Tests for the rules about schema statements and DESCRIBE."""

import re

from answers import Column
from differences import Difference
from rule import values
from steps import Effect

# What a refusal can be about, and how its message shows that. The first match counts.
SUBJECTS = {
    "the name": "^Table name must",
    "existence": "^(Cannot add (already )?existing|(Keyspace|Table|Type) '.*' doesn't exist)",
    "frozen": "frozen<> is only allowed",
    "an unknown option": "^Unknown property",
    "replication": "(?i)replication|strategy (option|class)|datacenter",
    "compaction": "(?i)compaction",
    "compression": "(?i)compression|chunk_length",
    "caching": "caching",
    "speculative_retry": "(?i)speculative|percentile",
    "read_repair": "(?i)read_?repair",
    "index options": "^Properties specified|(?i:similarity|analy[sz]|normalize|case_sensitive)",
    "index intervals": "_index_interval",
    **{name: name for name in ("default_time_to_live", "gc_grace", "bloom_filter", "crc_check", "memtable_flush")},
    "columns": "(?i)column|primary key|allowed (inside|as)|type|vector",
}


def names_another_mistake(found: Difference) -> bool:
    """Whether both servers refuse a schema statement, and their messages are about different parts of it."""
    answers = (found.ours, found.theirs)
    if found.step.effect is not Effect.SCHEMA or not all(each.is_error and each.is_regular for each in answers):
        return False
    ours, theirs = (_subject(each.message) for each in answers)
    return found.aspect == "outcome" and None not in (ours, theirs) and ours != theirs


def same_but_default_compaction(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    """No generated statement names the unified strategy, so it can only come from Cassandra's settings."""
    if column.name != "create_statement" or not (ours and theirs):
        return False
    return _without_compaction(ours, b"SizeTiered") == _without_compaction(theirs, b"Unified")


def is_unchecked(found: Difference) -> bool:
    """Whether Cassandra refuses a schema statement that Starling skips. Its mistake must be in a type or an option."""
    is_skipped = found.ours.outcome == "Void" and re.match("(CREATE|ALTER) .*IF (NOT )?EXISTS", found.step.text)
    is_refused = found.theirs.is_error and found.theirs.is_regular
    return bool(is_skipped) and is_refused and _subject(found.theirs.message) not in (None, "existence")


def alters_nothing(found: Difference) -> bool:
    """A wrong claim of Cassandra's that nothing has changed would show when the schemas are compared."""
    outcomes = (found.ours.outcome.strip(), found.theirs.outcome)
    return found.step.text.startswith("ALTER KEYSPACE") and outcomes == ("UPDATED KEYSPACE", "Void")


def describes_compact_table(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    is_comment = bool(theirs) and theirs.startswith(b"/*\nWarning: Table") and b"COMPACT STORAGE" in theirs
    return column.name == "create_statement" and is_comment and bool(ours) and b"COMPACT STORAGE" in ours


def same_but_frozen_elements(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    if column.name not in ("type", "field_types", "create_statement") or not (ours and theirs):
        return False
    written, shown = b"vector<list<int>, 2>", b"vector<frozen<list<int>>, 2>"
    # The types of fields are a list, in which each name follows its length.
    theirs = theirs.replace(len(written).to_bytes(4, "big") + written, len(shown).to_bytes(4, "big") + shown)
    theirs = theirs.replace(written, shown)
    return ours == theirs or same_but_default_compaction(column, ours, theirs)


def _subject(message: str) -> str | None:
    return next((subject for subject, pattern in SUBJECTS.items() if re.search(pattern, message)), None)


def _without_compaction(statement: bytes, strategy: bytes) -> bytes:
    return re.sub(rb"compaction = \{'class': '[\w.]+\." + strategy + rb".*", b"", statement)


def differs_in_default_bloom_filter(found: Difference) -> bool:
    """Whether a table with leveled compaction is described differently only in that option, or it is set to 0.1."""

    def are_alike(_: Column, ours: bytes | None, theirs: bytes | None) -> bool:
        as_theirs = (ours or b"").replace(b"bloom_filter_fp_chance = 0.01\n", b"bloom_filter_fp_chance = 0.1\n")
        return b"LeveledCompactionStrategy" in as_theirs and as_theirs == theirs

    is_leveled = any("LeveledCompactionStrategy" in step.text for step in found.schema)
    is_set = found.step.text.endswith("WITH bloom_filter_fp_chance = 0.1") and found.aspect == "outcome"
    is_unchanged = is_set and not found.ours.is_error and found.theirs.outcome == "Void"
    return is_leveled and (is_unchanged or values(are_alike)(found))
