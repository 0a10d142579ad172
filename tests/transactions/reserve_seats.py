"""200 clients reserve seats through the unmodified Python driver, until the file named by the second argument exists.

The first argument is a contact point. Each attempt prints `SEAT BUYER RESULT`. RESULT is `sold`, `unknown`, or the name
of the buyer who already has the seat.
"""

import itertools
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cassandra import ConsistencyLevel, CoordinationFailure, OperationTimedOut, Timeout, Unavailable
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.connection import ConnectionException
from cassandra.protocol import IsBootstrappingErrorMessage, OverloadedErrorMessage

CLIENTS = 200
BUYERS_PER_SEAT = 4
SEATS_PER_SHOW = 5
# Between two attempts of a client. It leaves CPU time for a joining node.
PAUSE_S = 0.5
RESERVE = "INSERT INTO ks.seats (show, seat, buyer) VALUES (?, ?, ?) IF NOT EXISTS"
# The driver itself retries after a lost connection, so even Unavailable can follow an attempt that took effect.
UNKNOWN_OUTCOMES = (
    ConnectionException,
    CoordinationFailure,
    IsBootstrappingErrorMessage,
    NoHostAvailable,
    OperationTimedOut,
    OverloadedErrorMessage,
    Timeout,
    Unavailable,
)


def main() -> None:
    contact_point, stop = sys.argv[1], Path(sys.argv[2])
    profile = ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM, request_timeout=30)
    cluster = Cluster(
        [contact_point],
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        connect_timeout=30,
        control_connection_timeout=30,
    )
    session = cluster.connect(wait_for_all_pools=True)
    reserve = session.prepare(RESERVE)
    attempts, lock = itertools.count(), threading.Lock()

    def attempt() -> None:
        with lock:
            number = next(attempts)
        seat, buyer = number // BUYERS_PER_SEAT, f"buyer-{number}"
        try:
            row = session.execute(reserve, (seat // SEATS_PER_SHOW, seat, buyer)).one()
            result = "sold" if row.applied else row.buyer
        except UNKNOWN_OUTCOMES as error:
            print(repr(error), file=sys.stderr)
            result = "unknown"
        with lock:
            print(seat, buyer, result, flush=True)

    def client() -> None:
        try:
            while not stop.exists():
                attempt()
                time.sleep(PAUSE_S)
        finally:
            # An unexpected error ends all clients.
            stop.touch()

    with ThreadPoolExecutor(CLIENTS) as pool:
        for running in [pool.submit(client) for _ in range(CLIENTS)]:
            running.result()
    cluster.shutdown()


if __name__ == "__main__":
    main()
