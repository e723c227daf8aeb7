"""The workspace's backend. It serves the page, issues tokens, publishes, changes tasks and removes members."""

import os
import re
import time
from dataclasses import dataclass
from typing import Any

import jwt
import requests
from flask import Flask, abort, request
from flask.typing import ResponseReturnValue

API_KEY = os.environ["VENCEJO_AUTH_API_KEY"]
TOKEN_SECRET = os.environ["VENCEJO_AUTH_TOKEN_SECRET"]
TOKEN_SECONDS = 600
# Names become parts of room names and patterns, in which `:`, `*`, `#` and `$` have a meaning.
NAME = "[a-z0-9][a-z0-9-]{0,31}"

app = Flask(__name__)
removed: set[str] = set()  # A real application has a table of members.


def api(method: str, **parameters: Any) -> dict[str, Any]:
    response = requests.post(
        f"http://localhost:8000/api/{method}",
        # The second header turns every refusal into an HTTP error.
        headers={"X-API-Key": API_KEY, "X-Centrifugo-Error-Mode": "transport"},
        json=parameters,
        timeout=10,
    )
    response.raise_for_status()
    return response.json()["result"]


def checked(value: object, pattern: str = NAME) -> str:
    if not isinstance(value, str) or not re.fullmatch(pattern, value):
        abort(400)
    return value


def field(name: str, pattern: str = NAME) -> str:
    """A string from the request's JSON. A missing one is empty."""
    body = request.get_json()
    return checked(body.get(name, "") if isinstance(body, dict) else None, pattern)


@dataclass
class User:
    team: str
    name: str
    role: str

    @property
    def id(self) -> str:
        """Read markers and revocations go by this, so it has to be unique across teams."""
        return f"{self.team}/{self.name}"

    @property
    def info(self) -> dict[str, str]:
        return {"name": self.name, "role": self.role}


def current_user() -> User:
    """Anyone can claim any team, name and role here. A real application takes them from its session."""
    query = request.args
    user = User(checked(query.get("team")), checked(query.get("user")), checked(query.get("role"), "staff|guest"))
    if user.id in removed:
        abort(403)
    return user


@app.get("/")
def page() -> ResponseReturnValue:
    return app.send_static_file("index.html")


@app.get("/token")
def token() -> ResponseReturnValue:
    user, now = current_user(), int(time.time())
    claims: dict[str, Any] = {"sub": user.id, "info": user.info, "iat": now, "exp": now + TOKEN_SECONDS}
    claims["caps"] = [
        # She needs `pub` to edit and remove her messages.
        {"channels": [f"chat:{user.team}:*"], "match": "wildcard", "allow": ["sub", "pub"]},
        {"channels": [f"tasks:{user.team}"], "allow": ["sub"]},
    ]
    if user.role != "staff":
        claims["server_tags_filter"] = {"key": "audience", "cmp": "neq", "val": "staff"}
    return {"token": jwt.encode(claims, TOKEN_SECRET)}


@app.post("/rooms/<room>/messages")
def say(room: str) -> ResponseReturnValue:
    """Publishes in the user's name. Her page does not get the message from Vencejo, but from this answer."""
    user, audience = current_user(), field("audience", "all|staff")
    if audience == "staff" and user.role != "staff":
        abort(403)
    data, tags = {"text": field("text", ".{1,2000}"), "time": int(time.time())}, {"audience": audience}
    result = api(
        "publish",
        channel=f"chat:{user.team}:{checked(room)}",
        data=data,
        tags=tags,
        user=user.id,
        info=user.info,
        exclude_client=field("client", r"[\w-]{0,64}") or None,
    )
    return {"offset": result["offset"], "data": data, "tags": tags, "info": {"user": user.id, "connInfo": user.info}}


@app.post("/tasks/<key>")
def change_task(key: str) -> ResponseReturnValue:
    """Lets a task's owner finish it, or pass it on."""
    user = current_user()
    channel, changes = f"tasks:{user.team}", {"owner": field("owner"), "state": field("state", "open|done")}
    rows = api("map_read_state", channel=channel, key=checked(key, r"[\w-]{1,64}")).get("entries")
    if not rows or rows[0]["tags"]["owner"] != user.name:
        abort(404)
    data, tags, position = rows[0]["data"], rows[0]["tags"] | changes, {"offset": rows[0]["offset"]}
    result = api("map_publish", channel=channel, key=key, data=data, tags=tags, expected_position=position)
    return {}, 409 if result.get("suppressed") else 200


@app.post("/removals")
def remove_member() -> ResponseReturnValue:
    user = current_user()
    if user.role != "staff":
        abort(403)
    member = f"{user.team}/{field('name')}"
    removed.add(member)  # First, so that she cannot fetch a token that is newer than the revocation.
    api("revoke", user=member, **{"for": f"{2 * TOKEN_SECONDS}s"})
    return {}
