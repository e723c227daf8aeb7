"""Uses the console in headless Chromium. Usage: console_page.py VENCEJO [TEST…]"""

import json
import signal
import time
import urllib.request
from contextlib import suppress
from socket import create_connection
from threading import Thread
from urllib.error import HTTPError
from urllib.parse import quote

import jwt
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from ..harness.chromium import Browser, Tab, until
from ..harness.clients import call_api
from ..harness.cluster import API_KEY, SECRET, Cluster, main

PASSWORD, READ_PASSWORD = "a pässword of the tests only", "a-read-password-of-the-tests"
MARKUP = "<img src=x onerror=alert(1)> a+b&ñ" + "w" * 60
# Polls eight times as often, and turns violations of the content security policy into failures.
PRELUDE = """
    const every = setInterval;
    setInterval = (work, period) => every(work, period / 8);
    addEventListener("securitypolicyviolation", (event) => { throw new Error(event.violatedDirective); });
"""
NODE_STATES = "#nodes [data-label=State] .badge"
GRANTS = {"admin_read_messages": "no_password", "admin_publish_messages": "no_password"}

NAMESPACES = """
[[namespace]]
prefix = "chat:"
editable = true
subscribe_roles = ["*"]
publish_roles = ["*"]
[[namespace]]
prefix = "tickets"
keyed = true
subscribe_roles = ["staff"]
[[namespace]]
prefix = "typing"
class = "best_effort"
"""


class Console(Tab):
    def __init__(self, cluster):
        super().__init__(Browser(cluster), f"http://{cluster.host}:9000/", PRELUDE)

    def says(self, selector, text):
        until(lambda: text in (found := " ".join(self.texts(selector))) or found, True)

    def module(self, name: str, function: str) -> object:
        """Calls a function with the exports of one of the console's modules."""
        script = f'import("./console/{name}.js").then({function})'
        return self.call("Runtime.evaluate", expression=script, awaitPromise=True)["result"].get("value")

    def key(self, key, **fields):
        for kind in "keyDown", "keyUp":
            self.call("Input.dispatchKeyEvent", type=kind, key=key, **fields)

    def focus(self, selector):
        element = f"document.querySelector({selector!r})"
        until(lambda: self.run(f"{element}?.focus(), {element} === (document.activeElement ?? 0)"), True)

    def press(self, selector):
        self.focus(selector)
        self.key("Enter", text="\r", windowsVirtualKeyCode=13)

    def view(self, digit, title):
        self.focus("main")
        self.key(digit)
        self.shows("#tabs [aria-current]", title)

    def submit(self, **fields):
        for name, value in fields.items():
            self.focus(f"[name={name}]")
            self.run(f"""document.activeElement.value = {json.dumps(value)};
                document.activeElement.dispatchEvent(new Event("change", {{ bubbles: true }}))""")
        self.press(".primary")

    def open_room(self, room):
        self.run(f"location.hash = 'room?name={quote(room)}'")
        self.shows("h1, #feed", room, "live")

    def trace(self, user):
        self.focus("[name=traced]")
        self.run(f"document.activeElement.value = {json.dumps(user)}")
        self.press("#trace")
        self.shows("h3", user)
        self.says("#tracing", "Tracing on")

    def confirm(self, selector, outcome):
        self.press(selector)
        self.shows("dialog[open] :focus", "Cancel")
        self.press("dialog .primary")
        self.says("#toast", outcome)


def token(user, *roles, lifetime=600):
    return jwt.encode({"sub": user, "roles": roles, "exp": int(time.time()) + lifetime}, SECRET)


def join(cluster, user, room, port=8000, **options):
    socket = cluster.enter_context(connect(f"ws://{cluster.host}:{port}/connection/websocket"))
    for command in {"id": 1, "connect": {"token": token(user)}}, {"id": 2, "subscribe": {"channel": room, **options}}:
        socket.send(json.dumps(command))
        assert '"error"' not in (reply := socket.recv(60)), reply

    def answer_pings():
        with suppress(ConnectionClosed):
            for frame in socket:
                if "{}" in frame.splitlines():
                    socket.send("{}")

    Thread(target=answer_pings, daemon=True).start()
    return socket


