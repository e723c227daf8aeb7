"""Drives headless Chromium."""

import base64
import itertools
import json
import os
import signal
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from websockets.sync.client import connect

from .cluster import Cluster
from .waiting import until_equal

until = partial(until_equal, seconds=120, pause=0.1)


class Browser:
    """Speaks the DevTools protocol."""

    def __init__(self, cluster: Cluster) -> None:
        flags = ["--headless", "--no-sandbox", "--disable-background-networking", "--no-proxy-server"]
        process = cluster.spawn("setsid", "chromium", *flags, "--user-data-dir=profile", "--remote-debugging-port=0")
        cluster.callback(os.killpg, process.pid, signal.SIGKILL)
        address = cluster.folder / "profile/DevToolsActivePort"
        until(lambda: address.exists() and len(address.read_text().split()), 2)
        self.socket = cluster.enter_context(
            connect("ws://127.0.0.1:" + "".join(address.read_text().split()), max_size=None, open_timeout=60)
        )
        self.ids = itertools.count(1)

    def call(self, method: str, session: str | None = None, **params: Any) -> Any:
        command = {"id": next(self.ids), "method": method, "params": params}
        self.socket.send(json.dumps(command | ({"sessionId": session} if session else {})))
        while (reply := json.loads(self.socket.recv(60))).get("id") != command["id"]:
            assert reply.get("method") != "Runtime.exceptionThrown", reply
        assert "result" in reply and "exceptionDetails" not in reply["result"], reply
        return reply["result"]


class Tab:
    def __init__(self, browser: Browser, url: str, prelude: str = "") -> None:
        self.browser = browser
        target = browser.call("Target.createTarget", url="about:blank", newWindow=True)
        self.session = browser.call("Target.attachToTarget", **target, flatten=True)["sessionId"]
        self.call("Runtime.enable")
        self.call("Page.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=prelude)
        self.call("Page.navigate", url=url)

    def call(self, method: str, **params: Any) -> Any:
        return self.browser.call(method, self.session, **params)

    def run(self, script: str) -> Any:
        """The value of a JavaScript expression."""
        return self.call("Runtime.evaluate", expression=script, returnByValue=True)["result"].get("value")

    def texts(self, selector: str) -> list[str]:
        return self.run(f"[...document.querySelectorAll({selector!r})].map((node) => node.textContent)")

    def shows(self, selector: str, *texts: str) -> None:
        """Waits until the selected elements have exactly these texts."""
        until(lambda: self.texts(selector), list(texts))

    def resize(self, width: int) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=720, deviceScaleFactor=1, mobile=False)

    def save(self, folder: str | Path, prepare: Callable[[], object]) -> None:
        """Takes a narrow and a wide screenshot in each theme."""
        for width, theme in itertools.product((360, 1280), ("light", "dark")):
            self.resize(width)
            self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
            prepare()
            Path(folder, f"{width}-{theme}.png").write_bytes(
                base64.b64decode(self.call("Page.captureScreenshot")["data"])
            )
