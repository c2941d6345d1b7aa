"""A fake application for a generic consumer: keeps a session with the ensemble that its properties file names.

It touches /run/orders.answered whenever ZooKeeper answers a ping.
"""

import itertools
import socket
import struct
import sys
import time
from pathlib import Path

SESSION_TIMEOUT_MS = 30_000
PING = struct.pack(">ii", -2, 11)
NEW_SESSION = struct.pack(">qi", 0, 16) + bytes(16)


def exchange(connection: socket.socket, request: bytes) -> bytes:
    connection.sendall(struct.pack(">i", len(request)) + request)
    (length,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    return connection.recv(length, socket.MSG_WAITALL)


def main() -> None:
    servers = Path(sys.argv[1]).read_text().strip().partition("=")[2].split(",")
    session = NEW_SESSION
    for server in itertools.cycle(servers):
        host, port = server.split(":")
        try:
            with socket.create_connection((host, int(port)), timeout=10) as connection:
                response = exchange(connection, struct.pack(">iqi", 0, 0, SESSION_TIMEOUT_MS) + session)
                # The id and the password. Both are zero after an expiry, which asks for a new session.
                session = response[8:36]
                while True:
                    exchange(connection, PING)
                    Path("/run/orders.answered").touch()
                    time.sleep(0.5)
        except (OSError, struct.error):
            time.sleep(0.2)


main()
