"""The rules agree with the manual, and excuse only what they name. These tests need no server."""

import unittest
from dataclasses import replace
from pathlib import Path

from answers import Answer, Column
from deliberate import RULES, excuse
from differences import compare
from generator import scenarios
from steps import plain
from unreached import UNREACHED

MANUAL = Path(__file__).parents[2] / "docs/manual/differences.md"


def manual_rows() -> set[str]:
    """The first cells of the tables and the items of the lists. The last section compares with Cassandra 6 instead."""
    lines = MANUAL.read_text(encoding="utf-8").partition("\n## Transactions\n")[0].splitlines()
    return {line.split(" | ")[0][2:] for line in lines if line.startswith(("| ", "- "))} - {"case", "---"}


def is_excused(text: str, ours: Answer, theirs: Answer) -> bool:
    return all(excuse(difference) for difference in compare(plain(text), ours, theirs))


def rows(name: str, *values: bytes) -> Answer:
    return Answer("Rows", columns=[Column("k.t", name, "text")], rows=[(value,) for value in values])


class Rules(unittest.TestCase):
    def test_each_row_has_a_rule_or_a_reason_to_have_none(self) -> None:
        named, unreached = ({rule.row for rule in RULES}, {row for listed in UNREACHED.values() for row in listed})
        self.assertEqual(named | unreached, manual_rows())
        self.assertEqual(named & unreached, set())

    def test_a_deliberate_name_does_not_excuse_wrong_rows(self) -> None:
        text, theirs = "SELECT toJson(v) FROM t", rows("system.to_json(v)", b"1")
        self.assertTrue(is_excused(text, rows("system.tojson(v)", b"1"), theirs))
        self.assertFalse(is_excused(text, rows("system.tojson(v)", b"2"), theirs))
        self.assertFalse(is_excused(text, rows("system.tojson(v)"), theirs))

    def test_other_outcomes_are_not_excused(self) -> None:
        text = "SELECT v FROM t"
        self.assertFalse(is_excused(text, rows("v"), Answer("Invalid", "Undefined column name v")))
        self.assertFalse(is_excused(text, Answer("Invalid", "Undefined column name v"), rows("v")))
        self.assertFalse(is_excused(text, Answer("ServerError", "damaged"), rows("v")))

    def test_a_failure_of_cassandra_does_not_excuse_a_failure_of_starling(self) -> None:
        text, theirs = ("SELECT v FROM t", Answer("ServerError", "java.lang.NullPointerException"))
        self.assertTrue(is_excused(text, rows("v"), theirs))
        for failure in ("ServerError", "error 0x1200", "BadPaging"):
            self.assertFalse(is_excused(text, Answer(failure, "failed"), theirs))

    def test_rows_by_index_are_excused_only_if_a_scan_gives_them_too(self) -> None:
        (found,) = compare(plain("SELECT v FROM t WHERE v > 'a'"), rows("v", b"b"), rows("v"))
        self.assertFalse(excuse(replace(found, scan=rows("v", b"b"))))
        found = replace(found, schema=(plain("CREATE INDEX ON t (v)"),))
        self.assertTrue(excuse(replace(found, scan=rows("v", b"b"))))
        for scan in (None, rows("v"), rows("v", b"b", b"c"), Answer("ServerError", "java.lang.AssertionError")):
            self.assertFalse(excuse(replace(found, scan=scan)))

    def test_a_seed_always_gives_the_same_scenario(self) -> None:
        for kind in scenarios.KINDS:
            self.assertEqual(scenarios.generate(1, kind), scenarios.generate(1, kind))
            self.assertNotEqual(scenarios.generate(1, kind).steps, scenarios.generate(2, kind).steps)
