"""Tests that render the role's CVMFS configuration and source it in a shell, as CVMFS does."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.sites.site_texts import BASE, alter_site_text

TEMPLATE_FOLDER = Path(__file__).resolve().parents[3] / "roles/cvmfs_client/templates/etc/cvmfs"
KEY = "-----BEGIN PUBLIC KEY-----\nMIIBIjANBgkqhkiG9w0B\n-----END PUBLIC KEY-----"
CVMFS_SECTION = """\
cvmfs:
  clients: [hypervisor]
  quota: 4GiB
  domains:
    kek.jp:
      servers: ["http://one.kek.jp:80/cvmfs/@fqrn@", "http://two.kek.jp/cvmfs/@fqrn@"]
      keys:
        - |
          -----BEGIN PUBLIC KEY-----
          MIIBIjANBgkqhkiG9w0B
          -----END PUBLIC KEY-----
"""
CACHE_NODES = """\
  cache1:
    roles: [cache]
    hardware: box
    serial: C1
    nics: [eno1, ens1f0, ens1f1]
    addresses: {service: 10.20.0.31}
  cache2:
    roles: [cache]
    hardware: box
    serial: C2
    nics: [eno1, ens1f0, ens1f1]
    addresses: {service: 10.20.0.32}
"""


def rendered_values(
    folder: Path, template: str, variables: dict[str, object], *names: str
) -> list[str]:
    """Render a template with Ansible, source it, and return the named variables' values."""
    target = folder / Path(template).stem
    subprocess.run(
        [Path(sys.executable).parent / "ansible", "localhost", "-i", "localhost,", "-c", "local",
         "-e", json.dumps(variables),
         "-e", json.dumps({"ansible_python_interpreter": sys.executable}),
         "-m", "ansible.builtin.template", "-a",
         f"src='{TEMPLATE_FOLDER / template}' dest={target}"],
        check=True, capture_output=True, cwd=folder,
    )  # fmt: skip
    script = f". {target}\n" + "".join(f'echo "${name}"\n' for name in names)
    result = subprocess.run(["sh", "-euc", script], check=True, capture_output=True, text=True)
    return result.stdout.splitlines()


@pytest.mark.slow
def test_client_config_has_repositories_proxies_quota_servers_and_keys(tmp_path: Path) -> None:
    text, _ = alter_site_text("hardware:\n  box:", f"{CVMFS_SECTION}hardware:\n  box:")
    (tmp_path / "site.yml").write_text(text + CACHE_NODES)
    site_inventory = inventory(load_site(tmp_path))
    groups = {group.name: group.hosts for group in site_inventory.groups}
    assert groups["cvmfs"] == ("node1",)
    variables = {
        key: value
        for key, value in site_inventory.site_variables.items()
        if key.startswith("cvmfs_client_")
    }
    assert rendered_values(
        tmp_path, "default.local.j2", variables,
        *("CVMFS_REPOSITORIES", "CVMFS_HTTP_PROXY", "CVMFS_QUOTA_LIMIT", "CVMFS_CACHE_BASE"),
    ) == [
        "belle.cern.ch,belle.kek.jp,grid.cern.ch,dirac.egi.eu,cernvm-prod.cern.ch",
        "http://10.20.0.31:3128|http://10.20.0.32:3128;DIRECT",
        "4096",
        "/var/lib/cvmfs",
    ]  # fmt: skip
    assert variables["cvmfs_client_domains"]["kek.jp"]["keys"] == [KEY]
    domain_variables = {"__cvmfs_client_domain": "kek.jp", "__cvmfs_client_keys": [KEY, KEY]}
    assert rendered_values(
        tmp_path, "domain.d/domain.local.j2", variables | domain_variables,
        "CVMFS_SERVER_URL", "CVMFS_PUBLIC_KEY",
    ) == [
        "http://one.kek.jp:80/cvmfs/@fqrn@;http://two.kek.jp/cvmfs/@fqrn@",
        "/etc/cvmfs/keys/kek.jp/b2ct-0.pub:/etc/cvmfs/keys/kek.jp/b2ct-1.pub",
    ]  # fmt: skip


def test_squid_allows_servers_of_custom_cvmfs_domains(tmp_path: Path) -> None:
    text, _ = alter_site_text("hardware:\n  box:", f"{CVMFS_SECTION}hardware:\n  box:")
    (tmp_path / "site.yml").write_text(text + CACHE_NODES)
    hosts = inventory(load_site(tmp_path)).site_variables["squid_stratum_ones"]
    assert {"one.kek.jp", "two.kek.jp"} <= set(hosts)


def test_cvmfs_proxy_is_direct_without_cache_nodes(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    variables = dict(inventory(load_site(tmp_path)).site_variables)
    assert rendered_values(tmp_path, "default.local.j2", variables, "CVMFS_HTTP_PROXY") == [
        "DIRECT"
    ]
