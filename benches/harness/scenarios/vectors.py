"""The recall and the cost of vector search. The client computes the true neighbours itself."""

import contextlib
import multiprocessing
import re
import statistics
import sys
import time
import timeit
from collections.abc import Iterable
from itertools import cycle

from ..database import Database
from ..embeddings import mixed, real, wire
from ..scenario import FEATURE, INTERNALS, SEVERAL_NODES, Run, scenario
from ..session import Queries, Session, connect, send
from ..workspace import ROOT, require

with contextlib.suppress(ImportError):
    import numpy as np

NEEDS = "cassandra numpy"
LIMIT = 10
# Each filter selects the rows whose number, divided by this one, leaves 3.
FILTERS = {"": 1, "WHERE tenth = 3": 10, "WHERE hundredth = 3": 100, "WHERE tenant = 3": 97}


class Vectors:
    """A table with a vector index and two other indexes."""

    def __init__(
        self, run: Run, database: Database, name: str, search: str, data: tuple[np.ndarray, np.ndarray]
    ) -> None:
        self.run, self.session, self.name, (self.vectors, self.queries) = run, Session(database), name, data
        columns = f"tenant int, id int, tenth int, hundredth int, v vector<float, {self.vectors.shape[1]}>"
        self.session.execute(f"CREATE TABLE {name} ({columns}, PRIMARY KEY (tenant, id))")
        options = f" WITH OPTIONS = {{'search': '{search}'}}" if search else ""
        for index in ("(tenth) USING 'sai'", "(hundredth) USING 'sai'", f"(v) USING 'sai'{options}"):
            self.session.execute(f"CREATE INDEX ON {name} {index}")
        database.settle()
        figures = {"CPU us to load one": self.write(range(len(self.vectors))), "peak MiB": database.peak_mib()}
        run.table("table", "database").add(name, database.name, vectors=len(self.vectors), **figures)

    def write(self, numbers: Iterable[int]) -> float:
        rows = ([n % 97, n, n % 10, n % 100, wire(self.vectors[n])] for n in numbers)
        # Cassandra adds each vector to its graph before it answers, so larger batches time out.
        batch_rows = 3 if self.session.database.name == "Cassandra" else 25
        return self.session.insert(self.name, "tenant, id, tenth, hundredth, v", rows, batch_rows)

    def searches(self, where: str = "", count: int = 20, in_flight: int = 4) -> Queries:
        cql = f"SELECT id FROM {self.name} {where} ORDER BY v ANN OF ? LIMIT {LIMIT}"
        return self.session.queries(cql, cycle([wire(query)] for query in self.queries), count, in_flight)

    def recall(self, where: str) -> float:
        divisor, hits = FILTERS[where], 0
        scores = self.queries @ self.vectors[3 % divisor :: divisor].T
        lowest = np.partition(scores, -LIMIT, axis=1)[:, -LIMIT] - 1e-6
        for rows, query, low in zip(self.searches(where, len(self.queries))(), self.queries, lowest, strict=False):
            require(all(n % divisor == 3 % divisor for (n,) in rows), f"a row does not pass `{where}`")
            hits += int((self.vectors[[n for (n,) in rows]] @ query >= low).sum())
        return hits / (LIMIT * len(self.queries))


def measure(tables: list[Vectors], filters: Iterable[str] = FILTERS, note: str = "", recall_min: float = 0.95) -> None:
    """The tables are in one database, and take turns."""
    cases, session = [(table, where, table.recall(where)) for table in tables for where in filters], tables[0].session
    costs = session.costs_ms(*(table.searches(where) for table, where, _ in cases), seconds=1.5 * len(tables))
    for (table, where, recall), cpu_ms in zip(cases, costs, strict=True):
        figures = {"CPU_ms": cpu_ms, "times the first": cpu_ms / costs[0], "peak MiB": session.database.peak_mib()}
        key = (table.name + note, where, session.database.name)
        table.run.table("table", "filter", "database").add(*key, recall=recall, **figures)
    require(min(recall for _, _, recall in cases) >= recall_min, f"the recall is below {recall_min}")


