"""Loads a time series into one node, for the scripts in benches/cluster.

Usage: time_series_load.py HOST ROWS

A reading has twelve channels of noise, and takes about 90 bytes on disk. The readings of time_series.py take five
bytes, so loading gigabytes of them would take hours.
"""

import random
import struct
import sys
import time

from time_series_nodes import QUORUM, Client, Request

CHANNELS = [f"channel_{number}" for number in range(12)]
SENSORS = 2000
BATCH_ROWS = 20
STEP_MS = 10_000
ROW = struct.Struct(">i16siq" + "id" * len(CHANNELS))


def batch(head: bytes, number: int, first_ms: int) -> Request:
    """The next readings of one sensor. `head` is what each statement of the batch has before its values."""
    sensor, lap = (number % SENSORS).to_bytes(16, "big"), number // SENSORS
    rows, channels = [], [8, 0.0] * len(CHANNELS)
    for step in range(lap * BATCH_ROWS, (lap + 1) * BATCH_ROWS):
        channels[1::2] = [random.random() for _ in CHANNELS]
        rows.append(head + ROW.pack(16, sensor, 8, first_ms + step * STEP_MS + random.getrandbits(5), *channels))
    return 13, b"\x01" + struct.pack(">h", BATCH_ROWS) + b"".join(rows) + QUORUM + b"\x00"


def load(client: Client, rows: int) -> None:
    replication = "KEYSPACE b WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': %d}"
    client.query("CREATE " + replication % 1)
    client.query(
        f"CREATE TABLE b.t (sensor uuid, at timestamp, {' double, '.join(CHANNELS)} double, PRIMARY KEY (sensor, at)) "
        "WITH compaction = {'class': 'TimeWindowCompactionStrategy', 'compaction_window_unit': 'DAYS'} "
        "AND default_time_to_live = 2592000"
    )
    insert = f"INSERT INTO b.t (sensor, at, {', '.join(CHANNELS)}) VALUES (?, ?{', ?' * len(CHANNELS)})"
    head = b"\x01" + client.prepare(insert) + struct.pack(">h", 2 + len(CHANNELS))
    first_ms = int(time.time() * 1000) - rows // SENSORS * STEP_MS
    for first in range(0, rows // BATCH_ROWS, 50):
        client.ask([batch(head, number, first_ms) for number in range(first, first + 50)])
    client.query("ALTER " + replication % 3)


if __name__ == "__main__":
    load(Client(sys.argv[1]), int(sys.argv[2]))
