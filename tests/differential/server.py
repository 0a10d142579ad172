"""A connection that runs steps on one server, by version 5 of the native protocol.

It is built from the Python driver's codecs. The driver's sessions cannot send a request's own "now", which makes TTLs
deterministic, and they reload the schema after each change.
"""

import io
import socket
import struct
import time
from dataclasses import replace

from answers import Answer, decode
from cassandra import ConsistencyLevel
from cassandra import protocol as wire
from cassandra.connection import segment_codec_no_compression as segments
from steps import ACTORS, GROUPS, KEYSPACE, PASSWORD, SUPERUSER, Statement, Step, Unset, plain

PORT = 9042
TIMEOUT_SECONDS = 120
VERSION = 5
HEADER = struct.Struct(">BBhBi")
STARTUP, QUERY, PREPARE, EXECUTE, BATCH = 0x01, 0x07, 0x09, 0x0A, 0x0D
READY, AUTHENTICATE, AUTH_RESPONSE = 0x02, 0x03, 0x0F
WITH_VALUES, WITH_PAGE_SIZE, WITH_PAGING_STATE, WITH_TIMESTAMP, WITH_NOW = 0x01, 0x04, 0x08, 0x20, 0x100
SEGMENT_CHECKSUM_BYTES = 4
# No generated table has this many rows, so a result with more pages never ends.
PAGES_MAX = 2000
PREPARATIONS_MAX = 3


