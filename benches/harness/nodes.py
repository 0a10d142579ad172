"""Starts the nodes of Starling and of Apache Cassandra. No other module does."""

import contextlib
import os
import re
import shlex
import shutil
import socket
import sys
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

from . import cassandra_setup
from .database import Database, file_bytes
from .workspace import Failure, Process, Workspace, require, wait_until


class Cluster(Database):
    """Node N listens on the address N of the run's network. The settings are those of a node's settings file."""

    name = "Starling"

    def __init__(self, space: Workspace, binary: str = "", first: int = 1, /, **settings: str) -> None:
        super().__init__(space, f"{space.network}.{first}")
        # A scenario may put a prefix before the command, and change the seed.
        self.command, self.seed, self.first = binary or space.binaries[0], self.host, first
        self.settings = {"dev_ca": str(space.folder / "ca"), "log": "warn", **settings}
        self.folder = space.path()
        self.folder.mkdir()
        self.nodes: dict[int, Process] = {}

    def pids(self) -> list[int]:
        return [node.child.pid for node in self.nodes.values()]

    def idle_cores(self) -> float:
        return 0.04 * len(self.nodes) + 0.02

    def directory(self, number: int = 1) -> Path:
        return self.folder / str(number)

    def start(self, *numbers: int, flags: str = "", **settings: str) -> Cluster:
        """Starts nodes one after the other. A node keeps the data of its last start."""
        variables = shlex.join(f"STARLING_{key.upper()}={value}" for key, value in (self.settings | settings).items())
        for number in numbers:
            self.nodes[number] = node = self.space.spawn(
                f"env {variables} {self.command} node --listen {self.space.network}.{number} --seed {self.seed} "
                f"--data-dir {self.directory(number)} --cluster-name measured {flags}"
            )
            node.wait_until(node.says_ready)
        return self

    def stop(self) -> None:
        for node in self.nodes.values():
            node.child.terminate()
        while self.nodes:
            self.nodes.popitem()[1].child.wait()

    def remove(self, *numbers: int) -> None:
        """Kills these nodes, or all, and deletes their data."""
        for number in numbers or list(self.nodes):
            self.nodes.pop(number).kill()
            shutil.rmtree(self.directory(number))

    def admin(self, command: str, number: int = 0) -> str:
        return self.space.call(
            f"{self.space.client} admin --host {self.space.network}.{number or self.first} {command}"
        )

    def metric(self, name: str, *numbers: int, label: str = "") -> float:
        """The sum of a metric over these nodes, or all, and over the series whose labels contain `label`."""
        opener, total = urllib.request.build_opener(urllib.request.ProxyHandler({})), 0.0
        for number in numbers or self.nodes:
            with opener.open(f"http://{self.space.network}.{number}:9180/metrics", timeout=60) as page:
                series = re.findall(rf"^starling_{name}({{.*}})? (\S+)", page.read().decode(), re.MULTILINE)
            total += sum(float(value) for labels, value in series if label in labels)
        return total

    def disk_bytes(self) -> int:
        """The size of the first node's data files."""
        return file_bytes(self.directory(self.first), "*.sst", "*.blob")


class Cassandra(Database):
    """`which` is a key of `cassandra_setup.VERSIONS`, or ADDRESS:PID of a single node that already runs."""

    name = "Cassandra"

    def __init__(self, space: Workspace, which: str, sync: str, count: int, prefix: str = "") -> None:
        host, _, pid = which.rpartition(":")
        super().__init__(space, host or f"{space.network}.200")
        if host:
            require(count == 1, f"it needs {count} nodes of Cassandra, so give --beside cassandra")
            self.processes, self.nodetool = [int(pid)], space.variables.get("NODETOOL", "")
            self.data = Path(space.variables.get("CASSANDRA_DATA", "CASSANDRA_DATA"))
            space.callback(self.empty)
            return
        ring, nodes = [f"{space.network}.{200 + number}" for number in range(count)], {}
        for host in ring:
            require(not listens(host), f"another server listens on {host}")
            folder = space.path()
            command, self.nodetool = cassandra_setup.configure(space, which, folder, host, ring, sync)
            nodes[host], self.data = space.spawn(f"{prefix} {command}"), folder / "data"
        for host, node in nodes.items():
            node.wait_until(partial(listens, host))
        self.processes = [node.child.pid for node in nodes.values()]
        wait_until(lambda: count == 1 or self.admin("status").count("\nUN ") == count, "Cassandra's nodes are up")
        # On few cores, the compilers take many minutes unless they win against the requests. This needs root.
        with contextlib.suppress(PermissionError):
            for thread in [] if space.brief else self.threads("C1 Compiler", "C2 Compiler"):
                os.setpriority(os.PRIO_PROCESS, int(thread.name), -15)

    def pids(self) -> list[int]:
        return self.processes

    def idle_cores(self) -> float:
        """An idle node uses about 5% of a core."""
        return 0.15 * len(self.processes)

    def admin(self, command: str) -> str:
        require(self.nodetool, "NODETOOL must be the command that runs nodetool for that node")
        return self.space.call(f"{self.nodetool} {command}")

    def empty(self) -> None:
        try:
            self.cql("DROP KEYSPACE IF EXISTS starling_bench")
        except Failure as failure:
            # Cassandra 6 drops no keyspace with transactional tables.
            print(f"the keyspace starling_bench stays: {failure}", file=sys.stderr)

    def threads(self, *names: str) -> list[Path]:
        found = []
        for thread in (thread for pid in self.processes for thread in Path(f"/proc/{pid}/task").iterdir()):
            with contextlib.suppress(OSError):
                found += [thread] if (thread / "comm").read_text().startswith(names) else []
        return found

    def compiling_s(self) -> float:
        """For how long the JVMs' optimising compilers have run or waited for a core."""
        total_ns = 0
        for thread in self.threads("C2 Compiler"):
            with contextlib.suppress(OSError):
                total_ns += sum(map(int, (thread / "schedstat").read_text().split()[:2]))
        return total_ns / 1e9

    def warm_up(self, window: Callable[[int], float]) -> None:
        """The cost can stay level while the JVM compiles, so the compiler must also be idle for most of a window."""
        costs: list[float] = []
        for seed in range(1001, 1041):
            began_s, compiled_s = time.monotonic(), self.compiling_s()
            costs.append(window(seed))
            print(f"Cassandra warms up: a cost of {costs[-1]:.3g} in window {len(costs)}", file=sys.stderr)
            is_compiled = self.compiling_s() - compiled_s < 0.2 * (time.monotonic() - began_s)
            if self.space.brief or (is_compiled and is_level(costs)):
                return
        raise Failure("Cassandra still gets faster after 40 windows")


def listens(host: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, 9042)) == 0


def is_level(costs: list[float]) -> bool:
    """Whether none of the last three windows is more than 5% cheaper than the cheapest earlier window."""
    return len(costs) > 3 and min(costs[-3:]) >= 0.95 * min(costs[:-3])
