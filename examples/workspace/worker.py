"""Turns messages such as "/task @bob Book a room" into rows of the team's table. Any number of workers can run."""

import json
import os
import re
import uuid
from typing import Any

import redis
import requests

from app import NAME, api

STREAM, GROUP = "messages", "tasks"


def handle(event: dict[str, Any]) -> None:
    # Clients may publish, so the data can be any JSON.
    text = data.get("text") if isinstance(data := event.get("data"), dict) else None
    command = isinstance(text, str) and re.fullmatch(rf"/task +@({NAME}) +(\S.*)", text)
    if not command or "change" in event:
        return
    _, team, room = event["channel"].split(":", 2)
    # A task from a staff note stays hidden from guests: their filter applies to the table too.
    audience = "staff" if event.get("tags", {}).get("audience") == "staff" else "all"
    api(
        "map_publish",
        channel=f"tasks:{team}",
        # An entry can be handled twice. Its row exists by then, and may have a new owner.
        key=event["id"],
        key_mode="if_new",
        data={"title": command[2], "room": room},
        tags={"owner": command[1], "state": "open", "audience": audience},
    )


def main() -> None:
    stream, me = redis.Redis.from_url(os.environ["REDIS_URL"], socket_timeout=30), uuid.uuid4().hex
    try:
        stream.xgroup_create(STREAM, GROUP, id="0", mkstream=True)
    except redis.ResponseError as error:
        if "BUSYGROUP" not in str(error):
            raise
    while True:
        # First the entries that have failed, or whose worker has died.
        entries = stream.xautoclaim(STREAM, GROUP, me, min_idle_time=30_000, count=10)[1]
        for _, new in stream.xreadgroup(GROUP, me, {STREAM: ">"}, count=10, block=2000):
            entries += new
        for entry, fields in entries:
            try:
                handle(json.loads(fields[b"event"]))
                stream.xack(STREAM, GROUP, entry)
            except requests.RequestException as error:
                print(f"{entry.decode()} will be tried again: {error}", flush=True)


if __name__ == "__main__":
    main()
