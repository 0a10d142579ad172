"""Sends generated tables from one server to another through COPY, migrate, restore and DESCRIBE, and compares them.

The exit code is 0 if every difference was announced by the tool that has caused it.
"""

import argparse
import contextlib
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import cassandra_node
from compare import loopback
from trips import datasets
from trips.routes import FORMATS, Findings, Setup, Traveller

# The data sets of a round share one backup.
ROUND_SIZE = 20
THREADS = 3


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--binary", type=Path, required=True, help="the starling binary")
    add("--source", type=loopback, required=True, metavar="ADDRESS", help="a Starling node without logins and data")
    add("--target", type=loopback, required=True, metavar="ADDRESS", help="such a node of another cluster")
    add("--from-cassandra", action="store_true", help="the source is Cassandra; only migrate is tried")
    add("--start-cassandra", type=Path, metavar="JARS", help="start that node first, from this directory of jars")
    add("--seed", type=int, default=0, help="the first data set's seed; the following ones count up (default: 0)")
    add("--schemas", type=int, default=2_000, help="the number of data sets that the source accepts (default: 2000)")
    return parser.parse_args()


def back_up_and_restore(setup: Setup) -> None:
    backup = setup.directory / "backup"
    for host, *words in (
        (setup.source, "snapshot", "--name", "trip", "--to", str(backup), "--drop"),
        (setup.target, "restore", str(backup / "trip")),
    ):
        ended = setup.run("admin", "--host", host, *words)
        if ended.returncode != 0:
            raise RuntimeError(f"{words[0]} has failed: {ended.stdout}")


def take_other_routes(traveller: Traveller) -> None:
    if traveller.setup.is_from_cassandra:
        return traveller.migrate()
    traveller.check_restore()
    traveller.migrate()
    for file_format in FORMATS if traveller.describe() else ():
        traveller.copy(file_format)


def run_round(arguments: argparse.Namespace, seeds: range, findings: Findings) -> None:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="starling-trips-")))
        setup = Setup(arguments.binary, arguments.source, arguments.target, arguments.from_cassandra, directory)
        data_sets = [datasets.generate(seed, arguments.from_cassandra) for seed in seeds]
        travellers = [stack.enter_context(Traveller(setup, data)) for data in data_sets]
        with ThreadPoolExecutor(THREADS) as pool:
            filled = [
                each
                for each, is_filled in zip(travellers, pool.map(Traveller.fill, travellers), strict=True)
                if is_filled
            ]
            if not arguments.from_cassandra:
                back_up_and_restore(setup)
            list(pool.map(take_other_routes, filled))
        findings.counts["schemas that the source refuses or cannot read"] += len(travellers) - len(filled)
    for traveller in travellers:
        findings.counts.update(traveller.findings.counts)
        findings.problems += traveller.findings.problems
        for problem in traveller.findings.problems:
            print(problem, flush=True)


def main() -> int:
    arguments, findings = parse_arguments(), Findings()
    with contextlib.ExitStack() as stack:
        if arguments.start_cassandra:
            stack.enter_context(cassandra_node.running(arguments.start_cassandra, arguments.source))
        seed = arguments.seed
        # A source that refuses most schemas ends the run too.
        while (
            left := arguments.schemas - findings.counts["schemas"]
        ) and seed < arguments.seed + 2 * arguments.schemas:
            run_round(arguments, range(seed, seed := seed + min(left, ROUND_SIZE)), findings)
    for name, count in sorted(findings.counts.items()):
        print(f"{count:>8} {name}")
    print(f"{len(findings.problems):>8} problems")
    return 1 if findings.problems or findings.counts["schemas"] < arguments.schemas else 0


if __name__ == "__main__":
    sys.exit(main())
