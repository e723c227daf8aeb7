"""SeaweedFS, which verifies signatures, behind a proxy that misbehaves as S3 may, and stands in for STS."""

import hashlib
import hmac
import json
import re
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import formatdate
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, quote

from ..harness.manual import Page
from ..harness.processes import free_ports
from ..harness.waiting import until

KEY, SECRET, REGION, BUCKET = "TESTKEY", "a/test+secret", "eu-west-3", "my-bucket"
Headers = dict[str, str]
Answer = tuple[int, Headers, bytes]


def signature(method: str, target: str, headers: Headers, secret: str = SECRET) -> str:
    """The Authorization header. The target must be in its canonical form, apart from the order of the query."""
    names = sorted(name for name in headers if re.match("host|range|if-none-match|content-(md5|type)|x-amz-", name))
    path, _, query = target.partition("?")
    query = "&".join(sorted(query.split("&"), key=lambda pair: pair.split("=")[0]))
    lines = "".join(f"{name}:{headers[name]}\n" for name in names)
    canonical = "\n".join([method, path, query, lines, ";".join(names), headers["x-amz-content-sha256"]])
    scope = f"{headers['x-amz-date'][:8]}/{REGION}/s3/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{headers['x-amz-date']}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
    code = f"AWS4{secret}".encode()
    for step in [*scope.split("/"), text]:
        code = hmac.digest(code, step.encode(), "sha256")
    return f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={';'.join(names)}, Signature={code.hex()}"


def error(status: int, code: str, headers: Headers | None = None) -> Answer:
    return status, headers or {}, f" \n<Error><Code>{code}</Code><Message>staged</Message></Error>".encode()


