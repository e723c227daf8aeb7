"""Sends what ordinary programs send, including the requests of Centrifugo's server libraries as their source builds
them, and reads the responses as strictly as those libraries do.

Usage: ordinary_input.py PROGRAM [NAME ...]
"""

import base64
import json
import time
from datetime import datetime, timedelta, timezone
from unittest import TestCase

import cent
import jwt
import requests
from websockets.exceptions import ConnectionClosed

from ..harness.cluster import API_KEY, SECRET, Cluster, main

NAMESPACES = '[[namespace]]\nprefix = "chat"\npresence = true\n[[namespace]]\nprefix = "board"\nkeyed = true'


class Caller(Cluster):
    def post(self, path, body, headers=None):
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        url = f"http://{self.host}:8000/api{path}"
        response = requests.post(url, data, headers=headers or {"X-API-Key": API_KEY}, timeout=30)
        assert response.status_code == 200, (body, response.text)
        return response.content.decode()

    def call(self, method, **fields):
        response = json.loads(self.post("/" + method, fields))
        return response.get("result", response)

    def pipeline(self, *commands, end=""):
        body = "\n".join(map(json.dumps, commands)) + end
        lines = self.post("", body.encode(), {"Authorization": "apikey " + API_KEY}).split("\n")
        assert len(lines) == len(commands), lines
        return [json.loads(line) for line in lines]


class Client:
    def __init__(self, node, user, path="/connection/websocket"):
        token = jwt.encode({"sub": user}, SECRET)
        headers = {"Authorization": "Bearer " + token} if path == "/ws" else {}
        self.socket = node.websocket(path, additional_headers=headers)
        self.lines = (line for frame in iter(lambda: self.socket.recv(30), None) for line in frame.splitlines())
        if not headers:
            self.id = self.ask({"id": 1, "connect": {"token": token}}, "connect")["connect"]["client"]

    def expect(self, word):
        return json.loads(next(line for line in self.lines if f'"{word}"' in line))

    def ask(self, command, word):
        self.socket.send(json.dumps(command))
        return self.expect(word)

    def close_code(self):
        try:
            return list(self.lines)
        except ConnectionClosed as closed:
            return closed.rcvd.code


def bad_commands(node):
    ann = Client(node, "ann")
    ann.ask({"id": 2.0, "Publish": {"Channel": "emoji", "data": "hi \ud83d", "tags": None}}, "publish")
    assert node.call("history", channel="emoji", limit=1.0)["publications"][0]["data"] == "hi \ufffd"
    assert ann.ask({"publish": {"channel": "emoji", "data": float("nan")}, "id": 3}, "error")["id"] == 3
    for command, code in [({"publish": {}}, 107), ({"id": "4", "ping": {}}, 107), ({"send": {"data": 1}}, 108)]:
        assert ann.ask(command, "error")["error"]["code"] == code
    assert ann.ask({"id": 5, "ping": {}}, "ping")["id"] == 5
    assert Client(node, "ann", "/ws").ask({"Type": "Ping", "Id": 7}, "pong")["id"] == 7
    commands = [{"publish": {"channel": "batch", "data": 1, **more}} for more in ({}, {"typo": 1}, {})]
    _, bad, last = node.call("batch", commands=commands)["replies"]
    assert bad["error"]["code"] == 107 and last["publish"]["offset"] == 2


