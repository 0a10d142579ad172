"""Nodes under strain."""

import json
import os
import signal
import time
from itertools import product
from pathlib import Path

from ..database import Database, workload_file
from ..load import Load, figures_of, milliseconds
from ..scenario import INTERNALS, SEVERAL_NODES, Run, scenario

TAIL = ("p50", "p99", "p99.9")


def machine_ticks() -> list[int]:
    return [int(ticks) for ticks in Path("/proc/stat").read_text().split()[1:9]]


def record(run: Run, database: Database, name: str, load: Load) -> Load:
    """Waits for a load that has just started. Requests that fail are among the results."""
    before = machine_ticks()
    results = load.finish(may_fail=True).json
    ticks = [now - then for now, then in zip(machine_ticks(), before, strict=True)]
    figures = {**load.figures("p99.9"), "peak MiB": load.peak_mib(), "failed": load.failed}
    figures |= milliseconds("failure", results["failure_latency_us"], *TAIL) if results["failures"] else {}
    for filled in results["loads"]:
        figures |= {"filled in s": filled["elapsed_s"], **milliseconds("filling", filled["latency_us"], *TAIL)}
    run.table("nodes", "load", "database").add(len(database.pids()), name, database.name, **figures)
    noise = milliseconds("pauses of the machine,", results["machine_wait_us"], *TAIL)
    noise |= {
        "steal time, %": 100 * ticks[7] / sum(ticks),
        **{key: results[key] for key in ("given_up", "started_late")},
    }
    run.table("nodes", "noise during", "database").add(len(database.pids()), name, database.name, **noise)
    return load


def measure(run: Run, database: Database, name: str, flags: str, seconds: int, warmup: int = 0) -> Load:
    return record(run, database, name, database.start_load(f"{flags} {database.pid_flags()}", seconds, warmup))


def paced(run: Run, database: Database, name: str, flags: str, seconds: int, warmup: int = 0) -> None:
    """Each operation at its own instant, and then in ticks, which cost the client and the nodes fewer wake-ups."""
    measure(run, database, name, flags, seconds, warmup)
    measure(run, database, f"{name}, in ticks", f"{flags} --tick-us 500", seconds, warmup)


@scenario()
def strain_tail(run: Run, rounds: int = 5, keys: int = 1_000_000) -> None:
    """The tail latency of writes at half of saturation, on one node and on three."""
    for nodes in (1, 3):
        flags, rates = f"--workload write --keys {keys} --in-flight", {}
        for database in run.databases(nodes):
            database.prepare(f"{flags} 256")
            rates[database] = measure(run, database, "saturated", f"{flags} 256", 10, 2).part(0.5)
        for _, (database, rate) in product(range(rounds), rates.items()):
            paced(run, database, "half of that", f"{flags} 2000 --rate {rate}", 15, 1)


def overload(run: Run, rounds: int, filling: str, flags: str) -> None:
    for nodes in (1, 3):
        databases = run.databases(nodes)
        for database in databases:
            database.bench(filling, 1, may_fail=True)
            database.prepare(flags)
        for _, database in product(range(rounds), databases):
            rate = measure(run, database, "saturated", f"{flags} --in-flight 256", 4, 1).part(3)
            paced(run, database, "three times that", f"{flags} --rate {rate} --in-flight 30000", 10)


@scenario()
def strain_overload(run: Run, rounds: int = 5, keys: int = 100_000) -> None:
    """Three times too many slices. The client could not send three times too many of anything cheaper."""
    slices = f"--workload slice --slice-rows 100 --keys {keys}"
    overload(run, rounds, slices, f"{slices} --skip-load")


