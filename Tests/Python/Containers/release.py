"""Checks the output of scripts/release, the workflow, and scripts/scan-dependencies with invented, local advisories.

Usage: release.py PROGRAM STORE
STORE is the directory that scripts/build-test-images has prepared.
"""

import json
import os
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from ..harness.checkout import ROOT

NIO = "github.com/apple/swift-nio"


def release(program, folder):
    subprocess.run([ROOT / "scripts/release", "--program", program, folder], check=True)
    subprocess.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=folder, check=True)
    checksums = (folder / "SHA256SUMS").read_text()
    assert {"SHA256SUMS", *checksums.split()[1::2]} == set(os.listdir(folder))
    return checksums


def scan(sbom: Path, database: Path, *advisories: tuple[str, str, str | None]) -> int:
    """Each advisory is an ecosystem, a package, and the version with the fix. Without any, there is no database."""
    for family in {ecosystem.split(":")[0] for ecosystem, _, _ in advisories}:
        (database / "osv-scanner" / family).mkdir(parents=True)
    for number, (ecosystem, name, fixed_in) in enumerate(advisories):
        events = [{"introduced": "0"}] + ([{"fixed": fixed_in}] if fixed_in else [])
        versions = {"type": "SEMVER" if ecosystem == "SwiftURL" else "ECOSYSTEM", "events": events}
        affected = {"package": {"ecosystem": ecosystem, "name": name}, "ranges": [versions]}
        with zipfile.ZipFile(database / "osv-scanner" / ecosystem.split(":")[0] / "all.zip", "a") as archive:
            archive.writestr(f"TEST-{number}.json", json.dumps({"id": f"TEST-{number}", "affected": [affected]}))
    os.environ["OSV_SCANNER_LOCAL_DB_CACHE_DIRECTORY"] = str(database)
    return subprocess.run([ROOT / "scripts/scan-dependencies", sbom, "--offline"], capture_output=True).returncode


def check_scan(sbom: Path, work: Path) -> None:
    components = {component["name"]: component for component in json.loads(sbom.read_text())["components"]}
    system = components["libc6"]["properties"][0]["value"]
    harmless = [("SwiftURL", NIO, components[NIO]["version"]), (system, "openssl", "1.0"), (system, "curl", None)]
    assert scan(sbom, work / "harmless", *harmless) == 0
    vulnerable = [("SwiftURL", NIO), ("SwiftURL", "github.com/apple/swift-corelibs-foundation")]
    for number, (ecosystem, name) in enumerate([*vulnerable, (system, "openssl"), (system, "curl")]):
        assert scan(sbom, work / f"vulnerable-{number}", *harmless, (ecosystem, name, "99.0.0")) == 1, name
    assert scan(sbom, work / "unavailable") != 0
    assert scan(sbom, work / "only-swift", harmless[0]) != 0


def main(program, store, work):
    os.environ.update(PATH=f"{os.environ['PATH']}:{store}/tools/bin", DPKG_DEB_COMPRESSOR_TYPE="none")
    subprocess.run(["actionlint", ROOT / ".github/workflows/ci.yml"], check=True)
    assert release(program, work / "first") == release(program, work / "second")
    (sbom,) = work.glob("first/*.cdx.json")
    versions = {component["name"]: component["version"] for component in json.loads(sbom.read_text())["components"]}
    pins = {pin["identity"]: pin["state"] for pin in json.loads((ROOT / "Package.resolved").read_text())["pins"]}
    assert versions[NIO] == pins["swift-nio"]["version"] and {"swift-runtime", "libc6"} <= set(versions)
    check_scan(sbom, work)


with tempfile.TemporaryDirectory() as directory:
    main(*sys.argv[1:], Path(directory))
print("passed")
