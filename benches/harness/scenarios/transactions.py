"""What conditional writes, counters and transactions cost."""

from itertools import product

from ..database import Database, keyspace, workload_file
from ..scenario import Run, scenario

# A measured run of Starling follows so many seconds of the same load, so that it includes purging the Paxos state.
PURGE_S = 35
CONTENDED = "100 clients on one partition"
MODES = {"plain": "", "full": "WITH transactional_mode = 'full'"}


def measure(run: Run, database: Database, name: str, flags: str, seconds: int, warmup: int) -> None:
    warmup = warmup if database.name == "Starling" else 2
    load = database.bench(f"{flags} --skip-load", seconds, warmup, may_fail="transfers" in flags)
    figures, share = {**load.figures("max"), "failed": load.failed}, load.json["slowest_client_share"]
    figures |= {} if share is None else {"slowest client, as a share of the average": share}
    run.table("nodes", "requests", "database").add(len(database.pids()), name, database.name, **figures)


@scenario()
def conditional(
    run: Run, rounds: int = 3, duration: int = 30, keys: int = 100_000, sync: str = "batch", one_node: bool = False
) -> None:
    """Conditional writes against plain requests and under contention on three nodes, and with counters on one node."""
    for seed in range(0 if one_node else rounds):
        # New nodes, so that the plain requests do not pay for the purging of the last round's state.
        cluster, flags = run.cluster(3, commitlog_sync=sync), f"--keys {keys} --seed {seed + 1} --workload"
        for workload, warmup in (("read", 2), ("write", 2), ("conditional", PURGE_S)):
            cluster.prepare(f"{flags} {workload}")
            measure(run, cluster, workload, f"{flags} {workload}", duration, warmup)
        measure(run, cluster, "one client", f"{flags} conditional --in-flight 1", 4, 1)
        measure(run, cluster, CONTENDED, f"{flags} conditional-contended --in-flight 100", 4, 1)
    if not one_node:
        median = run.table("nodes", "requests", "database").median
        read, write, both = (median("CPU_us", 3, name, "Starling") for name in ("read", "write", "conditional"))
        run.ratio("CPU time of a conditional write to that of a write and a read", both / (read + write))
        one, many = (median("operations_per_s", 3, name, "Starling") for name in ("one client", CONTENDED))
        run.ratio("rate of 100 clients on one partition to that of one client", many / one)
    for workload in ("conditional", "counter"):
        on_one_node(run, sync, workload, f"--workload {workload} --keys {keys}", rounds, duration)


def on_one_node(run: Run, sync: str, name: str, flags: str, rounds: int, seconds: int) -> None:
    databases = run.databases(1, sync)
    for database in databases:
        database.prepare(flags)
    for seed, database in product(range(rounds), databases):
        measure(run, database, name, f"{flags} --seed {seed + 2}", seconds, 2 if name == "counter" else PURGE_S)


@scenario()
def hot_row(run: Run, rounds: int = 1, duration: int = 8, clients: int = 200, sync: str = "batch") -> None:
    """Many readers, or many writers, of one row on three nodes: in a plain table, and in the mode `full`."""
    cluster, table = run.cluster(3, commitlog_sync=sync), run.table("nodes", "requests", "database")
    for kind, statement in (("read", "SELECT n FROM {} WHERE k = :k"), ("write", "UPDATE {} SET n = :n WHERE k = :k")):
        for _, (name, options) in product(range(rounds), MODES.items()):
            hot = f"starling_bench.hot_{name}"
            flags = f"--in-flight {clients} " + workload_file(
                run,
                schema=[keyspace(3), f"CREATE TABLE IF NOT EXISTS {hot} (k bigint PRIMARY KEY, n bigint) {options}"],
                columns={"k": {"type": "bigint", "distinct": 1}, "n": {"type": "bigint"}},
                load=[{"statement": "fill", "every": ["k"]}],
                statements={
                    "fill": {"cql": f"INSERT INTO {hot} (k, n) VALUES (:k, :n)", "share": 0},
                    kind: {"cql": statement.format(hot), "share": 1},
                },
            )
            cluster.prepare(flags)
            measure(run, cluster, f"{kind}, {name}", flags, duration, 1)
        plain, full = (table.median("operations_per_s", 3, f"{kind}, {name}", "Starling") for name in MODES)
        run.ratio(f"{kind}s of one row in the mode full to those in a plain table", full / plain)


@scenario()
def transfers(run: Run, rounds: int = 3, duration: int = 30, keys: int = 20_000, sync: str = "batch") -> None:
    """Transactions of 32 or 800 clients between two accounts, and their fairness. The peer is Cassandra 6."""
    run.beside = "cassandra-6" if run.beside == "cassandra" else run.beside
    cluster, flags = run.cluster(3, commitlog_sync=sync), "--workload transfers --in-flight 32 --keys"
    cluster.prepare(f"{flags} {keys}")
    measure(run, cluster, f"{keys:,} accounts", f"{flags} {keys} --seed 2", duration, PURGE_S)
    measure(run, cluster, "8 accounts", f"{flags} 8", duration, 1)
    for name, accounts in ((f"{keys:,} accounts", keys), ("8 accounts", 8)):
        crowded = f"--workload transfers --in-flight 800 --keys {accounts} --seed 3"
        measure(run, cluster, f"{name}, 800 clients", crowded, duration, 3)
    on_one_node(run, sync, f"{keys:,} accounts", f"{flags} {keys}", rounds, duration)