@scenario(INTERNALS, NEEDS)
def recall(run: Run) -> None:
    """The recall on real embeddings with approximate search, before and after half of them are replaced."""
    table = Vectors(run, cluster := run.cluster(1, commitlog_sync="periodic"), "real", "approximate", real(run))
    measure([table])
    run.table().add(recall_that_the_node_has_sampled=cluster.metric("index_vector_recall") or float("nan"))
    numbers = np.flatnonzero(np.random.default_rng(3).random(len(table.vectors)) < 0.5)
    table.vectors[numbers] = table.vectors[np.roll(numbers, 1)]
    table.write(numbers)
    measure([table], note=", half replaced")


def search_for_ever(host: str, name: str, queries: list[list[bytes]]) -> None:
    session = connect(host).connect("starling_bench")
    select = session.prepare(f"SELECT id FROM {name} ORDER BY v ANN OF ? LIMIT {LIMIT}")
    while True:
        send(session, select, queries * 10, 16)


def read_beside_searches(table: Vectors) -> None:
    """A read of 200 rows stays on the thread on which it arrives, and a read of 300 rows waits for another thread."""
    driver, arguments = (
        table.session.driver,
        (table.session.database.host, table.name, [[wire(q)] for q in table.queries]),
    )
    select = driver.prepare("SELECT v FROM wide WHERE k = 0 LIMIT ?")

    def latency_ms(rows: int) -> float:
        return 1000 * timeit.timeit(lambda: driver.execute(select, [rows]), number=1)

    with multiprocessing.get_context("spawn").Pool(1) as pool:
        searchers = pool.apply_async(search_for_ever, arguments)
        time.sleep(3)
        pairs = [(latency_ms(200), latency_ms(300)) for _ in range(5 if table.run.brief else 200)]
        require(not searchers.ready(), "the searching clients have failed")
    short, long = map(statistics.median, zip(*pairs, strict=True))
    table.run.table("beside 16 searching clients").add(
        table.name, ms_for_200_rows=short, ms_for_300=long, ratio=long / short
    )


@scenario(INTERNALS, NEEDS)
def vectors(run: Run) -> None:
    """200,000 vectors: loading, filters, exact search, and other reads meanwhile."""
    session = Session(cluster := run.cluster(1, commitlog_sync="periodic"))
    session.execute("CREATE TABLE wide (k int, c int, v int, PRIMARY KEY (k, c))")
    session.insert("wide", "k, c, v", ([0, c, 0] for c in range(1000)))
    for search in ("exact", "auto"):
        measure([table := Vectors(run, cluster, search, search, mixed(run, 200_000))])
        read_beside_searches(table)


@scenario(needs=NEEDS)
def vectors_peer(run: Run, vectors: int = 200_000) -> None:
    """Vector search with each database's default index. Cassandra loads only about 10,000 vectors in a minute."""
    for table in [
        Vectors(run, database, "mixed", "", mixed(run, vectors)) for database in run.databases(1, "periodic")
    ]:
        table.session.warm_up(table.searches(), 9)
        measure([table], [""], recall_min=0)


@scenario("Cassandra loads vectors too slowly: see vectors-peer", NEEDS)
def vectors_growth(run: Run) -> None:
    """A search among 100,000 and among 1,000,000 vectors."""
    cluster = run.cluster(1, commitlog_sync="periodic")
    measure([Vectors(run, cluster, f"rows_{n}", "", mixed(run, n)) for n in (100_000, 1_000_000)], [""], recall_min=0)


@scenario(SEVERAL_NODES, NEEDS)
def spread(run: Run) -> None:
    """200,000 vectors on three nodes with one replica, against one node."""
    for nodes in (1, 3):
        cluster = run.cluster(nodes, commitlog_sync="periodic")
        for search in ("exact", "auto"):
            measure([Vectors(run, cluster, f"{search}_on_{nodes}", search, mixed(run, 200_000))], [""])


@scenario(FEATURE, "cassandra sentence_transformers")
def vectors_example(run: Run) -> None:
    """Runs the manual's example of semantic search."""
    blocks = re.findall(r"^```python\n(.*?)^```", (ROOT / "docs/manual/vector-search.md").read_text(), re.M | re.S)
    script = run.file("".join(blocks).replace("127.0.0.1", run.cluster(1).host), ".py")
    print(run.call(f"'{sys.executable}' {script}"), end="")
