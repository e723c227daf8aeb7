"""Runs examples/workspace, with its own ports, and uses its page in headless Chromium.

Usage, as root: unshare --net python run.py Manual/workspace.py VENCEJO example|many_rooms
With SCREENSHOTS set to a folder, `example` saves its pictures there.
"""

import json
import os
import subprocess
import sys
import time
import tomllib
import uuid
from http.client import HTTPConnection
from pathlib import Path

import redis

from ..harness.chromium import Tab
from ..harness.chromium import until as until_equal
from ..harness.clients import exchange
from ..harness.cluster import API_KEY, SECRET, SkippedError, main
from ..harness.manual import until
from ..harness.processes import halt
from .first_day import EXAMPLES, INSTALLING, Laptop, press

SETTINGS = (EXAMPLES / "workspace/cluster.toml").read_text()
LEAVE_DELAY = int(tomllib.loads(SETTINGS)["namespace"][0]["leave_delay"].removesuffix("s"))
ANN, BOB, GUS = "team=acme&user=ann&role=staff", "team=acme&user=bob&role=staff", "team=acme&user=gus&role=guest"
OTHER_ANN = "team=globex&user=ann&role=staff"

# Records the page's traffic, and connects it to each of `ports` in turn, as a balancer would. `first` has the sidebar
# as it was first drawn, and the requests until then.
PRELUDE = """
window.confirm = () => true
window.setInterval = () => 0  // The page's regular count would hide a wrong one.
window.sent = []
window.received = []
window.WebSocket = class extends WebSocket {
  constructor(url) {
    super(url.replace("8000", ports[0]))
    ports.push(ports.shift())
    this.addEventListener("message", ({ data }) => received.push(data))
  }
  send(data) {
    if (document.querySelector("#rooms a")) window.first ??= { badges: badges(), sent: [...sent] }
    sent.push(...data.split("\\n").map((line) => JSON.parse(line)).filter(({ id }) => id))
    super.send(data)
  }
}
window.Centrifuge = class extends Centrifuge {
  constructor(url, options) { super(url, { ...options, timeout: 60000 }) }  // The machine may be busy.
}
window.badges = () => Object.fromEntries([...document.querySelectorAll("#rooms a")].map((link) =>
  [link.querySelector(".name").textContent, Number(link.querySelector(".unread").textContent)]))
"""


def sdk():
    if not os.path.isfile(path := os.environ.get("VENCEJO_CENTRIFUGE_JS", "")):
        raise SkippedError("the rest needs VENCEJO_CENTRIFUGE_JS")
    return Path(path).read_text()


class Workspace(Tab):
    def __init__(self, browser, who, room="general", host="localhost", ports=(8000,)):
        # This network does not reach unpkg.
        prelude = f"{sdk()};\nwindow.ports = {list(ports)};{PRELUDE}"
        super().__init__(browser, f"http://{host}:5000/?{who}#{room}", prelude)
        self.shows("#title", room)

    def submit(self, form, **values):
        """Fills in a form and submits it."""
        self.run(f"""{{
            const form = document.querySelector({form!r})
            for (const [name, value] of Object.entries({json.dumps(values)}))
                form[name][typeof value === "boolean" ? "checked" : "value"] = value
            form.requestSubmit()
        }}""")

    def say(self, text, **values):
        self.submit("#composer", text=text, **values)
        until_equal(lambda: self.run("document.forms.composer.text.value"), "")

    def click(self, selector, text=""):
        """Clicks the first match whose row contains the text."""
        self.run(f"""[...document.querySelectorAll({selector!r})]
            .find((node) => node.closest("a, article, form, div").textContent.includes({text!r})).click()""")

    def open(self, room):
        self.click(f'#rooms a[href="#{room}"]')
        self.shows("#title", room)

    def counts(self, **badges):
        """Waits until the sidebar has exactly these rooms and unread counts."""
        until_equal(lambda: sorted(self.run("badges()").items() ^ badges.items()), [], what="the difference")

    def has_received(self, text):
        return self.run(f"received.some((frame) => frame.includes({text!r}))")


def request(path, who, body=None):
    """The backend's status and answer."""
    link = HTTPConnection("127.0.0.1", 5000, timeout=60)
    status, text = exchange(link, f"{path}?{who}", body, {"Content-Type": "application/json"})
    return status, json.loads(text) if status == 200 else None


class Client:
    """A user without the page. Each command has a connection of its own, so there are no pings to answer."""

    def __init__(self, laptop, who):
        self.laptop, self.token = laptop, request("/token", who)[1]["token"]

    def call(self, **command):
        with self.laptop.websocket(open_timeout=60) as socket:
            lines = (json.loads(line) for text in iter(lambda: socket.recv(60), None) for line in text.splitlines())
            for each in {"id": 1, "connect": {"token": self.token}}, {"id": 2, **command}:
                socket.send(json.dumps(each))
                reply = next(line for line in lines if "id" in line)
            return reply

    def rpc(self, method, **data):
        return self.call(rpc={"method": f"vencejo.{method}", "data": data})

    def texts(self, channel):
        result = self.call(history={"channel": channel, "limit": 100})["history"]
        return [each["data"] for each in result.get("publications", [])]


