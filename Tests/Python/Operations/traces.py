"""Follows trace context through nodes of every mode, to subscribers, hooks, webhooks and a collector of its own.

Usage: traces.py VENCEJO [SCENARIO ...]
"""

import json
import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.request import Request, urlopen

import pusher
from opentelemetry import propagate, trace
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)
from opentelemetry.sdk.trace import TracerProvider
from websockets.sync.client import connect

from ..harness.checkout import ROOT
from ..harness.cluster import Cluster, node_name
from ..harness.processes import free_ports, listens, running
from ..harness.waiting import until

MANUAL = ROOT / "docs/operations/opentelemetry.md"
KEY, PAYLOAD = "the key of the backend", "not for the collector"
SETTINGS = f"""
cluster = {{ partitions = 2, threads = 1, busy_polling = false, secret = "a secret that is only good for drills" }}
auth = {{ api_key = "{KEY}", connect_headers = [], webhook_secret = "whsec_{"ZHJpbGxz" * 4}" }}
log.wal_file_size = "4MiB"
limits.max_size = "4KiB"
drain.budget = "1s"
pusher_app = [{{ id = "1", key = "shop", secret = "a-secret-for-trials-only", room_prefix = "p:" }}]
webhook = [{{ name = "crm", room = "hooked", url = "BACKEND/webhook", batch_size = 1 }}]
namespace = [
  {{ prefix = "", class = "guaranteed", anonymous_subscribe = true, anonymous_publish = true }},
  {{ prefix = "hooked", class = "guaranteed", anonymous_publish = true, publish_url = "BACKEND/publish" }},
]
"""
# In place of a status: 200, but three spans are rejected.
PARTIAL = 0


def parent(number: int, flags: str = "01") -> str:
    return f"00-{number:032x}-00f067aa0ba902b7-{flags}"


def attributes(holder: Any) -> dict[str, Any]:
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in holder.attributes}


