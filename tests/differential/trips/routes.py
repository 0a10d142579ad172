"""Runs the tools on the data sets, and has the results compared."""

import contextlib
import os
import subprocess
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from server import Server
from steps import PASSWORD, SUPERUSER, plain

from . import contents
from .announcements import MERGED, WITHOUT_TIMES, Case, announcement
from .datasets import LATER_SECONDS, DataSet

FORMATS = ("csv", "tsv", "json", "jsonl", "parquet")
# The data is written with a "now" this many seconds ago, because the generator lets time pass between its writes.
HISTORY_SECONDS = 1_000
TOOL_SECONDS_MAX = 600
PROBLEMS_PER_TRIP_MAX = 3


@dataclass(frozen=True)
class Setup:
    binary: Path
    source: str
    target: str
    # The source is Cassandra, which has logins. Starling's nodes have none.
    is_from_cassandra: bool
    directory: Path

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs the binary. Its `stdout` also has the standard error."""
        environment = os.environ | {"STARLING_FROM_PASSWORD": PASSWORD, "XDG_DATA_HOME": os.devnull}
        ended = subprocess.run(
            [self.binary, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=self.directory,
            env=environment,
            timeout=TOOL_SECONDS_MAX,
        )
        # In text mode, Python would change the line breaks.
        ended.stdout = ended.stdout.decode(errors="replace")
        return ended


@dataclass
class Findings:
    # The number of trips by route, of rows, and of differences by their announcement.
    counts: Counter[str] = field(default_factory=Counter)
    problems: list[str] = field(default_factory=list)


class Traveller(contextlib.ExitStack):
    """Takes one data set along the routes. At its end, the keyspace is dropped on both sides."""

    def __init__(self, setup: Setup, data: DataSet) -> None:
        super().__init__()
        self.setup, self.data, self.findings = setup, data, Findings()
        self._began = int(time.time()) - HISTORY_SECONDS
        self.source = self._connect(setup.source, SUPERUSER if setup.is_from_cassandra else "")
        self.target = self._connect(setup.target, "")
        self._expected: dict[int, contents.Rows] = {}

    def _connect(self, address: str, role: str) -> Server:
        server = Server(address, self.data.keyspace, self._began, role)
        self.callback(server.close)
        self.callback(self._drop, server)
        return server

    def _drop(self, server: Server) -> None:
        server.require(f'DROP KEYSPACE IF EXISTS "{self.data.keyspace}"')

    def fill(self) -> bool:
        """Returns whether the source has accepted the table, and can read it."""
        replication = "{'class': 'NetworkTopologyStrategy', 'datacenter1': 1}"
        self.source.require(f'CREATE KEYSPACE "{self.data.keyspace}" WITH replication = {replication}')
        self.source.require(f'USE "{self.data.keyspace}"')
        for at, step in enumerate(self.data.steps):
            if self.source.run(step).is_error and at < self.data.schema_length:
                return False
        # Cassandra can accept a malformed value, and then fail every read of it.
        if self.setup.is_from_cassandra and self.source.run(plain(f"SELECT * FROM {self.data.name}")).is_error:
            return False
        for later in (0, *LATER_SECONDS):
            self._expected[later] = contents.rows(self.source, self.data, HISTORY_SECONDS + later)
        self.findings.counts.update({"schemas": 1, "rows": len(self._expected[0])})
        return True

    def check_restore(self) -> None:
        self.compare_schema("restore")
        self.compare_rows("restore", "", ttl_slack=0)
        self._drop(self.target)

    def migrate(self) -> None:
        login = ["--from-username", SUPERUSER] * self.setup.is_from_cassandra
        command = ["migrate", "--from", self.setup.source, "--to", self.setup.target, *login, "--no-roles"]
        command += ["--state-file", f"{self.data.keyspace}.resume", self.data.keyspace]
        plan, began = self.setup.run(*command, "--dry-run"), time.monotonic()
        copied = self.setup.run(*command)
        if self._has_failed("migrate --dry-run", plan) or self._has_failed("migrate", copied, may_reject=True):
            return self._drop(self.target)
        self.compare_schema("migrate")
        refusals = "".join(line for line in copied.stdout.splitlines() if " is refused: " in line)
        is_complete = self.compare_rows("migrate", plan.stdout + refusals, int(time.monotonic() - began) + 1, copied)
        verified = self.setup.run(*command, "--verify")
        if verified.returncode != (0 if is_complete else 1):
            self._report("migrate --verify", f"the exit code is {verified.returncode}: {verified.stdout}")
        self._drop(self.target)

    def describe(self) -> bool:
        """Creates the schema on the target from the shell's DESCRIBE. Returns whether that has worked."""
        described = self.setup.run("shell", self.setup.source, "-e", f'DESCRIBE KEYSPACE "{self.data.keyspace}"')
        script = self.setup.directory / f"{self.data.keyspace}.cql"
        script.write_bytes(described.stdout.encode())
        self.findings.counts["trips by DESCRIBE"] += 1
        if self._has_failed("DESCRIBE", self.setup.run("shell", self.setup.target, "-f", script.name)):
            return False
        self.compare_schema("DESCRIBE")
        return True

    def copy(self, file_format: str) -> None:
        random = Random(f"{self.data.seed} {file_format}")
        route, is_gzipped = f"COPY {file_format}", file_format != "parquet" and random.random() < 0.2
        file = f"{self.data.keyspace}.{file_format}{'.gz' * is_gzipped}"
        can_keep_times = not self.data.has_counters and all(
            "writetime" not in each.name for each in self.data.table.columns
        )
        options = ["KEEPTIMES = true"] * (random.random() < 0.5 and can_keep_times)

        def run(host: str, direction: str) -> subprocess.CompletedProcess[str]:
            end = f" WITH {' AND '.join(options)}" * bool(options)
            return self.setup.run("shell", host, "-e", f"COPY {self.data.full_name} {direction} '{file}'{end}")

        began, exported = time.monotonic(), run(self.setup.source, "TO")
        has_empty_value = any(
            b"" in (*key, *(cell.value for cell in row.values())) for key, row in self._expected[0].items()
        )
        if "an empty value, which Parquet cannot hold" in exported.stdout and has_empty_value and exported.returncode:
            self.findings.counts["exports to Parquet that refuse an empty value"] += 1
        elif not self._has_failed(route, exported):
            options += ["HEADER = false"] * ("import this file WITH HEADER = false" in exported.stdout)
            imported = run(self.setup.target, "FROM")
            if not self._has_failed(route, imported, may_reject=True):
                slack = int(time.monotonic() - began) + 1
                self.compare_rows(route, exported.stdout + imported.stdout, slack, imported)
            self.target.require(f"TRUNCATE {self.data.full_name}")

    def compare_schema(self, route: str) -> None:
        is_exact = not self.setup.is_from_cassandra
        ours, theirs = (contents.schema(server, self.data, is_exact) for server in (self.source, self.target))
        for table in ours:
            if ours[table] != theirs[table]:
                only = [
                    [row for row in one[table] if row not in other[table]]
                    for one, other in ((ours, theirs), (theirs, ours))
                ]
                self._report(route, f"{table}: {only[0]} became {only[1]}")

    def compare_rows(
        self, route: str, printed: str, ttl_slack: int, ended: subprocess.CompletedProcess[str] | None = None
    ) -> bool:
        """Compares now, and after each TTL. Returns whether the target has all rows now."""
        self.findings.counts[f"trips by {route}"] += 1
        problems, is_complete = [], True
        for later, expected in self._expected.items():
            if later and WITHOUT_TIMES in printed:
                break
            found = contents.rows(self.target, self.data, HISTORY_SECONDS + later)
            if problem := contents.view_problem(self.target, self.data, HISTORY_SECONDS + later):
                problems.append(f"after {later} s: {problem[:600]}")
            for difference in contents.differences(self.data, expected, found, ttl_slack):
                words = announcement(Case(self.data, self._expected[0], difference, later > 0), printed)
                self.findings.counts.update([f"announced as: {words}"] if words else [])
                problems += [] if words else [f"after {later} s: {difference}"]
                is_complete &= later > 0 or difference.kind != "missing row"
        # If two partitions merge, a row can be missing without a rejection, or take the place of a rejected row.
        if ended and MERGED not in printed and (ended.returncode == 0) != is_complete:
            problems.append(f"the exit code is {ended.returncode}, but {'no' if is_complete else 'a'} row is missing")
        if problems:
            self._report(
                route, "\n    ".join([*problems[:PROBLEMS_PER_TRIP_MAX], ended.stdout[-600:] if ended else ""])
            )
        return is_complete

    def _has_failed(self, route: str, ended: subprocess.CompletedProcess[str], may_reject: bool = False) -> bool:
        has_rejected = (
            may_reject and ended.returncode == 1 and ("rejected: see" in ended.stdout or "has refused" in ended.stdout)
        )
        if ended.returncode != 0 and not has_rejected:
            self._report(route, f"the exit code is {ended.returncode}: {ended.stdout[-1500:]}")
        return ended.returncode != 0 and not has_rejected

    def _report(self, route: str, problem: str) -> None:
        self.findings.problems.append(f"--seed {self.data.seed}, {route}: {problem}")
