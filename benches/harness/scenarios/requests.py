"""What plain reads and writes cost."""

import json
import re
import shlex
import time
from collections import Counter
from functools import partial
from itertools import count, product

from ..database import Database, keyspace
from ..load import Load, figures_of
from ..nodes import Cluster
from ..scenario import INTERNALS, SEVERAL_NODES, Run, scenario
from ..workspace import require

TASKS = re.compile(
    r"(?P<socket>quinn::endpoint::EndpointDriver)|(?P<connection>quinn::connection::ConnectionDriver)"
    r"|(?P<reader>starling_links::(?:connection|delivery).*(?:read_lane|deliver_some|LaneTask>?::read))"
)


def until_idle(database: Database, flags: str, seconds: int, *latencies: str) -> dict[str, float]:
    """The CPU time includes the flushes and compactions that outlast the run, but not the data still in a memtable."""
    began_s = database.cpu_s()
    load = database.bench(f"{flags} --skip-load", seconds)
    cpu_us = (database.settle() - began_s) * 1e6 / load.json["operations"]
    figures = {"operations_per_s": load.rate, "CPU_us": cpu_us, "CPU us during the run": load.cpu_us}
    return figures | {name: load.figures()[name] for name in latencies}


@scenario()
def rows(run: Run, rounds: int = 5, duration: int = 20, keys: int = 1_000_000, sync: str = "periodic") -> None:
    """Reads and writes of single rows on one node: at saturation, and at half of that rate."""
    databases, table = run.databases(1, sync), run.table("workload", "database")
    for workload in ("read", "write"):
        flags = f"--workload {workload} --keys {keys} --consistency one"
        for database in databases:
            database.prepare(flags, 15)
        # Each run has keys of its own, because those of the last run would all be cached.
        for seed, database in product(range(3, 3 * rounds + 1, 3), databases):
            figures = until_idle(database, f"{flags} --seed {seed}", duration)
            paced = f"--rate {int(figures['operations_per_s'] / 2)} --in-flight 2000 --seed {seed + 1}"
            half = database.bench(f"{flags} --skip-load {paced}", 4, warmup=1)
            figures |= {"CPU us at half the rate": half.cpu_us, "p99 ms at half the rate": half.figures()["p99 ms"]}
            table.add(workload, database.name, **figures, peak_MiB=half.peak_mib())
            database.settle()


@scenario(rate=100)
def quorum(
    run: Run, rounds: int = 3, duration: int = 8, keys: int = 200_000, rate: int = 3000, sync: str = "periodic"
) -> None:
    """Reads and writes at QUORUM on three nodes: at saturation, and at the same moderate RATE for each database."""
    databases: list[Database] = [run.cluster(3, commitlog_sync=sync), *run.peers(sync, 3)]
    loads = {"saturation": "", f"{rate:,} per second": f"--rate {rate} --in-flight 2000"}
    for workload in ("write", "read"):
        flags = f"--workload {workload} --keys {keys}"
        for database in databases:
            database.prepare(flags, 15)
        for seed, database, load in product(range(3, 3 + rounds), databases, loads):
            figures = until_idle(database, f"{flags} {loads[load]} --seed {seed}", duration, "p99 ms")
            run.table("workload", "load", "database").add(workload, load, database.name, **figures)


@scenario(shapes="slice")
def shapes(
    run: Run, shapes: str = "slice newest documents", rounds: int = 3, duration: int = 10, sync: str = "periodic"
) -> None:
    """Workloads, or .yaml files that use the keyspace starling_bench, on one node with 64 requests in flight."""
    for shape in shapes.split():
        flags = f"--workload{'-file' * shape.endswith('.yaml')} {shape} --in-flight 64 --consistency one"
        flags += f" --partition-rows 1000 --slice-rows 100 --keys {run.size(100_000)}" if shape == "slice" else ""
        databases = run.databases(1, sync)
        for database in databases:
            database.prepare(flags, 15)
        for turn, connections, database in product(range(rounds), (1, 8) if shape == "slice" else (1,), databases):
            figures = until_idle(
                database, f"{flags} --connections {connections} --seed {10 * turn + connections + 1}", duration
            )
            run.table("shape", "connections", "database").add(shape, connections, database.name, **figures)


@scenario("`starling bench figures` starts its own servers")
def requests(run: Run, keys: int = 1_000_000, rounds: int = 3, duration: int = 4, sync: str = "batch") -> None:
    """Reads and writes on one node, three nodes, the storage engine and the echo server."""
    path, flags = run.path(), f"--keys {keys} --rounds {rounds} --duration {duration} --warmup {run.seconds(3)}"
    places = f"--first-address {run.network}.1 --data-dir {run.folder} --json {path}"
    run.call(f"{run.client} bench figures {flags} --commitlog-sync {sync} {places}")
    for row in json.loads(path.read_text()):
        for each in row["rounds"]:
            run.table("server", "workload").add(row["what"], row["workload"], **figures_of(each))


@scenario("it compares two binaries of Starling")
def compare(run: Run, nodes: int = 1, duration: int = 6, limit_s: int = 170) -> None:
    """Two binaries in turns, with the figures that differ by more than the runs scatter.

    Give --starling twice. The second binary generates the load, and the arguments after `--` go to `starling bench`.
    """
    sides: list[tuple[str, list[str]]] = [(run.binaries[0], []), (run.binaries[-1], [])]
    run.client, began_s = run.binaries[-1], time.monotonic()
    for turn in count(1):
        # The order alternates, so that a machine that gets slower or faster favours neither binary.
        for binary, results in sides if turn % 2 else reversed(sides):
            cluster = run.cluster(nodes, binary)
            flags = f"--host {cluster.host} {cluster.pid_flags()} --warmup {run.seconds(2)} --duration {duration}"
            results.append(str(Load(run, f"{flags} {shlex.join(run.arguments)}").finish(may_fail=True).path))
        if turn == 3 if run.brief else (time.monotonic() - began_s) * (1 + 1 / turn) > limit_s:
            break
    require(turn >= 3, f"3 rounds do not fit into {limit_s} s: load less data, or raise LIMIT_S")
    run.text = run.call(f"{run.client} bench compare {' '.join(','.join(results) for _, results in sides)}")