@scenario()
def strain_counts(run: Run, rounds: int = 5, keys: int = 100_000) -> None:
    """Three times too many counts, whose answers are so short that the client has the time to read them."""
    count = {"cql": "SELECT count(*) FROM starling_bench.series WHERE key = :key", "share": 1}
    counts = workload_file(
        run, columns={"key": {"type": "bigint", "distinct": keys // 250}}, statements={"count": count}
    )
    overload(run, rounds, f"--workload slice --partition-rows 250 --keys {keys}", counts)


@scenario(SEVERAL_NODES, rate=100)
def strain_frozen(run: Run, rounds: int = 5, keys: int = 100_000, rate: int = 4000) -> None:
    """Reads and writes at QUORUM on two of three nodes, before and while the third is stopped with SIGSTOP."""
    cluster, hosts = run.cluster(3), f"--host {run.network}.1 --host {run.network}.2 --only-given-hosts"
    cluster.prepare(f"--workload read --keys {keys}")
    flags = f"--workload mixed --keys {keys} --skip-load {hosts} --rate {rate} --in-flight 2000 {cluster.pid_flags()}"
    for _ in range(rounds):
        record(run, cluster, "all three", cluster.start_load(flags, 8, 1))
        load = cluster.start_load(f"{flags} --duration {run.seconds(6) + 2}", warmup=1)
        time.sleep(1.5)
        cluster.nodes[3].child.send_signal(signal.SIGSTOP)
        record(run, cluster, "one frozen", load)
        cluster.nodes[3].child.send_signal(signal.SIGCONT)
        cluster.settle()


def engine(run: Run, prefix: str, flags: str, seconds: int, warmup: int) -> None:
    path, times = run.path(), f"--duration {run.seconds(seconds)} --warmup {run.seconds(warmup)}"
    run.call(f"{prefix} {run.binaries[0]} bench engine {flags} {times} --data-dir {run.folder} --json {path}")
    run.table("server").add("the storage engine", **figures_of(json.loads(path.read_text())))


@scenario()
def strain_scans(run: Run, rounds: int = 5, keys: int = 1_000_000) -> None:
    """A count of a whole table and pages of 5,000 rows, against a scan of the storage engine."""
    databases, loads = run.databases(), {}
    for name, cql in {
        "count": "SELECT count(*) FROM starling_bench.points",
        "pages": "SELECT key, value FROM starling_bench.points WHERE token(key) > :start LIMIT 5000",
    }.items():
        statements = {name: {"cql": cql, "share": 1}}
        loads[name] = (
            workload_file(run, columns={"start": {"type": "bigint"}}, statements=statements) + " --in-flight 1"
        )
    for database, flags in product(databases, [f"--workload read --keys {keys}", *loads.values()]):
        database.prepare(flags)
    for _ in range(rounds):
        for (name, flags), database in product(loads.items(), databases):
            measure(run, database, name, flags, 3, 1)
        engine(run, "", f"--workload scan --keys {keys}", 3, 1)


@scenario(INTERNALS)
def strain_memory(run: Run, rounds: int = 5, memory_mib: int = 1024) -> None:
    """Reads of data of 20 times the memory, on a node and on the engine. It needs a cgroup, and 35 GB of disk."""
    limit, data = (
        run.memory_limit(memory_mib),
        f"--workload read --keys {run.size(memory_mib * 21_000)} --value-bytes 1000",
    )
    cluster = run.cluster(1, f"{limit} {run.binaries[0]}", memory_limit=f"{memory_mib}MiB")
    measure(run, cluster, "filling", f"{data} --in-flight 256", 1)
    cluster.settle()
    flags, device = f"{data} --in-flight 256 --skip-load", run.folder.stat().st_dev
    measure(run, cluster, "warm-up", flags, 10)
    disk, rows = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat"), run.size(100_000)
    # Each round reads other rows than the rounds before it, whose rows are cached.
    for seed in range(2, rounds + 2):
        before = int(disk.read_text().split()[0])
        measure(run, cluster, "reads", f"{flags} --operations {rows} --seed {seed}", 0)
        run.ratio("reads of the disk to rows", (int(disk.read_text().split()[0]) - before) / rows)
    cluster.remove()
    engine(run, limit, f"{data} --readers 32 --block-cache {memory_mib * 6 // 16}", 20, 10)
