"""Disk space, write amplification, and data that exceeds the memory."""

import time
from collections.abc import Iterator
from itertools import product

from ..database import Database, file_bytes
from ..nodes import Cluster
from ..scenario import INTERNALS, Run, scenario
from ..watch import watched
from ..workspace import ROOT, require
from .clients import FLIGHTS, create_flights, flights_file


@scenario()
def disk(run: Run, flights: str = "", rows: int = 400_000) -> None:
    """The size of the data files, with indexes and filters, after a flush and after a full compaction.

    FLIGHTS is a CSV or .parquet file with the columns date, delay, distance, origin, destination.
    """
    lines, exported, cluster, peers = (
        flights_file(run, flights, rows),
        run.path(),
        run.cluster(1),
        run.peers("periodic"),
    )
    for database in (cluster, *peers):
        create_flights(database)
        database.cql(f"COPY {FLIGHTS} FROM '{lines}' WITH HEADER = true AND ERRFILE = '{run.path()}'")
        database.cql(f"COPY starling_bench.flights (n) TO '{exported}'")
        require(len(exported.read_text().splitlines()) == rows, f"{database.name} does not have all {rows} rows")
    for verb in ("flush", "compact"):
        for database in (cluster, *peers):
            database.admin(f"{verb} starling_bench flights")
        # Both databases delete obsolete files in the background.
        cluster.settle()
        table, logs = run.table("after", "database"), file_bytes(cluster.directory(), "[0-9]*.log")
        require(cluster.disk_bytes(), "Starling has no data files")
        table.add(verb, cluster.name, data_files_MB=cluster.disk_bytes() / 1e6, commit_logs_MB=logs / 1e6)
        for peer in peers:
            files, data = (file_bytes(peer.data, f"starling_bench/flights-*/{name}") for name in ("*", "*-Data.db"))
            require(data, f"{peer.data} has no data files of starling_bench.flights")
            table.add(verb, peer.name, data_files_MB=files / 1e6, **{"only Data.db": data / 1e6})


@scenario(INTERNALS)
def large_values(run: Run, rounds: int = 4) -> None:
    """How often values of 20 to 60 kB go to the disk: 400 MB, of which each round overwrites 600 MB at random."""
    shape = (ROOT / "benches/shapes/documents.yaml").read_text().partition("  get:")[0]
    cluster = run.cluster(1, commitlog_sync="periodic")
    flags = f"--workload-file {run.file(shape, '.yaml')} --consistency one --rate {50 if run.brief else 1000}"
    for seed in range(1, rounds + 1):
        cluster.bench(f"{flags} --seed {seed}{' --skip-load' * (seed > 1 or run.brief)}", 15, may_fail=True)
        cluster.admin("flush")
        # The commit log has each value once.
        cpu_s, values = cluster.settle(), cluster.metric("engine_wal_written_bytes_total")
        figures = {"bytes written per byte": cluster.written_bytes() / values, "CPU_s": cpu_s}
        run.table("MB of writes").add(
            round(values / 1e6), **figures, data_files_MB=cluster.metric("engine_sst_bytes") / 1e6
        )


@scenario()
def at_size(run: Run, gb: int = 20, memory_mib: int = 1024, minutes: int = 20, only_cassandra: bool = False) -> None:
    """One node with far more data than memory: the load, a restart, overwrites, and a mix at half of saturation.

    The databases run one after the other, each in a cgroup. The harness does not limit a node that already runs.
    """
    rows = run.size(gb * 1_000_000)
    flags = f"--keys {rows} --value-bytes 1000 --consistency one"

    def counters(database: Database) -> tuple[float, int, float]:
        stalled_s = database.metric("engine_stalled_seconds_total") if isinstance(database, Cluster) else 0.0
        return database.cpu_s(), database.written_bytes(), stalled_s

    def measure(database: Database, name: str, more: str, seconds: int, workload: str = "mixed") -> int:
        with watched(database) as extremes:
            before, began_s = counters(database), time.monotonic()
            load = database.start_load(f"--workload {workload} {flags} {more}", seconds)
            load.finish(may_fail="--rate" not in more)
        cpu_s, written, stalled_s = (now - then for now, then in zip(counters(database), before, strict=True))
        count = rows if name == "load" else load.json["operations"]
        writes = rows if name == "load" else load.json["latency_us"].get("write", {}).get("count", 0)
        figures = {"seconds": time.monotonic() - began_s, "CPU us with background work": cpu_s * 1e6 / count}
        figures |= {"stalled s": stalled_s, "MB written": written / 1e6, "failed": load.failed}
        figures |= {"bytes written per byte": written / max(1, writes) / 1000, **extremes}
        figures |= {} if name == "load" else load.figures()
        run.table("phase", "database").add(name, database.name, **figures)
        return load.part(0.5)

    def databases() -> Iterator[Database]:
        if not only_cassandra:
            command = f"{run.memory_limit(memory_mib)} {run.binaries[0]}"
            yield (cluster := run.cluster(1, command, commitlog_sync="periodic"))
            cluster.remove()
        if run.beside:
            yield from run.peers("periodic", prefix=run.memory_limit(memory_mib))

    for database in databases():
        measure(database, "load", "", 1)
        if isinstance(database, Cluster):
            database.stop()
            began_s = time.monotonic()
            database.start(1)
            run.table("phase", "database").add("restart", database.name, seconds=time.monotonic() - began_s)
        else:
            database.prepare(f"--workload mixed {flags} --skip-load")
        # The first half still fills the upper levels with overwritten rows.
        for half in (1, 2):
            measure(database, f"overwrites {half}", f"--skip-load --operations {rows // 2} --seed {half}", 0, "write")
        rate = measure(database, "saturation", "--skip-load", 60)
        for minute in range(1, minutes + 1):
            measure(
                database, f"minute {minute}", f"--skip-load --rate {rate} --in-flight 2048 --seed {1000 + minute}", 60
            )


@scenario(INTERNALS)
def reads_at_size(run: Run, rows: int = 10_000_000, memory_mib: int = 2048, rounds: int = 9, duration: int = 5) -> None:
    """The CPU time of point reads and slices for each binary, after a load of rows of 1 kB and further overwrites.

    The nodes take turns, each in a cgroup. The last binary generates the load, and the ratios are against the first.
    """
    run.client, flags = run.binaries[-1], f"--keys {rows // 2} --value-bytes 1000 --consistency one"
    nodes: dict[int, Cluster] = {}
    for number, binary in enumerate(run.binaries, 1):
        command = f"{run.memory_limit(memory_mib)} {binary}"
        nodes[number] = node = Cluster(run, command, number, commitlog_sync="periodic").start(number)
        for more in ("slice --operations 1", "read --operations 1", f"write --skip-load --operations {rows // 4}"):
            node.bench(f"--workload {more} {flags} --timeout-ms 60000")
        node.admin("flush")
        node.settle()
    for workload, turn in product(("read", "slice"), range(rounds + 1)):
        more = f"--workload {workload} --skip-load --seed {100 + turn}"
        loads = {n: nodes[n].bench(f"{more} {flags}", duration) for n in sorted(nodes, reverse=turn % 2 == 1)}
        # Round 0 only fills the caches.
        if turn == 0:
            continue
        for number, load in sorted(loads.items()):
            figures = load.figures() | ({"CPU_ratio": load.cpu_us / loads[1].cpu_us} if number > 1 else {})
            run.table("workload", "binary").add(workload, f"{number}: {run.binaries[number - 1]}", **figures)
