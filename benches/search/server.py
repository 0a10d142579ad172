"""A database on this machine: loads rows into it, and measures its CPU time."""

import itertools
import os
import re
import statistics
import sys
import time
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassandra.concurrent import execute_concurrent
from cassandra.policies import WhiteListRoundRobinPolicy
from cassandra.query import BatchStatement, BatchType, BoundStatement, PreparedStatement, tuple_factory

ROUNDS = 3
ROUND_S = 1.5
BATCH_ROWS = 25


def integer(number: int) -> bytes:
    return int(number).to_bytes(4, "big", signed=True)


def bound(statement: PreparedStatement, values: Sequence[bytes], page_size: int = 5000) -> BoundStatement:
    """Binds values in wire form. The driver would take longer to encode a vector than the server takes to store it."""
    result = BoundStatement(statement, fetch_size=page_size)
    result.values = list(values)
    return result


class Server:
    def __init__(self, address: str, pids: Sequence[str]) -> None:
        self.address = address
        self.pids = pids
        self.batch_rows = BATCH_ROWS
        policy = WhiteListRoundRobinPolicy([address])
        profile = ExecutionProfile(load_balancing_policy=policy, request_timeout=60, row_factory=tuple_factory)
        self.session = Cluster([address], execution_profiles={EXEC_PROFILE_DEFAULT: profile}).connect()
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        self.session.execute(f"CREATE KEYSPACE IF NOT EXISTS starling_bench WITH replication = {replication}")
        self.session.set_keyspace("starling_bench")

    @staticmethod
    def of_environment() -> "Server":
        address, *pids = os.environ["SERVER"].split()
        return Server(address, pids)

    def cpu_s(self) -> float:
        stats = (Path("/proc", pid, "stat").read_text().rpartition(")")[2].split() for pid in self.pids)
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def peak_memory_mib(self) -> float:
        return int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc", self.pids[0], "status").read_text())[0]) / 1024

    def metric(self, name: str) -> float:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.address}:9180/metrics", timeout=10) as page:
            samples = re.findall(rf"^starling_{name}(?:{{.*}})? (\S+)", page.read().decode(), re.MULTILINE)
        return float(samples[0]) if samples else float("nan")

    def wait_until_idle(self) -> None:
        for _ in range(600):
            before = self.cpu_s()
            time.sleep(2)
            if self.cpu_s() - before < 0.1 * len(self.pids):
                return
        sys.exit("the server is still busy after 20 minutes")

    def write(self, cql: str, rows: Iterable[Sequence[bytes]]) -> float:
        """Writes rows, and waits for the background work. Returns the CPU time for all of it, in seconds."""
        statement, began_s, remaining = self.session.prepare(cql), self.cpu_s(), iter(rows)

        def batches() -> Iterable[tuple[BatchStatement, None]]:
            while chunk := list(itertools.islice(remaining, self.batch_rows)):
                batch = BatchStatement(BatchType.UNLOGGED)
                for row in chunk:
                    batch.add(bound(statement, row))
                yield batch, None

        for _ in execute_concurrent(self.session, batches(), concurrency=8, results_generator=True):
            pass
        self.wait_until_idle()
        return self.cpu_s() - began_s

    def cpu_ms(self, *loads: Callable[[], int], round_s: float = ROUND_S) -> list[float]:
        """The median CPU time per query of each load. The loads take turns, and each returns its number of queries."""
        costs: list[list[float]] = [[] for _ in loads]
        for _ in range(ROUNDS):
            for load, own in zip(loads, costs, strict=True):
                began_s, cpu_s, queries = time.monotonic(), self.cpu_s(), 0
                while time.monotonic() < began_s + round_s:
                    queries += load()
                own.append((self.cpu_s() - cpu_s) * 1000 / queries)
        return [statistics.median(own) for own in costs]
