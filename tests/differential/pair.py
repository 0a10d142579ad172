"""Runs each step on both servers, and keeps their keyspaces in the same state."""

import dataclasses
from collections.abc import Sequence

from differences import Difference, compare
from server import Server
from steps import KEYSPACE, OTHER_KEYSPACE, Effect, Step, plain
from twin import Twin, depends_on_analyser
from view_rules import rows_by_table

REPLICATION = "{'class': 'SimpleStrategy', 'replication_factor': 1}"


class Pair:
    """Starling and the server that it is compared with."""

    def __init__(self, ours: Server, theirs: Server) -> None:
        self._ours, self._theirs = ours, theirs
        # The steps that both servers have accepted since the last reset, without those that only read.
        self.history: list[Step] = []
        # Whether both servers have accepted the last step.
        self.was_accepted = False
        self._is_schema_known = False
        self._twins = {has_analysers: Twin(theirs, has_analysers) for has_analysers in (False, True)}

    def run(self, step: Step, audit: str | None) -> list[Difference]:
        """Runs a step. After a write, `audit` reads the table on both servers."""
        ours, theirs = self._ours.run(step), self._theirs.run(step)
        self.was_accepted = not ours.is_error and not theirs.is_error
        if step.effect is Effect.SCHEMA:
            self._is_schema_known &= ours.is_error == theirs.is_error
            if "INDEX" in step.text and not theirs.is_error:
                self._theirs.wait_for_indexes()
            if step.text.startswith("CREATE MATERIALIZED VIEW") and self.was_accepted:
                self._ours.wait_for_views()
                self._theirs.wait_for_views()
        if self.was_accepted and step.effect is not Effect.NOTHING:
            self.history.append(step)
        found = compare(step, ours, theirs)
        if step.effect is Effect.NOTHING:
            return self._with_scan(found) if any(each.is_about_result for each in found) else found
        return found + (self.audit(step, audit) if self.was_accepted else [])

    def audit(self, after: Step, audit: str | None) -> list[Difference]:
        """Compares the stored rows."""
        for query in audit.split("; ") if audit else []:
            read = plain(query, seconds=after.seconds)
            ours, theirs = self._ours.run(read), self._theirs.run(read)
            if stored := compare(read, ours, theirs):
                is_view = query.endswith(" mv")
                scan = rows_by_table(self._theirs, self.history, theirs, after.seconds) if is_view else None
                return [
                    dataclasses.replace(each, step=after, aspect=f"stored {each.aspect}", scan=scan) for each in stored
                ]
        return []

    def reset(self, steps: Sequence[Step] = ()) -> None:
        """Brings both keyspaces into the state after these steps. Keeps the schema if it can: changing it is slow."""
        schema = _leading_schema(steps)
        for twin in self._twins.values():
            twin.drop()
        if schema and self._is_schema_known and schema == [s for s in self.history if s.effect is Effect.SCHEMA]:
            self._truncate()
            self.history, steps = schema, steps[len(schema) :]
        else:
            self._is_schema_known = False
            _empty(self._ours)
            _empty(self._theirs)
            self.history, self._is_schema_known = [], True
        for step in steps:
            self.run(step, None)

    def undo_on_starling(self) -> None:
        """Undoes a step that only Starling has accepted. That is much faster than a reset of Cassandra."""
        _empty(self._ours)
        for step in self.history:
            self._ours.run(step)

    def drop(self) -> None:
        self._is_schema_known = False
        for server in (self._ours, self._theirs):
            _drop(server)

    def _with_scan(self, found: list[Difference]) -> list[Difference]:
        """Adds the answer of a scan to the differences of a query. If Cassandra has refused the query, then
        Starling's rows are compared with the scan's."""
        step, ours, theirs = found[0].step, found[0].ours, found[0].theirs
        scan = self._twins[depends_on_analyser(self.history, step)].scan(self.history, step)
        found = [dataclasses.replace(each, scan=scan) for each in found]
        if scan and theirs.is_error and not scan.is_error:
            found += [each for each in compare(step, ours, scan) if each.aspect == "rows"]
        return found

    def _truncate(self) -> None:
        tables = self._ours.require(f"SELECT table_name FROM system_schema.tables WHERE keyspace_name = '{KEYSPACE}'")
        for (table,) in tables.rows:
            for server in (self._ours, self._theirs):
                server.require(f'TRUNCATE "{table.decode()}"')


def _drop(server: Server) -> None:
    server.drop_roles()
    for keyspace in (KEYSPACE, OTHER_KEYSPACE):
        server.require(f"DROP KEYSPACE IF EXISTS {keyspace}")


def _empty(server: Server) -> None:
    _drop(server)
    server.require(f"CREATE KEYSPACE {KEYSPACE} WITH replication = {REPLICATION}")
    server.require(f"USE {KEYSPACE}")


def _leading_schema(steps: Sequence[Step]) -> list[Step]:
    count = next((at for at, step in enumerate(steps) if step.effect is not Effect.SCHEMA), len(steps))
    return list(steps[:count])
