"""Speaks HTTP to nodes, and reads their WebSockets. Needs only the standard library."""

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Any
from urllib.request import Request, urlopen

Headers = dict[str, str]


def exchange(
    link: HTTPConnection, path: str, body: Any = None, headers: Headers | None = None, method: str | None = None
) -> tuple[int, str]:
    """Sends one request, closes the link, and returns the status and the text. A body is posted as JSON."""
    with closing(link):
        link.request(method or ("POST" if body else "GET"), path, body and json.dumps(body), headers or {})
        response = link.getresponse()
        return response.status, response.read().decode()


def call_api(address: str, method: str, parameters: Any, headers: Headers, timeout: float | None = 30) -> Any:
    """The reply of the HTTP API at HOST:PORT, with its `result` or `error`. A failed status raises `HTTPError`."""
    request = Request(f"http://{address}/api/{method}", json.dumps(parameters).encode(), headers)
    with urlopen(request, timeout=timeout) as response:
        return json.load(response)


def frame(link: Any, text: str) -> Any:
    """Skips a WebSocket's frames until one contains the text, and returns its JSON."""
    while text not in (found := link.recv(30)):
        pass
    return json.loads(found)
