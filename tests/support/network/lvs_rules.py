"""The variables and firewall rules of the role ``lvs``."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

from jinja2 import Environment

from b2ct.inventory import Inventory, inventory
from b2ct.load import load_site
from tests.support.sites.lvs import SITE

ROLE = Path(__file__).parents[3] / "roles/lvs"


def site_inventory(folder: Path, site_text: str = SITE) -> Inventory:
    (folder / "site.yml").write_text(site_text)
    return inventory(load_site(folder))


def run_in_new_netns(script: str) -> subprocess.CompletedProcess[str]:
    """Run a shell script as root in a new network namespace."""
    return subprocess.run(
        ["unshare", "--map-root-user", "--net", "sh", "-c", script],
        capture_output=True,
        text=True,
        check=False,
        env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"},
    )


def write_firewall(folder: Path, host: str, site_text: str = SITE) -> Path:
    """Render a host's nftables.conf from the ``base`` role, and return the file's path."""
    rules = site_inventory(folder, site_text).host_variables[host]["base_firewall_rules"]
    environment = Environment(trim_blocks=True, keep_trailing_newline=True)
    environment.filters |= {"comment": "# {}".format}
    environment.tests |= {"search": lambda value, pattern: re.search(pattern, value) is not None}
    source = (ROLE.parent / "base/templates/etc/nftables.conf.j2").read_text()
    variables = {"__base_rules": rules, "__base_ssh_ports": [22], "ansible_managed": "managed"}
    file = folder / "nftables.conf"
    file.write_text(environment.from_string(source).render(variables))
    return file
