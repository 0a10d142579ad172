"""Finds the rows that a materialized view must have, for the cases in which Cassandra's view differs from its table."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from answers import Answer, Column
from differences import Difference
from server import Server
from steps import Step, plain

DEFINITION = re.compile(r"CREATE MATERIALIZED VIEW mv AS .*? FROM (\S+) WHERE (.*) PRIMARY KEY ", re.DOTALL)
NAME = re.compile(r'"((?:[^"]|"")*)"|\w+')


def rows_by_table(server: Server, history: Sequence[Step], view: Answer, seconds: int) -> Answer | None:
    """The rows of the table that belong into the view `mv`, with the columns of `view`, in the table's order."""
    definition = next(filter(None, (DEFINITION.match(step.text) for step in history)), None)
    if not definition or view.is_error:
        return None
    relations = definition.group(2).split(" AND ")
    where = " AND ".join(each for each in relations if not each.endswith(" IS NOT NULL"))
    query = f"SELECT * FROM {definition.group(1)}{' WHERE ' * bool(where)}{where} ALLOW FILTERING"
    table = server.run(plain(query, seconds=seconds))
    if table.is_error:
        return table
    positions = {column.name: at for at, column in enumerate(table.columns)}
    keys = [positions[(name[1] or name[0]).replace('""', '"')] for name in map(NAME.match, relations)]
    kept = [row for row in table.rows if all(row[at] is not None for at in keys)]
    return replace(view, rows=[tuple(row[positions[column.name]] for column in view.columns) for row in kept])


def only_ours_equals_table(found: Difference) -> bool:
    """Whether Starling's view has the rows of Cassandra's table, and Cassandra's view has other rows."""
    if found.aspect != "stored rows" or found.scan is None or found.scan.is_error:
        return False
    return Counter(found.ours.rows) == Counter(found.scan.rows) != Counter(found.theirs.rows)


def lacks_apostrophe(column: Column, ours: bytes | None, theirs: bytes | None) -> bool:
    """Whether Cassandra describes a view as Starling does, but does not double the apostrophes in its WHERE clause."""
    if not ours or column.name != "where_clause" and not ours.startswith(b"CREATE MATERIALIZED VIEW"):
        return False
    definition, separator, rest = ours.partition(b"\n    PRIMARY KEY ")
    return re.sub(rb"(?<=\w)''", b"'", definition) + separator + rest == theirs
