"""A statement while it is being generated: its random choices, its terms, and the values of its bind markers."""

import re
from collections.abc import Sequence
from random import Random
from typing import TypeVar

from steps import Statement, Unset

from . import datatypes, values
from .datatypes import Type
from .natives import Value, quoted
from .spellings import spelling
from .tables import Column, Table

Item = TypeVar("Item")
# A marker's place in the text, with the number of its value. Clauses can so be generated in any order.
PLACE = re.compile("\0(\\d+)\0")
# Too short for any length prefix or scale, so that no server reads a huge number from them.
MALFORMED = (b"", b"\x80", b"\x00\x01\xff")


class Draft:
    """In a faulty draft, each choice has a small chance to be a mistake. Other drafts are mostly legal."""

    def __init__(self, random: Random, table: Table, is_faulty: bool) -> None:
        self.random = random
        self.table = table
        self.is_faulty = is_faulty
        self.has_markers = random.random() < 0.35
        self._values: list[bytes | Unset | None] = []

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def mistake(self, probability: float = 0.08) -> bool:
        return self.is_faulty and self.chance(probability)

    def pick(self, items: Sequence[Item]) -> Item:
        return self.random.choice(items)

    def some(self, items: Sequence[Item], most: int) -> list[Item]:
        """At least one of the items if there are any, and at most `most`."""
        return self.random.sample(items, min(len(items), self.random.randint(1, most)))

    def column(self, suitable: Sequence[Column]) -> Column:
        """One of the suitable columns. Any column if there is none, or by mistake."""
        if self.mistake(0.01):
            return Column("missing", datatypes.INT, [values.draw(self.random, datatypes.INT)])
        return self.pick(self.table.columns if not suitable or self.mistake() else suitable)

    def value(self, column: Column) -> Value:
        is_key = any(column is each for each in self.table.primary_key)
        return self.pick(column.favourites) if is_key or self.chance(0.8) else values.draw(self.random, column.type)

    def term_for(self, column: Column) -> str:
        return self.term(column.type, self.value(column))

    def part_of(self, column: Column, position: int) -> str:
        """A term for an element or a map's key (position 0), or a map's value (-1), which the column probably holds."""
        if column.type.kind not in datatypes.COLLECTIONS:
            return self.term(datatypes.INT)
        step = len(column.type.parts)
        held = self.value(column).parts[position % step :: step]
        return self.term(column.type.parts[position], self.pick(held) if held else None)

    def term(self, of: Type, value: Value | None = None) -> str:
        """A literal, bind marker or function call with this value, or with any value of the type."""
        value = value or values.draw(self.random, of)
        if self.mistake():
            return self._wrong_term(of)
        if self.has_markers and self.chance(0.6):
            return self.marker(value.wire)
        # Cassandra refuses markers in a collection's literal, and the servers' contents then have to be reset.
        if value.parts and self.chance(0.003 if self.has_markers and of.contains_collection else 0.1):
            types = of.parts * len(value.parts)
            return values.literal(
                of, [self.term(t, part) if part else "null" for t, part in zip(types, value.parts, strict=False)]
            )
        if self.chance(0.95) or of.kind == "counter":
            return value.literal
        forms = [f"({of}) {value.literal}", f"fromJson({quoted(value.json)})"]
        if not of.parts and of.kind != "blob":
            forms.append(f"blob_as_{of}(0x{value.wire.hex()})")
        return self.pick(forms)

    def null(self) -> str:
        return self.marker(self.pick([None, Unset.UNSET])) if self.has_markers else "null"

    def marker(self, value: bytes | Unset | None) -> str:
        self._values.append(value)
        return f"\0{len(self._values) - 1}\0"

    def finish(self, text: str) -> Statement:
        """Turns the text into a statement, with the values of the markers that it contains."""
        bound = tuple(self._values[int(number)] for number in PLACE.findall(text))
        text = PLACE.sub(r":m\1" if self.chance(0.15) else "?", text)
        if bound and self.mistake(0.02):
            bound = bound[1:]
        return Statement(text, bound, is_prepared=self.chance(0.9 if bound else 0.1))

    def _wrong_term(self, of: Type) -> str:
        choice = self.random.random()
        if choice < 0.3:
            return self.null()
        if choice < 0.45 and self.has_markers:
            return self.marker(self.pick(MALFORMED))
        if choice < 0.8 and not of.parts:
            return spelling(self.random, of.kind)
        return values.draw(self.random, datatypes.frozen(self.random, self.table.user_types, depth=1)).literal
