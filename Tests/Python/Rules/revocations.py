"""Revocations that race with each other in a cluster. Usage: revocations.py VENCEJO"""

import random
import signal
import time
from contextlib import ExitStack
from http.client import HTTPConnection
from select import select

import jwt
from websockets.sync.client import connect

from ..harness.cluster import SECRET, Cluster, main
from ..harness.waiting import until


def burst(cluster):
    """The clients' node extends each revocation to a postdated token. No retry by the operator's node may undo that."""
    cluster.serve(nodes=3, auth_token_secret=SECRET)

    def request(port, method, path, headers=()):
        link = HTTPConnection(cluster.host, port, timeout=30)
        link.request(method, path, headers=dict(headers))
        return link

    def is_refused(token):
        return request(8000, "HEAD", "/streams/probe", {"Authorization": f"Bearer {token}"}).getresponse().status == 401

    for turn in range(18):
        clients, operator = (turn + 1 + turn // 3 % 2) % 3, turn % 3
        users = [f"user{turn}-{number}" for number in range(12)]
        tokens = [jwt.encode({"sub": user, "iat": int(time.time()) + 3600}, SECRET) for user in users]
        with ExitStack() as stack:
            for token in tokens:
                stack.enter_context(connect(f"ws://{cluster.host}:{8000 + 10 * clients}/ws?token={token}"))
            links = [request(9000 + 10 * operator, "POST", f"/revoke?user={user}") for user in users]
            sockets = [link.sock for link in links]
            # Short pauses let a node ask again before the leader's reply to its first request has arrived.
            while len(select(sockets, [], [], 0)[0]) < len(sockets):
                node = random.choice(cluster.nodes)
                node.send_signal(signal.SIGSTOP)
                time.sleep(random.uniform(0, 0.12))
                node.send_signal(signal.SIGCONT)
            assert all(link.getresponse().status == 200 for link in links)
            until(lambda: all(map(is_refused, tokens)), "the tokens to be refused", 20)


main({"burst": (burst, Cluster)})
