"""Runs the manual's examples from the text of its pages.

Usage: doc_examples.py PROGRAM [NAME ...]
"""

import ast
import json
import re
import shutil
import sys
import tomllib

import jwt
from websockets.sync.client import connect

from ..harness.checkout import ROOT
from ..harness.cluster import API_KEY, SECRET, main
from ..harness.manual import EXAMPLES, Page, blocks, example, require, until


@example("README.md")
def syntax(page):
    def json_values(text):
        while text := text.strip():
            text = text[json.JSONDecoder().raw_decode(text)[1] :]

    parsers = {"toml": tomllib.loads, "python": ast.parse, "json": json_values}
    parsers["sh"] = lambda text: page.run("bash", "-nc", text)
    for path in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]:
        for language, parse in parsers.items():
            for text in blocks(path, language):
                try:
                    parse(text)
                except (ValueError, SyntaxError) as error:
                    raise AssertionError(f"{path}:\n{text}") from error


@example("README.md")
def settings(page):
    """A fragment may lack its secrets and files, but every setting in it must exist."""
    for path in ROOT.glob("docs/**/*.md"):
        for text in blocks(path, "toml"):
            (page.folder / "cluster.toml").write_text(text)
            # Without --production, the sections about machines would be ignored in a file without nodes.
            report = page.run("vencejo", "config", "check", "--production", check=False)
            assert "unknown" not in report, f"{path}: {report}"


@example("README.md")
def command_lines(page):
    """Every subcommand and option that the manual mentions, in a block or in a sentence, exists."""
    root, unknown = json.loads(page.run("vencejo", "--experimental-dump-help"))["command"], []
    for path in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]:
        code = "".join(blocks(path, "sh") + blocks(path, "console")).replace("\\\n", "")
        lines = re.findall(r"(?m)(?:^ *|\$ |\$\()vencejo ([^\n#|;)]*)", code)
        for line in lines + re.findall(r"`vencejo ([^`|]*)`", path.read_text()):
            command, options = root, set()
            for word in line.split("$(")[0].split():
                children = {child["commandName"]: child for child in command.get("subcommands", [])}
                command = children.get(word, command)
                for owner in command, children.get(command.get("defaultSubcommand"), {}):
                    for argument in owner.get("arguments", []):
                        options |= {"--" + name["name"] for name in argument.get("names", [])}
                if word not in options and (re.fullmatch("--[a-z-]+", word) or (command is root and word.islower())):
                    unknown.append(f"{path.name}: {word} in {line}")
    assert not unknown, "\n".join(unknown)


@example("getting-started/quick-start.md")
def quick_start(page):
    def run(block):
        # The alias names a build directory, and the subscriber would never exit.
        block = re.sub(r"(?m)^(alias|vencejo subscribe) .*", "", block)
        # The status is unhealthy for a moment whenever a partition of a new cluster moves to its preferred owner.
        return page.shell(re.sub(r"(?m)^vencejo status[^#\n]*", r"until \g<0>; do sleep 0.1; done ", block))

    page.serve(nodes=3)
    for source in (page, page.enter_context(Page("../README.md"))):
        run(source.block("sh", "vencejo publish"))
    assert run(source.block("sh", "greeting")).split() == ["OK", "hello"]
    history = run(page.block("sh", "vencejo history"))
    assert [history.count(word) for word in ('"world"', '"curl"', '"redis"')] == [2, 2, 2], history


@example("web/rooms.md")
def retry_without_quorum(page):
    page.serve(nodes=3, auth_api_key="your-api-key")
    for index in (1, 2):
        page.nodes[index].kill()
    retry = page.block("python", "def publish")
    gives_up = "try: publish('lost', 1, seconds=5)\nexcept TimeoutError as error: print(error)"
    assert "no node acknowledged" in page.python(retry, after=gives_up)
    page.start_node(1)
    page.python(retry, after="assert publish('news', 1, seconds=60)['offset'] == 1")


@example("web/rooms.md")
def publishing(page):
    page.serve(auth_api_key="the api_key")
    assert page.python(page.block("python", "from cent")) == ""
    calls = page.block("js", "vencejo.publish")
    page.javascript(calls, after="assert.equal((await client.history('lobby')).offset, 2)")


@example("reference/http-api.md")
def http_api(page):
    chat = '[[namespace]]\nprefix = "chat:"\npresence = true\nanonymous_subscribe = true'
    page.serve(chat, auth_token_secret=SECRET)
    with connect(f"ws://{page.host}:8000/connection/websocket") as ann:
        token = jwt.encode({"sub": "ann", "info": {"name": "Ann"}, "channels": ["chat:lobby"]}, SECRET)
        ann.send(json.dumps({"id": 1, "connect": {"token": token}}))
        ann.recv(30)
        for text in blocks(page.path, "console"):
            # The others show the figures of a busy cluster.
            if "X-API-Key" not in text:
                page.console(text)


