"""Starling's shell and driver, compared with other clients."""

import csv
import importlib
import shlex
from collections.abc import Iterable
from itertools import islice
from pathlib import Path
from typing import Any

from ..database import Database, keyspace
from ..scenario import Run, scenario
from ..workspace import require

CLIENTS = "it compares clients, and not databases"
COLUMNS = ["date", "delay", "distance", "origin", "destination"]
FLIGHTS = f"starling_bench.flights (n, {', '.join(COLUMNS)})"


def flights_file(run: Run, path: str, rows: int = 0) -> Path:
    """Copies the first `rows` flights, or all, to a CSV file with numbered rows. The brief form makes flights up."""
    flights: Iterable[dict[str, Any]]
    if path.endswith(".parquet"):
        batches = importlib.import_module("pyarrow.parquet").ParquetFile(path).iter_batches(columns=COLUMNS)
        flights = (flight for batch in batches for flight in batch.to_pylist())
    elif path:
        flights = csv.DictReader(run.enter_context(open(path, newline="", encoding="utf-8-sig")))
    else:
        require(run.brief, "FLIGHTS must name a file of flights")
        flights = (dict.fromkeys(COLUMNS, n % 50) for n in range(rows or 2000))
    with (copied := run.path(".csv")).open("w") as file:
        numbered = ([n, *map(flight.get, COLUMNS)] for n, flight in enumerate(islice(flights, rows or None)))
        csv.writer(file, lineterminator="\n").writerows([["n", *COLUMNS], *numbered])
    return copied


def create_flights(database: Database) -> None:
    columns = "origin text, date text, n int, delay int, distance int, destination text, PRIMARY KEY (origin, date, n)"
    database.cql(f"{keyspace()}; CREATE TABLE starling_bench.flights ({columns})")


@scenario(CLIENTS, "time")
def copy(run: Run, flights: str = "", cqlsh: str = "cqlsh") -> None:
    """COPY FROM and COPY TO of Starling's shell and of cqlsh. FLIGHTS is a file as for the scenario `disk`."""
    lines, exported, times = flights_file(run, flights), run.path(), run.path()
    for name, shell in (("starling", f"{run.client} shell"), ("cqlsh", shlex.quote(cqlsh))):
        create_flights(cluster := run.cluster(1))
        for verb, rest in (("FROM", f"'{lines}' WITH ERRFILE = '{run.path()}' AND"), ("TO", f"'{exported}' WITH")):
            cluster.settle()
            statement = f"COPY {FLIGHTS} {verb} {rest} HEADER = true"
            run.call(f'time -f "%e %U %S %M" -o {times} {shell} {cluster.host} -e "{statement}"')
            figures = zip(
                ("seconds", "user_s", "system_s", "largest_process_kB"),
                map(float, times.read_text().split()),
                strict=False,
            )
            run.table("COPY", "shell").add(verb, name, **dict(figures))
        require(exported.read_text().count("\n") == lines.read_text().count("\n"), f"{name} has lost rows")


@scenario(CLIENTS, "openssl nft ip unshare nsenter")
def drivers(run: Run) -> None:
    """Starling's Rust driver against the scylla crate, and QUIC against TCP: without loss, and with 1% each way.

    It needs the program compare-drivers beside the binary. The arguments after `--` go to that program.
    """
    holder = run.spawn(
        "unshare --map-root-user --net sh -c 'ip link set lo mtu 1500 up && echo ready && exec sleep inf'"
    )
    holder.wait_until(holder.says_ready)
    inside, ca, node = (
        f"nsenter --target {holder.child.pid} --user --net --preserve-credentials",
        run.path(),
        run.path(),
    )
    new_key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
    run.call(f"{new_key} -subj /CN=authority -keyout {ca}.key -out {ca}.crt")
    extensions = f"-addext subjectAltName=IP:{run.network}.1 -addext basicConstraints=CA:FALSE"
    run.call(f"{new_key} -subj /CN=node -keyout {node}.key -out {node}.crt -CA {ca}.crt -CAkey {ca}.key {extensions}")
    tls = f"{{enabled: true, optional: true, certificate: {node}.crt, private_key: {node}.key}}"
    settings = {"client_encryption_options": tls, "native_transport_quic": "true", "commitlog_sync": "periodic"}
    cluster = run.cluster(1, f"{inside} {run.binaries[0]}", **settings)
    program = Path(*shlex.split(run.binaries[0])).with_name("compare-drivers")
    flags = shlex.join(run.arguments) or ("--seconds 1 --rounds 1 --concurrency 4" if run.brief else "")
    print("No loss:", run.call(command := f"{inside} '{program}' {cluster.host} {ca}.crt {flags}"), sep="\n")
    chain = "add table ip loss; add chain ip loss input { type filter hook input priority 0; }"
    run.call(f"{inside} nft '{chain}; add rule ip loss input numgen random mod 100 0 drop'")
    print("1% loss:", run.call(command), sep="\n")
