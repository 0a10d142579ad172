"""A UDP relay that puts a slow link between two datacenters on loopback.

Usage: slow_link.py NETWORK NODES LOCAL_NODES ROUND_TRIP_MS LOSS

Node N listens on NETWORK.N, and is known to the other nodes as NETWORK.(100 + N), where this relay listens.
The first LOCAL_NODES nodes are in one datacenter, and the rest in the other. Only packets between the datacenters
are delayed and lost.
"""

import random
import select
import socket
import sys
import time
from collections import deque

PORT = 7000
BUFFER_BYTES = 4 << 20
# Such a link has no jumbo frames. A longer packet is cut, and its receiver drops it.
PACKET_BYTES_MAX = 1472
Address = tuple[str, int]


def open_socket(address: Address) -> socket.socket:
    opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    opened.bind(address)
    return opened


def relay(network: str, nodes: int, local_nodes: int, delay_s: float, loss: float) -> None:
    addresses = {node: (f"{network}.{node}", PORT) for node in range(1, nodes + 1)}
    sockets = {node: open_socket((f"{network}.{100 + node}", PORT)) for node in addresses}
    senders = {address: node for node, address in addresses.items()}
    receivers = {opened: node for node, opened in sockets.items()}
    delayed: deque[tuple[float, socket.socket, bytes, Address]] = deque()
    while True:
        timeout_s = max(delayed[0][0] - time.monotonic(), 0) if delayed else None
        for readable in select.select(receivers, [], [], timeout_s)[0]:
            receiver, due = receivers[readable], time.monotonic() + delay_s
            for _ in range(64):
                try:
                    packet, source = readable.recvfrom(PACKET_BYTES_MAX, socket.MSG_DONTWAIT)
                except BlockingIOError:
                    break
                sender = senders[source]
                if (sender <= local_nodes) == (receiver <= local_nodes):
                    sockets[sender].sendto(packet, addresses[receiver])
                elif random.random() >= loss:
                    delayed.append((due, sockets[sender], packet, addresses[receiver]))
        now = time.monotonic()
        while delayed and delayed[0][0] <= now:
            _, outgoing, packet, target = delayed.popleft()
            outgoing.sendto(packet, target)


if __name__ == "__main__":
    relay(
        sys.argv[1],
        int(sys.argv[2]),
        int(sys.argv[3]),
        float(sys.argv[4]) / 2000,
        float(sys.argv[5]),
    )
