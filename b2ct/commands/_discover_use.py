"""The signs on this workstation that a node without MAC address or serial number is in use."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from b2ct.deploy.state import state_path

if TYPE_CHECKING:
    from b2ct.model import ResolvedNode, Site


def is_deployed(file: Path, site: Site) -> bool:
    """Return whether Ansible has run for this site, which leaves a log."""
    return any(state_path(file, site.site.name).glob("*.log"))


def sign_of_use(file: Path, node: ResolvedNode) -> str:
    """Return what shows that a node is installed or has settings outside site.yml, or ""."""
    host_vars = file.parent / "host_vars"
    if any((host_vars / f"{node.name}{suffix}").exists() for suffix in ("", ".yml", ".yaml")):
        return "it has host_vars"
    known_hosts = Path.home() / ".ssh" / "known_hosts"
    keygen = shutil.which("ssh-keygen")
    if keygen and known_hosts.is_file():
        for address in (address for link in node.links for address in link.fixed):
            search = [keygen, "-F", address, "-f", str(known_hosts)]
            if subprocess.run(search, capture_output=True, check=False).returncode == 0:
                return f"{known_hosts} has a host key for {address}"
    return ""