def example(laptop):
    terminal = laptop.terminal(laptop.copy("workspace"))
    laptop.await_url("http://localhost:5000", terminal, INSTALLING)
    backend_and_worker(laptop)
    sdk()
    page(laptop.browser())
    press(terminal)
    laptop.await_no_node()


def backend_and_worker(laptop):
    staff, guest = "team=initech&user=sam&role=staff", "team=initech&user=gil&role=guest"
    room, table = "chat:initech:general", "tasks:initech"

    def say(who, text, audience="all", room="general"):
        return request(f"/rooms/{room}/messages", who, {"text": text, "audience": audience})

    for who in "team=*&user=a&role=staff", "team=a:b&user=a&role=staff", "team=a&user=b/c&role=staff", "team=a&user=b":
        assert request("/token", who)[0] == 400, who
    assert [say(staff, "x", room="a:b")[0], say(staff, "")[0], say(guest, "x", "staff")[0]] == [400, 400, 403]

    sam, gil, stranger = Client(laptop, staff), Client(laptop, guest), Client(laptop, OTHER_ANN)
    # The worker has to survive these.
    for data in 7, {"text": ["/task @gil no"]}:
        assert "publish" in gil.call(publish={"channel": "chat:initech:junk", "data": data})
    offset = say(staff, "/task @gil Public")[1]["offset"]
    say(staff, "/task @gil Secret", "staff")
    assert [data["text"] for data in sam.texts(room)] == ["/task @gil Public", "/task @gil Secret"]
    assert [data["text"] for data in gil.texts(room)] == ["/task @gil Public"]
    assert gil.rpc("message_remove", channel=room, offset=offset)["error"]["code"] == 103
    assert gil.rpc("map_publish", channel=table, key="mine", data={})["error"]["code"] == 103
    for channel in room, table:
        assert stranger.call(subscribe={"channel": channel})["error"]["code"] == 103
    for prefix in "chat:initech:", "chat:":
        assert "initech:general" not in json.dumps(stranger.rpc("unread", prefix=prefix))

    def titles(client):
        return [data["title"] for data in client.texts(table)]

    until_equal(lambda: titles(sam), ["Public", "Secret"])
    assert titles(gil) == ["Public"]

    # The worker gets a message again after its task has been passed on.
    stream = laptop.enter_context(redis.Redis(socket_timeout=60))
    (event,) = [fields[b"event"] for _, fields in stream.xrange("messages") if b"Public" in fields[b"event"]]
    path, change = f"/tasks/{json.loads(event)['id']}", {"owner": "sam", "state": "open"}
    assert [request(path, who, change)[0] for who in (staff, OTHER_ANN, guest)] == [404, 404, 200]
    stream.xgroup_setid("messages", "tasks", "0")
    say(staff, "/task @gil Last")
    until_equal(lambda: titles(sam), ["Public", "Secret", "Public", "Last"])
    until_equal(lambda: stream.xpending("messages", "tasks")["pending"], 0)

    assert [request("/removals", who, {"name": "gil"})[0] for who in (guest, staff)] == [403, 200]
    assert [request("/token", guest)[0], say(guest, "x")[0]] == [403, 403]
    assert exchange(HTTPConnection("127.0.0.1", 8000, timeout=60), f"/sse?room={room}&token={gil.token}")[0] == 401


