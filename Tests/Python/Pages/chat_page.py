"""Uses the chat of `vencejo cluster` in headless Chromium, with each transport, while its node is killed.

Usage: chat_page.py VENCEJO [chat|without_editing]
With SCREENSHOTS set to a folder, it saves the page there in two sizes and both themes.
"""

import json
import os
import signal
from pathlib import Path

from ..harness.chromium import Browser, Tab, until
from ..harness.cluster import PROGRAM, Cluster, main


class Page(Tab):
    def __init__(self, browser, url, name, prelude=""):
        super().__init__(browser, url, prelude)
        until(lambda: len(self.texts("#status.up")), 1)
        self.fill("name", name)

    def fill(self, field, value):
        self.run(f"""{{
            const field = document.getElementById({field!r});
            field.value = {json.dumps(value)};
            for (const type of ["input", "change"]) field.dispatchEvent(new Event(type));
        }}""")

    def say(self, text):
        self.fill("text", text)
        self.run("document.getElementById('send').click()")

    def press(self, label, text):
        """Presses a button of the message with this text."""
        self.run(f"""[...document.querySelectorAll("#messages button")].find((button) =>
            button.textContent === {label!r} && button.closest(".message").querySelector("p").textContent === {text!r}
        ).click()""")

    def reload(self):
        self.run("window.isOld = true; location.reload()")
        until(lambda: self.run("!window.isOld"), True)

    def typed(self):
        return self.run("document.getElementById('text').value")


MESSAGES = "#messages .message p"
OWN = ".message:has(button) p"
DELETED = "This message was deleted."
WITHOUT_WEBSOCKETS = "WebSocket = class extends WebSocket { constructor(url) { super(url.replace('?', '/no?')) } }"


def start(cluster):
    cluster.configure("[cluster]\nthreads = 1", "[log]\nmin_free_disk = 0", '[admin]\nhost = "localhost"')
    cluster.environment["VENCEJO_CLUSTER_PARTITIONS"] = "2"
    program = cluster.spawn(PROGRAM, "cluster", "--no-table")
    cluster.callback(program.wait)
    cluster.callback(program.terminate)
    browser = Browser(cluster)
    for port in 8000, 8010, 8020:
        # A new cluster that is not ready yet may be below the feature level of edits.
        cluster.await_url(f"http://localhost:{port + 1000}/health/ready", program)
        cluster.await_url(f"http://localhost:{port}/streams/demo:lobby", program)
    return program, browser, *(f"http://{cluster.host}:{port}/" for port in (8000, 8020))


def chat(cluster):
    program, browser, first, third = start(cluster)
    assert b"read_messages" in cluster.await_url("http://localhost:9000/whoami", program)
    ann, bob, eva = (
        Page(browser, first, "Ann"),
        Page(browser, third, "Bob"),
        Page(browser, first, "Eva", WITHOUT_WEBSOCKETS),
    )
    bob.fill("transport", "sse")
    for page, status in (ann, "WebSocket"), (bob, "SSE"), (eva, "HTTP stream"):
        until(lambda: page.texts("#status")[0].split(" · ")[-1], status)
        page.shows("#online bdi", "Ann", "Bob", "Eva")

    said = []

    def say(page, text):
        page.say(text)
        said.append(text)
        bob.shows(MESSAGES, *said)

    def bob_types():
        until(lambda: bob.fill("text", "And") or ann.texts("#typing"), ["Bob is typing…"])

    say(eva, "My proxy blocks WebSockets, and I am here anyway.")
    bob_types()
    say(bob, "What happens if your node dies?")
    ann.shows("#typing", "")
    say(ann, "Let's find out.")
    ann.shows(OWN, said[2])
    until(lambda: ann.texts("#kill")[0].startswith("kill -9 "), True)
    victim = ann.texts("#status")[0].split()[0]
    pid = int(ann.texts("#kill")[0].split()[-1])
    assert f"PPid:\t{program.pid}\n" in Path(f"/proc/{pid}/status").read_text()
    # The frozen node neither takes Ann's message and edit nor delivers Bob's.
    os.kill(pid, signal.SIGSTOP)
    try:
        say(bob, "Ann?")
        bob.press("Edit", said[1])
        said[1] = "What happens if your node is killed?"
        bob.say(said[1])
        ann.press("Edit", said[2])
        said[2] = "<i>Let's</i> find out."
        ann.say(said[2])
        ann.say("Still here, on another node.")
    finally:
        os.kill(pid, signal.SIGKILL)
    said.append("Still here, on another node.")
    for page in ann, bob, eva:
        page.shows(MESSAGES, *said)
        page.shows("#unsent > *")
        page.shows("#online bdi", "Ann", "Bob", "Eva")
    assert any(note.startswith(f"Lost {victim}") and note.endswith("Nothing missed.") for note in ann.texts(".note"))

    eva.shows(OWN, said[0])
    eva.press("Delete", said[0])
    said[0] = DELETED
    for page in ann, bob, eva:
        page.shows(MESSAGES, *said)
    eva.shows(OWN)
    # After a reload, messages appear once, as they are now, and still belong to their senders.
    bob.reload()
    bob.shows(MESSAGES, *said)
    bob.shows(OWN, said[1], said[3])
    assert ["edited" in detail for detail in bob.texts("#messages small")] == [False, True, True, False, False]
    ann.fill("text", "A draft")
    ann.press("Edit", said[2])
    assert ann.typed() == said[2]
    ann.run("document.getElementById('cancel').click()")
    assert ann.typed() == "A draft"

    markup = "<img src=x onerror=alert(1)> ñ🐦 " + "w" * 300
    eva.run("location.hash = '#ideas'")
    eva.shows("#title", "# ideas")
    eva.say(markup)
    ann.shows('#rooms [data-unread="1"]', "# ideas")
    if "SCREENSHOTS" in os.environ:
        ann.press("Edit", said[2])
        ann.save(os.environ["SCREENSHOTS"], bob_types)
    cluster.run("sh", "-c", eva.texts("#write")[0])
    late = Page(browser, third + "#ideas", "<b>Zoe</b>")
    late.shows(MESSAGES, markup, "Hello")
    late.shows("#online bdi", "<b>Zoe</b>", "Ann", "Bob", "Eva")
    late.resize(360)
    assert late.run("[document.body, scroller].every((box) => box.scrollWidth <= 360)")


def without_editing(cluster):
    cluster.remove_demo_rooms()
    _, browser, first, third = start(cluster)
    ann = Page(browser, first, "Ann")
    ann.say("Hello")
    ann.shows(MESSAGES, "Hello")
    for page in ann, Page(browser, third, "Bob"):
        page.shows(MESSAGES, "Hello")
        page.shows("#online bdi", "Ann", "Bob")
        page.shows(OWN)


main({"chat": (chat, Cluster), "without_editing": (without_editing, Cluster)})
