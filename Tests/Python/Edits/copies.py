"""Erases the copies that the cluster has made of messages. Usage: copies.py VENCEJO [TEST ...]"""

import hmac
import json
import signal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
from websockets.sync.client import connect

from ..harness.clients import frame
from ..harness.cluster import API_KEY, SECRET, Cluster, main
from ..harness.processes import halt
from ..harness.waiting import until

BACKEND = "http://localhost:7000"


def api(cluster, method, **parameters):
    answer = cluster.call_api(method, **parameters)
    assert "error" not in answer, answer
    return answer["result"]


def history(cluster, room):
    return json.dumps(api(cluster, "history", channel=room, limit=-1))


def serve(cluster, *tables):
    cluster.serve(*tables, auth_api_key=API_KEY, admin_password=SECRET, auth_token_secret=SECRET)


def restart(cluster, *tables):
    halt(cluster.nodes[0], signal.SIGTERM)
    serve(cluster, *tables)


def erase(cluster, room, offset):
    until(lambda: api(cluster, "message_erase", channel=room, offset=offset).get("complete"), "the erasure")


def files_with(cluster, text):
    """Short messages are not compressed."""
    data = [path for path in cluster.folder.rglob("*") if {"wal", "groups"} & set(path.parts) and path.is_file()]
    assert data
    return [path for path in data if text.encode() in path.read_bytes()]


def former_room(cluster):
    """A dead letter is found in a former dead_letter_room behind other messages, and no restore brings it back."""
    jobs = '[[namespace]]\nprefix = "jobs"\nanonymous_subscribe = true\nack_timeout = "100ms"\nmax_attempts = 1\n'
    serve(cluster, jobs + 'shared_cursor_roles = ["anonymous"]\ndead_letter_room = "lost"')
    for number in range(20):
        api(cluster, "publish", channel="lost", data=number)
    worker = cluster.websocket()
    worker.send('{"id":1,"connect":{}}\n{"id":2,"subscribe":{"channel":"jobs","ack":{"cursor":"work"}}}')
    frame(worker, '"subscribe"')
    deep = json.loads("[" * 63 + '"private"' + "]" * 63)
    for data in deep, "public":
        api(cluster, "publish", channel="jobs", data=data)
    until(lambda: "public" in history(cluster, "lost"), "the dead letters")
    worker.close()
    restart(cluster, jobs)
    cluster.run("vencejo", "backup", "--to", "all.backup")
    assert files_with(cluster, "private")
    erase(cluster, "jobs", 1)
    assert not files_with(cluster, "private")
    api(cluster, "history_remove", channel="lost")
    cluster.run("vencejo", "restore", "all.backup", "--rooms", "lost")
    assert "public" in history(cluster, "lost")
    assert "private" not in history(cluster, "lost")


def client_events(cluster):
    """Erasing a client event leaves the others in its webhook's queue, even if the app is no longer configured."""
    app = f'[[pusher_app]]\nid = "1"\nkey = "key"\nsecret = "{SECRET}"\nclient_events = true\n'
    serve(cluster, app + f'webhook_url = "{BACKEND}"\nwebhook_events = ["client_event"]')
    with connect(f"ws://{cluster.host}:8000/app/key?protocol=7") as link:
        socket = json.loads(frame(link, "established")["data"])["socket_id"]
        auth = "key:" + hmac.new(SECRET.encode(), f"{socket}:private-a".encode(), "sha256").hexdigest()
        link.send(json.dumps({"event": "pusher:subscribe", "data": {"channel": "private-a", "auth": auth}}))
        frame(link, "succeeded")
        for text in "first", "my card", "last":
            link.send(json.dumps({"event": "client-say", "channel": "private-a", "data": text}))
    until(lambda: "last" in history(cluster, "$pusher:webhook/1"), "the copies")
    restart(cluster)
    erase(cluster, "$pusher:1:private-a", 2)
    assert not files_with(cluster, "my card")
    queue = history(cluster, "$pusher:webhook/1")
    assert "first" in queue
    assert "last" in queue


def renamed_user(cluster):
    """Erasing a user finds the messages in which the publish hook has replaced her name, and their dead letters."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200 if self.path == "/publish" else 410)
            self.end_headers()
            self.wfile.write(json.dumps({"result": {"data": request.get("data", {}) | {"user": "Somebody"}}}).encode())

    cluster.run_backend(ThreadingHTTPServer((cluster.host, 7000), Handler))
    webhook = f'[[webhook]]\nname = "w"\nurl = "{BACKEND}/gone"\nroom = "chat"\nsecret = "{SECRET}"\ngive_up_on = [410]'
    origins = '[auth]\norigins = ["http://localhost"]'
    hooked = f'[[namespace]]\nprefix = "chat"\neditable = true\npublish_url = "{BACKEND}/publish"'
    serve(cluster, hooked, webhook, origins)
    for user in "ann", "bob":
        link = cluster.websocket(f"/ws?token={jwt.encode({'sub': user}, SECRET)}")
        link.send(json.dumps({"id": 1, "room": "chat", "user": user, "content": "by " + user}))
        frame(link, '"ack"')

    def letters():
        return json.dumps(api(cluster, "map_read_state", channel="$webhook:w"))

    api(cluster, "message_edit", channel="chat", offset=1, data="by ann, edited")
    until(lambda: "edited" in letters(), "the dead letters")
    assert '"ann"' not in history(cluster, "chat") + letters()
    for options in ["--dry-run"], []:
        report = json.JSONDecoder().raw_decode(cluster.run("vencejo", "erase", "--user", "ann", "--json", *options))[0]
        assert (report["messages"], report["dead_letters"], report["complete"]) == (1, 2, not options), report
    assert not files_with(cluster, "by ann")
    assert "by bob" in history(cluster, "chat")
    assert "by bob" in letters()


main({test.__name__: (test, Cluster) for test in (former_room, client_events, renamed_user)})
