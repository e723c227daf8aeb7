"""Checks real calls of every method of the HTTP API against docs/openapi.yaml. Usage: openapi.py VENCEJO"""

import json
import urllib.error
import urllib.request

import jwt
import yaml
from jsonschema import Draft202012Validator

from ..harness.checkout import ROOT
from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.waiting import until

DOCUMENT = yaml.safe_load((ROOT / "docs/openapi.yaml").read_text())
TABLES = """
[[namespace]]
prefix = "chat"
editable = true
presence = true
presence_data = 256
read_markers = true
report = true
anonymous_subscribe = true
anonymous_publish = true

[[namespace]]
prefix = "board"
keyed = true

[[webhook]]
name = "backend"
url = "http://localhost:8001"
room = "orders"
"""


def strict(part):
    """Resolves references, and makes every object refuse the members that its schema does not describe."""
    if not isinstance(part, dict):
        return part
    if "$ref" in part:
        _, _, kind, name = part["$ref"].split("/")
        return strict(DOCUMENT["components"][kind][name])
    closed = {"additionalProperties": False} if part.get("type") == "object" else {}
    return closed | {name: strict(value) for name, value in part.items()}


OPERATIONS = {path.removeprefix("/api/"): strict(item["post"]) for path, item in DOCUMENT["paths"].items()}


def schema(message):
    return message["content"]["application/json"]["schema"]


class API:
    """Validates each request and reply, and notes the methods that have succeeded."""

    def __init__(self, cluster):
        self.url, self.succeeded = cluster.localize("http://localhost:8000/api/"), set()

    def send(self, method, parameters, headers=()):
        headers = {"X-API-Key": API_KEY, **dict(headers)}
        request = urllib.request.Request(self.url + method, json.dumps(parameters).encode(), headers)
        try:
            response = urllib.request.urlopen(request, timeout=30)
        except urllib.error.HTTPError as refusal:
            response = refusal
        reply, responses = json.load(response), OPERATIONS[method]["responses"]
        Draft202012Validator(schema(responses.get(str(response.status), responses["default"]))).validate(reply)
        return response.status, reply

    def __call__(self, method, error=None, **parameters):
        """Returns the result, after checking that the reply has the expected error code, or none."""
        Draft202012Validator(schema(OPERATIONS[method]["requestBody"])).validate(parameters)
        _, reply = self.send(method, parameters)
        assert reply.get("error", {}).get("code") == error, (method, reply)
        if not error:
            self.succeeded.add(method)
        return reply.get("result", reply)


def messages(api):
    message = {"channel": "chat", "data": "a", "tags": {"kind": "text"}, "idempotency_key": "once"}
    offset = api("publish", **message)["offset"]
    assert api("publish", **message)["duplicate"]
    api("publish", channel="chat", b64data="/w==", ttl_ms=600_000)
    accepted, refused = api("broadcast", channels=["chat", "board"], data={"any": "JSON"})["responses"]
    assert "result" in accepted and "error" in refused
    target = {"channel": "chat", "offset": offset}
    api("message_edit", **target, data="b", new_tags={"kind": "edited"})
    api("message_append", **target, data="c")
    assert api("history", channel="chat", limit=-1, folded=True)["publications"]
    assert api("message_remove", **target, expected_version=offset, error=107)["error"]["reason"]
    api("message_remove", **target)
    assert api("history", channel="chat", limit=-1)["publications"]
    assert api("history", channel="chat", limit=1, tf={"key": "kind", "cmp": "eq", "val": "text"})["publications"]
    api("message_erase", **target)
    api("history", channel="chat", limit=-1)
    api("history_remove", channel="chat")


def counts(api):
    offset = api("publish", channel="chat", data=1, user="ann", info={"name": "Ann"}, version=1)["offset"]
    assert api("unread", user="ann", prefix="chat")["channels"][0]["unread"]
    assert api("mark_read", user="ann", channel="chat", offset=offset)["marker"]
    assert api("unread", user="ann", channels=["chat", "board"])["channels"][1]["error"]
    api("revoke", user="eve", **{"for": "1h"})


