"""Watches one node during a load: the longest wait of a write, and the peak size of its data files."""

import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from .database import Database
from .nodes import Cluster
from .wire import Connection, execute

PAUSE_S = 0.02
WRITES_PER_LOOK = 25
REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 1}"


def watch(cluster: Cluster, is_done: threading.Event) -> dict[str, float]:
    client, longest_s, peak_bytes = Connection(cluster), 0.0, 0
    insert = client.prepare("INSERT INTO watched.t (k) VALUES (?)")
    while True:
        peak_bytes = max(peak_bytes, cluster.disk_bytes())
        for number in range(WRITES_PER_LOOK):
            began_s = time.monotonic()
            client.ask([execute(insert, bytes([number]))])
            longest_s = max(longest_s, time.monotonic() - began_s)
            if is_done.wait(PAUSE_S):
                return {"longest write ms": longest_s * 1000, "peak of data files MB": peak_bytes / 1e6}


@contextlib.contextmanager
def watched(database: Database) -> Iterator[dict[str, float]]:
    """The dictionary has the figures after the block. It stays empty for Cassandra."""
    figures: dict[str, float] = {}
    if not isinstance(database, Cluster):
        yield figures
        return
    database.cql(
        f"CREATE KEYSPACE IF NOT EXISTS watched WITH replication = {REPLICATION}; "
        "CREATE TABLE IF NOT EXISTS watched.t (k blob PRIMARY KEY)"
    )
    with ThreadPoolExecutor(1) as thread:
        watching = thread.submit(watch, database, is_done := threading.Event())
        try:
            yield figures
        finally:
            is_done.set()
        figures |= watching.result()
