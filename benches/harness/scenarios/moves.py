"""How fast whole tables move between nodes, and what clients notice meanwhile."""

import contextlib
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from .. import slow_link
from ..database import file_bytes
from ..load import writes_of
from ..nodes import Cluster
from ..scenario import SEVERAL_NODES, Run, scenario
from ..workspace import require, wait_until
from .replicas import write
from .time_series import load_noise

RECEIVED, REPAIRED = "stream_received_bytes_total", "anti_entropy_rows_total"


def keys(run: Run) -> int:
    return run.size(int(run.variables.get("KEYS", 14_000_000)))


def data(run: Run) -> str:
    return f"--keys {keys(run)} --value-bytes {run.variables.get('VALUE_BYTES', 200)}"


def loaded_node(run: Run) -> Cluster:
    """One node with compacted data, whose keyspace asks for three replicas."""
    cluster, loaded = run.cluster(0), run.variables.get("LOADED")
    if loaded and any(Path(loaded).glob("*")):
        shutil.copytree(loaded, cluster.directory())
    else:
        cluster.start(1, commitlog_sync="periodic")
        if readings := run.variables.get("READINGS"):
            load_noise(cluster, run.size(int(readings)))
        else:
            flags = f"--operations {keys(run)} --in-flight 512 --consistency one --replication-factor 3"
            write(run, cluster, "loading", f"{data(run)} {flags}", 0)
        cluster.admin("compact")
        cluster.stop()
        if loaded:
            shutil.copytree(cluster.directory(), loaded, dirs_exist_ok=True)
    run.table().add(MB_of_the_first_node=cluster.disk_bytes() / 1e6)
    cluster.start(1).settle()
    return cluster


@contextlib.contextmanager
def timed(run: Run, cluster: Cluster, name: str, *receivers: int, load: str = "") -> Iterator[None]:
    """Measures a move to these nodes. A load with these flags begins 3 s before the move, and ends 3 s after it."""
    if load:
        stop = run.path()
        writes = cluster.start_load(f"--workload write {data(run)} {load} --duration 900 --stop-file {stop}")
        time.sleep(run.seconds(3))
    had_bytes = sum(cluster.metric(RECEIVED, number) for number in receivers if number in cluster.nodes)
    began_s, cpu_s = time.time(), cluster.cpu_s()
    yield
    seconds, cpu_s = time.time() - began_s, cluster.cpu_s() - cpu_s
    mb = (sum(cluster.metric(RECEIVED, number) for number in receivers) - had_bytes) / 1e6
    run.table("move").add(name, seconds=seconds, CPU_s=cpu_s, **({"MB": mb, "MB_per_s": mb / seconds} if mb else {}))
    if load:
        time.sleep(run.seconds(3))
        stop.touch()
        results = writes.finish(may_fail=True).json
        # The file is written when the load ends.
        start_s = began_s - (writes.path.stat().st_mtime - results["elapsed_s"])
        during = [each for each in results["samples"] if 0 < each["end_s"] - start_s < seconds + each["length_s"]]
        run.table("move").add(name, **writes_of(during), failed=writes.failed, not_sent=results["given_up"])
        cause = "fell too far behind" if results["given_up"] else "ended"
        served_s = results["elapsed_s"] - start_s
        require(seconds < served_s, f"the load {cause} after {served_s:.0f} s of the move's {seconds:.0f} s")


def verify(run: Run, cluster: Cluster, name: str, had_rows: float, had_writes: bool = False) -> None:
    """Background repair may have come first, so its rows count too. It also exchanges the writes in flight."""
    if run.variables.get("VERIFY"):
        cluster.admin("repair --verify", max(cluster.nodes))
        rows = int(cluster.metric(REPAIRED) - had_rows)
        run.table("move").add(name, repaired_rows=rows)
        altered = cluster.metric("anti_entropy_leaves_altered_total")
        require(not altered and (had_writes or not rows), f"replicas have differed after this move: {name}")


def leave(cluster: Cluster) -> None:
    """A decommissioned node exits by itself, and writes to its directory until then."""
    cluster.nodes[4].finish()
    cluster.remove(4)