def schedules(api):
    api("publish", channel="chat", data=1, delay_ms=600_000, schedule_id="first", tags={"kind": "text"})
    api("publish", channel="chat", b64data="/w==", delay_ms=700_000, idempotency_key="later", ttl_ms=600_000)
    cursor = api("scheduled", channel="chat", limit=1)["cursor"]
    assert api("scheduled", channel="chat", cursor=cursor)["messages"]
    assert api("unschedule", channel="chat", schedule_id="first")["cancelled"]


def tables(api):
    api("map_publish", channel="board", key="a", data=1, tags={"kind": "number"}, ttl_ms=600_000)
    api("map_publish", channel="board", key="b", b64data="/w==")
    assert api("map_publish", channel="board", key="a", data=2, key_mode="if_new")["suppressed"]
    cursor = api("map_read_state", channel="board", limit=1)["cursor"]
    assert api("map_read_state", channel="board", limit=1, cursor=cursor)["entries"]
    api("map_remove", channel="board", key="a")
    assert api("map_read_stream", channel="board", limit=-1)["entries"]
    assert api("map_stats", channel="board")["num_keys"]
    assert api("map_clear", channel="board")["num_keys"]


def connections(api, cluster):
    for user in "ann", "bob":
        link = cluster.websocket()
        link.send(json.dumps({"id": 1, "connect": {"token": jwt.encode({"sub": user, "info": {"a": 1}}, SECRET)}}))
        link.recv(30)
        assert api("subscribe", user=user, channel="chat", info={"b": 2})["num_clients"]
    link.send(json.dumps({"id": 2, "rpc": {"method": "vencejo.presence", "data": {"channel": "chat", "data": 1}}}))
    link.send(json.dumps({"id": 3, "publish": {"channel": "chat", "data": "from a client"}}))
    until(lambda: "from a client" in json.dumps(api("history", channel="chat", limit=-1)))
    until(lambda: any("data" in member for member in api("presence", channel="chat")["presence"].values()))
    assert api("presence", channel="chat", limit=1)["cursor"]
    assert api("presence_stats", channel="chat")["num_users"]
    assert api("connections", cursor="", limit=1)["cursor"]
    assert api("channels")["channels"]
    assert api("info")["nodes"]
    assert api("report", channel="chat")["num_clients"]
    assert api("refresh", user="ann")["num_clients"]
    assert api("unsubscribe", user="ann", channel="chat")["num_clients"]
    assert api("disconnect", user="ann", disconnect={"code": 4501, "reason": "banned"})["num_clients"]


def batch(api):
    """The document leaves the replies of a batch open, so each is checked against its method's result."""
    commands = [{"publish": {"channel": "chat", "data": 1}}, {"map_read_stream": {"channel": "board", "limit": 1}}]
    *results, refused = api("batch", commands=[*commands, {"map_stats": {"channel": "chat"}}])["replies"]
    for command, reply in zip(commands, results, strict=True):
        assert command.keys() <= reply.keys(), reply
        for method, result in reply.items():
            Draft202012Validator(schema(OPERATIONS[method]["responses"]["200"])).validate({"result": result})
    Draft202012Validator(schema(OPERATIONS["batch"]["responses"]["default"])).validate(refused)


def refusals(api):
    for method in OPERATIONS:
        assert api.send(method, {}, {"X-API-Key": "wrong"})[0] == 401, method
        assert api.send(method, {"unknown": 1}, {"X-Centrifugo-Error-Mode": "transport"})[0] == 400, method
        assert "error" in api.send(method, {"unknown": 1})[1], method


def replies(cluster):
    """Every method succeeds and fails, and no reply has a member that the document does not describe."""
    cluster.serve(TABLES, auth_api_key=API_KEY, auth_token_secret=SECRET, auth_webhook_secret="whsec_" + "A" * 32)
    api = API(cluster)
    until(lambda: "result" in api.send("history", {"channel": "chat", "limit": 1, "folded": True})[1], "folded reads")
    messages(api)
    counts(api)
    schedules(api)
    tables(api)
    connections(api, cluster)
    batch(api)
    api("webhook_retry", name="backend")
    refusals(api)
    assert api.succeeded == OPERATIONS.keys(), f"never called with success: {OPERATIONS.keys() - api.succeeded}"


main({"replies": (replies, Cluster)})