class Store:
    """`fault` is given a request's method and target, and returns a name in `Proxy.relay`, or None."""

    def __init__(self, page: Page, weed: str) -> None:
        self.host = page.host
        self.fault: Callable[[str, str], str | None] = lambda _method, _target: None
        self.seen: list[str] = []
        # Seconds by which the store's clock is ahead, and those by which objects are older than they are.
        self.skew = self.age = 0
        # The session tokens that STS has issued, and when they expire.
        self.sessions: dict[str, float] = {}
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        folder = page.folder / "seaweedfs"
        folder.mkdir()
        (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        options = (
            f"-ip={self.host} -ip.bind={self.host} -s3.ip.bind={self.host} -master.telemetry=false -dir={folder} "
            f"-s3 -s3.config={folder}/s3.json -s3.port.iceberg=0 -s3.localSocket={folder}/s3.sock "
            f"-filer.localSocket={folder}/filer.sock -master.volumeSizeLimitMB=30000 -volume.max=32 "
            "-volume.minFreeSpace=0 -master.raftHashicorp -master.electionTimeout=200ms -master.heartbeatInterval=100ms"
        )
        # It listens on 127.0.0.1 as well, so the usual ports may be taken.
        names = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        ports = dict(zip(names, free_ports(len(names)), strict=True))
        self.port = ports["-s3.port"]
        for name, port in ports.items():
            page.callback(Path(f"/tmp/seaweedfs-{name[1:].split('.')[0]}-grpc-{port}.sock").unlink, missing_ok=True)
        # One volume is enough.
        page.environment["WEED_MASTER_VOLUME_GROWTH_COPY_1"] = "1"
        page.spawn(weed, f"-logdir={folder}", "server", *options.split(), *(f"{n}={p}" for n, p in ports.items()))
        proxy = ThreadingHTTPServer((self.host, 0), Proxy)
        proxy.store = self
        page.run_backend(proxy)
        self.url = f"http://{self.host}:{proxy.server_port}"
        for name in [name for name in page.environment if name.startswith("AWS_")]:
            del page.environment[name]
        page.environment.update(HOME=str(page.folder), AWS_ENDPOINT_URL=self.url)

    def await_bucket(self) -> None:
        """Later writes wait until the master has run for 15 seconds."""
        until(lambda: self.call("PUT")[0] in (200, 409), "the bucket", ignoring=[OSError])
        until(lambda: self.call("PUT", "ready", body=b"x" * 4096)[0] == 200, "a volume")

    def forward(self, method: str, target: str, headers: Headers, body: bytes) -> Answer:
        connection = HTTPConnection(self.host, self.port, timeout=120)
        try:
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()
        finally:
            connection.close()

    def call(self, method: str, key: str = "", query: str = "", body: bytes = b"") -> Answer:
        target = f"/{BUCKET}/{quote(key)}".rstrip("/") + (query and "?" + query)
        headers = {"host": self.host, "x-amz-content-sha256": hashlib.sha256(body).hexdigest()}
        headers["x-amz-date"] = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        return self.forward(method, target, {**headers, "authorization": signature(method, target, headers)}, body)

    def keys(self, query: str = "list-type=2", prefix: str = "") -> list[str]:
        """The objects, or with `uploads=` the unfinished uploads."""
        listing = self.call("GET", query=query)[2].decode()
        found = [key.replace("&amp;", "&") for key in re.findall("<Key>(.*?)</Key>", listing)]
        return sorted(key for key in found if key.startswith(prefix))


class Proxy(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def cut(self) -> None:
        self.close_connection = True
        self.connection.shutdown(socket.SHUT_RDWR)

    def relay(self) -> None:
        store = self.server.store
        fault, length = store.fault(self.command, self.path), int(self.headers.get("content-length", 0))
        body = self.rfile.read(length // 2 if fault == "cut request" else length)
        if fault == "cut request":
            return self.cut()
        staged = {
            "error in 200": error(200, "InternalError"),
            "blank 200": (200, {}, b"  \n"),
            "busy": error(503, "SlowDown"),
            "throttled": error(400, "ThrottlingException"),
            "denied": error(403, "AccessDenied"),
            "no upload": error(404, "NoSuchUpload"),
        }
        status, headers, content = staged.get(fault) or self.answer(store, body)
        if modified := headers.get("last-modified"):
            headers["last-modified"] = formatdate(time.time() - store.age, usegmt=True) if store.age else modified
        headers.update({"date": formatdate(time.time() + store.skew, usegmt=True), "content-length": len(content)})
        headers.pop("transfer-encoding", None)
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault == "cut answer" else content)
        return self.cut() if fault == "cut answer" else None

    do_GET = do_PUT = do_POST = do_DELETE = relay

    def answer(self, store: Store, body: bytes) -> Answer:
        if self.path == "/":
            return self.assume_role(store, parse_qs(body.decode()))
        target, headers = self.path, {name.lower(): value for name, value in self.headers.items()}
        if f"/{REGION}/" not in headers["authorization"]:
            return error(301, "PermanentRedirect", {"x-amz-bucket-region": REGION})
        # SeaweedFS allows 15 minutes, and so accepts what the proxy's stricter clock does.
        if (
            abs(datetime.strptime(headers["x-amz-date"], "%Y%m%dT%H%M%S%z").timestamp() - time.time() - store.skew)
            > 120
        ):
            return error(403, "RequestTimeTooSkewed")
        token = headers.get("x-amz-security-token")
        # All other requests reach SeaweedFS as they were signed.
        if token or (store.skew and "list-type" in target):
            if headers["authorization"] != signature(self.command, target, headers, token or SECRET):
                return error(403, "SignatureDoesNotMatch")
            if token and store.sessions[headers.pop("x-amz-security-token")] < time.time():
                return error(400, "ExpiredToken")
            target += "&max-keys=1" * ("list-type" in target)
            headers["authorization"] = signature(self.command, target, headers)
        store.seen.append(f"{self.command} {target}")
        return store.forward(self.command, target, headers, body)

    def assume_role(self, store: Store, form: dict[str, list[str]]) -> Answer:
        """The credentials are announced for two seconds, so that they are soon renewed. The token is their secret."""
        if (form["Action"], form["WebIdentityToken"]) != (["AssumeRoleWithWebIdentity"], ["a.web+token"]):
            return error(400, "InvalidIdentityToken")
        token = f"session/{len(store.sessions)}+="
        store.sessions[token] = time.time() + 600
        end = datetime.fromtimestamp(int(time.time()) + 2, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        fields = {"AccessKeyId": KEY, "SecretAccessKey": token, "SessionToken": token, "Expiration": end}
        text = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
        return 200, {}, f"<AssumeRoleWithWebIdentityResponse>{text}</AssumeRoleWithWebIdentityResponse>".encode()
