import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from websockets.sync.client import ClientConnection, connect

from shop import Shop

OpenPage = Callable[[str, str], ClientConnection]


@pytest.fixture
def shop(vencejo: dict[str, Any]) -> Shop:
    return Shop(vencejo["api"], vencejo["api_key"], vencejo["token_secret"])


@pytest.fixture
def open_page(vencejo: dict[str, Any], shop: Shop) -> Iterator[OpenPage]:
    """Connects as a customer's page would, and asks to join a room."""
    with ExitStack() as pages:

        def open_page(customer: str, room: str) -> ClientConnection:
            headers = {"Authorization": f"Bearer {shop.token_for(customer)}"}
            page = pages.enter_context(connect(vencejo["plain_websocket"], additional_headers=headers))
            page.send(json.dumps({"type": "join", "room": room}))
            return page

        yield open_page


def receive(page: ClientConnection) -> Any:
    return json.loads(page.recv(timeout=10))


def test_a_customer_hears_that_her_order_has_shipped(shop: Shop, open_page: OpenPage) -> None:
    page = open_page("ann", "orders#ann")
    assert receive(page)["type"] == "joined"

    shop.ship("ann", 7)

    assert receive(page) == {"order": 7, "status": "shipped"}


def test_a_retry_does_not_notify_her_twice(shop: Shop, open_page: OpenPage) -> None:
    page = open_page("ann", "orders#ann")
    assert receive(page)["type"] == "joined"

    for order in (7, 7, 8):
        shop.ship("ann", order)

    assert [receive(page)["order"], receive(page)["order"]] == [7, 8]


def test_another_customer_cannot_follow_her_orders(open_page: OpenPage) -> None:
    page = open_page("bob", "orders#ann")

    assert receive(page)["code"] == 103  # permission denied
