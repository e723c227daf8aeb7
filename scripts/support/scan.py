"""Runs OSV-Scanner on the components of an SBOM. See scripts/scan-dependencies."""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

# The parts of the toolchain that are linked into the program. Advisories name them by repository, under either owner.
RUNTIME = ["swift", "swift-corelibs-foundation", "swift-corelibs-libdispatch", "swift-foundation"]
RUNTIME += ["swift-experimental-string-processing"]

Package = dict[str, str]


def swift_packages(components: list[dict]) -> list[Package]:
    versions = {each["name"]: each["version"] for each in components if each.get("purl", "").startswith("pkg:swift/")}
    for runtime in (each for each in components if each["name"] == "swift-runtime"):
        # The first release of a series has only two numbers.
        version = runtime["version"] + (".0" if runtime["version"].count(".") == 1 else "")
        versions |= {f"github.com/{owner}/{name}": version for owner in ("apple", "swiftlang") for name in RUNTIME}
    return [{"ecosystem": "SwiftURL", "name": name, "version": version} for name, version in versions.items()]


def system_packages(components: list[dict]) -> list[Package]:
    described = ({each["name"]: each["value"] for each in component.get("properties", [])} for component in components)
    sources = {each["osv:name"]: each for each in described if "osv:name" in each}
    return [{key: each[f"osv:{key}"] for key in ("ecosystem", "name", "version")} for each in sources.values()]


def scan(packages: list[Package], work: Path, options: list[str]) -> int:
    # Given the SBOM itself, OSV-Scanner 2.2 skips Swift packages and reports no issues. Its own format works.
    listing = work / "osv-scanner.json"
    listing.write_text(json.dumps({"results": [{"packages": [{"package": package} for package in packages]}]}))
    return subprocess.call(["osv-scanner", "scan", "source", "--lockfile", f"osv-scanner:{listing}", *options])


def has_fix(advisory: dict, package: Package) -> bool:
    return any(
        "fixed" in event
        for affected in advisory["affected"]
        if all(affected["package"][key] == package[key] for key in ("ecosystem", "name"))
        for versions in affected.get("ranges", [])
        for event in versions["events"]
    )


def scan_system(packages: list[Package], work: Path, options: list[str]) -> int:
    """A distribution leaves minor advisories open for years, so those without a fix are only listed."""
    report = work / "report.json"
    status = scan(packages, work, [*options, "--format", "json", "--output", str(report)])
    if status not in (0, 1):
        return status
    status = 0
    for result in json.loads(report.read_text())["results"]:
        for finding in result["packages"]:
            package = finding["package"]
            for advisory in finding.get("vulnerabilities", []):
                is_fixed = has_fix(advisory, package)
                verdict = "update the package, and build again" if is_fixed else f"{package['ecosystem']} has no fix"
                print(f"{package['name']} {package['version']}: {advisory['id']}: {verdict}", file=sys.stderr)
                status |= is_fixed
    return status


def main(sbom: str, options: list[str]) -> int:
    components = json.loads(Path(sbom).read_text())["components"]
    swift, system = swift_packages(components), system_packages(components)
    if not swift:
        sys.exit(f"{sbom} lists no Swift packages")
    with tempfile.TemporaryDirectory() as work:
        status = scan(swift, Path(work), options)
        if not system:
            sys.exit(f"{sbom} names no source packages of system libraries: run scripts/release on Debian or Ubuntu")
        return max(status, scan_system(system, Path(work), options))


sys.exit(main(sys.argv[1], sys.argv[2:]))