def publish(cluster, room, key=API_KEY):
    message = {"channel": room, "data": {"text": "hello"}}
    call_api(f"{cluster.host}:8000", "publish", message, {"X-API-Key": key}, timeout=60)


def misplaced_partitions(cluster):
    partitions = json.loads(cluster.await_url("http://localhost:9000/status", cluster.nodes[0]))["partitions"]
    return [row for row in partitions if row.get("owner") != row["replicas"][0]]


def opens_with_history(cluster: Cluster, page: Console) -> None:
    """Only the points from a node's own history are ten seconds apart. The first polled one continues their lines."""
    script = """({ cluster: { history } }) => {
        const index = history.findIndex(({ reach }) => reach < 10000);
        const [past, live] = [history[index - 1], history[index]];
        return index > 0 && live.time - past.time < past.reach && past.nodes.get("n1")?.memory > 0
            && [past, live].every(({ nodes }) => nodes.get("n1").deliveries >= 0);
    }"""

    url = "http://localhost:9000/history"
    until(lambda: len(json.loads(cluster.await_url(url, cluster.nodes[0]))["ages"]) > 2, True)
    page.run("window.isOld = true")
    page.call("Page.reload")
    until(lambda: page.run("!window.isOld && document.readyState"), "complete")
    until(lambda: page.module("cluster", script), True)
    page.shows(NODE_STATES, "ready", "ready", "ready")


def figure(page: Console, name: str, metrics: str) -> object:
    """What the console derives from metrics that were all 0 a second earlier."""
    script = f"""({{ measure, Scrape }}) => {{
        const text = {json.dumps(metrics)};
        return String(measure(new Scrape(text, 1000), new Scrape(text.replace(/\\d+/g, 0), 0), true).figures.{name});
    }}"""
    return page.module("metrics", script)


def plots_errors(cluster: Cluster, page: Console) -> None:
    def shows_wrong_key() -> bool:
        with suppress(HTTPError):
            publish(cluster, "orders", "a-wrong-key")
        return page.texts(".plot strong")[4] not in ("–", "0")

    until(lambda: page.texts(".plot strong")[4], "0")
    until(shows_wrong_key, True)
    assert figure(page, "problems", "send_errors_total 1\nrequests_failed_total 5") == "6"
    assert figure(page, "problems", "send_errors_total 1\nrequests_failed_total 5\npublishes_refused_total 5") == "6"


def polls_little(page: Console) -> None:
    script = """performance.getEntriesByType("resource").filter(({ name }) => /metrics[?]|status$/.test(name))
        .map(({ name, encodedBodySize }) => [name, encodedBodySize])"""
    # A request that has timed out has no size.
    sizes = [(name, size) for name, size in page.run(script) if size]
    # The status also has events, of which a slow machine causes more.
    assert sizes and all(size < (12_000 if name.endswith("status") else 4000) for name, size in sizes), sizes


def room_page(cluster: Cluster, page: Console) -> None:
    """The room has a consumer that acknowledges nothing."""
    page.press("a[href^='#room?name=%3Cimg']")
    page.says(".messages", '{"text":"hello"}')
    page.shows("h1, dd", MARKUP, "default", "guaranteed", "1")
    page.press("[id^=trace-]")
    page.says("#tracing", "Tracing on n1, n2, n3")
    message = f'["{MARKUP}",12345678901234567890]'
    page.press("#publish")
    page.submit(data=MARKUP)
    page.says("dialog .problem", "must be JSON")
    page.submit(data=message)
    page.shows(".messages li:first-child pre", message)
    last = page.texts(".messages li:first-child span")[0].split()[1]
    page.shows(".steps li:first-child span", "sent", f"Offset {last}", "n2")
    page.press("#reload")
    page.shows(".card:has(#reload) td:is(:nth-child(-n+2), [data-label=Lag])", MARKUP, "worker", last)
    assert page.run("document.documentElement.scrollWidth <= 360 && !document.querySelector('main img')")
    for port in 9010, 9020:
        url = f"http://{cluster.host}:{port}/room/consumers?room={quote(MARKUP)}"
        with urllib.request.urlopen(url, b"", timeout=60) as answer:
            assert [one["lag"] for one in json.load(answer)["consumers"]] == [int(last)]
    page.run("location.hash += '&user=nobody'")
    page.says("main", "no such cursor")


