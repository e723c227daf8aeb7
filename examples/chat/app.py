"""The chat's backend. It serves the page, issues tokens and publishes."""

import hmac
import os
import time

import jwt
import requests
from flask import Flask, request, send_file
from flask.typing import ResponseReturnValue

API_KEY = os.environ["VENCEJO_AUTH_API_KEY"]
HOOK_KEY = os.environ["VENCEJO_AUTH_HOOK_KEY"]
TOKEN_SECRET = os.environ["VENCEJO_AUTH_TOKEN_SECRET"]
app = Flask(__name__)


def current_user() -> str:
    """Anyone can claim any name here. A real application takes the user from its session."""
    return request.args.get("user", "ann")


@app.get("/")
def page() -> ResponseReturnValue:
    return send_file("index.html")


@app.get("/token")
def token() -> ResponseReturnValue:
    now = int(time.time())
    claims = {"sub": current_user(), "roles": ["member"], "iat": now, "exp": now + 600}
    return {"token": jwt.encode(claims, TOKEN_SECRET)}


@app.post("/say")
def say() -> ResponseReturnValue:
    requests.post(
        "http://localhost:8000/api/publish",
        # The second header turns every refusal into an HTTP error.
        headers={"X-API-Key": API_KEY, "X-Centrifugo-Error-Mode": "transport"},
        json={"channel": "chat:lobby", "data": {"user": current_user(), "text": request.form["text"]}},
        timeout=10,
    ).raise_for_status()
    return "", 204


@app.post("/subscribe")
def subscribe() -> ResponseReturnValue:
    if not hmac.compare_digest(request.headers.get("X-API-Key", "").encode(), HOOK_KEY.encode()):
        return "only Vencejo may call this", 401
    members = {"chat:lobby": ["ann", "bob"]}
    subscription = request.get_json()
    if subscription["user"] in members.get(subscription["channel"], []):
        return {"result": {}}
    return {"error": {"code": 403, "message": "you are not a member of this room"}}
