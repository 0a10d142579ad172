"""The client of vectors.sh. It computes the true neighbours itself, and fails if the searches miss them."""

import heapq
import math
import os
import random
import re
import statistics
import sys
import time
import urllib.request
from pathlib import Path

from cassandra.cluster import Cluster, Session
from cassandra.concurrent import execute_concurrent_with_args

Vector = list[float]

DIMENSIONS = 128
# As embeddings do, the vectors form clusters. Each is a centre plus noise of half its length.
CLUSTERS = 100
NOISE = 0.5
LIMIT = 10
SEARCHES = 100
ROUNDS = 5
# The index is of no use for a vector of this length, so the node scans its table. The cosines stay the same.
SCAN_LENGTH = 2.0**44


class Node:
    """The counters of the measured node."""

    def __init__(self, address: str, pid: str) -> None:
        self.address = address
        self.process = Path("/proc", pid)

    def cpu_s(self) -> float:
        fields = (self.process / "stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_memory_mib(self) -> float:
        return int(re.findall(r"VmHWM:\s*(\d+)", (self.process / "status").read_text())[0]) / 1024

    def scans(self) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.address}:9180/metrics", timeout=10) as page:
            return int(re.findall(r"^starling_index_vector_scans_total (\d+)", page.read().decode(), re.MULTILINE)[0])

    def wait_until_idle(self) -> None:
        for _ in range(100):
            before = self.cpu_s()
            time.sleep(3)
            if self.cpu_s() - before < 0.1:
                return
        sys.exit("the node is still busy after five minutes")


def draw(generator: random.Random, centres: list[Vector]) -> Vector:
    vector = [x + generator.gauss(0, NOISE) for x in generator.choice(centres)]
    length = math.hypot(*vector)
    return [x / length for x in vector]


def write(session: Session, rows: dict[int, Vector]) -> None:
    insert = session.prepare("INSERT INTO starling_bench.vectors (id, v) VALUES (?, ?)")
    execute_concurrent_with_args(session, insert, rows.items(), concurrency=64)


def search(session: Session, node: Node, queries: list[Vector]) -> tuple[float, float, list[set[int]]]:
    """Runs one search after the other. Returns time and server CPU time per search in milliseconds, and the rows."""
    select = session.prepare(f"SELECT id FROM starling_bench.vectors ORDER BY v ANN OF ? LIMIT {LIMIT}")
    began_s, cpu_s = time.perf_counter(), node.cpu_s()
    found = [{row.id for row in session.execute(select, [query])} for query in queries]
    return (time.perf_counter() - began_s) * 1000 / len(queries), (node.cpu_s() - cpu_s) * 1000 / len(queries), found


def nearest(rows: dict[int, Vector], query: Vector) -> set[int]:
    """For vectors of length 1, the order of distances is the order of cosines."""
    return set(heapq.nsmallest(LIMIT, rows, key=lambda key: math.dist(rows[key], query)))


def measure(name: str, session: Session, node: Node, rows: dict[int, Vector], queries: list[Vector]) -> float:
    """Prints the figures of the table as it is, and returns the recall."""
    node.wait_until_idle()
    indexed, scanned, share = [], [], SEARCHES // ROUNDS
    for at in range(0, SEARCHES, share):
        before = node.scans()
        indexed.append(search(session, node, queries))
        between = node.scans()
        scanned.append(search(session, node, [[x * SCAN_LENGTH for x in query] for query in queries[at : at + share]]))
        if between != before or node.scans() < between + share:
            sys.exit("the searches did not use the index and the scan as intended")
    found = indexed[-1][2]
    recall = statistics.mean(len(ids & nearest(rows, query)) / LIMIT for ids, query in zip(found, queries, strict=True))
    print(f"{name}: {len(rows)} vectors, recall at {LIMIT} is {recall:.3f}")
    for at, unit in enumerate(["time", "server CPU time"]):
        fast, slow = (statistics.median(run[at] for run in runs) for runs in (indexed, scanned))
        print(f"  {unit}: {fast:.2f} ms by the index, {slow:.1f} ms by a scan, ratio {slow / fast:.1f}", flush=True)
    return recall


def main() -> None:
    address, pid, count, memory_mib = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
    node, generator = Node(address, pid), random.Random(1)
    centres = [[generator.gauss(0, 1) for _ in range(DIMENSIONS)] for _ in range(CLUSTERS)]
    rows = {key: draw(generator, centres) for key in range(count)}
    queries = [draw(generator, centres) for _ in range(SEARCHES)]
    with Cluster([address]) as cluster:
        session = cluster.connect()
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        session.execute(f"CREATE KEYSPACE starling_bench WITH replication = {replication}")
        session.execute(f"CREATE TABLE starling_bench.vectors (id int PRIMARY KEY, v vector<float, {DIMENSIONS}>)")
        session.execute("CREATE INDEX ON starling_bench.vectors (v) USING 'sai'")
        write(session, rows)
        recalls = [measure("after loading", session, node, rows, queries)]

        delete = session.prepare("DELETE FROM starling_bench.vectors WHERE id = ?")
        execute_concurrent_with_args(session, delete, [[key] for key in range(0, count, 4)], concurrency=64)
        replaced = {key: draw(generator, centres) for key in range(1, count, 4)}
        write(session, replaced)
        rows = {key: vector for key, vector in (rows | replaced).items() if key % 4 != 0}
        recalls.append(measure("a quarter deleted, a quarter replaced", session, node, rows, queries))
    print(f"peak memory: {node.peak_memory_mib():.0f} MiB, with a memory_limit of {memory_mib} MiB")
    # Rounding to 32 bits may swap the tenth and the eleventh row.
    if min(recalls) < 0.99 or node.peak_memory_mib() > memory_mib:
        sys.exit("rows are missing, or the node has exceeded its memory_limit")


if __name__ == "__main__":
    main()
