"""Runs of the load generator, `starling bench`, and their results."""

import json
import statistics
import sys
from typing import Any

from .workspace import Workspace, require

QUANTILES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
Json = dict[str, Any]


class Load:
    """It runs in the background. Its figures are there after `finish`."""

    def __init__(self, space: Workspace, flags: str) -> None:
        self.path = space.path(".json")
        self.process = space.spawn(f"{space.client} bench {flags} --json {self.path}")

    def finish(self, may_fail: bool = False) -> Load:
        self.process.finish()
        self.json: Json = json.loads(self.path.read_text())
        self.rate: float = self.json["throughput_per_s"]
        self.cpu_us: float = self.json["server_cpu_us_per_operation"]
        self.failed: int = sum(self.json["failures"].values()) + self.json["missing"]
        if self.failed:
            problems = f"failed requests: {self.json['failures']}; reads with missing rows: {self.json['missing']}"
            require(may_fail, problems)
            print(problems, file=sys.stderr)
        return self

    def part(self, fraction: float) -> int:
        """A fraction of the throughput, as a value for `--rate`."""
        return max(1, int(fraction * self.rate))

    def peak_mib(self) -> int:
        return int(max(server["resident_peak_bytes"] for server in self.json["servers"])) >> 20

    def figures(self, *quantiles: str) -> dict[str, float]:
        return figures_of(self.json, *quantiles)


def figures_of(results: Json, *quantiles: str) -> dict[str, float]:
    """The rate, the CPU time, p50, p99 and further quantiles of a server or of `starling bench engine`."""
    cpu_us = results.get("server_cpu_us_per_operation", results.get("cpu_us_per_operation"))
    figures = {"operations_per_s": results["throughput_per_s"], **({"CPU_us": cpu_us} if cpu_us else {})}
    kinds = {"": results["latency_us"]} if "p50" in results["latency_us"] else results["latency_us"]
    for kind, us in kinds.items():
        figures |= milliseconds(kind if len(kinds) > 1 else "", us, "p50", "p99", *quantiles)
    return figures


def milliseconds(name: str, us: Json, *quantiles: str) -> dict[str, float]:
    return {f"{name} {quantile} ms".strip(): us[quantile] / 1000 for quantile in quantiles}


def rate_of(samples: list[Json]) -> float:
    count = sum(kind["count"] for sample in samples for kind in sample["latency_us"].values())
    return float(count / sum(sample["length_s"] for sample in samples))


def count_up_to(second: Json, limit_us: float) -> float:
    """The number of a second's requests that took at most this long, interpolated between its quantiles."""
    lower_us, lower = 0, 0.0
    for key, upper in QUANTILES.items():
        if limit_us < second[key]:
            return float(second["count"] * (lower + (upper - lower) * (limit_us - lower_us) / (second[key] - lower_us)))
        lower_us, lower = second[key], upper
    return float(second["count"])


def writes_of(samples: list[Json]) -> dict[str, float]:
    """The rate of writes in these seconds, the p99 of all those writes, and the median of each second's p99."""
    seconds = [sample["latency_us"]["write"] for sample in samples if "write" in sample["latency_us"]]
    if not seconds:
        return {"operations_per_s": 0}
    count = sum(second["count"] for second in seconds)
    low_us, high_us = 0, max(second["max"] for second in seconds)
    while high_us - low_us > 1:
        middle_us = (low_us + high_us) / 2
        is_low = sum(count_up_to(second, middle_us) for second in seconds) < 0.99 * count
        low_us, high_us = (middle_us, high_us) if is_low else (low_us, middle_us)
    median_ms = statistics.median(second["p99"] for second in seconds) / 1000
    return {"operations_per_s": rate_of(samples), "p99 ms": high_us / 1000, "p99 ms of the median second": median_ms}
