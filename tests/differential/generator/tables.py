"""The table of a scenario. Each column has a few favourite values, so that statements meet the same rows and values."""

from dataclasses import dataclass, field
from random import Random

from . import datatypes, values
from .datatypes import COUNTER, Type
from .natives import Value


@dataclass
class Column:
    name: str
    type: Type
    favourites: list[Value]
    is_static: bool = False
    is_descending: bool = False
    mask: str | None = None
    constraint: str | None = None

    def definition(self) -> str:
        mask = f" MASKED WITH {self.mask}" if self.mask else ""
        check = f" CHECK {self.constraint}" if self.constraint else ""
        return f"{self.name} {self.type}{' STATIC' * self.is_static}{mask}{check}"


@dataclass
class Table:
    """The table is always named `t`."""

    partition_key: list[Column]
    clustering: list[Column]
    # Regular and static columns.
    others: list[Column]
    user_types: list[Type] = field(default_factory=list)
    options: list[str] = field(default_factory=list)
    indexed: list[Column] = field(default_factory=list)
    # Conditional writes and counter updates get their timestamps from the server's clock, so nobody may select them.
    has_server_timestamps: bool = False

    @property
    def primary_key(self) -> list[Column]:
        return self.partition_key + self.clustering

    @property
    def columns(self) -> list[Column]:
        return self.primary_key + self.others

    def create_statements(self) -> list[str]:
        key = ", ".join([f"({names(self.partition_key)})", *(column.name for column in self.clustering)])
        options = list(self.options)
        if any(column.is_descending for column in self.clustering):
            order = ", ".join(
                f"{column.name} {'DESC' if column.is_descending else 'ASC'}" for column in self.clustering
            )
            options.append(f"CLUSTERING ORDER BY ({order})")
        columns = ", ".join(column.definition() for column in self.columns)
        create = f"CREATE TABLE t ({columns}, PRIMARY KEY ({key})){' WITH ' * bool(options)}{' AND '.join(options)}"
        return [*map(datatypes.create_type, self.user_types), create]


def names(columns: list[Column]) -> str:
    return ", ".join(column.name for column in columns)


def column(random: Random, name: str, of: Type, count: int = 4) -> Column:
    return Column(name, of, [values.draw(random, of) for _ in range(count)])


def other_column(random: Random, name: str, table: Table) -> Column:
    is_composite = random.random() < 0.4
    of = (datatypes.composite if is_composite else datatypes.frozen)(random, table.user_types)
    found = column(random, name, of)
    found.is_static = bool(table.clustering) and random.random() < 0.2
    return found


def keys_only(random: Random) -> Table:
    table = Table([], [], [])
    for _ in range(random.choice([0, 0, 1, 2])):
        table.user_types.append(datatypes.user_type(random, table.user_types))

    def key_column(name: str, count: int) -> Column:
        return column(random, name, datatypes.frozen(random, table.user_types, is_key=True), count)

    count = random.choice([1, 1, 2])
    table.partition_key = [key_column(f"p{at}", 4 // count) for at in range(count)]
    count = random.choice([0, 1, 1, 2, 2, 3])
    table.clustering = [key_column(f"c{at}", 6 - count) for at in range(count)]
    for each in table.clustering:
        # Cassandra does not recognise a collection or user-defined type in descending order as such.
        each.is_descending = random.random() < 0.35 and not each.type.is_frozen
    return table


def ordinary(random: Random) -> Table:
    table = keys_only(random)
    # The names are not in alphabetical order, unlike the columns of `SELECT *`.
    table.others = [other_column(random, name, table) for name in ("v3", "v0", '"V1"', "v2", "v5", "v4")]
    if random.random() < 0.15:
        table.options.append("default_time_to_live = 50000")
    return table


def with_counters(random: Random) -> Table:
    table = keys_only(random)
    table.others = [column(random, f"v{at}", COUNTER) for at in range(3)]
    table.others[0].is_static = bool(table.clustering) and random.random() < 0.5
    table.has_server_timestamps = True
    return table


def compact(random: Random) -> Table:
    table = keys_only(random)
    count = random.choice([0, 1, 1, 1]) if table.clustering else 3
    table.others = [column(random, f"v{at}", datatypes.frozen(random, table.user_types)) for at in range(count)]
    table.options.append("COMPACT STORAGE")
    return table
