"""Loads the readings of time_series.py into one node, for benches/cluster/members.sh.

Usage: time_series_load.py HOST ROWS
"""

import sys
import time

from time_series import Sensors
from time_series_nodes import Client


def load(client: Client, rows: int) -> None:
    replication = "KEYSPACE b WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
    client.query("CREATE " + replication % 1)
    sensors = Sensors(client, "default_time_to_live = 2592000", "DAYS", 2000)
    first_ms = int(time.time() - 2 * 86400) * 1000 - rows * 5
    for first in range(0, rows // 20, 50):
        client.ask([sensors.batch(n, first_ms + n // 2000 * 200_000, 10_000) for n in range(first, first + 50)])
    client.query("ALTER " + replication % 3)


if __name__ == "__main__":
    load(Client(sys.argv[1]), int(sys.argv[2]))
