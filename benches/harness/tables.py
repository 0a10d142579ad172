"""Collects figures, and formats them as Markdown tables."""

import re
import statistics
import sys


def number(value: float) -> str:
    """A count is exact, and any other figure has three significant digits."""
    return f"{value:,}" if isinstance(value, int) else f"{float(f'{value:.3g}'):,.12g}"


def cell(rounds: list[float]) -> str:
    if not rounds:
        return ""
    lowest, highest = number(min(rounds)), number(max(rounds))
    return lowest if lowest == highest else f"{number(statistics.median(rounds))} ({lowest} to {highest})"


def heading(column: str) -> str:
    return re.sub("_per_s$", "/s", column).replace("_", " ")


class Table:
    """The first columns name a row. Figures that are added to the same row again are further rounds."""

    def __init__(self, *keys: str) -> None:
        self.keys = keys
        self.rows: dict[tuple[str, ...], dict[str, list[float]]] = {}

    def add(self, *key: object, **figures: float) -> None:
        row = self.rows.setdefault(tuple(map(str, key)), {})
        for column, value in figures.items():
            row.setdefault(column, []).append(value)
        print(*key, *(f"{heading(name)} {number(value)}" for name, value in figures.items()), sep=", ", file=sys.stderr)

    def median(self, column: str, *key: object) -> float:
        return statistics.median(self.rows[tuple(map(str, key))][column])

    def medians(self) -> list[dict[str, object]]:
        rows = self.rows.items()
        return [
            {**dict(zip(self.keys, key, strict=True)), **{name: self.median(name, *key) for name in row}}
            for key, row in rows
        ]

    def ratios(self, key: tuple[str, ...]) -> dict[str, list[float]]:
        """Starling's medians divided by Cassandra's, if this row is Cassandra's and Starling has the same row."""
        ours = self.rows.get((*key[:-1], "Starling"), {}) if key[-1:] == ("Cassandra",) else {}
        theirs = {column: self.median(column, *key) for column in self.rows[key] if column in ours}
        return {column: [statistics.median(ours[column]) / value] for column, value in theirs.items() if value}

    def markdown(self) -> str:
        columns = list(dict.fromkeys(column for row in self.rows.values() for column in row))
        lines = [[*self.keys, *map(heading, columns)], ["---"] * (len(self.keys) + len(columns))]
        for key, row in self.rows.items():
            for names, figures in ((key, row), ((*key[:-1], "ratio"), self.ratios(key))):
                lines += [[*names, *(cell(figures.get(column, [])) for column in columns)]] if figures else []
        return "".join(f"| {' | '.join(line)} |\n" for line in lines)
