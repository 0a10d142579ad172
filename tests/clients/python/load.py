"""Writes and reads at QUORUM until the file `TEST_STOP` is there, and then looks whether every acknowledged row is.

Prints `loading` once it has begun, and in the end `failed: ...` for each request that the application saw fail,
`missing: ...` for each row that is not as it was acknowledged, and one line of figures.
"""

import os
import sys
import threading
import time

from cassandra.cluster import Session
from cassandra.connection import ConnectionShutdown
from cassandra.policies import DCAwareRoundRobinPolicy, RetryPolicy
from cassandra.protocol import IsBootstrappingErrorMessage
from session import CONTACT_POINTS, connect, credentials

WRITERS = 4
# Between two requests of a writer, in seconds: some 30% of what two cores do beside the nodes.
PAUSE_S = 0.004
VALUE = "x" * 1_000


class WriteRetries(RetryPolicy):
    """While the file `TEST_STRICT` exists, a write is not idempotent: it is retried only if a node has refused it.

    The driver's default policy also retries every request whose connection has closed.
    """

    def __init__(self, session: Session) -> None:
        self.session = session

    def on_request_error(self, query: object, consistency: int, error: Exception, retry_num: int) -> tuple[int, None]:
        is_strict = os.path.exists(os.environ.get("TEST_STRICT", ""))
        if is_strict and not isinstance(error, IsBootstrappingErrorMessage) and not self.has_replaced_pool(error):
            return self.RETHROW, None
        return super().on_request_error(query, consistency, error, retry_num)

    def has_replaced_pool(self, error: Exception) -> bool:
        """Whether the driver has closed the connection itself, because it has opened a second one to the same node.

        It often does that when it finds a new node. If the node had closed the connection, the driver would have none.
        """
        return isinstance(error, ConnectionShutdown) and any(
            f" {host.endpoint} " in str(error) and pool["open_count"] > 0
            for host, pool in self.session.get_pool_state().items()
        )


class Writer(threading.Thread):
    """Writes numbered rows, and reads each eighth one back."""

    def __init__(self, session, insert, select, first):
        super().__init__()
        self.session, self.insert, self.select = session, insert, select
        self.next = first
        self.acknowledged, self.failures, self.took_s = [], [], []

    def run(self):
        while not os.path.exists(os.environ["TEST_STOP"]):
            began = time.monotonic()
            try:
                self.session.execute(self.insert, (self.next, f"{self.next} {VALUE}"))
                self.acknowledged.append(self.next)
                if self.next % (8 * WRITERS) < WRITERS:
                    self.look(self.next)
            except Exception as error:  # pylint: disable=broad-except
                self.failures.append(f"{self.next}: {type(error).__name__}: {error}")
            self.took_s.append(time.monotonic() - began)
            self.next += WRITERS
            time.sleep(PAUSE_S)

    def look(self, key):
        row = self.session.execute(self.select, (key,)).one()
        if row is None or not row.v.startswith(f"{key} "):
            print(f"missing: {key} right after it was acknowledged", flush=True)


def main():
    # A node closes a connection cleanly only if every writer waits for it by then. Round robin takes each writer there
    # within a few requests; the tokens of the keys may not.
    cluster = connect(CONTACT_POINTS[:1], routing=DCAwareRoundRobinPolicy(), auth_provider=credentials())
    session = cluster.connect(wait_for_all_pools=True)
    session.execute(
        "CREATE KEYSPACE load WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 3}"
    )
    session.execute("CREATE TABLE load.rows (k int PRIMARY KEY, v text)")
    insert = session.prepare("INSERT INTO load.rows (k, v) VALUES (?, ?)")
    select = session.prepare("SELECT v FROM load.rows WHERE k = ?")
    insert.retry_policy = WriteRetries(session)
    writers = [Writer(session, insert, select, first) for first in range(WRITERS)]
    for writer in writers:
        writer.start()
    print("loading", flush=True)
    for writer in writers:
        writer.join()
    failures = [failure for writer in writers for failure in writer.failures]
    for failure in failures:
        print(f"failed: {failure}", flush=True)
    acknowledged = [key for writer in writers for key in writer.acknowledged]
    found = {row.k for row in session.execute("SELECT k FROM load.rows")}
    missing = [key for key in acknowledged if key not in found]
    for key in missing:
        print(f"missing: {key}", flush=True)
    took_ms = sorted(took_s * 1_000 for writer in writers for took_s in writer.took_s)
    print(
        f"{len(acknowledged)} rows, median {took_ms[len(took_ms) // 2]:.1f} ms, "
        f"p99 {took_ms[len(took_ms) * 99 // 100]:.1f} ms, longest {took_ms[-1]:.0f} ms",
        flush=True,
    )
    sys.exit(1 if failures or missing else 0)


if __name__ == "__main__":
    main()
