"""Collects the steps of a scenario, and gives each its timestamp and its "now"."""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from steps import Effect, Scenario, Statement, Step, plain

from . import selects, writes
from .draft import Draft
from .tables import Table
from .writes import Manner

SHARE_OF_FAULTY = 0.25
BATCH_TYPES = {"": 0, "UNLOGGED ": 1, "COUNTER ": 2}


class Script:
    """Starts with the statements that create the table."""

    def __init__(self, random: Random, table: Table | None, has_client_timestamps: bool = True) -> None:
        self.random = random
        self.table = table
        self._has_client_timestamps = has_client_timestamps
        self._steps: list[Step] = []
        self._seconds = 0
        # Each query is run by one of these roles. None is the superuser.
        self.readers: list[str | None] = [None]
        self.audit = "SELECT * FROM t" if table else None
        self._first_timestamp = 1000
        self.add_plain(*(table.create_statements() if table else []))
        self._setup_length = 0

    @property
    def timestamp(self) -> int:
        return self._first_timestamp + 10 * len(self._steps)

    def skip_timestamps(self) -> int:
        """Returns a timestamp that is above those of all earlier writes, and below those of all later writes."""
        self._first_timestamp += 1_000_000
        return self.timestamp - 500_000

    def add(self, step: Step) -> None:
        timestamp = self.timestamp if self._has_client_timestamps else None
        self._steps.append(replace(step, timestamp=timestamp, seconds=self._seconds))

    def add_plain(self, *texts: str) -> None:
        for text in texts:
            self.add(plain(text))

    def draft(self) -> Draft:
        return Draft(self.random, self.table, is_faulty=self.random.random() < SHARE_OF_FAULTY)

    def fill(self, rows: int = 16, **allowed: object) -> None:
        for _ in range(rows):
            self.add_write(lambda draft: writes.insert(draft, Manner(self.timestamp, **allowed), is_full=True))
        self._setup_length = len(self._steps)

    def add_write(self, generate: Callable[[Draft], str]) -> None:
        draft = Draft(self.random, self.table, is_faulty=False)
        self.add(Step((draft.finish(generate(draft)),), Effect.DATA))

    def add_select(self, generate: Callable[[Draft], str]) -> None:
        draft = self.draft()
        page_size = self.random.choice([None, None, 1, 2, 3, 5000])
        role = self.random.choice(self.readers) if len(self.readers) > 1 else None
        self.add(Step((draft.finish(generate(draft)),), Effect.NOTHING, page_size=page_size, role=role))

    def mix(
        self,
        count: int,
        share_of_writes: float = 0.35,
        share_of_conditions: float = 0.0,
        select: Callable[[Draft], str] = selects.select,
        **allowed: object,
    ) -> None:
        """Adds reads and writes. `allowed` is passed on to `Manner`."""
        for _ in range(count):
            if self.random.random() < 0.05:
                self._seconds += self.random.choice([1, 5, 25])
            if self.random.random() >= share_of_writes:
                self.add_select(select)
                continue
            manner = Manner(self.timestamp, self.random.random() < share_of_conditions, **allowed)
            if self.random.random() < 0.15:
                self._add_batch(manner)
            else:
                self.add(Step((self._write(manner),), Effect.DATA))

    def finish(self, name: str) -> Scenario:
        return Scenario(name, self._steps, self.audit, self._setup_length)

    def _write(self, manner: Manner) -> Statement:
        draft = self.draft()
        return draft.finish(writes.write(draft, manner))

    def _add_batch(self, manner: Manner) -> None:
        key = self.table.partition_key
        favourites = [column.favourites for column in key]
        # A batch with conditions must stay within one partition.
        if self.random.random() < (0.95 if manner.is_conditional else 0.5):
            for column in key:
                column.favourites = [self.random.choice(column.favourites)]
        count = self.random.randint(0, 2)
        others = [replace(manner, is_conditional=manner.is_conditional and self.random.random() < 0.4)] * count
        draft = self.draft()
        if self.random.random() < 0.3:
            statements = tuple(self._write(each) for each in [manner, *others])
            self.add(Step(statements, Effect.DATA, batch_type=BATCH_TYPES[writes.batch_kind(draft)]))
        else:
            text = writes.batch(draft, manner, [writes.write(draft, each) for each in [manner, *others]])
            self.add(Step((draft.finish(text),), Effect.DATA))
        for column, kept in zip(key, favourites, strict=False):
            column.favourites = kept
