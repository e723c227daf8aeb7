"""Prints the CycloneDX SBOM of a build. Run it on the machine that built the program.

Usage: sbom.py PROGRAM PACKAGE_RESOLVED
"""

import json
import platform
import re
import subprocess
import sys
from pathlib import Path

# These are loaded on first use, so the program's headers do not list them.
LOADED_LATER = ["libcurl.so.4", "libpq.so.5"]


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def library(name, version, **details):
    return {"type": "library", "bom-ref": name, "name": name, "version": version, **details}


def swift_package(pin):
    repository = pin["location"].removeprefix("https://").removesuffix(".git")
    version = pin["state"].get("version") or sys.exit(f"{repository} is not resolved to a released version")
    source = {"type": "vcs", "url": pin["location"], "comment": f"commit {pin['state']['revision']}"}
    return library(repository, version, purl=f"pkg:swift/{repository}@{version}", externalReferences=[source])


def ecosystem() -> str | None:
    """The name of this distribution in the OSV database."""
    system = platform.freedesktop_os_release()
    if system["ID"] not in ("debian", "ubuntu") or "VERSION_ID" not in system:
        return None
    return f"{system['ID'].title()}:{system['VERSION_ID']}" + (":LTS" if "LTS" in system.get("VERSION", "") else "")


def system_library(package: str) -> dict:
    """Advisories name the source package, which scripts/scan-dependencies takes from the properties."""
    fields = "--showformat=${Package} ${Version} ${source:Package} ${source:Version}"
    name, version, source, source_version = output("dpkg-query", "--show", fields, package).split()
    origin = {"ecosystem": ecosystem(), "name": source, "version": source_version}
    properties = [{"name": f"osv:{key}", "value": value} for key, value in origin.items() if origin["ecosystem"]]
    description = "Not shipped: loaded from the system. Built against this version."
    return library(name, version, description=description, properties=properties)


def system_libraries(program):
    """These have no package URL, because other scanners should judge the versions installed where a node runs."""
    needed = re.findall(r"\(NEEDED\).*\[(.+)\]", output("readelf", "--dynamic", program)) + LOADED_LATER
    # The search fails for the Swift runtime, which a debug build loads from the toolchain.
    search = ["dpkg-query", "--search", *(f"*-linux-gnu/{name}" for name in needed)]
    owners = subprocess.run(search, capture_output=True, text=True).stdout
    return map(system_library, sorted(set(re.findall(r"^(\S+): ", owners, re.M))))


def sbom(program, resolved):
    swift = re.search(r"Swift version (\S+)", output("swift", "--version"))[1]
    components = [
        *map(swift_package, json.loads(Path(resolved).read_text())["pins"]),
        library("swift-runtime", swift, description="The standard library, Dispatch and FoundationEssentials."),
        *system_libraries(program),
    ]
    vencejo = library(
        "vencejo", output(program, "--version"), type="application", licenses=[{"license": {"id": "Apache-2.0"}}]
    )
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": vencejo},
        "components": components,
        "dependencies": [{"ref": "vencejo", "dependsOn": [component["bom-ref"] for component in components]}],
    }


if len(sys.argv) != 3:
    sys.exit(__doc__)
print(json.dumps(sbom(*sys.argv[1:]), indent=2))
