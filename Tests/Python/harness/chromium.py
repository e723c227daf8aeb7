"""Drives headless Chromium."""

import base64
import itertools
import json
import os
import signal
from functools import partial
from pathlib import Path

from websockets.sync.client import connect

from harness.waiting import until_equal

until = partial(until_equal, seconds=120, pause=0.1)


class Browser:
    """Speaks the DevTools protocol."""

    def __init__(self, starter):
        flags = ["--headless", "--no-sandbox", "--disable-background-networking", "--no-proxy-server"]
        process = starter.spawn("setsid", "chromium", *flags, "--user-data-dir=profile", "--remote-debugging-port=0")
        starter.callback(os.killpg, process.pid, signal.SIGKILL)
        address = starter.folder / "profile/DevToolsActivePort"
        until(lambda: address.exists() and len(address.read_text().split()), 2)
        self.socket = starter.enter_context(
            connect("ws://127.0.0.1:" + "".join(address.read_text().split()), max_size=None, open_timeout=60)
        )
        self.ids = itertools.count(1)

    def call(self, method, session=None, **params):
        command = {"id": next(self.ids), "method": method, "params": params}
        self.socket.send(json.dumps(command | ({"sessionId": session} if session else {})))
        while (reply := json.loads(self.socket.recv(60))).get("id") != command["id"]:
            assert reply.get("method") != "Runtime.exceptionThrown", reply
        assert "result" in reply and "exceptionDetails" not in reply["result"], reply
        return reply["result"]


class Tab:
    def __init__(self, browser, url, prelude=""):
        self.browser = browser
        target = browser.call("Target.createTarget", url="about:blank", newWindow=True)
        self.session = browser.call("Target.attachToTarget", **target, flatten=True)["sessionId"]
        self.call("Runtime.enable")
        self.call("Page.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=prelude)
        self.call("Page.navigate", url=url)

    def call(self, method, **params):
        return self.browser.call(method, self.session, **params)

    def run(self, script):
        return self.call("Runtime.evaluate", expression=script, returnByValue=True)["result"].get("value")

    def texts(self, selector):
        return self.run(f"[...document.querySelectorAll({selector!r})].map((node) => node.textContent)")

    def shows(self, selector, *texts):
        until(lambda: self.texts(selector), list(texts))

    def resize(self, width):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=720, deviceScaleFactor=1, mobile=False)

    def save(self, folder, prepare):
        for width, theme in itertools.product((360, 1280), ("light", "dark")):
            self.resize(width)
            self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
            prepare()
            Path(folder, f"{width}-{theme}.png").write_bytes(
                base64.b64decode(self.call("Page.captureScreenshot")["data"])
            )