def failover(cluster):
    cluster.serve(nodes=3, cluster_partitions=4, auth_token_secret=SECRET, auth_api_key=API_KEY, **GRANTS)
    until(lambda: misplaced_partitions(cluster), [])
    join(cluster, "worker", MARKUP, ack={"cursor": MARKUP}).close()
    client = join(cluster, MARKUP, MARKUP, 8010)
    publish(cluster, MARKUP)
    page = Console(cluster)
    page.resize(360)
    page.shows(NODE_STATES, "ready", "ready", "ready")
    until(lambda: publish(cluster, MARKUP) or {"–", "0"} & set(page.texts(".plot strong")[:3]), set())
    until(lambda: page.texts(".halves bdi").count(MARKUP), 2)
    assert page.run("document.documentElement.scrollWidth <= 360 && !document.querySelector('main img')")
    # The plots start with the first node that has answered twice, and a node's CPU figure with its own second answer.
    cells = "[data-label=CPU], [data-label^=Disk], [data-label=Descriptors]"
    until(lambda: sum(text != "–" for text in page.texts(cells)), 9)
    polls_little(page)
    plots_errors(cluster, page)
    assert figure(page, "memory", "process_resident_memory_bytes 0") == "NaN"
    room_page(cluster, page)

    page.press("a[href^='#clients?room=%3Cimg']")
    page.confirm("[id^=disconnect]", "was disconnected")
    until(lambda: client.close_code, 3503)

    page.view("2", "Partitions")
    owners = page.texts("td .key")
    index = next(index for index, owner in enumerate(owners) if owner != "n3")
    move = "#move-" + page.texts("td:first-child")[index][1:]
    page.press(move)
    page.submit(node="n3")
    page.says("#toast", "is moving to n3")
    page.shows(f"tr:has({move}) .key", "n3")

    page.view("1", "Overview")
    opens_with_history(cluster, page)
    killed = time.time() * 1000
    cluster.nodes[2].kill()
    page.says(".findings li:first-child", "n3 does not answer")
    assert page.texts("h1") != ["Healthy"]
    page.shows("header .good")
    until(lambda: page.texts("[data-label=Partitions]")[2], "0")
    page.press(".findings a")
    page.shows(".runbook h2", "NodeUnreachable")
    page.says(".runbook ol", "Do not stop another node")
    page.run("location.hash = 'events?kind=owner&text=last owner'")
    page.shows("#banner", "No answer from n3.")
    until(lambda: page.run(f"Date.parse(document.querySelector('time').title) >= {killed}"), True)
    page.says("li:first-child summary", "took over")

    page.view("1", "Overview")
    cluster.nodes[0].kill()
    page.says("#banner", "Stale data")
    page.shows("h1", "Unknown")
    page.shows("main button:enabled")


def changes_and_filters(cluster: Cluster, page: Console) -> None:
    """Ann has a filter, and Bob gets everything."""
    room = "chat:7"
    cluster.call_api("publish", channel=room, data="stored", tags={"team": "red"})
    page.open_room(room)
    ann = join(cluster, "ann", room, tf={"key": "team", "cmp": "eq", "val": "red"})
    join(cluster, "bob", room)
    page.shows("dd", "chat:", "guaranteed, editable", "2")
    page.trace("ann")
    page.shows(".checks .badge", "Has 1 connection", "Is subscribed on 1 connection")
    cluster.call_api("message_edit", channel=room, offset=1, data=MARKUP)
    cluster.call_api("publish", channel=room, data="spam", tags={MARKUP: MARKUP})
    cluster.call_api("message_remove", channel=room, offset=3)
    ann.send(json.dumps({"id": 3, "publish": {"channel": room, "data": "own"}}))
    page.shows(".messages pre", '"own"', '"spam"', f'"{MARKUP}"', '"stored"')
    page.shows(".effect", "removes message 3", "edits message 1")
    page.shows(".outdated i", "removed at offset 4", "edited at offset 2")
    page.shows(".tag", f"{MARKUP}: {MARKUP}", "team: red")
    page.shows(".steps .badge", "not sent", "sent", "not sent", "sent")
    page.says(".steps", '"team" eq "red"')
    assert page.run("!document.querySelector('main img')")

    page.press("#pause")
    page.shows("#feed", "paused")
    cluster.call_api("publish", channel=room, data="meanwhile")
    page.press("#pause")
    page.shows(".messages span:first-child", *(f"Offset {offset}" for offset in range(6, 0, -1)))