@example("web/rooms.md")
def scheduling(page):
    page.serve()
    page.console(page.block("console"))


@example("web/permissions.md")
def permissions(page):
    page.environment["VENCEJO_AUTH_TOKEN_SECRET"] = SECRET
    page.configure(page.block("toml", "staff:"))
    page.console(page.block("console", "explain"))


@example("web/consumers.md")
def consumers(page):
    page.serve()
    for _ in range(7):
        published = page.shell("""curl -s localhost:8000/api/publish -d '{"channel":"orders","data":1}'""")
    epoch = json.loads(published)["result"]["epoch"]
    with connect(f"ws://{page.host}:8000/connection/websocket") as worker:
        replies = (json.loads(line) for frame in iter(lambda: worker.recv(30), None) for line in frame.splitlines())
        for command in page.block("json", '"connect"').splitlines():
            worker.send(re.sub(r"[0-9a-f]{16}", epoch, command))
            reply = next(reply for reply in replies if "id" in reply)
            assert reply.keys() == json.loads(command).keys(), reply


@example("web/keyed-rooms.md")
def keyed_rooms(page):
    page.serve(page.block("toml", "keyed"))
    assert '"offset":1' in page.shell(page.block("sh", "map_publish"))
    page.javascript(page.block("js", "newMapSubscription"), after="await until(() => rows.get('ann')?.score === 7)")
    conditional = page.block("sh", "expected_position")
    assert '"offset":2' in page.shell(conditional) and "position_mismatch" in page.shell(conditional)


@example("web/editing.md")
def editing(page):
    page.serve(page.block("toml"), auth_api_key=API_KEY, auth_token_secret=SECRET)
    page.environment["VENCEJO_AUTH_API_KEY"] = API_KEY
    replies = page.shell(page.block("sh").replace("; }", "; echo; }")).split()
    published, appended, history = (json.loads(reply)["result"] for reply in replies)
    assert (published["offset"], appended["offset"]) == (1, 2), replies
    assert [(one["data"], one["tags"]["role"]) for one in history["publications"]] == [("Hello", "assistant")], history
    changes = """const has = (...all) => until(() => JSON.stringify([...messages]) === JSON.stringify(all))
    const change = (kind, fields) => client.rpc(`vencejo.message_${kind}`, { channel: "chat:7", offset: 3, ...fields })
    await has([1, "Hello"])
    await room.publish("Hi"); await change("append", { data: "!" }); await has([1, "Hello"], [3, "Hi!"])
    await change("edit", { data: "Bye" }); await has([1, "Hello"], [3, "Bye"])
    await assert.rejects(change("remove", { offset: 1 }), { code: 103 })
    client.disconnect(); client.connect()
    await change("remove"); await has([1, "Hello"])"""
    ann = jwt.encode({"sub": "ann"}, SECRET)
    page.javascript(page.block("js"), before=f"const client = connect({{ token: '{ann}' }})", after=changes)


@example("web/presence.md")
def presence(page):
    page.serve(page.block("toml"), re.search(r"presence_data = \d+", page.path.read_text())[0])
    steps = [page.block("js", "joinLeave"), "await until(() => online.size === 1)", page.block("js", "newMapClients")]
    page.javascript("\n".join([*steps, "await clients.ready()", page.block("js", "vencejo.presence")]))


@example("web/rooms.md")
def page_load(page):
    page.serve()
    page.javascript(
        page.block("js", "client.history"),
        before="const client = connect(), shown = [], show = ({ data }) => shown.push(data)\n"
        "for (const n of [1, 2]) await client.publish('lobby', n)",
        after="await client.publish('lobby', 3); await until(() => shown.join() === '1,2,3')",
    )


@example("web/clients.md")
def outbox(page):
    page.serve()
    shutil.copy(next(ROOT.glob("Sources/**/outbox.js")), page.folder)
    storage = """const items = new Map(), handled = [], handle = (data) => handled.push(data)
    globalThis.localStorage = { get length() { return items.size }, key: (index) => [...items.keys()][index],
      getItem: items.get.bind(items), setItem: items.set.bind(items), removeItem: items.delete.bind(items) }"""
    # With a window of one, the second order arrives only if the first was acknowledged.
    after = """await orders.ready(); for (const n of [1, 2]) outbox.publish("orders", n)
    await until(() => handled.join() === "1,2"); assert(offset === 1 && outbox.roundTrip > 0)"""
    page.javascript("".join(blocks(page.path, "js")), before=storage, after=after)


