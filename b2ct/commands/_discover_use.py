"""The signs on this workstation that a node without MAC address or serial number is in use."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from collections.abc import Container
from pathlib import Path
from typing import TYPE_CHECKING, Final

from b2ct.check.report import short_list
from b2ct.deploy.state import state_folder, state_path
from b2ct.errors import B2ctError
from b2ct.model import Erase

if TYPE_CHECKING:
    from b2ct.discover.plan import NodePlan
    from b2ct.model import ResolvedNode, Site

_CREATED_FILE: Final = "created"


def mark_as_new(file: Path, site: Site) -> None:
    """Record that `b2ct new` has written this site at this path, on this workstation."""
    with contextlib.suppress(B2ctError, OSError):  # without the record, discover needs --consent
        (state_folder(file, site.site.name) / _CREATED_FILE).touch()


def refuse_replacing(
    file: Path, old: Site, new: Site, plan: NodePlan, named: Container[str]
) -> None:
    """Raise if a node that may be running loses its name, roles or addresses, unless ``named``.

    Nor may it pass its consent to erase on to a server that has no name.
    """
    if (state_path(file, old.site.name) / _CREATED_FILE).exists():
        return
    kept = {name: (set(node.roles), node.addresses) for name, node in new.nodes.items()}
    for placement in plan.placements:
        if placement.erase not in (None, Erase.BLANK) and not placement.record.node:
            kept.pop(placement.node)
    replaced = [
        name
        for name, node in old.nodes.items()
        if name not in named and kept.get(name) != (set(node.roles), node.addresses)
    ]
    if replaced:
        raise B2ctError(
            f"the servers replace {short_list(replaced)}, which may have been deployed elsewhere",
            "if no such node runs, add --consent; for further servers, give --like NODE",
        )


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
