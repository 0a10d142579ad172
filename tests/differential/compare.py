"""Runs generated statements on Starling and on Apache Cassandra 5.0, and reports where the answers differ.

The exit code is 0 if statements have run, and every difference is in the manual's tables of deliberate differences.
"""

import argparse
import contextlib
import ipaddress
import itertools
import sys
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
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
    add("--jobs", type=int, default=3, help="scenarios that run at the same time, each in its keyspace (default: 3)")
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


def run_scenario(arguments: argparse.Namespace, seed: int) -> Findings:
    scenario = read_scenario(arguments.file) if arguments.file else scenarios.generate(seed, arguments.kind)
    findings = Findings()
    with connected(arguments.starling, arguments.cassandra) as pair:
        try:
            explore(pair, scenario, findings)
        except (OSError, RuntimeError) as error:
            raise RuntimeError(f"{scenario.name} has failed") from error
    return findings


def run_scenarios(arguments: argparse.Namespace, findings: Findings) -> None:
    """Runs scenarios in several processes, so that the servers and this program do not wait for each other."""
    deadline = time.monotonic() + arguments.seconds
    seeds = itertools.count(arguments.seed)
    with ProcessPoolExecutor(arguments.jobs) as pool:
        # The first scenario runs alone, so that `--statements 1` runs no other.
        running: set[Future[Findings]] = {pool.submit(run_scenario, arguments, next(seeds))}
        while running:
            done, running = wait(running, return_when=FIRST_COMPLETED)
            for future in done:
                findings.merge(future.result())
            if not arguments.file and findings.statements < arguments.statements and time.monotonic() < deadline:
                free = range(arguments.jobs - len(running))
                running |= {pool.submit(run_scenario, arguments, next(seeds)) for _ in free}


def main() -> int:
    arguments = parse_arguments()
    findings = Findings()
    with contextlib.ExitStack() as stack:
        if arguments.start_cassandra:
            stack.enter_context(cassandra_node.running(arguments.start_cassandra, arguments.cassandra))
        # The findings so far are printed even if a server fails.
        stack.callback(lambda: print(report(findings)))
        run_scenarios(arguments, findings)
        with connected(arguments.starling, arguments.cassandra) as pair:
            shrink_groups(pair, findings.commonest()[: arguments.shrink])
    return 1 if findings.groups or findings.accepted == 0 else 0


if __name__ == "__main__":
    sys.exit(main())
