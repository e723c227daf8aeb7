"""The application under test: a shop that tells its customers about their orders."""

import time
from dataclasses import dataclass

import jwt
import requests


@dataclass
class Shop:
    api_url: str
    api_key: str
    token_secret: str

    def token_for(self, customer: str) -> str:
        """The token with which a customer's page connects."""
        claims = {"sub": customer, "roles": ["customer"], "exp": int(time.time()) + 600}
        return jwt.encode(claims, self.token_secret)

    def ship(self, customer: str, order: int) -> None:
        """Tells the customer that the order has shipped. It is safe to retry."""
        requests.post(
            f"{self.api_url}/publish",
            # The second header turns every refusal into an HTTP error.
            headers={"X-API-Key": self.api_key, "X-Centrifugo-Error-Mode": "transport"},
            json={
                "channel": f"orders#{customer}",
                "data": {"order": order, "status": "shipped"},
                "idempotency_key": f"shipped-{order}",
            },
            timeout=10,
        ).raise_for_status()
