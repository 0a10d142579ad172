"""Prints the figures and ratios of transactions.sh from the results in a directory. Fails if any operation failed."""

import json
import statistics
import sys
from collections import defaultdict
from pathlib import Path

CPU = "server_cpu_us_per_operation"
RATE = "throughput_per_s"


def main() -> None:
    runs = defaultdict(list)
    for path in sorted(Path(sys.argv[1]).glob("result-*.json")):
        runs[path.stem.removeprefix("result-").rpartition("-")[0]].append(json.loads(path.read_text()))

    def median(name: str, field: str) -> float:
        return statistics.median(run[field] for run in runs[name])

    print(f"{'run':<20}{'per s':>9}{'CPU us':>9}  lowest and highest CPU us")
    for name, rounds in runs.items():
        cpu = [run[CPU] for run in rounds]
        print(f"{name:<20}{median(name, RATE):>9.0f}{median(name, CPU):>9.1f}  {min(cpu):.1f} to {max(cpu):.1f}")

    print()
    if "three-conditional" in runs:
        cost = median("three-conditional", CPU) / (median("three-write", CPU) + median("three-read", CPU))
        print(f"three nodes: a conditional write costs {cost:.2f} times the CPU of a QUORUM write plus a read")
        rate = median("contended", RATE) / median("alone", RATE)
        slowest = min(run["slowest_client_share"] or 0 for run in runs["contended"])
        print(f"three nodes: 100 clients on one partition get {rate:.2f} times the uncontended rate of one client")
        print(f"three nodes: in the worst round, the slowest of them completed {slowest:.0%} of an equal share")
    for workload, operation in [("conditional", "a conditional write"), ("counter", "a counter update")]:
        if f"other-{workload}" in runs:
            cost = median(f"one-{workload}", CPU) / median(f"other-{workload}", CPU)
            print(f"one node: {operation} costs {cost:.2f} times the CPU of the other database")

    failures = [
        f"{name}: failures {run['failures']}, {run['missing']} reads found no row"
        for name, rounds in runs.items()
        for run in rounds
        if run["failures"] or run["missing"]
    ]
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
