"""Prints what the clients of members.sh saw during a join or a decommission, compared with the load on three nodes.

Usage: members_latency.py RUN.json BASELINE.json BEGAN ENDED, with both times in seconds since 1970.
"""

import json
import statistics
import sys
from pathlib import Path

QUANTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1.0}


def count_up_to(second: dict, limit_us: float) -> float:
    """The number of a second's writes that took at most this long, interpolated between its quantiles."""
    lower_us, lower = 0, 0.0
    for key, upper in QUANTILES.items():
        if limit_us < second[key]:
            return second["count"] * (lower + (upper - lower) * (limit_us - lower_us) / (second[key] - lower_us))
        lower_us, lower = second[key], upper
    return second["count"]


def describe(samples: list[dict]) -> str:
    """The rate of writes in these seconds, the p99 of all those writes, and the median of each second's p99."""
    seconds = [sample["latency_us"]["write"] for sample in samples if "write" in sample["latency_us"]]
    if not seconds:
        return "no write succeeded"
    count = sum(second["count"] for second in seconds)
    low_us, high_us = 0, max(second["max"] for second in seconds)
    while high_us - low_us > 1:
        middle_us = (low_us + high_us) / 2
        if sum(count_up_to(second, middle_us) for second in seconds) < 0.99 * count:
            low_us = middle_us
        else:
            high_us = middle_us
    rate = count / sum(sample["length_s"] for sample in samples)
    median_us = statistics.median(second["p99"] for second in seconds)
    return f"{rate:.0f} writes/s, p99 {high_us / 1000:.1f} ms (median of each second's p99: {median_us / 1000:.1f} ms)"


def main() -> None:
    """Prints the figures. Fails if the load did not last as long as the operation."""
    run, baseline = (json.loads(Path(path).read_text()) for path in sys.argv[1:3])
    began, ended = map(float, sys.argv[3:5])
    # The file is written when the load ends.
    load_ended = Path(sys.argv[1]).stat().st_mtime
    if ended > load_ended:
        sys.exit(f"the load ended {ended - load_ended:.0f} s too early, and gave up {run['given_up']} writes")
    origin = load_ended - run["elapsed_s"]
    samples = [sample for sample in run["samples"] if began < origin + sample["end_s"] < ended + sample["length_s"]]
    print(f"  three nodes: {describe(baseline['samples'])}")
    print(f"  meanwhile:   {describe(samples)}")
    print(f"  failed requests: {sum(run['failures'].values())}, not sent: {run['given_up']}")
    for message, count in run["failures"].items():
        print(f"    {count}: {message}")


if __name__ == "__main__":
    main()
