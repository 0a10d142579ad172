"""Loads and queries through the Python driver, for the scenarios that check their results."""

import contextlib
import itertools
import statistics
import time
from collections.abc import Callable, Iterable
from typing import Any

from .database import Database, keyspace
from .workspace import require

with contextlib.suppress(ImportError):
    from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
    from cassandra.cluster import Session as Driver
    from cassandra.concurrent import execute_concurrent
    from cassandra.policies import WhiteListRoundRobinPolicy
    from cassandra.query import BatchStatement, BatchType, BoundStatement, PreparedStatement, tuple_factory

# The values of a statement: numbers of the type int, or anything in wire form.
Row = Iterable[Any]
# Sends some requests, and returns the rows of each.
Queries = Callable[[], list[list[Any]]]


def bound(statement: PreparedStatement, row: Row) -> BoundStatement:
    """Bypasses the driver's encoding, which takes longer for a vector than the server takes to store it."""
    result = BoundStatement(statement, fetch_size=5000)
    result.values = [value if isinstance(value, bytes) else int(value).to_bytes(4, "big") for value in row]
    return result


def connect(host: str) -> Cluster:
    policy = WhiteListRoundRobinPolicy([host])
    profile = ExecutionProfile(load_balancing_policy=policy, request_timeout=60, row_factory=tuple_factory)
    return Cluster([host], execution_profiles={EXEC_PROFILE_DEFAULT: profile})


def send(driver: Driver, statement: PreparedStatement, rows: Iterable[Row], in_flight: int) -> list[list[Any]]:
    requests = ((bound(statement, row), None) for row in rows)
    return [list(result) for _, result in execute_concurrent(driver, requests, in_flight)]


class Session:
    def __init__(self, database: Database) -> None:
        self.database, self.driver = database, database.space.enter_context(connect(database.host)).connect()
        self.execute(keyspace(), "USE starling_bench")

    def execute(self, *statements: str) -> None:
        for statement in statements:
            self.driver.execute(statement)

    def insert(self, table: str, columns: str, rows: Iterable[Row], batch_rows: int = 25) -> float:
        """Returns the CPU time of a row in microseconds, with the background work that follows."""
        statement = self.driver.prepare(f"INSERT INTO {table} ({columns}) VALUES (?{', ?' * columns.count(',')})")
        began_s, remaining, sizes = self.database.cpu_s(), iter(rows), []

        def batches() -> Iterable[tuple[BatchStatement, None]]:
            while chunk := [bound(statement, row) for row in itertools.islice(remaining, batch_rows)]:
                sizes.append(len(chunk))
                batch = BatchStatement(BatchType.UNLOGGED)
                batch.add_all(chunk, [None] * len(chunk))
                yield batch, None

        for _ in execute_concurrent(self.driver, batches(), concurrency=8, results_generator=True):
            pass
        return (self.database.settle() - began_s) * 1e6 / sum(sizes)

    def queries(self, cql: str, rows: Iterable[Row], count: int, in_flight: int, found: int | None = None) -> Queries:
        """Each call sends `count` requests, with the next `rows` as values. Each request must return `found` rows."""
        statement, remaining = self.driver.prepare(cql), iter(rows)

        def run() -> list[list[Any]]:
            results = send(self.driver, statement, itertools.islice(remaining, count), in_flight)
            require(found is None or {len(result) for result in results} == {found}, f"{cql} has not {found} rows")
            return results

        return run

    def cost_ms(self, queries: Queries, seconds: float, settled: bool = False) -> float:
        """The CPU time of a request. `settled` includes the background work that follows."""
        until_s = time.monotonic() + (0 if self.database.space.brief else seconds)
        began_s, requests = self.database.cpu_s(), len(queries())
        while time.monotonic() < until_s:
            requests += len(queries())
        return ((self.database.settle() if settled else self.database.cpu_s()) - began_s) * 1000 / requests

    def costs_ms(self, *loads: Queries, seconds: float = 1.5) -> list[float]:
        """The median CPU time of a request of each load. The loads take turns for three rounds."""
        rounds = [[self.cost_ms(load, seconds) for load in loads] for _ in range(3)]
        return [statistics.median(costs) for costs in zip(*rounds, strict=True)]

    def warm_up(self, queries: Queries, seconds: float) -> None:
        self.database.warm_up(lambda _: self.cost_ms(queries, seconds, settled=True))
