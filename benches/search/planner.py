"""The parts of run.sh on scans and on queries by index."""

import sys
from collections.abc import Callable

from server import Server, bound, integer

USERS = 300_000
EVENTS = 400_000
JOBS = 100_000


def rounds(server: Server) -> None:
    table = f"small_{len(server.pids)}"
    server.session.execute(f"CREATE TABLE {table} (k int PRIMARY KEY, v int)")
    server.session.execute(f"CREATE INDEX ON {table} (v)")
    for rows in (1, 100, 1000):
        server.write(f"INSERT INTO {table} (k, v) VALUES (?, ?)", ([integer(k)] * 2 for k in range(rows)))
        counts = []
        for cql, expected in [(f"SELECT k FROM {table}", rows), (f"SELECT k FROM {table} WHERE v = 0", 1)]:
            before = server.metric("range_read_rounds_total")
            if len(list(server.session.execute(cql))) != expected:
                sys.exit(f"{cql} has not returned {expected} rows")
            counts.append(server.metric("range_read_rounds_total") - before)
        print(f"{len(server.pids)} nodes, {rows} rows: {counts[0]:.0f} rounds for a scan, {counts[1]:.0f} by index")
    server.session.execute(f"DROP TABLE {table}")


def load(server: Server) -> None:
    """Each table `x` has indexes, and its twin `x_plain` has none."""
    for plain in ("", "_plain"):
        for cql in [
            f"CREATE TABLE users{plain} (id int PRIMARY KEY, status text, email int, age int, city int, name text)",
            f"CREATE TABLE events{plain} (host int, at int, level text, code int, PRIMARY KEY (host, at))",
            f"CREATE TABLE jobs{plain} (id int PRIMARY KEY, status text)",
        ]:
            server.session.execute(cql)
    indexed = {"users": "status email age city name", "events": "level code", "jobs": "status"}
    for table, columns in indexed.items():
        for column in columns.split():
            server.session.execute(f"CREATE INDEX ON {table} ({column})")
    for plain in ("", "_plain"):
        users = (
            [
                integer(k),
                b"idle" if k % 10 == 0 else b"active",
                integer(k),
                integer(k % 97),
                integer(k % 101),
                b"n%d" % k,
            ]
            for k in range(USERS)
        )
        server.write(f"INSERT INTO users{plain} (id, status, email, age, city, name) VALUES (?, ?, ?, ?, ?, ?)", users)
        events = (
            [integer(k // 100_000), integer(k % 100_000), b"warn" if k % 4 == 0 else b"info", integer(k % 1009)]
            for k in range(EVENTS)
        )
        server.write(f"INSERT INTO events{plain} (host, at, level, code) VALUES (?, ?, ?, ?)", events)
        for status in (b"pending", b"done"):
            server.write(
                f"INSERT INTO jobs{plain} (id, status) VALUES (?, ?)", ([integer(k), status] for k in range(JOBS))
            )


def query(server: Server, cql: str, page_size: int = 5000) -> Callable[[], list[tuple]]:
    statement = server.session.prepare(f"{cql} ALLOW FILTERING")
    return lambda: list(server.session.execute(bound(statement, [], page_size)))


def compare(server: Server, name: str, first: Callable[[], list[tuple]], second: Callable[[], list[tuple]]) -> None:
    rows = first()
    if rows != second():
        sys.exit(f"{name}: the two queries return different rows")
    a, b = server.cpu_ms(lambda: (first(), 1)[1], lambda: (second(), 1)[1], round_s=0.7)
    print(f"  {a:8.2f} {b:8.2f} {a / b:6.2f} {len(rows):7}  {name}", flush=True)


def queries(server: Server) -> None:
    load(server)
    print("CPU ms in this order, in the other order, ratio, rows")
    for a, b in [("status = 'active'", "email = 7"), ("status = 'active'", "email < 500"), ("age = 3", "city = 3")]:
        orders = (query(server, f"SELECT id FROM users WHERE {x} AND {y}") for x, y in [(a, b), (b, a)])
        compare(server, f"{a} AND {b}", *orders)
    print("CPU ms with indexes, without, ratio, rows")
    for table, rest in [
        ("users", "status = 'active' AND email = 7"),
        ("users", "age = 3"),
        ("users", "age < 5"),
        ("users", "status = 'idle'"),
        ("users", "status = 'active'"),
        ("users", "status = 'active' AND age >= 0 LIMIT 10"),
        ("users", "status = 'active' AND age < 50 AND city > 50"),
        ("users", "status = 'active' AND age < 15 AND city > 85"),
        ("users", "name LIKE '%777%'"),
        ("events", "at >= 99900 AND level = 'warn'"),
        ("events", "at >= 99900 AND code > 500"),
        ("events", "at >= 99990 AND code = 5"),
        ("events", "host = 1 AND level = 'warn'"),
        ("events", "host = 1 AND code = 5 ORDER BY at DESC LIMIT 10"),
        ("jobs", "status = 'pending' LIMIT 10"),
    ]:
        twins = (query(server, f"SELECT * FROM {table}{plain} WHERE {rest}") for plain in ("", "_plain"))
        compare(server, f"{table}: {rest}", *twins)


if __name__ == "__main__":
    {"rounds": rounds, "queries": queries}[sys.argv[1]](Server.of_environment())
