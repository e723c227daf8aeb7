"""A real Kubernetes control plane, with stand-ins for the scheduler, the kubelet, volumes and DNS."""

import base64
import json
import os
import re
import signal
import time
from collections import deque
from pathlib import Path

from ..harness.processes import spawn
from .sandbox import GATEWAY, Container, background, records, request, shell, until, volume

CORE = "/api/v1/namespaces/default"
CONTROLLERS = "statefulset,job,endpointslice,disruption,serviceaccount,garbagecollector,pvc-protection"


def api(path, method="GET", body=None):
    """Returns the answer, or None if the request has failed."""
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer admin", "Content-Type": kind}
    status, answer = request(GATEWAY, 6443, method, path, body and json.dumps(body), headers, tls=True)
    return json.loads(answer) if 200 <= status < 300 else None


def get(path):
    return until(lambda: api(path), path)


def secret(name):
    return {key: base64.b64decode(value) for key, value in get(f"{CORE}/secrets/{name}")["data"].items()}


def certificate(name, subject):
    shell(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 90 "
        f"-subj /CN={name} -addext subjectAltName={subject} -keyout {name}.key -out {name}.crt"
    )


def start_control_plane():
    def daemon(command):
        spawn(command.split(), command.split()[0] + ".log")

    certificate("api", f"IP:{GATEWAY}")
    Path("tokens").write_text("admin,admin,1,system:masters\n")
    os.environ.update(KUBECONFIG=os.path.abspath("kubeconfig"), HOME=os.getcwd(), no_proxy="*", NO_PROXY="*")
    shell(f"kubectl config set-cluster drill --server https://{GATEWAY}:6443 --certificate-authority api.crt")
    shell("kubectl config set-credentials admin --token admin")
    shell("kubectl config set-context drill --cluster drill --user admin && kubectl config use-context drill")
    daemon("etcd --unsafe-no-fsync")
    daemon(
        f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address {GATEWAY} --tls-cert-file api.crt "
        "--tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC "
        "--service-account-issuer drill --service-account-key-file api.crt --service-account-signing-key-file api.key "
        "--service-cluster-ip-range 198.51.100.0/24"
    )
    get(CORE)
    daemon(
        "kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 "
        f"--controllers {CONTROLLERS}"
    )
    get(f"{CORE}/serviceaccounts/default")
    shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    for node in "abc":
        assert api("/api/v1/nodes", "POST", {"metadata": {"name": node}})


class Pod(Container):
    """Runs a pod as its specification says."""

    def __init__(self, pod):
        self.name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        super().__init__(self.name)
        self.path = f"{CORE}/pods/{self.name}"
        self.is_deleted = self.is_ready = False
        node = "abc"[ord(self.name[-1]) % 3]
        api(self.path + "/binding", "POST", {"metadata": {"name": self.name}, "target": {"name": node}})
        if node != "c":
            # Kubernetes 1.35 copies this label from the node, if that has one.
            api(self.path, "PATCH", {"metadata": {"labels": {"topology.kubernetes.io/zone": node}}})
        self.pod = get(self.path)
        self.spec = self.pod["spec"]["containers"][0]

    def variables(self):
        metadata = self.pod["metadata"]
        fields = {"metadata.name": self.name, **{f"metadata.labels['{k}']": v for k, v in metadata["labels"].items()}}
        found = {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "6443"}
        for source in self.spec["envFrom"]:
            found.update({key: value.decode() for key, value in secret(source["secretRef"]["name"]).items()})
        for entry in self.spec["env"]:
            if "valueFrom" in entry:
                found[entry["name"]] = fields.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
            else:
                found[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda match: found[match[1]], entry.get("value", ""))
        return found

    def provide(self, source):
        files = {}
        if claim := source.get("persistentVolumeClaim"):
            return volume(get(f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"])
        if "configMap" in source:
            data = get(f"{CORE}/configmaps/{source['configMap']['name']}")["data"]
            files = {name: text.encode() for name, text in data.items()}
        elif "secret" in source:
            files = secret(source["secret"]["secretName"])
        elif "projected" in source:
            bound = {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": self.name}}}
            token = api(f"{CORE}/serviceaccounts/{self.pod['spec']['serviceAccountName']}/token", "POST", bound)
            files = {"token": token["status"]["token"].encode(), "namespace": b"default"}
            files["ca.crt"] = Path("api.crt").read_bytes()
        return volume(f"{self.uid}-{source['name']}", files)

    def passes(self, kind):
        probe = self.spec[kind]["httpGet"]
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == probe["port"])
        return request(self.ipv4, port, "GET", probe["path"], tls=probe["scheme"] == "HTTPS")[0] == 200

    def report(self, phase):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.ipv4, "podIPs": [{"ip": self.ipv4}], "conditions": [ready]}
        api(self.path + "/status", "PATCH", {"status": status})

    def live(self):
        volumes = {source["name"]: self.provide(source) for source in self.pod["spec"]["volumes"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in self.spec["volumeMounts"]}
        self.start(self.spec["command"], self.variables(), mounts, self.spec.get("workingDir", "/"))
        self.report("Running")
        if self.pod["spec"]["restartPolicy"] == "Never":
            assert self.process.wait() == 0, self.log.read_text()
            self.report("Succeeded")
        else:
            self.serve()
        self.remove()

    def serve(self):
        while not self.is_deleted:
            assert self.process.poll() is None, self.log.read_text()[-3000:]
            if self.is_ready != all(map(self.passes, ["readinessProbe", "startupProbe", "livenessProbe"])):
                self.is_ready = not self.is_ready
                self.report("Running")
            time.sleep(self.spec["readinessProbe"]["periodSeconds"])
        self.is_ready = False
        self.hook = self.run(*self.spec["lifecycle"]["preStop"]["exec"]["command"])
        assert self.stop(signal.SIGTERM) == 0, self.log.read_text()[-3000:]
        api(self.path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})


class Kubelet:
    def __init__(self):
        self.pods = {}
        self.unschedulable = set()
        background(self.run_pods)
        background(self.publish_names)

    def ready(self):
        return [pod for pod in list(self.pods.values()) if pod.is_ready]

    def run_pods(self):
        while True:
            for item in get(f"{CORE}/pods")["items"]:
                metadata = item["metadata"]
                name = metadata["name"]
                if "nodeName" in item["spec"]:
                    self.pods[name].is_deleted = "deletionTimestamp" in metadata
                elif name not in self.unschedulable:
                    self.pods[name] = Pod(item)
                    background(self.pods[name].live)
            time.sleep(1)

    def publish_names(self):
        """Serves the endpoints of headless Services five seconds late."""
        path = "/apis/discovery.k8s.io/v1/endpointslices?labelSelector=service.kubernetes.io/headless"
        history = deque([{}] * 5)
        while True:
            history.append({})
            for part in get(path)["items"]:
                service = part["metadata"]["labels"]["kubernetes.io/service-name"] + ".default.svc.cluster.local"
                for endpoint in part["endpoints"] or []:
                    for name in [service, f"{endpoint['hostname']}.{service}"] * endpoint["conditions"]["ready"]:
                        history[-1].setdefault(name, []).extend(endpoint["addresses"])
            records.update({name: [] for name in records} | history.popleft())
            time.sleep(1)