def rows_and_refusals(cluster: Cluster, page: Console) -> None:
    """Ann is connected, and lacks the room's role."""
    page.open_room("tickets")
    page.press("#publish")
    page.submit(key=MARKUP, data="1", tags='{"team": "red"}')
    page.shows(".tag", "team: red")
    cluster.call_api("map_remove", channel="tickets", key=MARKUP)
    page.shows(".effect", f"removes row {MARKUP}", f"sets row {MARKUP}")
    page.shows(".outdated pre", "1")
    page.trace("ann")
    page.shows(".checks .critical", "May not subscribe", "Is not subscribed to this room")
    page.says(".checks", 'none of the roles ["staff"]')
    page.trace("eve")
    page.shows(".checks .badge", "Is not connected")
    cluster.websocket().send(json.dumps({"id": 1, "connect": {"token": token("eve", lifetime=-600)}}))
    page.says(".steps", "expired")


def unstored_messages(cluster: Cluster, page: Console) -> None:
    """An imitation of a row's tag is only a tag."""
    page.open_room("typing")
    cluster.call_api("publish", channel="typing", data=1, tags={"vencejo.key": "k"})
    page.shows(".messages :is(pre, .effect)", "1")
    page.press("#pause")
    page.shows("#feed", "paused")
    page.press("#pause")
    page.shows("#feed", "live")
    cluster.call_api("publish", channel="typing", data=2)
    page.shows(".messages :is(pre, .hole)", "2", "Messages may be missing here.", "1")


def live_rooms(cluster):
    cluster.serve(NAMESPACES, auth_token_secret=SECRET, auth_api_key=API_KEY, **GRANTS)
    page = Console(cluster)
    changes_and_filters(cluster, page)
    rows_and_refusals(cluster, page)
    unstored_messages(cluster, page)

    page.view("1", "Overview")
    page.shows(".plot:nth-child(4) strong", "2")
    assert page.texts(".plot:nth-child(4) .spread + .axis")[0].isdigit()
    assert not {"Stalled consumers", "Webhooks", "Backups"} & set(page.texts("h2"))


def permissions(cluster):
    cluster.serve(
        '[admin]\noperate_roles = ["sre"]\n[[namespace]]\nprefix = "staff:"\nsubscribe_roles = ["staff"]',
        admin_password=PASSWORD,
        admin_read_password=READ_PASSWORD,
        auth_token_secret=SECRET,
    )
    page = Console(cluster)
    page.submit(secret="wrong")
    page.says(".problem", "is wrong")
    page.submit(secret=READ_PASSWORD)
    page.shows(NODE_STATES, "ready")
    page.shows("main button")
    page.run("location.hash = 'room?name=a'")
    page.says("main", "admin.read_messages")
    page.shows("#publish, #pause")
    page.focus("[name=traced]")
    page.call("Input.insertText", text="ann")
    page.press("#trace")
    page.says("main", "you need the permission to operate")
    page.view("6", "Permissions")
    for fields, answer in (
        ({"client": "user", "user": "ann", "roles": "x, staff"}, 'one of the roles ["staff"]'),
        ({"client": "token", "token": token("bob", "x" * 5000)}, "denied"),
        ({"token": token("ann", "staff")}, "allowed"),
        ({"token": token("ann", "staff", lifetime=-600)}, "expired"),
    ):
        page.submit(room="staff:a b", **fields)
        page.says("tbody tr:first-child", answer)
    for secret, outcome, state in (token("eva", "sre"), "draining", "drained"), (PASSWORD, "in service", "ready"):
        page.view("1", "Overview")
        page.press("#sign-out")
        page.submit(secret=secret)
        page.confirm("#drain-n1", outcome)
        page.shows(NODE_STATES, state)


