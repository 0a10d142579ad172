"""Runs generated transactions on Starling and on Apache Cassandra 6, and compares their results, errors and writes."""

import argparse
import collections
import contextlib
import itertools
import random
import re
import struct
import sys
import time
from pathlib import Path

import cassandra_node
from answers import Answer
from server import Server
from steps import KEYSPACE, SUPERUSER, Effect, Statement, Step, plain

KEYS = 4
SCHEMA = [
    f"CREATE KEYSPACE {KEYSPACE} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}}",
    f"USE {KEYSPACE}",
    "CREATE TYPE address (zip int, city text)",
    "CREATE TABLE t (k int PRIMARY KEY, n int, b bigint, d double, s text, m map<text, int>, l list<int>, z set<int>, "
    "u address, f frozen<list<int>>) WITH transactional_mode = 'full'",
    "CREATE TABLE w (k int, c int, st int static, n int, s text, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'",
    "CREATE TABLE plain (k int PRIMARY KEY, n int)",
]
COLUMNS = {
    "t": {"n": "int", "b": "bigint", "d": "double", "s": "text", "m": "map", "l": "list", "z": "set", "u": "address"}
    | {"f": "frozen"},
    "w": {"st": "int", "n": "int", "s": "text"},
}
# What can follow a column's name in a reference, by the column's type, with the type of that part.
PARTS = {"map": [("['a']", "int"), ("['b']", "int")], "address": [(".zip", "int"), (".city", "text")]}
# Each replaces a part of a valid transaction.
MISTAKES = [
    (r"UPDATE (\w+)", r"UPDATE \1 USING TTL 5"),
    (r"UPDATE (\w+)", r"UPDATE \1 USING TIMESTAMP 5"),
    (r"FROM t", "FROM plain"),
    (r"FROM t", "FROM missing"),
    (r"LET r1", "LET r0"),
    (r"r0\.\w+", "r0.missing"),
    (r"r0\.", "r9."),
    (r" LIMIT 1", ""),
    (r" LIMIT 1", " LIMIT 2"),
    (r" THEN", " OR r0 IS NULL THEN"),
    (r" END IF", " ELSE END IF"),
    (r" END IF", ""),
    (r"(DELETE FROM t WHERE k = \d)", r"\1 IF EXISTS"),
    (r"FROM t WHERE k = \d", "FROM t"),
    (r"n = \d", "n = 'text'"),
]


def has_unnoticed_conflict(first: str, second: str) -> bool:
    """Whether two writes may set one column of a row in a way that only one of the servers refuses."""

    def cells(write: str) -> set[tuple[str, str, str]]:
        (table,) = re.findall(r"(?:INTO|UPDATE|FROM) (\w)", write)
        (key,) = re.findall(r"(?:k = |VALUES \()(\d)", write)
        return {(table, key, name) for name in re.findall(r"(?<![.'\w])[a-z]+", write) if name in COLUMNS[table]}

    # Starling accepts writes to different keys of a map, and to different fields.
    names_elements = all(re.search(r" (m\[|u\.)", write) for write in (first, second))
    return bool(cells(first) & cells(second) and (names_elements or re.search(r"[+-]=|r\d\.", first + second)))


