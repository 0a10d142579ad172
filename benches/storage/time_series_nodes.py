"""The nodes and the client of time_series.py."""

import contextlib
import os
import socket
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# An opcode and a body of protocol version 4.
Request = tuple[int, bytes]
QUORUM = b"\x00\x04"


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def execute(statement: bytes, *values: bytes) -> Request:
    return 10, statement + QUORUM + b"\x03" + struct.pack(">h", len(values)) + b"".join(map(sized, values))


class Client:
    """It sends many requests at once, because a driver in Python would be slower than the server."""

    def __init__(self, host: str) -> None:
        self.socket = socket.create_connection((host, 9042), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb", 1 << 20)
        self.ask([(1, b"\x00\x01\x00\x0bCQL_VERSION\x00\x053.0.0")])

    def ask(self, requests: list[Request]) -> bytes:
        """Returns the body of the last answer."""
        frames = (struct.pack(">BBhB", 4, 0, n, opcode) + sized(body) for n, (opcode, body) in enumerate(requests))
        self.socket.sendall(b"".join(frames))
        for _ in requests:
            opcode, length = struct.unpack(">4xBi", self.input.read(9))
            body = self.input.read(length)
            if opcode == 0:
                raise SystemExit(f"a request has failed: {body[:300]!r}")
        return body

    def query(self, text: str) -> None:
        self.ask([(7, sized(text.encode()) + QUORUM + b"\x00")])

    def prepare(self, text: str) -> bytes:
        body = self.ask([(9, sized(text.encode()))])
        return body[4 : 6 + body[5]]


@dataclass
class Node:
    starling: str
    host: str
    directory: Path
    process: subprocess.Popen[bytes]

    def cpu_us(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) * 1e6 / os.sysconf("SC_CLK_TCK")

    def written_bytes(self) -> int:
        words = Path(f"/proc/{self.process.pid}/io").read_text().split()
        return int(words[words.index("write_bytes:") + 1])

    def disk_bytes(self) -> int:
        total = 0
        for path in [*self.directory.glob("*.sst"), *self.directory.glob("*.blob")]:
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_size
        return total

    def admin(self, command: str) -> None:
        subprocess.run([self.starling, "admin", "--host", self.host, command], check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def cluster(starling: str, count: int, **settings: str) -> Iterator[tuple[Client, list[Node]]]:
    """Yields a client and the nodes. The keyspace `b` has a replica on each node."""
    network, nodes = os.environ.get("NETWORK", "127.0.94"), []
    with contextlib.ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        settings |= {"commitlog_sync": "periodic", "log": "error", "dev_ca": str(root / "ca")}
        environment = os.environ | {f"STARLING_{name.upper()}": value for name, value in settings.items()}
        for host in (f"{network}.{number + 1}" for number in range(count)):
            command = [starling, "node", "--data-dir", str(root / host), "--listen", host, "--seed", f"{network}.1"]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, env=environment))
            stack.callback(process.kill)
            if process.stdout is None or not process.stdout.readline():
                raise SystemExit(f"the node {host} has not started")
            nodes.append(Node(starling, host, root / host, process))
        client = Client(nodes[0].host)
        replication = {"class": "SimpleStrategy", "replication_factor": count}
        client.query(f"CREATE KEYSPACE b WITH replication = {replication}")
        yield client, nodes