@scenario(SEVERAL_NODES, cases="paced")
def members(
    run: Run, cases: str = "idle paced saturated", rate: int = 0, baseline_s: int = 20, fresh: bool = False
) -> None:
    """A fourth node joins three and leaves again, with the latency meanwhile.

    CASES has loads: idle, paced (RATE, or 30% of saturation), saturated (32 writes in flight), or a number of writes
    per second. With CASES=second, only a second node joins. FRESH moves rows that were just written to three nodes.
    """
    require(
        all(case in ("idle", "paced", "saturated", "second") or case.isdigit() for case in cases.split()),
        f"CASES={cases} has an unknown load",
    )
    if fresh:
        write(run, cluster := run.cluster(3), "loading", f"{data(run)} --operations {keys(run)}", 0)
    else:
        with timed(run, cluster := loaded_node(run), "a second node joins", 2):
            cluster.start(2)
        with timed(run, cluster, "its first repair"):
            cluster.admin("repair", 2)
            cluster.settle()
        if cases == "second":
            run.variables["VERIFY"] = "1"
            return verify(run, cluster, "a second node joins", 0)
        cluster.start(3).admin("repair", 3)
    saturation = write(run, cluster, "saturation", data(run), 5, 2)
    loads = {"idle": "", "paced": f"--rate {rate or saturation.part(0.3)}", "saturated": "--in-flight 32"}
    for case in (case for case in cases.split() if case != "second"):
        if load := loads.get(case, f"--rate {case}"):
            write(run, cluster, f"three nodes, {case}", f"{data(run)} {load}", baseline_s, 2)
        else:
            # Lets the compactions of the preceding writes end.
            time.sleep(run.seconds(baseline_s))
        for name, receivers in ((f"join, {case}", [4]), (f"decommission, {case}", [1, 2, 3])):
            had_rows = cluster.metric(REPAIRED, 1, 2, 3)
            with timed(run, cluster, name, *receivers, load=load):
                _ = cluster.start(4) if receivers == [4] else cluster.admin("decommission", 4)
            if receivers != [4]:
                leave(cluster)
            verify(run, cluster, name, had_rows, bool(load))
            if not fresh:
                cluster.settle()


@scenario(SEVERAL_NODES)
def restore(run: Run, backup: str = "") -> None:
    """Three new nodes restore the backup of three others. The directory BACKUP keeps the backup for further runs."""
    directory = Path(backup or run.path()).resolve()
    if not directory.is_dir():
        loaded_node(run).start(2, 3).admin(f"snapshot --name measured --to '{directory}'")
    cluster = run.cluster(3)
    with timed(run, cluster, "with the first repair and the compactions"):
        with timed(run, cluster, "restore"):
            cluster.admin(f"restore '{directory}/measured'")
        for number in cluster.nodes:
            cluster.admin("repair", number)
        cluster.settle()
    run.table().add(MB_of_the_backup=file_bytes(directory, "**/*") / 1e6, MB_restored=cluster.disk_bytes() / 1e6)
    verify(run, cluster, "restore", 0)


def replicate(cluster: Cluster, strategy: str, **factors: int) -> None:
    for keyspace in ["starling_bench", *(["b"] if cluster.space.variables.get("READINGS") else [])]:
        cluster.cql(f"ALTER KEYSPACE {keyspace} WITH replication = { {'class': strategy, **factors} }")
    wait_until(lambda: cluster.metric("ranges_moving", 1) == 0, "no range moves", pause_s=0.1)


@scenario(SEVERAL_NODES, links="slow")
def datacenter(run: Run, links: str = "loopback slow") -> None:
    """Three nodes get a second datacenter: on loopback, and over a round trip of 80 ms with 0.1% loss each way."""
    cluster = loaded_node(run).start(2, 3)
    cluster.settle()
    writes = "--consistency local-quorum --only-given-hosts --keys 1000 --rate 200"
    for link in links.split():
        cluster.stop()
        offset = 100 if link == "slow" else 0
        if offset:
            run.spawn(f"'{sys.executable}' '{slow_link.__file__}' {run.network}")
        cluster.seed = f"{run.network}.{offset + 1}"
        for number, name in enumerate(["datacenter1"] * 3 + ["far"], 1):
            cluster.start(number, flags=f"--dc {name}", broadcast_address=f"{run.network}.{offset + number}")
        write(run, cluster, f"{link}, LOCAL_QUORUM before", writes, 5, 1)
        had_rows = cluster.metric(REPAIRED)
        with timed(run, cluster, link, 4):
            replicate(cluster, "NetworkTopologyStrategy", datacenter1=3, far=1)
        require(cluster.metric(RECEIVED, 4), "the new datacenter has received nothing")
        verify(run, cluster, link, had_rows)
        write(run, cluster, f"{link}, LOCAL_QUORUM afterwards", writes, 5, 1)
        replicate(cluster, "NetworkTopologyStrategy", datacenter1=3, far=0)
        cluster.admin("decommission", 4)
        leave(cluster)


@scenario(SEVERAL_NODES)
def replication(run: Run) -> None:
    """How long three idle nodes take to raise the replication factor of 7 MB from 1 to 3."""
    cluster, flags = run.cluster(3), f"--keys 3500 --value-bytes 2000 --operations {run.size(35_000)}"
    cluster.start_load(f"{flags} --replication-factor 1 --consistency one").finish()
    with timed(run, cluster, "from one replica to three", 1, 2, 3):
        replicate(cluster, "SimpleStrategy", replication_factor=3)
    require(cluster.metric(RECEIVED), "no range has moved")
