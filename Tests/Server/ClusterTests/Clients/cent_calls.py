"""Unmodified cent, Centrifugo's library for backends: broadcast, batch and history.

Usage: cent_calls.py GATEWAY API_KEY
"""

import sys

import cent

backend = cent.Client(f"http://{sys.argv[1]}/api", api_key=sys.argv[2])
rooms = [f"room:{number}" for number in range(20)]

for _ in range(2):
    sent = backend.broadcast(channels=rooms, data={"n": 1}, idempotency_key="once")
    assert [each.result.offset for each in sent.channels] == [1] * 20, sent

room, batch = rooms[0], backend.new_batch()
calls = [batch.publish(channel=room, data={"n": n}, tags={"t": "v"}) for n in range(2, 6)]
calls.append(batch.history(channel=room, limit=-1))
batch.send()
replies = [call.result() for call in calls]
assert [reply.offset for reply in replies] == [2, 3, 4, 5, 5], replies
assert [publication.data["n"] for publication in replies[-1].publications] == [1, 2, 3, 4, 5], replies

batch = backend.new_batch(parallel=True)
heads = [batch.history(channel=name) for name in rooms]
batch.send()
assert [head.result().offset for head in heads] == [5] + [1] * 19, heads

page = backend.history(channel=room, since=replies[0].position(), limit=2)
assert [(each.offset, each.tags) for each in page.publications] == [(3, {"t": "v"}), (4, {"t": "v"})]
page = backend.history(channel=room, limit=2, reverse=True)
assert [publication.offset for publication in page.publications] == [5, 4], page
assert [each.offset for each in backend.history_all(channel=room, limit=2)] == [1, 2, 3, 4, 5]