def page(browser):
    ann, bob, gus, other = (Workspace(browser, who) for who in (ANN, BOB, GUS, OTHER_ANN))
    for tab in ann, bob, gus:
        tab.shows("#members .name", "ann", "bob", "gus")
    other.shows("#members .name", "ann")

    # Rooms, and their counts on two devices
    for room in "design", "launch", "support":
        bob.submit("#create", room=room)
        bob.shows("#title", room)
        bob.shows(".text", f"Created #{room}")
    bob.say("The export is slow again")
    bob.say("It is their proxy", note=True)
    ann.counts(general=0, design=1, launch=1, support=3)
    gus.counts(general=0, design=1, launch=1, support=2)
    phone = Workspace(browser, ANN, "design")
    ann.counts(general=0, design=0, launch=1, support=3)
    phone.counts(design=0, launch=1, support=3)
    phone.shows('#rooms [href="#support"] .online', "1")
    bob.open("general")

    # Messages, notes, edits and removals
    lines = [
        (gus, "Hi! Is the new onboarding ready for us to try?"),
        (ann, "Almost. It goes out on Tuesday."),
        (bob, "The welcome page still says <h1>Hello</h1>. Let's fix that first."),
        (ann, "Wrong room"),
    ]
    for tab, text in lines:
        tab.say(text, note=tab is bob)
    texts = [text for _, text in lines]
    bob.shows(".text", *texts)
    ann.shows(".text", *texts)
    ann.shows("article .name", "gus", "ann", "bob", "ann")
    ann.shows("article:has(.edit) .name", "ann", "ann")
    phone.counts(general=0, design=0, launch=1, support=3)
    ann.click("article .remove", "Wrong room")
    ann.click("article .edit", "Tuesday")
    ann.say("Almost. It goes out on Thursday.")
    texts[1:] = ["Almost. It goes out on Thursday.", texts[2]]
    phone.open("general")
    for tab in ann, bob, phone:
        tab.shows(".text", *texts)
        tab.shows("article .name", "gus", "ann", "bob")
        tab.shows(".edited", "", "edited", "")
        tab.shows(".label", "", "", "Staff only")
    gus.shows(".text", *texts[:2])
    assert not ann.has_received("Wrong room") and bob.has_received("Wrong room")

    # Tasks
    titles = ["Fix the welcome page", "Write the release notes", "Invite the testers"]
    for title in titles:
        bob.say(f"/task @ann {title}")
    ann.shows("#tasks .title", *titles)
    gus.say("Great, thank you. We will be ready.")
    ann.shows("article .name", "gus", "ann", "bob", "bob", "bob", "bob", "gus")
    if folder := os.environ.get("SCREENSHOTS"):
        ann.save(folder, lambda: time.sleep(0.5))
    ann.submit("#tasks form", owner="@bob")
    bob.shows("#tasks .title", titles[0])
    ann.click("#tasks .done", titles[1])
    for tab in ann, phone:
        tab.shows("#tasks .title", titles[2])

    # A reload causes no leave, unless this machine takes longer than the delay for it.
    ann.run("received.length = 0")
    assert not gus.has_received("welcome page still") and not gus.has_received("their proxy")
    began = time.monotonic()
    gus.call("Page.navigate", url=f"http://localhost:5000/?{GUS}&again")
    gus.shows("#members .name", "ann", "bob", "gus")
    was_quick = time.monotonic() - began < LEAVE_DELAY
    gus.shows("article .name", "gus", "ann", "bob", "bob", "bob", "gus")
    assert not gus.has_received("welcome page still")
    assert not (was_quick and ann.has_received("acme/gus"))

    # Removing a member
    began = time.monotonic()
    ann.click("#members .remove", "gus")
    gus.shows("#state", "You have no access to this team")
    ann.shows("#members .name", "ann", "bob")
    assert time.monotonic() - began > LEAVE_DELAY / 2
    assert request("/token", GUS)[0] == 403

    other.counts(general=0)
    assert other.texts(".text, #tasks .title") == [] and not other.has_received("acme")


def many_rooms(laptop):
    sdk()
    laptop.copy("workspace")
    laptop.serve(SETTINGS, nodes=3, auth_api_key=API_KEY, auth_token_secret=SECRET, cluster_partitions=8)
    backend = laptop.spawn(sys.executable, "-m", "flask", "run", cwd=laptop.project)
    laptop.await_url("http://localhost:5000", backend)

    def api(method, **parameters):
        """Repeats a call until it has succeeded in all its rooms."""
        if method != "mark_read":
            parameters["idempotency_key"] = uuid.uuid4().hex

        def succeeds():
            reply = laptop.call_api(method, **parameters)
            return "error" not in reply and not any("error" in one for one in reply["result"].get("responses", []))

        until(succeeds, f"{method} to succeed", ignoring=[OSError])

    unread = {f"room-{number:03}": 0 for number in range(500)}
    names = list(unread)

    def send(rooms):
        api("broadcast", channels=[f"chat:acme:{room}" for room in rooms], data={"text": "hello"})
        for room in rooms:
            unread[room] += 1

    def change(method, room, **parameters):
        api(method, channel=f"chat:acme:{room}", **parameters)

    for step in 1, 2, 3:
        send(names[::step])
    change("mark_read", "room-006", user="acme/ann", offset=2)
    unread["room-006"] = 1

    browser = laptop.browser()
    tab = Workspace(browser, ANN, "room-499", laptop.host, ports=[8010, 8020])
    first = until(lambda: tab.run("window.first"))
    assert first["badges"] == unread
    assert len(first["sent"]) <= 3, first["sent"]
    unread["room-499"] = 0
    tab.counts(**unread)

    def change_some(edited, shortened, read):
        change("message_edit", edited, offset=1, data={"text": "edited"})
        send([edited])  # Its count is right only if the edit before it was not counted.
        tab.counts(**unread)
        change("message_remove", shortened, offset=1)
        unread[shortened] -= 1
        tab.counts(**unread)
        phone.open(read)
        unread[read] = 0
        for device in tab, phone:
            device.counts(**unread)

    phone = Workspace(browser, ANN, "room-499", laptop.host, ports=[8020])
    change_some("room-001", "room-012", "room-018")
    phone.open("room-499")

    # The first page loses its node. The second keeps its own, but some of its rooms get a new owner.
    halt(laptop.nodes[1])
    send(names[:499])
    for device in tab, phone:
        device.counts(**unread)
    change_some("room-002", "room-024", "room-030")


if __name__ == "__main__":
    assert len(sys.argv) == 3, __doc__
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    main({test.__name__: (test, Laptop) for test in (example, many_rooms)})