@scenario()
def aggregates(run: Run, rows: int = 300_000, rounds: int = 7) -> None:
    """The CPU time for each row of count(*) and sum over narrow and wide partitions, for each binary."""
    lines = run.file("".join(f"{k},{k % 100},{k * 7919 % 1000},order {k * 31}\n" for k in range(1, rows + 1)), ".csv")
    databases: dict[str, Database] = {peer.name: peer for peer in run.peers("periodic")}
    for number, binary in enumerate(run.binaries, 1):
        name = binary if run.binaries[1:] else "Starling"
        databases[name] = Cluster(run, binary, number, commitlog_sync="periodic").start(number)
    for database, (table, key) in product(databases.values(), {"narrow": "id", "wide": "part, id"}.items()):
        database.cql(
            f"{keyspace()}; CREATE TABLE starling_bench.{table} (id int, part int, amount int, note text, "
            f"PRIMARY KEY ({key})); COPY starling_bench.{table} (id, part, amount, note) FROM '{lines}'"
        )
        for verb in ("flush", "compact"):
            database.admin(f"{verb} starling_bench {table}")
        database.settle()

    def cost_ns(database: Database, query: str, _seed: int = 0) -> float:
        began_s = database.cpu_s()
        database.cql(query)
        return (database.cpu_s() - began_s) * 1e9 / rows

    for selected, table in product(("count(*)", "sum(amount)"), ("narrow", "wide")):
        query = f"SELECT {selected} FROM starling_bench.{table}"
        for database in databases.values():
            database.warm_up(partial(cost_ns, database, query))
        for _, (name, database) in product(range(rounds), databases.items()):
            run.table("query", "database").add(query, name, CPU_ns_per_row=cost_ns(database, query))


@scenario(SEVERAL_NODES, "perf", rate=20)
def everyday(run: Run, rate: int = 1000, rounds: int = 3, duration: int = 5, workloads: str = "read write") -> None:
    """Context switches, system calls and CPU time of a request far below saturation, for each binary."""
    events = {"task-clock": "CPU_us", "context-switches": "context_switches", "raw_syscalls:sys_enter": "system_calls"}
    events |= {f"syscalls:sys_enter_{call}": call for call in ("futex", "epoll_wait", "recvmmsg", "sendmsg", "write")}
    for _, (number, binary) in product(range(rounds), enumerate(run.binaries, 1)):
        cluster, keys, counts = run.cluster(3, binary), f"--keys {run.size(10_000)}", run.path()
        cluster.prepare(f"--workload read {keys}")
        for workload in workloads.split():
            load = cluster.start_load(
                f"--workload {workload} {keys} --skip-load --rate {rate} --duration {duration + 2}"
            )
            time.sleep(1)
            pids = ",".join(map(str, cluster.pids()))
            run.call(f"env LC_ALL=C perf stat -x, -o {counts} -e {','.join(events)} -p {pids} -- sleep {duration}")
            # The counts are divided by the number of requests that were due.
            require(load.finish().part(1.03) >= rate or run.brief, f"{binary} does not keep up with the rate")
            lines = [line.split(",") for line in counts.read_text().splitlines() if line.count(",") > 2]
            figures = {events[line[2]]: float(line[0]) * (1000 if line[1] else 1) / rate / duration for line in lines}
            run.table("binary", "request").add(number, workload, **figures)


@scenario(INTERNALS, "perf")
def serial_share(run: Run, nodes: int = 3, keys: int = 100_000, duration: int = 10) -> None:
    """The share of the busiest threads and tasks in a node that is sized for 16 cores. The binary needs symbols."""
    cluster, record = run.cluster(nodes, available_processors="16", commitlog_sync="periodic"), run.path()
    flags = f"--workload mixed --keys {keys} --connections 16 --in-flight 1024"
    cluster.start_load(flags, 1).finish(may_fail=True)
    load = cluster.start_load(f"{flags} --skip-load", duration)
    sampling = "--quiet --no-buildid-cache -e cpu-clock -F 999 --call-graph dwarf,32768 -m 16M"
    run.call(f"perf record {sampling} -p {cluster.pids()[0]} -o {record} -- sleep {duration}")
    load.finish(may_fail=True)
    samples = run.call(f"perf script -i {record} --no-inline -F comm,tid,ip,sym").strip().split("\n\n")
    shares = dict(Counter(f"thread {' '.join(sample.splitlines()[0].split())}" for sample in samples).most_common(3))
    # A sample belongs to the innermost task in its stack. Each other node has one reader and one QUIC connection.
    tasks = Counter(match.lastgroup for sample in samples if (match := TASKS.search(sample)))
    shares["the commit log"] = sum(bool(re.search("DBImpl::Write(Group)?ToWAL", sample)) for sample in samples)
    for name, number in [*shares.items(), *tasks.items()]:
        among = nodes - 1 if name in ("connection", "reader") else 1
        run.table("thread or task").add(name, percent=100 * number / among / len(samples))
