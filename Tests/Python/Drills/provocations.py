"""Steps that several incidents share."""

import os
import socket
import time
from collections.abc import Callable

from .lab import Lab


def redis(lab, *commands, connection=None):
    """Sends inline commands and waits for a reply. The connection stays open."""
    connection = connection or lab.enter_context(socket.create_connection(("127.0.0.1", 6379)))
    connection.sendall("".join(command + "\r\n" for command in commands).encode())
    connection.recv(1 << 20)
    return connection


def random_names(count):
    return [os.urandom(6).hex() for _ in range(count)]


def drop(lab: Lab, packets: str) -> None:
    chain = "add table inet t; add chain inet t c { type filter hook input priority 0; }"
    lab.run(f"nft '{chain}; add rule inet t c {packets} drop'")


def after_steady_minutes(usual: str, changed: str) -> Callable[[], str]:
    change = time.monotonic() + 200
    return lambda: usual if time.monotonic() < change else changed
