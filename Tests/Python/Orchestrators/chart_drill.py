"""Takes the Helm chart through a cluster's life.

Usage: unshare --net --pid --mount-proc --kill-child \\
    python run.py Orchestrators/chart_drill.py VENCEJO DIRECTORY_OF_KUBERNETES_TOOLS
"""

import json
import os
import sys
import time
from pathlib import Path

from ..harness.checkout import ROOT
from .kubelet import CORE, Kubelet, api, certificate, get, secret, start_control_plane
from .sandbox import SMALL, main, request, shell, step, until
from .traffic import Traffic

CHART = ROOT / "deploy/helm/vencejo"
VALUES = {
    "env": SMALL,
    "minReadySeconds": 1,
    "backup": {"enabled": True},
    "tls": {"secretName": "tls", "admin": True, "meshSecretName": "tls"},
}


def helm(settings=""):
    shell(f"helm upgrade --install vencejo {CHART} --values values.json --force-conflicts {settings}")


def complete(job):
    until(lambda: get(f"/apis/batch/v1/namespaces/default/jobs/{job}")["status"].get("succeeded"), job)


def validate():
    step("the API server accepts all variants")
    for kind in ["PodMonitor", "PrometheusRule"]:
        # Stand-ins for the Prometheus Operator's definitions, without their schemas.
        group, plural = "monitoring.coreos.com", kind.lower() + "s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
        spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        assert api("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "POST", definition)
        get(f"/apis/{group}/v1/{plural}")
    for variant in [
        "plain",
        "bare --set podLabels=null,podAnnotations=null,env.VENCEJO_NODE_ZONE=null,persistence.storageClass=-",
        f"chat --values {CHART}/../chat-system.yaml --set redis.enabled=false,existingSecret=mine,bindAddress=::",
        "x" * 53 + " --values values.json --set monitoring.enabled=true,autoscaling.enabled=true,antiAffinity=required",
        "alerts --set monitoring.enabled=true,monitoring.extraRules=true",
    ]:
        shell(f"helm template {variant} {CHART} >rendered.yaml")
        shell("kubectl apply --dry-run=server --validate=strict --warnings-as-errors --filename rendered.yaml")
        assert '"null"' not in Path("rendered.yaml").read_text()
    mistakes = ["replicaCount=5", "backup.enable=true", "image.tag=20261227", "drainSeconds=7200", "replicas=null"]
    mistakes += ["resources.resources.limits.cpu=1", "jobResources.limits.limits.cpu=1"]
    for mistake in mistakes:
        shell(f"helm template {CHART} --set {mistake} 2>&1 | grep 'specifications of the schema'")
    kept = shell(f"helm template {CHART} --set 'backup.enabled=true,restore.args={{a.backup}}'")
    assert kept.count("resource-policy: keep") == kept.count("Prune=false") == 3, "Argo CD would prune one"


def upgrade_earlier_release():
    step("a release from before 0.7.0 is upgraded only with its choices, and keeps the hooks' key")
    upgrade = f"helm upgrade --install earlier {CHART} --force-conflicts --set replicas=0"
    shell(upgrade)
    shell(upgrade)
    assert "VENCEJO_AUTH_HOOK_KEY" in secret("earlier-vencejo")
    shell("kubectl annotate statefulset earlier-vencejo vencejo/defaults-")
    assert api(f"{CORE}/secrets/earlier-vencejo", "PATCH", {"data": {"VENCEJO_AUTH_HOOK_KEY": None}})
    choices = ["VENCEJO_AUTH_DEFAULT_ACCESS", "VENCEJO_NAMESPACE_0_PREFIX", "VENCEJO_AUTH_HOOK_KEY"]
    refusal = shell(f"! {upgrade} --reuse-values --set env.VENCEJO_GATEWAY_RPC_URL=http://backend 2>&1")
    assert all(choice in refusal for choice in choices), refusal
    shell(f"{upgrade} --set env.VENCEJO_AUTH_DEFAULT_ACCESS=allow,env.VENCEJO_NAMESPACE_0_PREFIX=")
    assert "VENCEJO_AUTH_HOOK_KEY" not in secret("earlier-vencejo")
    assert choices[0] in shell(f"! {upgrade} 2>&1"), "a later upgrade could drop the choices"
    shell("helm uninstall earlier")


class Release:
    def __init__(self):
        self.kubelet = Kubelet()
        self.pods = self.kubelet.pods

    def status(self, pod):
        return json.loads(request(pod.ipv4, 9000, "GET", "/health/cluster", tls=True)[1] or "{}")

    def settle(self, count):
        """Waits for a healthy cluster of `count` pods, and returns the identities of its nodes."""

        def members():
            stateful = get("/apis/apps/v1/namespaces/default/statefulsets/vencejo")
            counts = {stateful["status"].get(key, 0) for key in ["replicas", "updatedReplicas", "readyReplicas"]}
            if counts != {count} or stateful["status"].get("observedGeneration") != stateful["metadata"]["generation"]:
                return None
            reports = [self.status(pod) for pod in self.kubelet.ready()]
            if sum(r.get("health", {}).get("healthy", False) and len(r["nodes"]) == count for r in reports) < count:
                return None
            nodes = reports[0]["nodes"]
            return all(node["owned"] for node in nodes) and {node["name"]: node["id"] for node in nodes}

        return until(members, f"{count} nodes")

    def await_stop(self):
        until(lambda: not get(f"{CORE}/pods?labelSelector=app=vencejo")["items"], "all pods to stop")

    def logged(self, prefix, text):
        def find():
            pods = [pod for name, pod in list(self.pods.items()) if name.startswith(prefix) and not pod.is_deleted]
            return any(pod.log.exists() and text in pod.log.read_text() for pod in pods)

        until(find, f"{prefix} to say {text}")

    def install(self):
        step("no cluster forms until the last pod is there")
        certificate("tls", "DNS:vencejo-peers.default.svc.cluster.local")
        shell("kubectl create secret generic tls --from-file tls.crt --from-file tls.key --from-file ca.crt=tls.crt")
        self.kubelet.unschedulable = {"vencejo-2"}
        helm()
        self.logged("vencejo-bootstrap", "only 2 of 3 nodes")
        self.kubelet.unschedulable = set()
        self.logged("vencejo-bootstrap", "is ready")
        self.founders = self.settle(3)
        first = self.pods["vencejo-0"]
        assert [node["zone"] for node in self.status(first)["nodes"]] == ["a", "b", "default"]
        assert first.run("vencejo", "status").returncode == 0
        assert "exists already" in first.run("vencejo", "bootstrap", "--nodes", "1").stdout
        secrets = {key: value.decode() for key, value in secret("vencejo").items()}
        assert first.run("vencejo", "token", "--user", "ann").returncode == 0
        self.traffic = Traffic(lambda: [pod.ipv4 for pod in self.kubelet.ready()], secrets, tls=True)

    def scale(self):
        step("3 → 5 → 3 with Helm")
        helm("--set replicas=5")
        before = self.settle(5)
        helm()
        assert self.settle(3) == self.founders
        step("3 → 5 → 3 with kubectl, over the retained volumes")
        shell("kubectl scale statefulset vencejo --replicas 5")
        assert self.settle(5)["vencejo-4"] != before["vencejo-4"]
        self.logged("vencejo-4", "joins again as a new node")
        shell("kubectl scale statefulset vencejo --replicas 3")
        assert self.settle(3) == self.founders

    def restart(self):
        step("a rolling update and an eviction keep the members")
        old = self.kubelet.ready()
        helm("--set podAnnotations.changed=yes")
        assert self.settle(3) == self.founders
        assert all(pod.hook.returncode == 0 and "leave" not in pod.hook.stdout for pod in old)

        def evict(name):
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            return api(f"{CORE}/pods/{name}/eviction", "POST", eviction)

        evicted = self.pods["vencejo-1"]
        until(lambda: evict("vencejo-1"), "the disruption budget")
        assert not evict("vencejo-2")
        until(lambda: self.pods["vencejo-1"] is not evicted, "a new pod")
        assert self.settle(3) == self.founders

    def update_beside_dead_pod(self) -> None:
        step("while pod 0 is down, an upgrade is refused, and a forced one waits for it")
        self.kubelet.unschedulable = {"vencejo-0"}
        shell("kubectl delete pod vencejo-0")
        helm("--set podAnnotations.changed=yes")
        helm("--set podAnnotations.changed=again 2>&1 | grep 'vencejo-0 is not ready'")
        last = self.pods["vencejo-2"]
        helm("--set 'podAnnotations.changed=again,upgradeDespite={vencejo-0}'")
        until(lambda: last.is_deleted, "the update to begin")
        time.sleep(20)
        assert last.process.poll() is None and self.pods["vencejo-1"].is_ready
        self.kubelet.unschedulable = set()
        assert self.settle(3) == self.founders
        assert last.hook.returncode == 0 and "waits until no replica is missing" in last.hook.stdout
        self.traffic.finish()

    def lose_volume(self):
        step("pod 0 loses its volume, and the chart is installed again while the others are down")
        shell("helm uninstall vencejo")
        self.await_stop()
        shell("kubectl delete pvc data-vencejo-0")
        shell(f"helm install vencejo {CHART} --dry-run=server --set replicas=1 >rendered.yaml")
        assert "vencejo-bootstrap" not in Path("rendered.yaml").read_text(), "pod 0 would found a second cluster"
        shell("kubectl delete pvc data-vencejo-3 data-vencejo-4")
        self.kubelet.unschedulable = {"vencejo-1", "vencejo-2"}
        self.pods.clear()
        helm()
        self.logged("vencejo-bootstrap", "only 1 of 3 nodes")
        assert not self.kubelet.ready()
        self.kubelet.unschedulable = set()
        self.logged("vencejo-bootstrap", "exists already")
        assert [name for name, node in self.settle(3).items() if node != self.founders[name]] == ["vencejo-0"]
        self.traffic.check_stored()

    def restore(self):
        step("a backup replaces all volumes")
        shell("kubectl create job once --from cronjob/vencejo-backup")
        complete("once")
        helm("--set replicas=0")
        self.await_stop()
        shell("kubectl delete pvc --selector app=vencejo")
        helm(f"--set 'restore.args={{--as-replacement,{next(Path('volumes').glob('*/*.backup')).name}}}'")
        complete("vencejo-restore")
        helm()
        self.settle(3)
        self.traffic.check_stored()


def drill():
    Path("values.json").write_text(json.dumps(VALUES))
    start_control_plane()
    validate()
    upgrade_earlier_release()
    release = Release()
    release.install()
    release.scale()
    release.restart()
    release.update_beside_dead_pod()
    release.lose_volume()
    release.restore()


os.environ["PATH"] = os.path.abspath(sys.argv[2]) + ":" + os.environ["PATH"]
main(drill)