class Server:
    """Runs steps in `keyspace`. `start_time` is the "now" of a scenario's first step, in seconds since 1970.
    An empty `role` is for a server without logins."""

    def __init__(self, address: str, keyspace: str, start_time: int, role: str = SUPERUSER) -> None:
        self.keyspace = keyspace
        self._address = address
        self._start_time = start_time
        # The connections of other roles. Each is opened by the role's first step.
        self._actors: dict[str, Server] = {}
        self._may_have_roles = False
        self._socket = socket.create_connection((address, PORT), TIMEOUT_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self._socket.makefile("rb")
        try:
            self._log_in(role.replace(KEYSPACE, keyspace))
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        self._close_actors()
        self._input.close()
        self._socket.close()

    def drop_roles(self) -> None:
        self._close_actors()
        for role in (*ACTORS, *GROUPS) if self._may_have_roles else ():
            self.require(f"DROP ROLE IF EXISTS {role}")
        self._may_have_roles = False

    def require(self, text: str) -> Answer:
        """Runs a statement that must succeed."""
        answer = self.run(plain(text))
        if answer.is_error:
            raise RuntimeError(f"{text}: {answer.outcome}: {answer.message}")
        return answer

    def run(self, step: Step) -> Answer:
        """Prepares the statements that ask for it, executes the step, and fetches all pages."""
        if step.role:
            return self._actor(step.role).run(replace(step, role=None))
        self._may_have_roles |= step.text.startswith("CREATE ROLE")
        for _ in range(PREPARATIONS_MAX):
            answer = self._run_once(step)
            # The statements of other connections can push a prepared statement out of the server's cache.
            if answer.outcome != "Unprepared":
                break
        return answer

    def _log_in(self, role: str) -> None:
        body = io.BytesIO()
        wire.write_stringmap(body, {"CQL_VERSION": "3.4.7"})
        self._socket.sendall(HEADER.pack(VERSION, 0, 0, STARTUP, body.tell()) + body.getvalue())
        *_, opcode, length = HEADER.unpack(self._read(HEADER.size))
        content = self._read(length)
        if opcode == READY and not role:
            return
        if opcode != AUTHENTICATE:
            raise ConnectionError(f"{self._address} refuses the connection or asks for no password: {content!r}")
        body = io.BytesIO()
        wire.write_longstring(body, f"\0{role}\0{PASSWORD}")
        answer = self._request(AUTH_RESPONSE, body)
        if answer.is_error:
            raise ConnectionError(f"{self._address} refuses the login of {role}: {answer.message}")

    def _actor(self, role: str) -> Server:
        if role not in self._actors:
            self._actors[role] = Server(self._address, self.keyspace, self._start_time, role)
            self._actors[role].require(f"USE {KEYSPACE}")
        return self._actors[role]

    def _close_actors(self) -> None:
        while self._actors:
            self._actors.popitem()[1].close()

    def _run_once(self, step: Step) -> Answer:
        prepared = {}
        for statement in step.statements:
            if statement.is_prepared:
                prepared[statement] = self._prepare(statement)
                if prepared[statement].is_error:
                    return prepared[statement]
        answer = self._pages(step, prepared) if step.batch_type is None else self._batch(step, prepared)
        return replace(answer, prepared=[each.prepared[0] for each in prepared.values()]) if prepared else answer

    def wait_for_indexes(self) -> None:
        """Waits until the keyspace's indexes are built. Until then, Cassandra fails the queries that need them."""
        wanted = self.require(f"SELECT index_name FROM system_schema.indexes WHERE keyspace_name = '{KEYSPACE}'").rows
        built = f"SELECT index_name FROM system.\"IndexInfo\" WHERE table_name = '{KEYSPACE}'"
        self._wait_until_listed(wanted, built)

    def wait_for_views(self) -> None:
        """Waits until the materialized views of the keyspace are built."""
        where = f"WHERE keyspace_name = '{KEYSPACE}'"
        wanted = self.require(f"SELECT view_name FROM system_schema.views {where}").rows
        self._wait_until_listed(wanted, f"SELECT view_name FROM system.built_views {where}")

    def _wait_until_listed(self, wanted: list[tuple[bytes | None, ...]], built: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while wanted and not set(wanted) <= set(self.require(built).rows):
            if time.monotonic() > deadline:
                raise TimeoutError(f"{wanted} are not built after {TIMEOUT_SECONDS} s")
            time.sleep(0.02)

    def _prepare(self, statement: Statement) -> Answer:
        body = io.BytesIO()
        self._write_text(body, statement)
        wire.write_uint(body, 0)
        return self._request(PREPARE, body)

    def _pages(self, step: Step, prepared: dict[Statement, Answer]) -> Answer:
        (statement,) = step.statements
        rows, paging_state = [], None
        for _ in range(PAGES_MAX):
            body = io.BytesIO()
            if statement.is_prepared:
                for each in prepared[statement].ids:
                    wire.write_string(body, each)
            else:
                self._write_text(body, statement)
            self._write_parameters(body, step, statement if statement.values else None, paging_state)
            page = self._request(EXECUTE if statement.is_prepared else QUERY, body)
            if page.is_error:
                return page
            if step.page_size and page.paging_state and len(page.rows) > step.page_size:
                return Answer("BadPaging", "a page is longer than the page size")
            rows += page.rows
            paging_state = page.paging_state
            if paging_state is None:
                return replace(page, rows=rows)
        return Answer("BadPaging", "the pages do not end")

    def _batch(self, step: Step, prepared: dict[Statement, Answer]) -> Answer:
        body = io.BytesIO()
        wire.write_byte(body, step.batch_type)
        wire.write_short(body, len(step.statements))
        for statement in step.statements:
            wire.write_byte(body, statement.is_prepared)
            if statement.is_prepared:
                wire.write_string(body, prepared[statement].ids[0])
            else:
                self._write_text(body, statement)
            _write_values(body, statement)
        self._write_parameters(body, step, None, None)
        return self._request(BATCH, body)

    def _write_text(self, body: io.BytesIO, statement: Statement) -> None:
        wire.write_longstring(body, statement.text.replace(KEYSPACE, self.keyspace))

    def _write_parameters(
        self, body: io.BytesIO, step: Step, values_of: Statement | None, paging_state: bytes | None
    ) -> None:
        optional = [
            (WITH_VALUES, _write_values, values_of),
            (WITH_PAGE_SIZE, wire.write_int, step.page_size),
            (WITH_PAGING_STATE, wire.write_longstring, paging_state),
            (WITH_TIMESTAMP, wire.write_long, step.timestamp),
            (WITH_NOW, wire.write_int, self._start_time + step.seconds),
        ]
        wire.write_consistency_level(body, ConsistencyLevel.QUORUM)
        wire.write_uint(body, sum(flag for flag, _, value in optional if value is not None))
        for _, write, value in optional:
            if value is not None:
                write(body, value)

    def _request(self, opcode: int, body: io.BytesIO) -> Answer:
        output = io.BytesIO()
        segments.encode(output, HEADER.pack(VERSION, 0, 0, opcode, body.tell()) + body.getvalue())
        self._socket.sendall(output.getvalue())
        frame = self._read_segment()
        _, flags, _, opcode, length = HEADER.unpack_from(frame)
        while len(frame) < HEADER.size + length:
            frame += self._read_segment()
        return decode(opcode, flags, frame[HEADER.size :])

    def _read_segment(self) -> bytes:
        header = segments.decode_header(io.BytesIO(self._read(segments.header_length_with_crc)))
        return segments.decode(io.BytesIO(self._read(header.payload_length + SEGMENT_CHECKSUM_BYTES)), header).payload

    def _read(self, length: int) -> bytes:
        data = self._input.read(length)
        if len(data) < length:
            raise ConnectionError(f"{self._socket.getpeername()[0]} has closed the connection")
        return data


def _write_values(body: io.BytesIO, statement: Statement) -> None:
    wire.write_short(body, len(statement.values))
    for value in statement.values:
        if value is Unset.UNSET:
            wire.write_int(body, -2)
        else:
            wire.write_value(body, value)