@example("web/consumers.md")
def sdk_consumer(page):
    guests = "anonymous_subscribe = true\nanonymous_publish = true"
    page.serve(page.block("toml") + guests)
    page.javascript(
        page.block("js", "vencejo.nack"),
        before="const client = connect(), seen = [], bill = async (order) => assert(seen.push(order) > 1, 'once')",
        after="await orders.ready(); for (const n of [1, 2]) await orders.publish(n)\n"
        "await until(() => seen.join() === '1,1,2')",
    )


@example("web/recipes.md")
def recipes(page):
    page.serve("".join(blocks(page.path, "toml")), auth_api_key=API_KEY, auth_token_secret=SECRET)
    ann = jwt.encode(json.loads(page.block("json")), SECRET)
    bob = jwt.encode({"sub": "bob", "roles": ["member"], "channels": ["$online:bob"]}, SECRET)
    setup = f"""const client = connect({{ token: "{ann}" }}), connectBob = () => connect({{ token: "{bob}" }})
    const shown = [], show = (value) => shown.push(value), listeners = {{}}
    const addEventListener = (name, listener) => (listeners[name] = listener)
    const shows = (value) => until(() => JSON.stringify(shown.at(-1)) === JSON.stringify(value))"""

    def load(fragment, checks):
        page.javascript(page.block("js", fragment), before=setup, after=checks)

    # The backend's parts come first, because they also run without centrifuge-js.
    notify, stream = page.block("sh", "inbox"), page.block("python")
    assert all('"offset":1' in page.shell(notify) for _ in range(2))
    with connect(f"ws://{page.host}:8000/ws?room=$online:ann&token={ann}") as tab:
        tab.recv(30)
        assert '"num_users":1' in page.shell(page.block("sh", "presence_stats"))
    page.python(stream, after="def pieces(): yield 'To '; yield 'be'; exit()\nstream_answer('answer:42#ann', pieces())")

    # The text so far arrives in one piece, and the next piece live.
    goes_on = f"""await shows("To be"); assert.equal(shown.length, 1)
    const body = JSON.stringify({{ channel: answer.channel, offset: 1, data: " or not", idempotency_key: "2" }})
    const headers = {{ "X-API-Key": "{API_KEY}" }}
    await fetch("http://localhost:8000/api/message_append", {{ method: "POST", headers, body }})
    await shows("To be or not")"""
    load("answer:42", goes_on)
    page.python(stream, after="stream_answer('answer:42#ann', ['To ', 'be', ' or not'])")
    load("answer:42", "await until(() => answer.state === 'unsubscribed'); assert.equal(text, 'To be or not')")

    # Once the cursor is stored, another tab starts after the notification.
    seen = """await shows("Your order has shipped")
    await until(async () => {
      client.removeSubscription(client.getSubscription(inbox.channel))
      const tab = client.newSubscription(inbox.channel, { since: {}, data: { "vencejo.ack": { cursor: "seen" } } })
      tab.subscribe()
      return !(await new Promise((resolve) => tab.on("subscribed", resolve))).hasRecoveredPublications
    })"""
    load("inbox#ann", seen)
    visit = """await shows("offline"); const tab = connectBob()
    await shows("online"); tab.disconnect(); await shows("offline")"""
    load("users:$online", visit)
    moves = """listeners.pointermove({ pageX: 1, pageY: 2 }); await shows([{ x: 1, y: 2 }])
    const tab = connectBob(), his = tab.newMapSubscription(room.channel)
    his.subscribe(); await his.publish("", 7); await shows([{ x: 1, y: 2 }, 7])
    tab.disconnect(); await shows([{ x: 1, y: 2 }])"""
    load("pointermove", moves)


@example("web/recipes.md")
def recipes_after_init(page):
    """The file that `vencejo init` writes denies whatever a namespace does not grant."""
    require("flask")
    tutorial = page.enter_context(Page("web/tutorial.md"))
    page.initialize()
    page.serve(tutorial.block("toml"), *blocks(page.path, "toml"), auth_api_key=API_KEY, auth_token_secret=SECRET)
    (page.folder / "app.py").write_text(page.localize(tutorial.block("python", "Flask")))
    backend = page.spawn(sys.executable, "-m", "flask", "run", "--host", page.host)

    def errors(token, *commands):
        with connect(f"ws://{page.host}:8000/connection/websocket") as ann:
            replies = (json.loads(line) for frame in iter(lambda: ann.recv(30), None) for line in frame.splitlines())
            for command in {"connect": {"token": token}}, *commands:
                ann.send(json.dumps({"id": 1, **command}))
                if error := next(reply for reply in replies if "id" in reply).get("error"):
                    yield command, error

    token = json.loads(page.await_url("http://localhost:5000/token", backend))["token"]
    refused = list(errors(token, {"subscribe": {"channel": "chat:lobby"}}))
    refused += errors(
        jwt.encode(json.loads(page.block("json")), SECRET),
        {"subscribe": {"channel": "inbox#ann", "data": {"vencejo.ack": {"cursor": "seen"}}}},
        {"subscribe": {"channel": "users:$online:bob", "type": 3, "phase": 2}},
        {"subscribe": {"channel": "pointers:doc-7"}},
        {"publish": {"channel": "pointers:doc-7", "type": 1, "key": "", "data": {"x": 1, "y": 2}}},
        {"subscribe": {"channel": "answer:42#ann"}},
    )
    assert not refused, refused
    # The grants open nothing else.
    forbidden = [{"publish": {"channel": room, "data": 1}} for room in ("chat:lobby", "inbox#ann", "answer:42#ann")]
    forbidden += [{"subscribe": {"channel": room}} for room in ("inbox#bob", "answer:42#bob")]
    assert [command for command, _ in errors(token, *forbidden)] == forbidden