def webhook(cluster):
    hook = f'[[webhook]]\nname = "shop"\nroom = "orders"\nsecret = "{SECRET}"\nurl = "http://{cluster.host}:8000/none"'
    cluster.serve(hook, auth_api_key=API_KEY, **GRANTS)
    page = Console(cluster)
    page.shows("[data-label=Webhook]", "shop")
    publish(cluster, "orders")
    page.says(".findings", "webhook shop is failing")
    page.shows("[data-label=Webhook]", "shop failing")
    page.run("location.hash = 'room?name=orders'")
    page.shows("[data-label=Cursor], [data-label=Lag]", "webhook shop", "1")


def backlogs(cluster):
    """Keys near their limit, a consumer that has left, and an outbox without its database."""
    outbox = f'[[postgres_outbox]]\nname = "shop"\nurl = "postgresql://{cluster.host}:1/shop"'
    settings = {"keys_max_memory": "1MiB", "keys_partitions": 1, "slo_consumer_idle": "1s", "cluster_partitions": 4}
    cluster.serve(outbox, nodes=3, auth_token_secret=SECRET, auth_api_key=API_KEY, **settings)
    join(cluster, "worker", MARKUP, ack={"cursor": "billing"}).close()
    publish(cluster, MARKUP)
    with create_connection((cluster.host, 6379)) as link:
        link.sendall(b"SETRANGE large 900000 x\r\n")
        assert link.recv(100) == b":900001\r\n"
    page = Console(cluster)
    until(lambda: len(page.texts("[data-label=Full] .warning")), 3)
    page.shows("[data-label=Consumer], [data-label=Behind]", "billing of worker", "1")
    page.says(".findings", "PostgreSQL outbox shop is stalled")
    until(lambda: len(page.texts("[data-label=Delay] .warning")), 1)
    page.says(".plot:last-child", "limit per node")
    assert page.run("!document.querySelector('main img')")


def planned_restart(cluster):
    cluster.serve(nodes=3, cluster_partitions=4)
    page = Console(cluster)
    page.shows("h1", "Healthy")
    cluster.nodes[2].terminate()
    page.shows(NODE_STATES, "ready", "ready", "stopped")
    page.shows("h1", "In maintenance")
    page.says(".events", "n3 has stopped after a drain")
    assert "unreachable" not in " ".join(page.texts(".events"))


def redis_mode(cluster):
    redis = cluster.spawn("redis-server", "--bind", cluster.host, "--port", "7000", "--protected-mode", "no")
    url = f"redis://{cluster.host}:7000"
    tokens = {"auth_token_secret": SECRET, "auth_default_access": "closed"}
    cluster.serve(cluster_mode="cluster", cluster_backplane="redis", redis_url=url, **tokens, **GRANTS)
    join(cluster, "ann", "lobby")
    page = Console(cluster)
    page.says(".halves", "lobby")
    page.says("[data-label=User]", "ann")
    page.open_room("lobby")
    page.trace("ann")
    page.says("main", "only this node's clients are traced")
    page.press("#publish")
    page.submit(data="1")
    page.shows(".messages pre, .steps .badge", "1", "sent")
    page.view("1", "Overview")
    cluster.nodes[0].send_signal(signal.SIGSTOP)
    page.says("#banner", "Stale data")
    cluster.nodes[0].send_signal(signal.SIGCONT)
    page.shows("#banner", "")
    redis.kill()
    page.shows("h1", "Critical")
    page.says(".conditions", "Redis")


if __name__ == "__main__":
    TESTS = failover, live_rooms, permissions, webhook, backlogs, planned_restart, redis_mode
    main({test.__name__: (test, Cluster) for test in TESTS})
