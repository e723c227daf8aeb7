"""Runs the shell blocks of docs/getting-started/production.md unchanged, and then tries out the cluster.

Usage, as root: production_guide.py VENCEJO
"""

import json
import os
import re
import shutil
import sys
import time
from pathlib import Path

from ..harness.checkout import ROOT
from .machines import boot, isolate, private_system, shell, until

isolate()
HERE = Path(__file__).parent
SCRATCH = Path.cwd()
STAND_INS = {
    "ssh": f'[ "$1" != -n ] || shift; exec {SCRATCH}/$1/run "${{@:2}}"',
    "scp": f'host=${{!#}}; cp "${{@:1:$#-1}}" {SCRATCH}/${{host%:}}',
    "systemctl": f'exec {sys.executable} {HERE}/systemctl.py "$@"',
    # scripts/test unpacks the servers that are not installed.
    "apt-get": f"""
        for package; do
            case $package in
            *.deb) dpkg --install --no-triggers --force-unsafe-io --path-include='/usr/share/man/*' $package ;;
            haproxy | prometheus)
                [ ! -d {ROOT}/.build/$package ] || tar -C {ROOT}/.build/$package -c etc lib usr |
                    tar -C / -x --keep-directory-symlink
                id $package || useradd --system --user-group $package
                install -d -o $package /var/lib/$package /var/lib/$package/metrics2 ;;
            esac
        done""",
}
Path("bin").mkdir()
for name, script in STAND_INS.items():
    Path("bin", name).write_text(f"#!/bin/bash -e\n{script}\n")
    Path("bin", name).chmod(0o755)
os.environ["PATH"] = f"{SCRATCH}/bin:{os.environ['PATH']}"

shell(f"DPKG_DEB_COMPRESSOR_TYPE=none {ROOT}/scripts/package --program {sys.argv[1]} .")
for number in (1, 2, 3):
    boot(f"10.0.0.{number}")
shell(private_system(SCRATCH) + "echo 10.0.0.4 realtime.example.org >>/etc/hosts")

blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/getting-started/production.md").read_text(), re.DOTALL)
Path("guide.sh").write_text("".join(blocks) + "{ declare -p NODES DOMAIN REDIS_URL id token; declare -f on; } >session.sh")
started = time.monotonic()
output = shell("timeout 600 bash -e guide.sh")
print(output, f"the guide took {time.monotonic() - started:.0f} s", sep="\n")
for expected in ["Nothing is open", "n1.service READY=1 STATUS=Waiting", '"hello"']:
    assert expected in output, expected
assert output.count("failed: 0, unchecked: 0") == 3

os.environ["BASH_ENV"] = str(SCRATCH / "session.sh")
shell('on 2 vencejo config check --production --print | grep "cluster.id = .${id:?}"')
until("curl -sG localhost:9090/api/v1/query -d 'query=sum(up)' | grep -F ',\"3\"]'")
assert "BackupOverdue" in shell("curl -s localhost:9090/api/v1/rules")

HISTORY = "SSL_CERT_FILE=fullchain.pem vencejo history --url wss://$DOMAIN"
print("without a token:", shell(f"{HISTORY} news", status=1))
print("another room:", shell(f"{HISTORY} payroll --token $token", status=1))
assert "401" in shell("curl -si --cacert fullchain.pem https://$DOMAIN/api/publish -d '{}'")

report = json.loads(until("on 2 vencejo doctor --json"))
assert report["user"] == "vencejo"
unchecked = [finding["subject"] for finding in report["findings"] if finding["status"] == "unchecked"]
assert unchecked == ["n1 gossip/udp", "n3 gossip/udp"], report
assert all(finding["status"] == "ok" for finding in report["findings"] if finding["check"] == "port"), report
assert "mesh.key: Permission denied" in shell("on 2 'chmod 600 /etc/vencejo/mesh.key; vencejo doctor'", status=1)

# A node with renewed certificates is restarted. Meanwhile, the balancer uses the others.
shell("vencejo init --certificates-only n2=10.0.0.2; scp -r vencejo-cluster/n2 10.0.0.2:")
shell("on 2 'install -g vencejo -m 640 n2/* /etc/vencejo/; kill $(cat /run/vencejo@n2.service.pid)'")
until("on 2 '! kill -0 $(cat /run/vencejo@n2.service.pid)'")
for _ in range(3):
    assert "hello" in shell(f"{HISTORY} news --token $token")
    assert "hello" in shell("redis-cli -u $REDIS_URL --cacert fullchain.pem get greeting")
assert "READY=1" in shell("on 2 systemctl start vencejo@n2")
until("on 2 vencejo status")
shell("on 1 'systemctl start vencejo-backup && vencejo backup check /var/backups/vencejo --require-encryption'")

assert ".SS vencejo backup check" in shell("zcat /usr/share/man/man1/vencejo.1.gz")
shell(". /usr/share/bash-completion/completions/vencejo; complete -p vencejo")
if shutil.which("systemd-analyze"):
    assert "vencejo" not in shell("systemd-analyze verify --man=no vencejo@n1.service vencejo-backup.{service,timer}")
print("passed")
