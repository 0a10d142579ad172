"""Runs generated statements on Starling and on Apache Cassandra 5.0, and reports where the answers differ.

The exit code is 0 if statements have run, and every difference is in the manual's table of deliberate differences.
"""

from __future__ import annotations

import argparse
import contextlib
import ipaddress
import itertools
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import cassandra_node
from generator import scenarios
from pair import Pair
from report import report
from search import Findings, explore, shrink_groups
from server import Server
from steps import Scenario, plain

# Requests carry a "now" this far ahead, so that no value expires by a server's own clock during a run.
CLOCK_LEAD_SECONDS = 86_400


def loopback(address: str) -> str:
    if not ipaddress.ip_address(address).is_loopback:
        raise argparse.ArgumentTypeError(f"{address} is not a loopback address")
    return address


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--starling", type=loopback, required=True, metavar="ADDRESS", help="a running Starling node")
    add("--cassandra", type=loopback, required=True, metavar="ADDRESS", help="a running Cassandra node")
    add("--start-cassandra", type=Path, metavar="JARS", help="start that node first, from this directory of jars")
    add("--seed", type=int, default=0, help="the first scenario's seed; the following scenarios count up (default: 0)")
    add("--statements", type=int, default=200_000, help="start no scenario after this many (default: 200000)")
    add("--seconds", type=float, default=float("inf"), help="start no scenario after this time")
    add("--kind", choices=sorted(scenarios.KINDS), help="run only scenarios of this kind")
    add("--file", type=Path, help="run this file instead; it has one statement on each line")
    add("--shrink", type=int, default=20, metavar="GROUPS", help="shrink the commonest groups (default: 20)")
    return parser.parse_args()


def read_scenario(path: Path) -> Scenario:
    lines = [line.strip().rstrip(";") for line in path.read_text(encoding="utf-8").splitlines()]
    statements = [line for line in lines if line and not line.startswith("--")]
    return Scenario(path.name, [plain(text, timestamp=at + 1) for at, text in enumerate(statements)])


@contextlib.contextmanager
def connected(starling: str, cassandra: str, our_class: type[Server] = Server) -> Iterator[Pair]:
    """Connects to both servers. The pair works in a keyspace with a new name, which is dropped afterwards."""
    keyspace, start_time = f"differential_{uuid.uuid4().hex[:8]}", int(time.time()) + CLOCK_LEAD_SECONDS
    with contextlib.ExitStack() as stack:
        ours = stack.enter_context(contextlib.closing(our_class(starling, keyspace, start_time)))
        theirs = stack.enter_context(contextlib.closing(Server(cassandra, keyspace, start_time)))
        pair = Pair(ours, theirs)
        stack.callback(pair.drop)
        yield pair


def main() -> int:
    arguments = parse_arguments()
    findings = Findings()
    if arguments.file:
        chosen = iter([read_scenario(arguments.file)])
    else:
        chosen = (scenarios.generate(seed, arguments.kind) for seed in itertools.count(arguments.seed))
    with contextlib.ExitStack() as stack:
        if arguments.start_cassandra:
            stack.enter_context(cassandra_node.running(arguments.start_cassandra, arguments.cassandra))
        pair = stack.enter_context(connected(arguments.starling, arguments.cassandra))
        # The findings so far are printed even if a server fails.
        stack.callback(lambda: print(report(findings)))
        deadline = time.monotonic() + arguments.seconds
        for scenario in chosen:
            if findings.statements >= arguments.statements or time.monotonic() > deadline:
                break
            explore(pair, scenario, findings)
        shrink_groups(pair, findings.commonest()[: arguments.shrink])
    return 1 if findings.groups or findings.accepted == 0 else 0


if __name__ == "__main__":
    sys.exit(main())
