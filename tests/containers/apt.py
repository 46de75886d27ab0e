"""Configure apt for the test images with the same Debian mirror that the host uses."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

#: The host's apt options that affect access to its mirror. Its other options are not copied.
_MIRROR_OPTION = re.compile(r'^Acquire::(?:Check-\S+|Retries|https?::\S+|ForceIPv[46]) ".*";$')


def _host_codename() -> str:
    text = Path("/etc/os-release").read_text()
    match = re.search(r"^VERSION_CODENAME=(\w+)", text, re.M)
    if match is None or not re.search(r"^ID=debian$", text, re.M):
        raise SystemExit("the test images are made from Debian's packages: run this on Debian")
    return match[1]


def sources(codename: str) -> str:
    """Return a sources.list for a Debian release, with the mirror URLs that the host uses."""
    index_targets = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)",
         "Created-By: Packages"],
        check=True, capture_output=True, text=True,
    ).stdout  # fmt: skip
    host_codename = _host_codename()
    lines = []
    for line in dict.fromkeys(index_targets.splitlines()):
        address, suite, component = line.split()
        if suite.split("-")[0] == host_codename and component == "main":
            lines.append(f"deb {address} {suite.replace(host_codename, codename, 1)} main\n")
    if not lines:
        raise SystemExit(
            f"apt of this machine has no source of {host_codename}; run: apt-get update"
        )
    return "".join(lines)


def options() -> tuple[str, ...]:
    """Return the host's apt options for reaching its mirror."""
    dump = subprocess.run(["apt-config", "dump"], check=True, capture_output=True, text=True)
    return tuple(line for line in dump.stdout.splitlines() if _MIRROR_OPTION.match(line))
