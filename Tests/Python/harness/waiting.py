"""What several scripts need."""

import socket
import time
from contextlib import ExitStack, suppress


def until(condition, what="a condition", seconds=60, pause=0.05, ignoring=()):
    """Polls until `condition` returns a true value, and returns it. `what` may be a function, called on a timeout."""
    deadline = time.monotonic() + seconds
    while True:
        with suppress(*ignoring):
            if result := condition():
                return result
        assert time.monotonic() < deadline, f"timed out waiting for {what() if callable(what) else what}"
        time.sleep(pause)


def free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
