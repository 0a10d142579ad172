"""The parts of run.sh on vector search. The client computes the true neighbours itself."""

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterable

import embeddings
import numpy as np
from cassandra.concurrent import execute_concurrent
from server import Server, bound, integer

LIMIT = 10
RECALL_MIN = 0.95
CLIENTS = 4
SEARCHERS = 16
# Each filter selects the rows whose number, divided by this one, leaves 3.
FILTERS = {"": 1, "WHERE tenth = 3": 10, "WHERE hundredth = 3": 100, "WHERE tenant = 3": 97}


def wire(vector: np.ndarray) -> bytes:
    return vector.astype(">f4").tobytes()


class Table:
    def __init__(self, server: Server, name: str, search: str | None, vectors: np.ndarray, queries: np.ndarray) -> None:
        self.server, self.name, self.vectors, self.queries = server, name, vectors.copy(), queries
        columns = f"tenant int, id int, tenth int, hundredth int, v vector<float, {vectors.shape[1]}>"
        server.session.execute(f"CREATE TABLE {name} ({columns}, PRIMARY KEY (tenant, id))")
        options = f" WITH OPTIONS = {{'search': '{search}'}}" if search else ""
        for index in ("(tenth) USING 'sai'", "(hundredth) USING 'sai'", f"(v) USING 'sai'{options}"):
            server.session.execute(f"CREATE INDEX ON {name} {index}")
        server.wait_until_idle()
        cpu_us = self.write(range(len(vectors))) * 1e6 / len(vectors)
        print(f"{name}: {len(vectors)} vectors, loaded for {cpu_us:.0f} us of CPU each", flush=True)

    def write(self, numbers: Iterable[int]) -> float:
        rows = ([*map(integer, (n % 97, n, n % 10, n % 100)), wire(self.vectors[n])] for n in numbers)
        return self.server.write(
            f"INSERT INTO {self.name} (tenant, id, tenth, hundredth, v) VALUES (?, ?, ?, ?, ?)", rows
        )

    def searches(self, where: str, queries: np.ndarray, clients: int = CLIENTS) -> Callable[[], list[list[int]]]:
        session = self.server.session
        select = session.prepare(f"SELECT id FROM {self.name} {where} ORDER BY v ANN OF ? LIMIT {LIMIT}")
        statements = [(bound(select, [wire(query)]), None) for query in queries]
        return lambda: [[row[0] for row in rows] for _, rows in execute_concurrent(session, statements, clients)]

    def recall(self, where: str) -> float:
        divisor = FILTERS[where]
        scores = self.queries @ self.vectors[3 % divisor :: divisor].T
        lowest = np.partition(scores, -LIMIT, axis=1)[:, -LIMIT] - 1e-6
        found = self.searches(where, self.queries)()
        if any(number % divisor != 3 % divisor for numbers in found for number in numbers):
            sys.exit(f"a search has returned a row that does not pass `{where}`")
        hits = (
            self.vectors[numbers] @ query >= low
            for numbers, query, low in zip(found, self.queries, lowest, strict=True)
        )
        return sum(int(row.sum()) for row in hits) / (LIMIT * len(found))

    def load(self, where: str) -> Callable[[], int]:
        """A load that takes turns with all queries, 20 at a time."""
        parts = [self.searches(where, part) for part in np.array_split(self.queries, len(self.queries) // 20)]

        def run() -> int:
            parts.append(parts.pop(0))
            return len(parts[0]())

        return run

    def measure(self, filters: Iterable[str] = FILTERS, recall_min: float = RECALL_MIN) -> None:
        recalls = {where: self.recall(where) for where in filters}
        costs = self.server.cpu_ms(*map(self.load, recalls))
        for (where, recall), cpu_ms in zip(recalls.items(), costs, strict=True):
            print(
                f"  {cpu_ms:7.2f} ms of CPU, {cpu_ms / costs[0]:5.2f} times, recall {recall:.3f}  {where}", flush=True
            )
        if min(recalls.values()) < recall_min:
            sys.exit(f"the recall is below {recall_min}")


def recall(server: Server, rows: np.ndarray, queries: np.ndarray) -> None:
    table = Table(server, "real", "approximate", rows, queries)
    table.measure()
    print(f"the node has sampled a recall of {server.metric('index_vector_recall'):.3f}")
    numbers = np.flatnonzero(np.random.default_rng(3).random(len(rows)) < 0.5)
    table.vectors[numbers] = table.vectors[np.roll(numbers, 1)]
    table.write(numbers)
    print("after half of the rows have got other vectors:")
    table.measure()


def read_beside_searches(server: Server, table: Table) -> None:
    """A read of 200 rows stays on the thread on which it arrives, and a read of 300 rows waits for another thread."""
    select = server.session.prepare("SELECT v FROM wide WHERE k = 0 LIMIT ?")
    latencies: dict[int, list[float]] = {200: [], 300: []}
    with subprocess.Popen([sys.executable, __file__, "search", table.name]) as searchers:
        time.sleep(3)
        for _ in range(200):
            for rows, own in latencies.items():
                began_s = time.perf_counter()
                server.session.execute(select, [rows])
                own.append((time.perf_counter() - began_s) * 1000)
        if searchers.poll() is not None:
            sys.exit("the searching clients have failed")
        searchers.terminate()
    short, long = (statistics.median(own) for own in latencies.values())
    print(f"  beside {SEARCHERS} clients: {long:.2f} ms for 300 rows, {short:.2f} ms for 200, {long / short:.2f} times")


def search_for_a_minute(server: Server, table: str, queries: np.ndarray) -> None:
    select = server.session.prepare(f"SELECT id FROM {table} ORDER BY v ANN OF ? LIMIT {LIMIT}")
    statements, until_s = [(bound(select, [wire(query)]), None) for query in queries] * 10, time.monotonic() + 60
    while time.monotonic() < until_s:
        execute_concurrent(server.session, statements, SEARCHERS)


def vectors(server: Server, rows: np.ndarray, queries: np.ndarray) -> None:
    data = embeddings.mixed(rows, 200_000)
    server.session.execute("CREATE TABLE wide (k int, c int, v int, PRIMARY KEY (k, c))")
    server.write("INSERT INTO wide (k, c, v) VALUES (0, ?, 0)", ([integer(c)] for c in range(1000)))
    for search in ("exact", "auto"):
        table = Table(server, search, search, data, queries)
        table.measure()
        read_beside_searches(server, table)
    print(f"peak memory: {server.peak_memory_mib():.0f} MiB")


def peer(server: Server, rows: np.ndarray, queries: np.ndarray) -> None:
    data = embeddings.mixed(rows, int(os.environ.get("VECTORS", "200000")))
    cassandra = Server(sys.argv[2], sys.argv[3:])
    # Cassandra adds each vector to its graph before it answers, so larger batches time out.
    cassandra.batch_rows = 3
    tables = [Table(cassandra, "cassandra", None, data, queries), Table(server, "starling", None, data, queries)]
    load, costs = tables[0].load(""), []
    while len(costs) < 4 or min(costs[-3:]) < 0.95 * min(costs[:-3]):
        costs += cassandra.cpu_ms(load, round_s=3)
    print(f"cassandra is warm. CPU ms in each window: {' '.join(f'{cost:.2f}' for cost in costs)}")
    for table in tables:
        print(f"{table.name}:")
        table.measure([""], recall_min=0)
    # Cassandra first writes its graph to disk, for a snapshot.
    cassandra.session.execute("DROP KEYSPACE starling_bench", timeout=1800)


def growth(server: Server, rows: np.ndarray, queries: np.ndarray) -> None:
    tables = [
        Table(server, f"rows_{count}", None, embeddings.mixed(rows, count), queries) for count in (100_000, 1_000_000)
    ]
    recalls = [table.recall("") for table in tables]
    costs = server.cpu_ms(*(table.load("") for table in tables), round_s=3)
    for table, recall, cpu_ms in zip(tables, recalls, costs, strict=True):
        print(f"{table.name}: {cpu_ms:.2f} ms of CPU, {cpu_ms / costs[0]:.2f} times, recall {recall:.3f}")
    print(f"peak memory: {server.peak_memory_mib():.0f} MiB")


def spread(server: Server, rows: np.ndarray, queries: np.ndarray) -> None:
    for search in ("exact", "auto"):
        Table(server, f"{search}_on_{len(server.pids)}", search, embeddings.mixed(rows, 200_000), queries).measure([""])


if __name__ == "__main__":
    real_rows, real_queries = embeddings.real()
    if sys.argv[1] == "search":
        search_for_a_minute(Server.of_environment(), sys.argv[2], real_queries)
    else:
        parts = {"recall": recall, "vectors": vectors, "peer": peer, "growth": growth, "spread": spread}
        parts[sys.argv[1]](Server.of_environment(), real_rows, real_queries)
