"""Starts and stops child processes, and finds ports for them."""

import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from signal import SIGKILL, Signals
from subprocess import Popen
from typing import Any

Command = Sequence[str | Path]
# With this prefix, a command cannot outlive the thread that starts it, even if the script is killed.
TIED = ["setpriv", "--pdeathsig", "KILL"]


def spawn(command: Command, log: str | Path | None = None, **options: Any) -> Popen:
    """Starts a process. Its output and errors are appended to `log`, unless `options`, those of `Popen`, say where."""
    if log is None:
        return Popen(command, **options)
    with open(log, "a") as file:
        return Popen(command, **{"stdout": file, "stderr": file} | options)


def halt(process: Popen, signal: Signals = SIGKILL) -> None:
    """Sends the signal if the process still runs, and waits for its exit."""
    process.send_signal(signal)
    process.wait()


@contextmanager
def running(
    command: Command, log: str | Path | None = None, ending: Signals = SIGKILL, **options: Any
) -> Iterator[Popen]:
    """Spawns a process, and halts it with the signal `ending` when the block is left."""
    process = spawn(command, log, **options)
    try:
        yield process
    finally:
        halt(process, ending)


def free_ports(count: int) -> list[int]:
    """Different ports that are free on 127.0.0.1 at this moment."""
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def listens(port: int, host: str = "127.0.0.1") -> bool:
    """Whether the port accepts a connection."""
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0
