"""Tests for the rules about roles and permissions."""

import re

from differences import Difference


def keeps_permissions_on_dropped_table(found: Difference) -> bool:
    """After a REVOKE on a table, Cassandra no longer finds the role's other permissions when the table is dropped."""
    history = "\n".join(step.text for step in found.schema)
    if not (found.step.text.startswith("LIST ") and re.search(r"(?s)REVOKE [^\n]* t2 FROM .*DROP TABLE t2", history)):
        return False
    ours, theirs = set(found.ours.rows), set(found.theirs.rows)
    return found.aspect == "rows" and ours < theirs and all(row[2].endswith(b".t2>") for row in theirs - ours)
