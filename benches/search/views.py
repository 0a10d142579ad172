"""The parts of run.sh on materialized views."""

import itertools
import sys
import time
from collections.abc import Callable
from random import Random

from cassandra.concurrent import execute_concurrent
from server import Server, bound, integer

ROWS = 50_000
SLICE_ROWS = 100
NAME = b"n" * 200
CHURN_LAPS = 12
WARM_UP_WINDOWS_MAX = 40
random, emails = Random(1), itertools.count(ROWS)


def create(server: Server, table: str, key: str | None) -> None:
    """Creates a table with its rows. If it has a `key`, it gets the view `TABLE_view` by that column."""
    server.session.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, email int, team int, name text)")
    if key:
        server.session.execute(
            f"CREATE MATERIALIZED VIEW {table}_view AS SELECT * FROM {table} "
            f"WHERE {key} IS NOT NULL AND id IS NOT NULL PRIMARY KEY ({key}, id)"
        )
    rows = ([integer(k), integer(k), integer(k // SLICE_ROWS), NAME] for k in range(ROWS))
    server.write(f"INSERT INTO {table} (id, email, team, name) VALUES (?, ?, ?, ?)", rows)


def load(server: Server, cql: str, values: Callable[[], list[bytes]], rows: int, count: int = 500) -> Callable[[], int]:
    """A load of `count` requests, 64 at a time. Each must return so many `rows`."""
    statement = server.session.prepare(cql)

    def run() -> int:
        requests = [(bound(statement, values()), None) for _ in range(count)]
        if any(len(result.current_rows) != rows for _, result in execute_concurrent(server.session, requests, 64)):
            sys.exit(f"{cql} has not returned {rows} rows")
        return count

    return run


def loads(server: Server) -> dict[str, Callable[[], int]]:
    for table, key in {"plain": None, "added": "email", "changed": "email", "users": "email", "teams": "team"}.items():
        create(server, table, key)

    def write(table: str, key: Callable[[], int]) -> Callable[[], int]:
        cql = f"INSERT INTO {table} (id, email, team, name) VALUES (?, ?, ?, ?)"
        return load(server, cql, lambda: [integer(key()), integer(next(emails)), integer(0), NAME], 0)

    def below(limit: int) -> Callable[[], list[bytes]]:
        return lambda: [integer(random.randrange(limit))]

    teams = below(ROWS // SLICE_ROWS)
    return {
        "write a row of a table without a view": write("plain", lambda: next(emails)),
        "write a new row": write("added", lambda: next(emails)),
        "change a row's key in the view": write("changed", lambda: random.randrange(ROWS)),
        "read a row of the table": load(server, "SELECT * FROM users WHERE id = ?", below(ROWS), 1),
        "look up a row in the view": load(server, "SELECT * FROM users_view WHERE email = ?", below(ROWS), 1),
        "read 100 rows of the view": load(server, "SELECT * FROM teams_view WHERE team = ?", teams, SLICE_ROWS, 100),
    }


def cost_us(server: Server, run: Callable[[], int], seconds: float) -> float:
    """The CPU time of a request, with the background work that follows."""
    began_s, cpu_s, requests = time.monotonic(), server.cpu_s(), 0
    while time.monotonic() < began_s + seconds:
        requests += run()
    server.wait_until_idle()
    return (server.cpu_s() - cpu_s) * 1e6 / requests


def warm_up(server: Server, run: Callable[[], int]) -> None:
    """Repeats a load until three windows in a row are no more than 5% cheaper than the cheapest earlier window."""
    costs: list[float] = []
    while len(costs) < 4 or min(costs[-3:]) < 0.95 * min(costs[:-3]):
        if len(costs) == WARM_UP_WINDOWS_MAX:
            sys.exit(f"the other database still gets faster: {costs}")
        costs.append(cost_us(server, run, 10))


def peer(server: Server, address: str, pid: str) -> None:
    other = Server(address, [pid])
    try:
        ours, theirs = loads(server), loads(other)
        print("CPU us per request: Starling, the other database, ratio")
        for name in ours:
            warm_up(other, theirs[name])
            a, b = cost_us(server, ours[name], 10), cost_us(other, theirs[name], 10)
            print(f"  {a:8.0f} {b:8.0f} {a / b:6.2f}  {name}", flush=True)
    finally:
        other.session.execute("DROP KEYSPACE starling_bench")


def churn(server: Server) -> None:
    """Gives each row a new key again and again, without a pause. No query helps the sweep until the last lap."""
    create(server, "teams", "team")
    teams = ROWS // SLICE_ROWS
    read = load(server, "SELECT * FROM teams_view WHERE team = ?", lambda: [integer(random.randrange(teams))], 100, 20)
    before_ms, most = server.cpu_ms(read)[0], 0.0
    update = server.session.prepare("UPDATE teams SET team = ? WHERE id = ?")
    for lap in range(1, CHURN_LAPS + 1):
        rows = ((bound(update, [integer((k // SLICE_ROWS + lap) % teams), integer(k)]), None) for k in range(ROWS))
        for _ in execute_concurrent(server.session, rows, 64, results_generator=True):
            pass
        stored = lap + 1 - server.metric("view_entries_removed_total") / ROWS
        most = max(most, stored)
        print(f"  after {lap} changes of each key: {stored:.2f} entries for each row", flush=True)
    # The first figure includes the CPU time of the sweep, which removes the stale entries that these queries report.
    sweeping_ms = server.cpu_ms(read)[0]
    server.wait_until_idle()
    print(f"at most {most:.2f} entries for each row; 100 rows cost {before_ms:.2f} ms before the changes,")
    print(f"{sweeping_ms:.2f} ms right after them, and {server.cpu_ms(read)[0]:.2f} ms once the node is idle")


if __name__ == "__main__":
    {"views": peer, "churn": churn}[sys.argv[1]](Server.of_environment(), *sys.argv[2:])