class Generator:
    """Makes one transaction."""

    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        # The references that the LETs allow, with their types.
        self.references: list[tuple[str, str]] = []
        self.names: list[str] = []

    def transaction(self) -> Statement:
        draw = self.draw
        parts = [self.let(f"r{number}") for number in range(draw.randrange(4))]
        writes = [self.write() for _ in range(draw.choice([0, 1, 1, 2, 2, 3, 4]))]
        if any(has_unnoticed_conflict(*pair) for pair in itertools.combinations(writes, 2)):
            del writes[1:]
        if draw.random() < 0.6 or not writes:
            parts.append(self.select())
        if writes and self.names and draw.random() < 0.6:
            conditions = " AND ".join(self.condition() for _ in range(draw.choice([1, 1, 2])))
            writes = [f"IF {conditions} THEN", *writes, "END IF"]
        text = " ".join(["BEGIN TRANSACTION", *parts, *writes, "COMMIT TRANSACTION"])
        if draw.random() < 0.15:
            text = re.sub(*draw.choice(MISTAKES), text, count=1)
        if draw.random() < 0.7:
            return Statement(text)
        pattern = r"\b([kc] = )(\d)"
        values = tuple(struct.pack(">i", int(digit)) for _, digit in re.findall(pattern, text))
        return Statement(re.sub(pattern, r"\1?", text), values, is_prepared=True)

    def key(self, table: str) -> str:
        return f"k = {self.draw.randrange(KEYS)}" + f" AND c = {self.draw.randrange(3)}" * (table == "w")

    def literal(self, kind: str) -> str:
        small, letter = self.draw.randrange(4), self.draw.choice("abc")
        numbers = ", ".join(str(self.draw.randrange(4)) for _ in range(self.draw.randint(1, 2)))
        return {
            "double": f"{small}.5",
            "text": f"'{letter}'",
            "map": f"{{'{letter}': {small}}}",
            "list": f"[{numbers}]",
            "frozen": f"[{numbers}]",
            "set": f"{{{numbers}}}",
            "address": f"{{zip: {small}, city: '{letter}'}}",
        }.get(kind, str(small))

    def value(self, kind: str) -> str:
        fitting = [reference for reference, own in self.references if own == kind]
        return self.draw.choice(fitting) if fitting and self.draw.random() < 0.4 else self.literal(kind)

    def let(self, name: str) -> str:
        table = self.draw.choice("tw")
        is_whole = self.draw.random() < 0.6
        columns = list(COLUMNS[table]) if is_whole else self.draw.sample(list(COLUMNS[table]), 2)
        for column in columns:
            kind = COLUMNS[table][column]
            self.references += [(f"{name}.{column}{part}", own) for part, own in [("", kind), *PARTS.get(kind, [])]]
        self.references += [(f"{name}.k", "int")] * is_whole
        self.names.append(name)
        where = self.key(table)
        if table == "w" and self.draw.random() < 0.4:
            where = self.key("t") + self.draw.choice(["", " AND c > 0", " AND c <= 1"]) + " LIMIT 1"
        return f"LET {name} = (SELECT {'*' if is_whole else ', '.join(columns)} FROM {table} WHERE {where});"

    def select(self) -> str:
        if self.references and self.draw.random() < 0.7:
            return f"SELECT {', '.join(name for name, _ in self.draw.choices(self.references, k=3))};"
        table = self.draw.choice("tw")
        wheres = [self.key(table), self.key("t"), self.key("t") + " LIMIT 2", "k IN (0, 2)"]
        return f"SELECT {self.draw.choice(['*', 'k, n', 's'])} FROM {table} WHERE {self.draw.choice(wheres)};"

    def condition(self) -> str:
        reference, kind = self.draw.choice(self.references)
        if self.draw.random() < 0.4:
            return f"{self.draw.choice([reference, *self.names])} IS {self.draw.choice(['', 'NOT '])}NULL"
        operator = self.draw.choice(["=", "!=", "<", "<=", ">", ">="])
        sides = [reference, self.literal(kind)]
        return f" {operator} ".join(sides if self.draw.random() < 0.8 else reversed(sides))

    def assignment(self, table: str, column: str, is_alone: bool) -> str:
        kind, choice = COLUMNS[table][column], self.draw.random()
        if choice < 0.35 and kind not in ("address", "frozen") and (column != "st" or is_alone):
            operator = "+=" if kind in ("text", "map") else self.draw.choice(["+=", "-="])
            return f"{column} {operator} {self.value(kind)}"
        if choice < 0.6 and kind in PARTS:
            part, own = self.draw.choice(PARTS[kind])
            return f"{column}{part} = {self.value(own)}"
        return f"{column} = {'null' if choice > 0.95 else self.value(kind)}"

    def write(self) -> str:
        table, choice = self.draw.choice("tw"), self.draw.random()
        columns = self.draw.sample(list(COLUMNS[table]), self.draw.randint(1, 3))
        if choice < 0.3:
            key = {"k": self.draw.randrange(KEYS)} | ({"c": self.draw.randrange(3)} if table == "w" else {})
            values = [*map(str, key.values()), *(self.value(COLUMNS[table][column]) for column in columns)]
            return f"INSERT INTO {table} ({', '.join([*key, *columns])}) VALUES ({', '.join(values)});"
        where = self.key("t" if columns == ["st"] else table)
        if choice < 0.85:
            assignments = (self.assignment(table, column, len(columns) == 1) for column in columns)
            return f"UPDATE {table} SET {', '.join(assignments)} WHERE {where};"
        if choice < 0.9:
            return f"DELETE {', '.join(columns)} FROM {table} WHERE {where};"
        wheres = [self.key(table), self.key("t"), self.key("t") + " AND c > 0" * (table == "w")]
        return f"DELETE FROM {table} WHERE {self.draw.choice(wheres)};"


