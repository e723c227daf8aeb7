"""Runs the files of `vencejo init`, the Helm chart and Compose in the sandbox, as they are."""

import base64
import re
import shlex
import shutil
import signal
import ssl
from pathlib import Path

import yaml

from ..harness.checkout import DEPLOY
from .sandbox import Container, records, request, shell, until, volume

# The only setting that is added. The log's cache may take a quarter of the machine's memory, and would hide a leak.
SMALL_CACHE = {"VENCEJO_LOG_CACHE_SIZE": "16MiB"}


class Deployment:
    """Three nodes that have been started. With `authority`, the file of a CA, their ports need TLS."""

    def __init__(self, nodes, authority=None):
        self.nodes, self.authority = nodes, authority
        self.hosts = [node.ipv4 for node in nodes]
        self.tls = authority and ssl.create_default_context(cafile=authority)

    def secret(self, name):
        return self.nodes[0].environment["VENCEJO_" + name]

    def redis_url(self, node):
        scheme, query = ("rediss", "?ssl_cert_reqs=required") if self.tls else ("redis", "")
        return f"{scheme}://:{self.secret('RESP_PASSWORD')}@{self.hosts[node]}:6379/0{query}"

    def admin(self, node, path):
        assert node.process.poll() is None, node.log.read_text()[-3000:]
        return request(node.ipv4, 9000, "GET", path, tls=bool(self.tls))

    def metric(self, name):
        """Its value on each node."""
        pages = [self.admin(node, "/metrics")[1].decode() for node in self.nodes]
        return [float(re.search(rf"^{name}(?:{{.*}})? (\S+)$", page, re.MULTILINE)[1]) for page in pages]

    def __enter__(self):
        def is_healthy():
            paths = ["/health/ready", "/health/cluster"]
            return {self.admin(node, path)[0] for node in self.nodes for path in paths} == {200}

        until(is_healthy, "a healthy cluster")
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.stop(signal.SIGKILL)
            node.remove()


def assignments(text):
    return dict(word.split("=", 1) for word in shlex.split(text, comments=True))


def start_image(container, name, environment, command=None, mounts=None):
    """Runs a container as the Containerfile says."""
    text = (DEPLOY / "Containerfile").read_text()
    last = dict(re.findall(r"^([A-Z]+) (.*)", text, re.MULTILINE))
    command = command or yaml.safe_load(last["ENTRYPOINT"]) + yaml.safe_load(last["CMD"])
    own = {"/etc/vencejo": volume(f"{name}-etc", {"cluster.toml": b""}), last["VOLUME"]: volume(f"{name}-image")}
    variables = assignments(last["ENV"]) | environment | SMALL_CACHE
    container.start(command, variables, own | (mounts or {}), last["WORKDIR"])


def init():
    """Each machine has its folder in /etc/vencejo, and runs the systemd unit's command."""
    nodes = [Container(f"n{number}") for number in (1, 2, 3)]
    shell("app/vencejo init " + " ".join(node.ipv4 for node in nodes))
    unit = dict(re.findall(r"^(\w+)=(.*)", (DEPLOY / "systemd/vencejo@.service").read_text(), re.MULTILINE))
    for number, node in enumerate(nodes, 1):
        name, home = f"n{number}", unit["WorkingDirectory"]
        files = {path.name: path.read_bytes() for path in Path("vencejo-cluster", name).iterdir()}
        command = ["vencejo", *unit["ExecStart"].replace("%i", name).split()[1:]]
        mounts = {"/etc/vencejo": volume(f"init-{name}-etc", files), home: volume(f"init-{name}")}
        node.start(command, assignments(files["secrets.env"].decode()) | SMALL_CACHE, mounts, home)
    return Deployment(nodes, str(Path("vencejo-cluster/ca/server-ca.crt").resolve()))


def chart():
    """The pods of the StatefulSet, and the Job that founds their cluster."""
    objects = [item for item in yaml.safe_load_all(shell(f"helm template vencejo {DEPLOY}/helm/vencejo")) if item]
    data = {(item["kind"], item["metadata"]["name"]): item.get("data") for item in objects}
    specs = {item["kind"]: item.get("spec") for item in objects}
    stateful, job = specs["StatefulSet"], specs["Job"]

    def start(container, name, template):
        (spec,) = template["spec"]["containers"]
        secrets = [data["Secret", source["secretRef"]["name"]] for source in spec["envFrom"]]
        variables = {key: base64.b64decode(value).decode() for secret in secrets for key, value in secret.items()}
        for entry in spec["env"]:
            if "valueFrom" in entry:
                variables[entry["name"]] = {"metadata.name": name}.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
            else:
                variables[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], entry["value"])
        files = {
            source["name"]: {file: text.encode() for file, text in data["ConfigMap", config["name"]].items()}
            for source in template["spec"]["volumes"]
            if (config := source.get("configMap"))
        }
        mounts = {m["mountPath"]: volume(f"{name}-{m['name']}", files.get(m["name"])) for m in spec["volumeMounts"]}
        start_image(container, name, variables, spec["command"], mounts)

    pods = {f"vencejo-{number}": Container(f"vencejo-{number}") for number in range(stateful["replicas"])}
    service = stateful["serviceName"] + ".default.svc.cluster.local"
    records[service] = [pod.ipv4 for pod in pods.values()]
    records.update({f"{name}.{service}": [pod.ipv4] for name, pod in pods.items()})
    for name, pod in pods.items():
        start(pod, name, stateful["template"])
    founder = Container("bootstrap")
    start(founder, "bootstrap", job["template"])
    assert founder.process.wait(240) == 0, founder.log.read_text()
    founder.remove()
    return Deployment(list(pods.values()))


def compose():
    """The nodes of compose.yaml after `secrets.sh`, without their balancer."""
    folder = Path(shutil.copytree(DEPLOY / "compose", "compose", ignore=shutil.ignore_patterns(".env")))
    shell("compose/secrets.sh")
    variables = assignments((folder / ".env").read_text())

    def services(file):
        return yaml.safe_load((folder / file).read_text())["services"]

    def interpolate(value):
        def find(match):
            name, operator, rest = match.groups()
            assert variables.get(name) or operator != "?", f"Compose would stop at {name}: {rest}"
            return variables.get(name) or rest or ""

        text = value if isinstance(value, str) else str(value).lower()
        return re.sub(r"\$\{(\w+)(?::?([-?])([^}]*))?}", find, text)

    specs = {name: spec for name, spec in services("compose.yaml").items() if name.startswith("instance")}
    nodes = {name: Container(name) for name in specs}
    records.update({name: [node.ipv4] for name, node in nodes.items()})
    for name, spec in specs.items():
        base = services(spec["extends"]["file"])[spec["extends"]["service"]]
        environment = base["environment"] | spec["environment"]
        start_image(nodes[name], name, {key: interpolate(value) for key, value in environment.items()})
    return Deployment(list(nodes.values()))
