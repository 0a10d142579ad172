#!/usr/bin/env python3
"""Measures what a time series costs over its life, and prints the figures as JSON. It needs only Python.

time_series.py STARLING CASE; SCALE multiplies the data.

readings   4,000,000 readings: bytes on disk, and the CPU time of slices and of one uncached row
expiry     15,000 readings a second that live for 20 s, against the same without a TTL
sessions   the same for 5,000 partitions of one row a second
steady     30 windows of WINDOW_S seconds: disk use against the live rows, and the CPU time of a write
away       the share of 60 MB of expired values that stays while one node of three is down
"""

import json
import os
import random
import statistics
import struct
import sys
import time
from collections.abc import Callable

from time_series_nodes import QUORUM, Client, Node, Request, cluster, execute

Figures = dict[str, float]
SCALE = float(os.environ.get("SCALE", "1"))


class Sensors:
    """Each sensor sends 20 readings at a time. Times have jitter, values drift, and each row has its own write time."""

    def __init__(self, client: Client, options: str, unit: str, count: int) -> None:
        client.query(
            "CREATE TABLE b.t (sensor uuid, at timestamp, temperature double, humidity float, battery int, "
            "PRIMARY KEY (sensor, at)) WITH compaction = {'class': 'TimeWindowCompactionStrategy', "
            f"'compaction_window_unit': '{unit}'}} AND {options}"
        )
        insert = "INSERT INTO b.t (sensor, at, temperature, humidity, battery) VALUES (?, ?, ?, ?, ?) USING TIMESTAMP ?"
        self.head = b"\x01" + client.prepare(insert) + b"\x00\x06"
        self.random = random.Random(1)
        self.ids = [self.random.randbytes(16) for _ in range(count)]
        self.values = [[200, 500] for _ in range(count)]
        # The key of one row of each batch.
        self.keys: list[tuple[bytes, bytes]] = []

    def batch(self, number: int, first_ms: int, step_ms: int) -> Request:
        sensor, values = self.ids[number % len(self.ids)], self.values[number % len(self.ids)]
        draw, rows = self.random.getrandbits, []
        for index in range(20):
            at = first_ms + index * step_ms + draw(5)
            values[0] += draw(2) - draw(2)
            values[1] += draw(1) - draw(1)
            rows.append(self.head + struct.pack(">i16siqidif", 16, sensor, 8, at, 8, values[0] / 10, 4, values[1] / 10))
            rows.append(struct.pack(">iiiq", 4, 100 - number // 20000, 8, at * 1000 + draw(12)))
        self.keys.append((sensor, at.to_bytes(8, "big")))
        return 13, b"\x01\x00\x14" + b"".join(rows) + QUORUM + b"\x00"


def cpu_us_of_each(client: Client, node: Node, requests: list[Request]) -> float:
    before = node.cpu_us()
    for first in range(0, len(requests), 20):
        client.ask(requests[first : first + 20])
    return (node.cpu_us() - before) / len(requests)


def readings(starling: str) -> Figures:
    with cluster(starling, 1, block_cache_size="16MiB") as (client, (node,)):
        sensors = Sensors(client, "default_time_to_live = 2592000", "DAYS", 2000)
        rows = int(100 * SCALE) * 40_000
        first_ms = int(time.time() - 2 * 86400) * 1000 - rows * 5
        for first in range(0, rows // 20, 50):
            client.ask([sensors.batch(n, first_ms + n // 2000 * 200_000, 10_000) for n in range(first, first + 50)])
        node.admin("flush")
        figures = {"load_us_per_row": node.cpu_us() / rows, "flushed_bytes_per_row": node.disk_bytes() / rows}
        node.admin("compact")
        time.sleep(5)
        figures["compacted_bytes_per_row"] = node.disk_bytes() / rows
        for name, selected, rest in (
            ("average_of_sensor_us", "avg(temperature)", ""),
            ("newest_500_us", "*", "ORDER BY at DESC LIMIT 500"),
        ):
            select = client.prepare(f"SELECT {selected} FROM b.t WHERE sensor = ? {rest}")
            figures[name] = cpu_us_of_each(client, node, [execute(select, sensor) for sensor in sensors.ids])
        select = client.prepare("SELECT * FROM b.t WHERE sensor = ? AND at = ?")
        lookups = [execute(select, *key) for key in sensors.random.choices(sensors.keys, k=10_000)]
        return figures | {"uncached_row_us": cpu_us_of_each(client, node, lookups)}


# Takes the number of a step and its time in seconds, and makes the requests for 1,000 rows.
Load = Callable[[int, float], list[Request]]


def sensor_load(client: Client, options: str) -> Load:
    sensors = Sensors(client, options, "MINUTES", int(1500 * SCALE))
    return lambda step, at_s: [sensors.batch(50 * step + n, int(at_s * 1000) - 2000, 90) for n in range(50)]


def session_load(client: Client, options: str) -> Load:
    client.query(f"CREATE TABLE b.t (id blob PRIMARY KEY, state blob) WITH {options}")
    insert = client.prepare("INSERT INTO b.t (id, state) VALUES (?, ?)")
    return lambda _step, _at_s: [execute(insert, os.urandom(16), os.urandom(100).ljust(200)) for _ in range(1000)]


def run(client: Client, load: Load, rate: int, seconds: int) -> None:
    began = time.time()
    for step in range(rate * seconds // 1000):
        time.sleep(max(0, began + step * 1000 / rate - time.time()))
        client.ask(load(step, time.time()))


def with_and_without_ttl(starling: str, create: Callable[[Client, str], Load], rate: int) -> Figures:
    figures = {}
    for name, ttl, seconds in (("kept", 0, 60), ("expiring", 20, 150)):
        with cluster(starling, 1, anti_entropy_interval="5s") as (client, (node,)):
            load = create(client, f"default_time_to_live = {ttl} AND gc_grace_seconds = 10")
            before = node.cpu_us()
            run(client, load, rate, seconds)
            node.admin("flush")
            figures[f"{name}_us_per_row"] = (node.cpu_us() - before) / rate / seconds
            figures[f"{name}_written_bytes_per_row"] = node.written_bytes() / rate / seconds
            figures[f"{name}_disk_bytes_per_live_row"] = node.disk_bytes() / rate / (ttl or seconds)
    return figures | {"cpu_ratio": figures["expiring_us_per_row"] / figures["kept_us_per_row"]}


def steady(starling: str) -> Figures:
    """A window has a sixth of the TTL. So the size after six windows is that of the live rows."""
    window_s, rate = int(os.environ.get("WINDOW_S", "20")), int(10_000 * SCALE)
    with cluster(starling, 1, anti_entropy_interval="5s") as (client, (node,)):
        load = sensor_load(client, f"default_time_to_live = {6 * window_s} AND gc_grace_seconds = 10")
        sizes, costs = [], []
        for _ in range(30):
            before = node.cpu_us()
            run(client, load, rate, window_s)
            node.admin("flush")
            sizes.append(node.disk_bytes())
            costs.append((node.cpu_us() - before) / rate / window_s)
        ratios = [size / sizes[5] for size in sizes[6:]]
        figures = {"peak_disk_ratio": max(ratios), "median_disk_ratio": statistics.median(ratios)}
        return figures | {"third_us_per_row": costs[2], "last_us_per_row": costs[-1]}


def away(starling: str) -> Figures:
    with cluster(starling, 3, anti_entropy_interval="2s") as (client, (node, _second, last)):
        client.query("CREATE TABLE b.t (k blob PRIMARY KEY, v blob) WITH gc_grace_seconds = 5")
        insert = client.prepare("INSERT INTO b.t (k, v) VALUES (?, ?) USING TTL 45")
        for _ in range(300):
            client.ask([execute(insert, os.urandom(16), os.urandom(10_000)) for _ in range(20)])
        node.admin("flush")
        full_bytes = node.disk_bytes()
        # All replicas are repaired by then.
        time.sleep(20)
        last.process.kill()
        time.sleep(80)
        return {"share_left": node.disk_bytes() / full_bytes}


CASES: dict[str, Callable[[str], Figures]] = {
    "readings": readings,
    "expiry": lambda starling: with_and_without_ttl(starling, sensor_load, int(15_000 * SCALE)),
    "sessions": lambda starling: with_and_without_ttl(starling, session_load, int(5000 * SCALE)),
    "steady": steady,
    "away": away,
}

if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[2] not in CASES:
        sys.exit(__doc__)
    print(json.dumps({name: float(f"{value:.3g}") for name, value in CASES[sys.argv[2]](sys.argv[1]).items()}))
