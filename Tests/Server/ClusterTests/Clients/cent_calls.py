"""Unmodified cent, Centrifugo's library for backends: broadcast, batch and history.

Usage: cent_calls.py GATEWAY API_KEY
"""

import sys

import cent

backend = cent.Client(f"http://{sys.argv[1]}/api", sys.argv[2])
rooms = [f"room:{number}" for number in range(20)]

for _ in range(2):
    sent = backend.broadcast(cent.BroadcastRequest(channels=rooms, data={"n": 1}, idempotency_key="once"))
    assert [response.result.offset for response in sent.responses] == [1] * 20, sent

room = rooms[0]
publishes = [cent.PublishRequest(channel=room, data={"n": n}, tags={"t": "v"}) for n in range(2, 6)]
replies = backend.batch(cent.BatchRequest(requests=publishes + [cent.HistoryRequest(channel=room, limit=-1)])).replies
assert [reply.offset for reply in replies] == [2, 3, 4, 5, 5], replies
assert [publication.data["n"] for publication in replies[-1].publications] == [1, 2, 3, 4, 5], replies

heads = [cent.HistoryRequest(channel=name) for name in rooms]
replies = backend.batch(cent.BatchRequest(requests=heads, parallel=True)).replies
assert [reply.offset for reply in replies] == [5] + [1] * 19, replies

since = cent.StreamPosition(offset=2, epoch=replies[0].epoch)
page = backend.history(cent.HistoryRequest(channel=room, since=since, limit=2))
assert [(publication.offset, publication.tags) for publication in page.publications] == [(3, {"t": "v"}), (4, {"t": "v"})]
page = backend.history(cent.HistoryRequest(channel=room, limit=2, reverse=True))
assert [publication.offset for publication in page.publications] == [5, 4], page
