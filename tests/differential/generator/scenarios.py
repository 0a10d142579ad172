"""Scenarios: a table, its first rows, and then many statements.

Their results do not depend on the servers' clocks:
- Each step has its own timestamp and its own "now".
- Conditional writes get timestamps from the server's clock, which are far above those of the steps. So a plain write
  never wins against a conditional one, on either server.
- A counter is never updated after a deletion. Cassandra leaves the result of that undefined.
"""

from collections.abc import Callable
from dataclasses import replace
from random import Random

from steps import ACTORS, Scenario, plain

from . import definitions, indexes, masks, roles, sasi, tables, views
from .alterations import alter
from .script import Script

STEPS = 600


def _plain(random: Random) -> Script:
    script = Script(random, tables.ordinary(random))
    script.fill()
    script.mix(STEPS)
    return script


def _altered(random: Random) -> Script:
    script = Script(random, tables.ordinary(random))
    script.fill()
    for _ in range(3):
        script.mix(STEPS // 6)
        script.add_plain(*alter(random, script.table, script.skip_timestamps()))
    script.mix(STEPS // 2)
    return script


def _conditional(random: Random) -> Script:
    script = Script(random, tables.ordinary(random))
    script.table.has_server_timestamps = True
    script.fill()
    script.mix(STEPS, share_of_writes=0.8, share_of_conditions=0.9)
    return script


def _counters(random: Random) -> Script:
    script = Script(random, tables.with_counters(random), has_client_timestamps=False)
    script.mix(STEPS // 3, may_delete=False)
    script.mix(STEPS // 6, share_of_writes=0.2, may_update=False)
    return script


def _compact(random: Random) -> Script:
    script = Script(random, tables.compact(random))
    script.fill()
    script.mix(STEPS // 2)
    script.table.has_server_timestamps = True
    script.mix(STEPS // 6, share_of_writes=0.8, share_of_conditions=0.9)
    return script


def _indexed(random: Random) -> Script:
    script = Script(random, tables.ordinary(random))
    statements = indexes.create_indexes(random, script.table)
    is_built_later = random.random() < 0.3
    script.add_plain(*([] if is_built_later else statements))
    script.fill()
    script.add_plain(*(statements if is_built_later else []))
    script.mix(STEPS, share_of_writes=0.25, select=indexes.select)
    return script


def _sasi(random: Random) -> Script:
    script = Script(random, sasi.table(random))
    script.add_plain(*sasi.create_indexes(random, script.table))
    script.fill()
    script.mix(STEPS, share_of_writes=0.25, select=sasi.select)
    for _ in range(3):
        script.add_plain(*sasi.definition(random, script.table))
    return script


def _masked(random: Random) -> Script:
    table = tables.ordinary(random)
    for column in random.sample(table.columns, 3):
        column.mask = masks.legal(random, column)
    script = Script(random, table)
    script.add_plain(*roles.CREATE_ACTORS, *masks.GRANTS)
    script.readers = [None, *ACTORS, *ACTORS]
    script.fill()
    for _ in range(6):
        script.mix(STEPS // 6, share_of_writes=0.15)
        script.add_plain(masks.change(random, table), masks.change(random, table), *masks.SCHEMA_QUERIES)
    return script


def _roles(random: Random) -> Script:
    script = Script(random, None)
    script.add_plain(*roles.FIXTURE, *roles.CREATE_ACTORS)
    for _ in range(STEPS // 2):
        text, role = roles.statement(random)
        script.add(replace(plain(text), role=role))
    script.add_plain(*roles.FINAL_QUERIES, "SELECT * FROM t")
    return script


def _vectors(random: Random) -> Script:
    script = Script(random, indexes.vector_table(random))
    script.add_plain(*indexes.create_vector_indexes(random))
    for _ in range(STEPS // 30):
        script.add_write(indexes.write_vector)
        for _ in range(5):
            script.add_select(indexes.nearest)
    return script


def _definitions(random: Random) -> Script:
    script = Script(random, None)
    script.add_plain(*definitions.FIXTURE)
    script.add_plain(*(definitions.definition(random) for _ in range(STEPS // 15)), *definitions.SCHEMA_QUERIES)
    return script


def _views(random: Random) -> Script:
    if random.random() < 0.4:
        script = Script(random, None)
        script.add_plain(*views.FIXTURE, *(views.definition(random) for _ in range(STEPS // 15)), *views.SCHEMA_QUERIES)
        return script
    table = tables.ordinary(random)
    # Cassandra refuses `SELECT *` in the view of a table that has static columns.
    for column in table.others if random.random() < 0.7 else []:
        column.is_static = False
    table.has_server_timestamps = random.random() < 0.25
    script, (view, create) = Script(random, table), views.view_of(random, table)
    script.audit += "; SELECT * FROM mv"
    is_built_later = random.random() < 0.3
    script.add_plain(*([] if is_built_later else [create]))
    script.fill()
    script.add_plain(*([create] if is_built_later else []))
    share_of_conditions = 0.5 * table.has_server_timestamps
    script.mix(STEPS, share_of_conditions=share_of_conditions, select=lambda draft: views.select(draft, view))
    return script


KINDS: dict[str, Callable[[Random], Script]] = {
    "plain": _plain,
    "altered": _altered,
    "conditional": _conditional,
    "counters": _counters,
    "compact": _compact,
    "indexed": _indexed,
    "vectors": _vectors,
    "definitions": _definitions,
    "sasi": _sasi,
    "masked": _masked,
    "roles": _roles,
    "views": _views,
}
# Seeds take their kinds from this list in turn. Views have a run of their own.
ROTATION = (
    "masked conditional sasi roles plain altered conditional counters compact indexed vectors definitions".split()
)


def generate(seed: int, kind: str | None = None) -> Scenario:
    kind = kind or ROTATION[seed % len(ROTATION)]
    return KINDS[kind](Random(seed)).finish(f"--kind {kind} --seed {seed}")