def times(node):
    due = datetime.now(timezone(timedelta(hours=5, minutes=30))).replace(microsecond=250000) + timedelta(days=1)
    for field, value in [("publish_at", due.isoformat()), ("publish_at_ms", due.timestamp() * 1000 + 0.4)]:
        assert node.call("publish", channel="later", data=1, **{field: value})["publish_at_ms"] == due.timestamp() * 1e3
    assert "schedule_id" in node.call("publish", channel="later", data=1, delay_ms=1500.0)
    assert "milliseconds" in node.call("refresh", user="tim", expire_at=time.time_ns() // 10**6)["error"]["message"]
    sdk, plain = Client(node, "tim"), Client(node, "tim", "/ws")
    assert node.call("subscribe", user="tim", channel="brief", expire_at=time.time() + 2)["num_clients"] == 2
    assert sdk.expect("unsubscribe")["push"]["channel"] == plain.expect("left")["room"] == "brief"


def keyed_rooms(node):
    for key in "ab":
        epoch = node.call("map_publish", channel="board", key=key, data=None, b64data="WzFd", score=0)["epoch"]
    read = {"channel": "board", "limit": 9, "since_offset": 1, "since_epoch": epoch}
    reply = node.call("batch", commands=[{"map_read_stream": read}])["replies"][0]
    assert [(entry["key"], entry["data"]) for entry in reply["map_read_stream"]["entries"]] == [("b", [1])]
    assert reply == {"map_read_stream": node.call("map_read_stream", **read)}
    assert node.call("map_read_state", channel="board", asc=True, revision_offset=1, revision_epoch=epoch)["entries"]
    assert node.call("map_read_state", channel="board", revision_epoch="1")["error"]["code"] == 112


def registry(node):
    client = Client(node, "reg")
    listed = requests.get(f"http://{node.host}:9000/clients?User=reg&limit=5.0", timeout=30).json()
    (row,) = listed["result"]["connections"].values()
    columns = [row[name] for name in ("connection_id", "user_id", "shard", "backend_routing_key", "last_ping")]
    assert columns == [client.id, "reg", 0, "n1/0", row["last_heard_at_ms"]]


def gocent(node):
    kept, other = Client(node, "go"), Client(node, "go")
    farewell = {"code": 4001, "reason": "", "reconnect": True}
    replies = node.pipeline(
        {"method": "subscribe", "params": {"channel": "go:a", "user": "go", "presence": True, "recover": True}},
        {"method": "publish", "params": {"channel": "", "data": 1}},
        {"method": "disconnect", "params": {"user": "go", "Disconnect": farewell, "ClientWhitelist": [kept.id]}},
        {"method": "channels", "params": {"pattern": "go:{a,b}"}},
        {"method": "disconnect", "params": {"user": "go", "Disconnect": None, "ClientWhitelist": None}},
        end="\n",
    )
    assert ["error" in reply for reply in replies] == [False, True, False, False, False], replies
    assert list(replies[3]["result"]["channels"]) == ["go:a"]
    assert (other.close_code(), kept.close_code()) == (4001, 3503)


def javacent(node):
    """Jackson writes every member, and fails on one that it does not know. HttpClient sends Latin-1."""
    headers = {"X-API-Key": API_KEY, "User-Agent": "Apache-HttpClient/5.3.1 (Java/17.0.9)"}
    headers["Content-Type"] = "text/plain; charset=ISO-8859-1"

    def bean(unset, **fields):
        return {**dict.fromkeys(unset.split()), **fields}

    def call(method, body):
        return json.loads(node.post("/" + method, json.dumps(body, ensure_ascii=False).encode("latin-1"), headers))

    client = Client(node, "java")
    publish = bean("b64data skip_history tags delta", channel="java", data={"id": "é"}, idempotency_key="k")
    position = call("publish", publish)["result"]
    batch = bean("parallel", commands=[bean("broadcast info rpc cancel_push", publish=publish)])
    assert call("batch", batch) == {"replies": [{"publish": position}]}
    history = call("history", bean("since reverse", channel="java", limit=5))
    assert history["result"] == {"publications": [{"data": {"id": "é"}, "offset": 1}], **position}
    assert "time" in call("history", {"channel": "java", "limit": 5})["result"]["publications"][0], "not javacent"
    record = call("connections", bean("expression", user="java"))["result"]["connections"][client.id]
    assert record.keys() == {"user", "transport", "protocol", "state"}
    options = "expire_at info b64info client data b64data recover_since override session"
    for method, body in {
        "subscribe": bean(options, channel="java", user="java"),
        "unsubscribe": bean("client session", channel="java", user="java"),
        "refresh": bean("client expired expire_at info session", user="java"),
        "history_remove": {"channel": "java"},
        "disconnect": bean("disconnect client whitelist session", user="java"),
    }.items():
        assert call(method, body) == {"result": {}}, method
    assert client.close_code() == 3503


def aspnetcore(node):
    client, room, user = Client(node, "net"), {"Channel": "chat"}, {"User": "net"}
    calls = {"Subscribe": room | user, "Publish": room | {"Data": {"Text": "Hi"}}, "Presence_Stats": room}
    calls |= {"Broadcast": {"Channels": ["chat"], "Data": 1}, "Presence": {"ChannelParams": "chat"}, "History": room}
    calls |= {"Channels": {}, "Info": {}, "History_Remove": room, "UnSubscribe": room | user, "Refresh": user}
    for method, fields in (calls | {"Disconnect": user}).items():
        assert "result" in node.pipeline({"Method": method, "Params": fields})[0], method
    assert client.expect("pub")["push"]["pub"]["data"] == {"Text": "Hi"} and client.close_code() == 3503


def phpcent(node):
    client = Client(node, "php")
    assert node.call("subscribe", channel="php", user="php", client="", expire_at=4000000000)["num_clients"] == 1
    commands = [{"publish": {"channel": "php", "data": [], "skip_history": False, "tags": []}}, {"info": []}]
    assert [list(reply) for reply in node.call("batch", commands=commands)["replies"]] == [["publish"], ["info"]]
    assert node.call("history", channel="php", limit=0, reverse=False)["offset"] == 1
    assert "php" in node.call("channels", pattern="")["channels"] and client.expect("pub")["push"]["pub"]["data"] == []


def rubycent(node):
    client, data = Client(node, "ruby"), {"text": "long enough for Base64.encode64 to wrap it " * 2}
    wrapped = base64.encodebytes(json.dumps(data).encode()).decode()
    node.call("subscribe", user="ruby", channel="chat:ruby", b64info=wrapped, b64data=wrapped)
    node.call("publish", channel="chat:ruby", b64data=wrapped)
    assert [client.expect(kind)["push"][kind]["data"] for kind in ("subscribe", "pub")] == [data, data]
    assert node.call("presence", channel="chat:ruby")["presence"][client.id]["chan_info"] == data


def cent_js(node):
    published, info = node.pipeline({"method": "publish", "params": {"channel": "js", "data": {}}}, {"method": "info"})
    assert published["result"]["offset"] == 1 and info["result"]["nodes"][0]["name"] == "n1"


def pycent(node):
    api = cent.Client(f"http://{node.host}:8000/api", api_key=API_KEY)
    assert api.publish(channel="py", b64data="/wA=").offset == 1
    batch = api.new_batch()
    refused, accepted = (batch.publish(channel=room, data=1) for room in ("board", "py"))
    with TestCase().assertRaises(cent.BatchFailedCommandsError):
        batch.send()
    with TestCase().assertRaises(cent.ApiError):
        refused.result()
    assert accepted.result().offset == len(api.history(channel="py", limit=5).publications) == 2


def calls(node):
    node.serve(NAMESPACES, auth_api_key=API_KEY, auth_token_secret=SECRET, auth_default_access="allow")
    libraries = [gocent, javacent, aspnetcore, phpcent, rubycent, cent_js, pycent]
    for test in [times, bad_commands, keyed_rooms, registry, *libraries]:
        test(node)


def files(node):
    node.serve(nodes=3)
    assert "schedule_id" in node.call("publish", channel="ready", data=1, delay_ms=60000), "ready means ready"
    key_file, key = node.folder / "key", base64.b64encode(bytes(range(32))).decode()
    key_file.write_text(key)
    node.run("vencejo", "backup", "--to", "backup", "--key-file", "key")
    expected = node.run("vencejo", "config", "check", "--print")
    text = (node.folder / "cluster.toml").read_text().replace("factor = 3", "factor = 3.0").replace(" ", "\xa0")
    for encoding in ("utf-8-sig", "utf-16", "utf-16-be"):
        (node.folder / "cluster.toml").write_text(text.replace("reply", "Reply"), encoding, newline="\r\n")
        assert node.run("vencejo", "config", "check", "--print") == expected, encoding
        key_file.write_text(key + "\r\n", encoding)
        node.run("vencejo", "backup", "check", "backup", "--key-file", "key")
        key_file.write_text(bytes(range(32)).hex() + "\r\n", encoding)
        node.run("vencejo", "gossip-keys", "install", "--key-file", "key")
    keys = f"http://{node.host}:9000/gossip/keys"
    install = {"Operation": "Install", "Key": bytes(range(32)).hex(), "Fingerprint": None}
    requests.post(keys, json=install, timeout=30).raise_for_status()
    node.environment.update(VENCEJO_GATEWAY_RPC_URL="https://localhost", VENCEJO_HTTP_CLIENT_CA_FILE="key")
    assert "http_client.ca_file" in node.run("vencejo", "config", "check")


if __name__ == "__main__":
    main({"calls": (calls, Caller), "files": (files, Caller)})
