"""Masked columns, and the roles that read them."""

from random import Random

from steps import ACTORS, KEYSPACE

from . import values
from .natives import TEXTS
from .tables import Column, Table

# The first actor sees masked values. The second may also filter by them.
GRANTS = [
    f"GRANT SELECT ON t TO {ACTORS[0]}",
    f"GRANT SELECT ON KEYSPACE {KEYSPACE} TO {ACTORS[1]}",
    f"GRANT SELECT_MASKED ON t TO {ACTORS[1]}",
]
SCHEMA_QUERIES = [f"SELECT * FROM system_schema.column_masks WHERE keyspace_name = '{KEYSPACE}'", "DESCRIBE TABLE t"]
_ODD_MASKS = (
    "mask_hash()|mask_inner(1)|mask_inner(1, 2)|mask_outer('a', 1)|mask_inner(1, 1, '##')|mask_replace()|"
    "mask_replace('a')|mask_replace(1)|mask_default(1)|missing()|to_json()|abs()|system.mask_null()"
).split("|")


def legal(random: Random, column: Column) -> str:
    forms = ["DEFAULT", "mask_default()", "mask_null()"]
    replacement = values.draw(random, column.type)
    # Starling refuses the literal of a user-defined type, and Cassandra a quote inside a collection or tuple.
    if not column.type.contains("user") and not (column.type.parts and "it''s" in replacement.literal):
        forms.append(f"mask_replace({replacement.literal})")
    if column.type.kind in TEXTS:
        lengths = ", ".join(random.choice(["0", "1", "2", "null"]) for _ in range(2))
        forms += [f"mask_inner({lengths})", f"mask_outer({lengths}, '#')"] * 2
    if column.type.kind == "blob":
        forms += ["mask_hash()", "mask_hash('SHA-512')"]
    return random.choice(forms)


def change(random: Random, table: Table) -> str:
    """Attaches or removes the mask of a column. Some of these statements are illegal."""
    column = random.choice(table.columns + table.others)
    choice = random.random()
    if choice < 0.15:
        action = "DROP MASKED"
    else:
        action = f"MASKED WITH {random.choice(_ODD_MASKS) if choice < 0.45 else legal(random, column)}"
    name = random.choice(["missing", "IF EXISTS missing"]) if random.random() < 0.05 else column.name
    return f"ALTER TABLE t ALTER {name} {action}"
