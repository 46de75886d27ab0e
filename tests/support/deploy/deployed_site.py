"""A deployed site whose nodes are folders, with the files that the roles' templates give them."""

from __future__ import annotations

import copy
import json
import shutil
from pathlib import Path
from typing import Any

import yaml
from jinja2 import ChainableUndefined, Environment

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.deploy.fixtures import ROOT
from tests.support.deploy.folder_node import Node

REFERENCE = yaml.safe_load((ROOT / "inventories/reference/site.yml").read_text())
DATASTORES = "/var/lib/one/datastores"
#: The role base has rules against VLAN tags since release 0.5.0, unless base_firewall is false.
GUEST_RULES = "etc/b2ct/guests.nft"
CEPH = {"monitors": ["10.20.0.90"], "fsid": "11111111-2222-3333-4444-555555555555"}


def pair_site(engine: str = "heartbeat") -> dict[str, Any]:
    """Return the reference site: an HA pair, and two hypervisors with GFS2."""
    data = copy.deepcopy(REFERENCE)
    data["opennebula"] = {"version": "7.4"}
    data["ha"]["engine"] = engine
    return data


def small_site() -> dict[str, Any]:
    """Return a site with a front-end, a spare control node and two hypervisors."""
    data = pair_site()
    for section in ("ha", "cluster", "san", "squid", "rocci"):
        del data[section]
    for name in ("control1", "control2"):
        data["nodes"][name]["roles"] = ["control"]
        del data["nodes"][name]["volumes"]
    return data


def render(role: str, file: str, variables: dict[str, Any]) -> str:
    """Render a role's template with plain Jinja2; undefined variables are empty."""
    environment = Environment(trim_blocks=True, undefined=ChainableUndefined)
    environment.filters["comment"] = lambda _: "# Ansible managed"
    environment.tests["version"] = lambda *_: True  # DRBD 9
    template = (ROOT / "roles" / role / "templates" / f"{file}.j2").read_text()
    return environment.from_string(template).render(variables) + "\n"


def cib(resources: dict[str, dict[str, str]]) -> str:
    """Return a minimal Pacemaker CIB with these resources and their parameters."""
    primitives = ""
    for name, parameters in resources.items():
        pairs = "".join(
            f'<nvpair name="{key}" value="{value}"/>' for key, value in parameters.items()
        )
        primitives += f'<primitive id="{name}"><instance_attributes>{pairs}</instance_attributes>'
        primitives += "</primitive>"
    return f"<cib><configuration><resources>{primitives}</resources></configuration></cib>"


class DeployedSite:
    """A site whose nodes are folders. Edit ``data``, then call ``save`` or ``deploy``.

    The folders are keyed by address, so a server keeps its folder when its node is renamed.
    """

    def __init__(self, folder: Path, data: dict[str, Any]) -> None:
        self.folder = folder
        self.data = data
        self._servers: dict[str, Node] = {}
        self.variables: dict[str, Any] = {"opennebula_objects_auth_file": str(folder / "none")}
        self.save()

    def node(self, name: str) -> Node:
        """Return the folder node of a node of the site; create it on first use."""
        address = self.data["nodes"][name]["addresses"]["service"]
        if address not in self._servers:
            self._servers[address] = Node(self.folder.parent / "nodes" / address)
            self._servers[address].write("proc/sys/kernel/hostname", f"{name}\n")
        return self._servers[address]

    def reinstall(self, name: str) -> None:
        """Replace a node's folder with an empty one, as a reinstallation would."""
        shutil.rmtree(self._servers.pop(self.node(name).root.name).root)
        self.node(name)

    def save(self) -> None:
        """Write site.yml, and host_vars that point Ansible at each node's folder."""
        (self.folder / "site.yml").write_text(yaml.safe_dump(self.data, sort_keys=False))
        (self.folder / "host_vars").mkdir(exist_ok=True)
        for name in self.data["nodes"]:
            host_vars = {"ansible_python_interpreter": self.node(name).python, **self.variables}
            (self.folder / f"host_vars/{name}.yml").write_text(json.dumps(host_vars))

    def edit(self, setting: str, value: Any) -> None:
        """Set a dotted setting; None removes it."""
        *sections, key = setting.split(".")
        section = self.data
        for name in sections:
            section = section.setdefault(name, {})
        section[key] = value
        if value is None:
            del section[key]

    def list_first(self, name: str) -> None:
        """Move a node to the top of the site's ``nodes``."""
        self.data["nodes"] = {name: self.data["nodes"][name], **self.data["nodes"]}

    def rename(self, old: str, new: str) -> None:
        self.data["nodes"][new] = self.data["nodes"].pop(old)

    def stop_clusters(self) -> None:
        """Remove the fake corosync or heartbeat process from all nodes."""
        for server in self._servers.values():
            (server.root / "proc/7/comm").unlink(missing_ok=True)

    def deploy(self) -> DeployedSite:
        """Write the files of a deployment, with control1 as front-end and VM 7 on node1."""
        self.save()
        site_inventory = inventory(load_site(self.folder))
        hosts_lines = site_inventory.site_variables["base_hosts"]
        for name, variables in site_inventory.host_variables.items():
            node = self.node(name)
            node.write("proc/sys/kernel/hostname", variables["base_hostname"])
            node.write(
                "etc/hosts", render("base", "etc/hosts", {"__base_lines_of_hosts": hosts_lines})
            )
            node.write("etc/b2ct/tls/ca.pem", "the CA")
            if "base_firewall_guest_ports" in variables:
                guest_variables = {"base_firewall_guest_trunks": {}, **variables}
                node.write(GUEST_RULES, render("base", GUEST_RULES, guest_variables))
            _write_clusters(node, {**variables, "__cluster_first": name})
        _write_front_end(self.node("control1"))
        self.node("node1").write(f"{DATASTORES}/0/7/disk.0")
        return self


