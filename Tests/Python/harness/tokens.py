"""Signs tokens without PyJWT, for the drills that do not need it otherwise."""

import base64
import hmac
import json


def sign(claims: dict, secret: str) -> str:
    def encode(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return (signed + b"." + encode(hmac.digest(secret.encode(), signed, "sha256"))).decode()


def reader_token(user: str, secret: str) -> str:
    """A token whose user may subscribe to every room."""
    return sign({"sub": user, "caps": [{"channels": ["*"], "match": "wildcard", "allow": ["sub"]}]}, secret)