class Backend(ThreadingHTTPServer):
    """The collector, the publish hook and the receiver of the webhook."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, Any, bytes]] = []
        self.refusals: list[int] = []
        self.responds = threading.Event()
        self.responds.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def calls(self, path: str) -> list[tuple[Any, bytes]]:
        return [(headers, body) for called, headers, body in self.requests if called == path]

    def spans(self, traceparent: str) -> list[tuple[str, Any]]:
        """The spans of a trace, each with the id of its node."""
        return [
            (attributes(batch.resource)["service.instance.id"], span)
            for _, body in self.calls("/v1/traces")
            for batch in ExportTraceServiceRequest.FromString(body).resource_spans
            for span in batch.scope_spans[0].spans
            if span.trace_id.hex() == traceparent.split("-")[1]
        ]

    def expect(self, traceparent: str, *steps: str) -> list[tuple[str, Any]]:
        def names() -> list[str]:
            return sorted(span.name.removeprefix("vencejo ") for _, span in self.spans(traceparent))

        until(lambda: names() == sorted(steps), lambda: f"{steps}, with {names()}", seconds=30)
        return self.spans(traceparent)


class Handler(BaseHTTPRequestHandler):
    server: Backend

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status = self.server.refusals.pop() if self.server.refusals else 200
        if status == 200:
            self.server.requests.append((self.path, self.headers, body))
        self.server.responds.wait()
        self.send_response(200 if status == PARTIAL else status)
        self.end_headers()
        if status == PARTIAL:
            self.wfile.write(ExportTraceServiceResponse(partial_success={"rejected_spans": 3}).SerializeToString())
        if self.path == "/publish":
            self.wfile.write(b'{"result":{"tags":{"checked":"yes"}}}')

    def log_message(self, *_: object) -> None:
        pass


class Gateway:
    """A node, as clients and backends reach it."""

    def __init__(self, cluster: Cluster, index: int) -> None:
        self.name, self.host, self.process = node_name(index), cluster.host, cluster.nodes[index]
        self.port, self.admin, self.log = 8000 + 10 * index, 9000 + 10 * index, cluster.folder / f"{self.name}.log"
        self.url = f"http://{self.host}:{self.port}"

    def post(self, path: str, body: object, headers: dict[str, str]) -> Any:
        headers = {"X-API-Key": KEY, "Content-Type": "application/json", **headers}
        with urlopen(Request(self.url + path, json.dumps(body).encode(), headers), timeout=30) as reply:
            return json.loads(reply.read() or "{}").get("result")

    def publish(self, room: str, headers: dict[str, str], **fields: object) -> Any:
        return self.post("/api/publish", {"channel": room, "data": PAYLOAD, **fields}, headers)

    def tags(self, room: str) -> list[dict[str, str]]:
        history = self.post("/api/history", {"channel": room, "limit": 100}, {})
        return [publication.get("tags", {}) for publication in history["publications"]]

    def metric(self, name: str) -> float:
        with urlopen(f"http://{self.host}:{self.admin}/metrics", timeout=30) as reply:
            lines = re.sub(r'node="[^"]*",?', "", reply.read().decode()).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name))

    @contextmanager
    def client(self, **command: object) -> Iterator[Any]:
        """A client of the Centrifugo protocol that has carried out one command."""
        with connect(f"ws://{self.host}:{self.port}/connection/websocket", proxy=None) as socket:
            for number, content in enumerate([{"connect": {}}, command], 1):
                socket.send(json.dumps({"id": number, **content}))
                assert "error" not in (reply := json.loads(socket.recv(30))), reply
            yield socket


@contextmanager
def deployment(count: int = 1, **variables: str) -> Iterator[tuple[Backend, list[Gateway]]]:
    with Cluster() as site:
        backend = Backend()
        text = SETTINGS.replace("BACKEND", backend.url) + f'admin.host = "{site.host}"\n'
        if "REDIS_URL" in variables:
            text = "\n".join(line for line in text.splitlines() if "hooked" not in line)
        site.write_settings({}, {index: {"resp_port": 0} for index in range(count)})
        file = site.folder / "cluster.toml"
        file.write_text(f"{text}\n{file.read_text()}")
        environment = {
            "VENCEJO_OPENTELEMETRY_ENABLED": "true",
            "VENCEJO_CLUSTER_MODE": "cluster" if count > 1 else "standalone",
            "OTEL_EXPORTER_OTLP_ENDPOINT": backend.url,
            "OTEL_BSP_SCHEDULE_DELAY": "20",
        }
        site.environment, site.has_own_logs = environment | variables, True
        for index in range(count):
            site.start_node(index)
        for index in range(count):
            site.await_ready(index)
        yield backend, [Gateway(site, index) for index in range(count)]


def follow_example(backend: Backend, nodes: list[Gateway]) -> dict[str, str]:
    """Runs the manual's example with a subscriber on each node, and returns the message's tags."""
    example: dict[str, Any] = {}
    exec(MANUAL.read_text().split("```python\n")[1].split("```")[0], example)
    with ExitStack() as stack:
        clients = [stack.enter_context(node.client(subscribe={"channel": "orders"})) for node in nodes]
        with trace.get_tracer("drill").start_as_current_span("request") as request:
            example["announce"](nodes[0].url, KEY, PAYLOAD)
        for client in clients:
            tags = json.loads(client.recv(30))["push"]["pub"]["tags"]
            received = trace.get_current_span(propagate.extract(tags)).get_span_context()
            assert received.trace_id == request.get_span_context().trace_id, tags
    spans = backend.expect(tags["traceparent"], "accepted", "committed", *["fanout"] * len(nodes))
    assert {name for name, span in spans if span.name == "vencejo fanout"} == {node.name for node in nodes}
    assert len({span.span_id for _, span in spans}) == len(spans)
    assert len({attributes(span)["messaging.message.id"] for _, span in spans}) == 1, spans
    for _, span in spans:
        assert int.from_bytes(span.parent_span_id, "big") == received.span_id
        assert request.start_time - 60e9 < span.start_time_unix_nano <= span.end_time_unix_nano, span
        assert span.end_time_unix_nano < request.start_time + 60e9, span
        assert attributes(span)["messaging.destination.name"] == "orders"
    assert not any(PAYLOAD.encode() in body for _, body in backend.calls("/v1/traces"))
    return tags


def cluster() -> None:
    with deployment(3) as (backend, nodes):
        tags = follow_example(backend, nodes)
        name = next(name for name, span in backend.spans(tags["traceparent"]) if span.name == "vencejo committed")
        owner, survivor, _ = sorted(nodes, key=lambda node: node.name != name)
        owner.process.kill()
        assert until(lambda: survivor.tags("orders"), "a new owner", ignoring=[OSError]) == [tags]


def redis() -> None:
    if not shutil.which("redis-server"):
        return print("skipped: no redis-server")
    [port] = free_ports(1)
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with running(command, stdout=subprocess.DEVNULL):
        until(lambda: listens(port), "Redis")
        url = f"redis://127.0.0.1:{port}/0"
        with deployment(2, VENCEJO_CLUSTER_BACKPLANE="redis", REDIS_URL=url) as (backend, nodes):
            assert [follow_example(backend, nodes)] == nodes[1].tags("orders")


def standalone() -> None:
    variables = {"OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20abc", "OTEL_SERVICE_NAME": "realtime"}
    with deployment(**variables) as (backend, [node]):
        backend.refusals.append(503)
        follow_example(backend, [node])
        headers, body = backend.calls("/v1/traces")[0]
        assert (headers["Authorization"], headers["Content-Type"]) == ("Bearer abc", "application/x-protobuf")
        resource = ExportTraceServiceRequest.FromString(body).resource_spans[0].resource
        assert attributes(resource)["service.name"] == "realtime"

        # A message is published all the same if its context is invalid or does not fit.
        node.publish("odd", {"traceparent": parent(0), "tracestate": "a=b"})
        node.publish("odd", {"traceparent": parent(1)}, data="x" * 4090)
        node.publish("odd", {"traceparent": parent(1)}, tags={"traceparent": parent(2, "00")})
        assert node.tags("odd") == [{}, {}, {"traceparent": parent(2, "00")}]
        retry = {"delay_ms": 600_000, "idempotency_key": "once"}
        assert node.publish("later", {"X-Request-ID": "a"}, **retry) == node.publish("later", {}, **retry)

        headers = {"traceparent": parent(3), "tracestate": "a=b", "X-Request-ID": "order-7"}
        tags = {"traceparent": parent(3), "tracestate": "a=b", "correlation_id": "order-7"}
        node.post("/api/batch", {"commands": [{"broadcast": {"channels": ["a", "b"], "data": 1}}]}, headers)
        node.post("/streams/c", [1], headers)
        signer = pusher.Pusher("1", "shop", "a-secret-for-trials-only", host=node.host, port=node.port, ssl=False)
        signed = signer._pusher_client.trigger.make_request("d", "shipped", {})
        urlopen(Request(signed.url, signed.body, signed.headers | headers), timeout=30).close()
        assert [node.tags(room) for room in "abc"] == [[tags]] * 3
        assert node.tags("p:d") == [{"event": "shipped"} | tags]
        for _, span in backend.expect(parent(3), *["accepted", "committed"] * 4):
            assert (span.trace_state, attributes(span)["messaging.message.conversation_id"]) == ("a=b", "order-7")
        assert not backend.spans(parent(1)) and not backend.spans(parent(2))

        with node.client(publish={"channel": "hooked", "data": 1, "tags": tags}):
            [(hook_headers, question)] = backend.calls("/publish")
            [(webhook_headers, delivery)] = until(lambda: backend.calls("/webhook"), "the webhook")
        for given in hook_headers, webhook_headers:
            assert {name: given[name] for name in headers} == headers, given
        assert tags.items() <= json.loads(question).items(), question
        assert json.loads(delivery)["events"][0]["tags"] == {"checked": "yes"} | tags, delivery
        until(lambda: node.metric("spans_exported_total") >= 13, "the metric")
        assert node.metric("spans_dropped_total") == 0


def hanging() -> None:
    """A collector that hangs, and a flood of sampled messages, hold up neither publishes nor the shutdown."""
    variables = {"OTEL_BSP_MAX_QUEUE_SIZE": "8", "VENCEJO_OPENTELEMETRY_MAX_SPANS_PER_SECOND": "20"}
    with deployment(OTEL_EXPORTER_OTLP_TIMEOUT="600000", **variables) as (backend, [node]):
        backend.responds.clear()
        node.post("/api/broadcast", {"channels": [f"r{n}" for n in range(200)], "data": 1}, {"traceparent": parent(1)})
        until(lambda: backend.requests, "a batch")
        node.publish("orders", {"traceparent": parent(1)})
        until(lambda: node.metric("spans_dropped_total") == 402 - 8, "all spans but a buffer to be dropped")
        assert all(node.metric(f'spans_dropped_total{{reason="{reason}"') for reason in ["rate", "queue"])
        node.process.terminate()
        assert node.process.wait(60) == 0 and len(backend.requests) == 1, node.log.read_text()


def stopping() -> None:
    """Refused spans are counted with one warning, and the last ones are sent at shutdown."""
    with deployment(OTEL_BSP_SCHEDULE_DELAY="600000", OTEL_BSP_MAX_EXPORT_BATCH_SIZE="4") as (backend, [node]):
        backend.refusals += [400, PARTIAL]
        for _ in range(5):
            node.publish("orders", {"traceparent": parent(1)})
        until(lambda: node.metric('spans_dropped_total{reason="collector"') == 4 + 3, "a refusal and a partial one")
        assert node.metric("spans_exported_total") == 1
        node.process.terminate()
        assert node.process.wait(60) == 0 and len(backend.spans(parent(1))) == 2
        assert node.log.read_text().count("cannot export spans") == 1, node.log.read_text()


def off() -> None:
    with deployment(VENCEJO_OPENTELEMETRY_ENABLED="false", OTEL_EXPORTER_OTLP_PROTOCOL="grpc") as (backend, [node]):
        node.publish("hooked", {"traceparent": parent(1), "X-Request-ID": "order-7"})
        with node.client(publish={"channel": "hooked", "data": 1, "tags": {"traceparent": parent(2)}}):
            until(lambda: len(backend.calls("/webhook")) == 2, "the webhook")
        assert node.tags("hooked") == [{}, {"checked": "yes"}]
        assert not any("traceparent" in headers or path == "/v1/traces" for path, headers, _ in backend.requests)


if __name__ == "__main__":
    for variable in [name for name in os.environ if name.startswith("OTEL_") or name.lower().endswith("_proxy")]:
        del os.environ[variable]
    trace.set_tracer_provider(TracerProvider())
    for scenario in [off, standalone, hanging, stopping, redis, cluster]:
        if scenario.__name__ in sys.argv[2:] or not sys.argv[2:]:
            print(scenario.__name__, flush=True)
            scenario()
    print("passed")