def _write_front_end(node: Node) -> None:
    """Write the files and the fake oned process that mark a node as the front-end."""
    node.write("etc/b2ct/ca/ca.pem", "the CA")
    node.write("etc/one/oned.conf", 'DB = [ BACKEND = "mysql",\n  SERVER = "localhost" ]\n')
    for file in (
        *("etc/b2ct/ca/key.pem", "etc/b2ct/tls/opennebula/cert.pem", f"{DATASTORES}/1/image"),
        *("var/lib/one/.one/oneflow_auth", "var/lib/mysql/opennebula/vm_pool.frm"),
    ):
        node.write(file)
    node.write("proc/8/comm", "oned\n")


def _write_clusters(node: Node, variables: dict[str, Any]) -> None:
    """Write the DRBD, Heartbeat, Corosync and Pacemaker files that the variables call for."""
    for resource in variables.get("drbd_resources", ()):
        loop_variables = {"item": resource, "__drbd_handlers_pacemaker": {}}
        text = render("drbd", "etc/drbd.d/resource.res", variables | loop_variables)
        node.write(f"etc/drbd.d/{resource['name']}.res", text)
    if "pair_heartbeat_volumes" in variables:
        for file in ("etc/ha.d/ha.cf", "etc/ha.d/haresources"):
            node.write(file, render("pair_heartbeat", file, variables))
        node.write("proc/7/comm", "heartbeat\n")
    if "cluster_name" not in variables:
        return
    file = "etc/corosync/corosync.conf"
    node.write(file, render("cluster", file, variables))
    node.write("proc/7/comm", "corosync\n")
    resources = {}
    for volume in variables.get("pair_pacemaker_volumes", ()):
        parameters = {"directory": volume["mount"], "fstype": volume["filesystem"]}
        resources |= {"b2ct-address": {}, f"b2ct-fs-{volume['resource']}": parameters}
    for unit in variables.get("pair_pacemaker_units", ()):
        resources[f"b2ct-unit-{unit.removesuffix('.service')}"] = {}
    if mount := variables.get("san_mount"):
        device = f"/dev/{variables['san_volume_group']}/{variables['san_filesystem']}"
        resources["shared-files"] = {"device": device, "directory": mount}
        node.write("proc/mounts", f"{device} {mount} gfs2 rw 0 0\n")
        node.write(f"{mount}/0/7/disk.0")
    node.write("var/lib/pacemaker/cib/cib.xml", cib(resources))


def add_program(node: Node, name: str, command: str) -> None:
    """Install a fake program on a node, which runs a shell command."""
    node.write(f"bin/{name}", f"#!/bin/sh\n{command}\n").chmod(0o755)


def add_disk(node: Node, device: str, link_name: str) -> None:
    """Create a fake device file on a node, with a link in /dev/disk/by-id."""
    link = node.root / "dev/disk/by-id" / link_name
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(node.write(device))


def add_old_ceph(node: Node, rbd: str) -> None:
    """Give a node the settings of another Ceph cluster, and a fake rbd program.

    The program runs the shell command ``rbd`` only if it is called with that cluster's user.
    """
    variables = {"ceph_client_fsid": "old-id", "ceph_client_user": "former"}
    node.write("etc/ceph/b2ct.conf", render("ceph_client", "etc/ceph/b2ct.conf", variables))
    add_program(node, "rbd", f'echo "$*" | grep -q "b2ct.conf --id former" && {rbd}')
