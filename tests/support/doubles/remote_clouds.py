"""A site with both VPNs and two remote clouds, and the files that its roles render."""

from __future__ import annotations

from pathlib import Path

import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.ansible.templates import evaluate, load
from tests.support.sites.site_texts import HEAD

ROLES = Path(__file__).parents[3] / "roles"
#: Alice's and Bob's private and public keys in RFC 7748, section 6.1.
WIREGUARD_KEYS = {
    "torino": ("dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=",
               "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo="),
    "padova": ("XasIfmJKikt54X+Lg4AO5m87sSkmGLb9HC+LJ/+I4Os=",
               "3p7bfXt9wbTTW2HC7OQ1Nz+DQ8hbeGdNrfx+FG+IK08="),
}  # fmt: skip
SITE = f"""\
{HEAD}networks:
  service:
    purpose: service
    ipv4: {{subnet: 10.20.0.0/24, gateway: 10.20.0.1, vm_ranges: [10.20.0.150-10.20.0.169]}}
  machines:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.213.0.0/22
      gateway: 10.213.0.1
      vm_ranges: [{{first: 10.213.0.10, last: 10.213.3.254}}]
install: {{release: debian-12}}
opennebula:
  version: "7.4"
  images:
    worker: {{cloud_image: worker}}
hardware:
  box:
    nics: [eno1]
    attach:
      service: {{device: eno1, bridge: br0}}
    disk: {{rule: {{type: any}}}}
    volumes:
      root: {{size: 40GiB, mount: /}}
      homes: {{purpose: data, size: 20GiB, mount: /srv/batch}}
      images: {{purpose: datastore, size: rest, mount: /var/lib/one}}
nodes:
  control1: {{roles: [control], hardware: box, serial: S1, addresses: {{service: 10.20.0.11}}}}
  node1: {{roles: [hypervisor], hardware: box, serial: S2, addresses: {{service: 10.20.0.21}}}}
  cache1: {{roles: [cache], hardware: box, serial: S3, addresses: {{service: 10.20.0.31}}}}
workers:
  jobs:
    organisation: belle
    image: worker
    size: {{cpu: 1, memory: 1GiB, disk: 8GiB}}
    number: 2
    network: service
    own_network: true
    started_by: slurm
vpn:
  endpoint: 10.20.0.11
  sites:
    padova:
      endpoint: 10.21.0.11
      public_key: {WIREGUARD_KEYS["padova"][1]}
      subnets: [10.214.0.0/22]
      gateway: 10.214.0.1
      allow: [{{to: 10.213.0.20, ports: [2049]}}]
clouds:
  padova:
    kind: opennebula
    endpoint: https://cloud.example.org/RPC2
    user: ada
    type: small
    overflow_of: jobs
    number: 3
    hours_per_month: 100
    operator_can_read_all_jobs_and_homes: true
  rented:
    kind: ec2
    endpoint: https://cloud.example.org/ec2/
    user: bob
    type: large
    image: ami-0123456789abcdef0
    overflow_of: jobs
    number: 1
    hours_per_month: 50
    operator_can_read_all_jobs_and_homes: yes
"""


def control_node_variables(folder: Path, site_text: str = SITE) -> dict:
    """Return the control node's VPN and batch variables, with placeholders for the secrets."""
    (folder / "site.yml").write_text(site_text)
    site_inventory = inventory(load_site(folder / "site.yml"))
    all_variables = site_inventory.site_variables | site_inventory.host_variables["control1"]
    role_prefixes = ("vpn", "workers_vpn", "vm_network", "batch")
    return {
        name: value for name, value in all_variables.items() if name.startswith(role_prefixes)
    } | {
        "ansible_managed": "managed",
        "ansible_facts": {"hostname": "localhost"},
        "__batch_key": {"content": "a2V5"},
        "batch_cloud_passwords": {"padova": "", "rented": ""},
    }


def render_role_file(role: str, name: str, values: dict) -> str:
    """Render a role's template with the role's defaults and vars, overridden by ``values``."""
    folder = ROLES / role / "templates"
    role_variables = {}
    for file in (ROLES / role).glob("[dv]*s/main.yml"):
        role_variables |= load(file)
    text = (folder / f"{name.lstrip('/')}.j2").read_text()
    return evaluate(text, role_variables | values, folder)


def worker_files(values: dict, **placeholders: str) -> dict[str, str]:
    """Return the cloud-init files, by path, of a worker in the first remote cloud.

    ``values`` are the control node's variables. Each ``@name@`` in the files is replaced by the
    keyword argument of that name.
    """
    text = render_role_file(
        "batch", "worker.cloud-config", values | {"item": values["batch_clouds"][0]}
    )
    for name, value in placeholders.items():
        text = text.replace(f"@{name}@", value)
    return {file["path"]: file["content"] for file in yaml.safe_load(text)["write_files"]}