def compared(answer: Answer) -> object:
    """What has to be equal. The tables of a result's columns, and the key for routing, can differ."""
    announced = [(each.variables, [one[1:] for one in each.columns]) for each in answer.prepared if not answer.is_error]
    return answer.outcome, answer.rows, [column[1:] for column in answer.columns], announced


def rows(server: Server) -> list[object]:
    keys = ", ".join(map(str, range(KEYS)))
    read = "BEGIN TRANSACTION SELECT * FROM {} WHERE k IN ({}); COMMIT TRANSACTION"
    return [server.require(read.format(table, keys)).rows for table in COLUMNS]


def clear(server: Server) -> None:
    deletions = " ".join(f"DELETE FROM {table} WHERE k = {key};" for table in COLUMNS for key in range(KEYS))
    server.require(f"BEGIN TRANSACTION {deletions} COMMIT TRANSACTION")


def run(servers: list[Server], seeds: range) -> collections.Counter[str]:
    """The first server is Starling."""
    counts: collections.Counter[str] = collections.Counter()
    for seed in seeds:
        statement = Generator(random.Random(seed)).transaction()
        ours, theirs = (server.run(Step((statement,), Effect.DATA)) for server in servers)
        has_written = re.search("INSERT|UPDATE|DELETE", statement.text) and not (ours.is_error and theirs.is_error)
        tables = [rows(server) for server in servers] if has_written else [None, None]
        if ours.is_regular and not theirs.is_regular:
            counts[f"Cassandra has failed: {re.sub(r'[0-9]', '', theirs.message or '')[:100]}"] += 1
        elif compared(ours) != compared(theirs) or tables[0] != tables[1]:
            counts["different"] += 1
            print(f"seed {seed}: {statement}")
            print(f"  Starling:  {ours.message or compared(ours)}\n  Cassandra: {theirs.message or compared(theirs)}")
            if tables[0] != tables[1]:
                print(f"  Starling's rows:  {tables[0]}\n  Cassandra's rows: {tables[1]}")
        else:
            counts[f"equal: {ours.outcome}"] += 1
        for server in servers if tables[0] != tables[1] else []:
            clear(server)
    return counts


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--starling", required=True, metavar="ADDRESS")
    parser.add_argument("--cassandra", required=True, metavar="ADDRESS")
    parser.add_argument("--start-cassandra", type=Path, metavar="JARS")
    parser.add_argument("--without-logins", action="store_true")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--transactions", type=int, default=5_000)
    arguments = parser.parse_args()
    keyspace, role = f"transactions_{time.time_ns()}", "" if arguments.without_logins else SUPERUSER
    with contextlib.ExitStack() as stack:
        if jars := arguments.start_cassandra:
            stack.enter_context(cassandra_node.running(jars, arguments.cassandra, accord={"enabled": True}))
        servers = [Server(one, keyspace, int(time.time()), role) for one in (arguments.starling, arguments.cassandra)]
        for server in servers:
            stack.callback(server.run, plain(f"DROP KEYSPACE {KEYSPACE}"))
            for statement in SCHEMA:
                server.require(statement)
        counts = run(servers, range(arguments.seed, arguments.seed + arguments.transactions))
    for outcome, count in counts.most_common():
        print(f"{count:>6} {outcome}")
    return int("different" in counts)


if __name__ == "__main__":
    sys.exit(main())
