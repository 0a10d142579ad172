"""Prints the figures and ratios of indexes.sh from the results in a directory. Fails if any operation failed."""

import json
import statistics
import sys
from collections import defaultdict
from pathlib import Path

# Each ratio: the measured run, the run it is compared with, how many operations of that run do the same, and a text.
RATIOS = [
    ("by-index", "by-keys", 1, "ten rows by index cost {} times the CPU of one statement with their keys"),
    ("by-index", "by-key", 10, "ten rows by index cost {} times the CPU of ten statements with one key each"),
    ("write-indexed", "write-plain", 1, "a write with two indexes costs {} times the CPU of a write without indexes"),
    ("by-index", "other-by-index", 1, "ten rows by index cost {} times the CPU of the other database"),
    (
        "write-indexed",
        "other-write-indexed",
        1,
        "a write with two indexes costs {} times the CPU of the other database",
    ),
]


def main() -> None:
    cpu = defaultdict(list)
    failures = []
    for path in sorted(Path(sys.argv[1]).glob("result-*.json")):
        name, run = path.stem.removeprefix("result-").rpartition("-")[0], json.loads(path.read_text())
        cpu[name].append(run["server_cpu_us_per_operation"])
        if run["failures"] or run["missing"]:
            failures.append(f"{name}: failures {run['failures']}, {run['missing']} reads found too few rows")

    print(f"{'run':<22}{'CPU us':>9}  lowest and highest")
    for name, rounds in cpu.items():
        print(f"{name:<22}{statistics.median(rounds):>9.1f}  {min(rounds):.1f} to {max(rounds):.1f}")
    print()
    for measured, base, count, text in RATIOS:
        if base in cpu:
            print(text.format(f"{statistics.median(cpu[measured]) / (count * statistics.median(cpu[base])):.2f}"))
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