@example("web/tokens.md")
def tokens(page):
    export, publish, handshake = page.block("sh", "vencejo token").split("\n", 2)
    page.serve(auth_token_secret=export.partition("=")[2])
    assert "offset 1" in page.shell(publish)
    page.background(handshake.replace("curl", "curl -N --dump-header - -o frames"))
    until(lambda: "101 Switching" in page.log())
    django = """import os, time, jwt
from types import SimpleNamespace as Bag
login_required = JsonResponse = lambda value: value
settings = Bag(REALTIME_SECRET=os.environ["VENCEJO_AUTH_TOKEN_SECRET"])"""
    view = "print(realtime_token(Bag(user=Bag(pk='ann', username='Ann')))['token'])"
    token = page.python(page.block("python"), django, view).split()[0]
    assert "hello" in page.shell(f"vencejo history lobby --token {token}")
    page.shell(page.block("sh", "revoke"))
    assert "hello" not in page.shell(f"vencejo history lobby --token {token}", check=False)


@example("web/http-streams.md")
def sse(page):
    page.serve()
    page.background(page.block("sh"))
    until(lambda: page.shell("vencejo publish news extra") and '"extra"' in page.log())


@example("web/http-streams.md")
def durable_streams(page):
    page.serve(nodes=3)
    page.shell(page.block("sh", "Producer-Id") * 2)
    assert json.loads(page.shell("curl -s localhost:8010/streams/orders")) == [{"id": 1}, {"id": 2}]
    require("durable_streams")
    assert "hello" in page.python(page.block("python"), after="        break")


@example("web/presence.md")
def lifecycle(page):
    page.serve(page.block("toml", "[lifecycle]"), lifecycle_stream="vencejo:events")
    page.shell("vencejo publish lobby hello")
    assert '"event":' in page.shell(page.block("sh"))


@example("web/webhooks.md")
def webhooks(page):
    require("flask", "standardwebhooks")
    secret = page.shell(page.block("sh", "whsec_") + "printf %s $VENCEJO_AUTH_WEBHOOK_SECRET")
    hook = page.block("toml").replace("https://example.org", "http://localhost:5000") + "max_attempts = 1"
    page.serve(hook, auth_webhook_secret=secret, auth_api_key=API_KEY)
    listing, retry, discard = page.block("sh", "webhook_retry").splitlines()
    page.shell("vencejo publish orders parcel")
    until(lambda: "parcel" in page.shell(listing))
    receiver = f"""import flask, types
app = flask.Flask("receiver")
app.get("/")(lambda: "")
@app.post("/vencejo")
def receive():
    request = types.SimpleNamespace(body=flask.request.data, headers=flask.request.headers)
    names = dict(secret={secret!r}, request=request)
    exec({page.block("python")!r}, names)
    print("verified", names["event"]["data"], flush=True)
    return ""
app.run({page.host!r})"""
    page.await_url("http://localhost:5000/", page.spawn(sys.executable, "-c", receiver))
    page.shell(retry)
    until(lambda: "verified parcel" in page.log())
    assert "result" in page.shell(discard)


@example("getting-started/coming-from-pusher.md")
def pusher(page):
    require("pusher")
    page.serve(page.block("toml"))
    with connect(f"ws://{page.host}:8000/app/shop?protocol=7") as browser:
        browser.recv(30)
        browser.send(json.dumps({"event": "pusher:subscribe", "data": {"channel": "orders"}}))
        browser.recv(30)
        page.python(page.block("python"), before="import pusher")
        assert json.loads(browser.recv(30))["event"] == "shipped"


@example("redis/connecting.md")
def redis_clients(page):
    page.serve(nodes=3)
    assert page.shell(page.block("sh")).split()[:3] == ["OK", "hello", page.host]
    page.shell(page.enter_context(Page("getting-started/coming-from-redis.md")).block("sh", "export"))
    assert b"greeting" in (page.folder / "dump.rdb").read_bytes()


if __name__ == "__main__":
    main(EXAMPLES)
