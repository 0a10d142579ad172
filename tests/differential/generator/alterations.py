"""Schema changes to a table that holds data. They are legal, so the generator knows the schema afterwards."""

from random import Random

from . import datatypes, tables
from .tables import Table


def alter(random: Random, table: Table, timestamp: int) -> list[str]:
    """Changes `table`, and returns the statements that do the same. `timestamp` is above all earlier writes."""
    droppable = [c for c in table.others if not (c.type.kind == "user" and c.type.is_multi_cell or c in table.indexed)]
    in_keys = [column.type for column in table.primary_key]
    choice, number = random.randrange(5), timestamp
    if choice == 0 and len(droppable) > 2:
        column = random.choice(droppable)
        if random.random() < 0.5:
            table.others.remove(column)
            return [f"ALTER TABLE t DROP {column.name}"]
        # Cassandra hides the dropped values by their timestamps. With its own clock it would hide later writes too.
        return [
            f"ALTER TABLE t DROP {column.name} USING TIMESTAMP {timestamp}",
            f"ALTER TABLE t ADD {column.definition()}",
        ]
    if choice == 1 and not table.indexed:
        column = random.choice(table.primary_key)
        old, column.name = column.name, f"k{number}"
        return [f"ALTER TABLE t RENAME {old} TO {column.name}"]
    if choice == 2 and table.user_types and not any(each.contains("user") for each in in_keys):
        return [f"ALTER TYPE {random.choice(table.user_types).name} ADD g{number} {datatypes.native(random)}"]
    if choice == 3:
        return [f"ALTER TABLE t WITH default_time_to_live = {random.choice([0, 50_000])}"]
    table.others.append(tables.other_column(random, f"a{number}", table))
    return [f"ALTER TABLE t ADD {table.others[-1].definition()}"]
