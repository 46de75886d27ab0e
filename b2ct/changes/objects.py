"""Compare OpenNebula's objects with the site's, by the rules that the modules apply later."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final
from xml.etree.ElementTree import Element

from b2ct.changes.nodes import Nodes
from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.datastores import datastores
from b2ct.errors import B2ctError
from b2ct.model import Role, Site
from b2ct.model.clusters.ceph import CONFIGURATION
from b2ct.node.lists import MOST_LISTED, numbered, short_list
from b2ct.node.network_drivers import NAT_BRIDGE
from b2ct.node.programs.deployed.rules import Edit
from b2ct.node.user_text import number_of, printable, text_of
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.objects import probe, read_answer
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.text.console import say

if TYPE_CHECKING:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools

Variables = Mapping[str, Any]
_DRIVER_KEYS: Final = ("TYPE", "DS_MAD", "TM_MAD")


def edits(nodes: Nodes) -> list[Edit]:
    """Return the edits that oned's objects do not allow. A deployment may have to repair oned."""
    from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError

    control = nodes.site.with_role(Role.CONTROL)
    fronts = [name for name in control if name in nodes.states and nodes.states[name].has_cloud]
    running = [name for name in fronts if nodes.states[name].runs_oned]
    failure = ""
    for name in running or fronts:
        try:
            return list(_edits_on(nodes, name))
        except (B2ctError, OneError) as error:
            failure = error.message
    if failure:
        say(f"note: OpenNebula's objects are compared only in the stage opennebula: {failure}")
    return []


def _edits_on(nodes: Nodes, name: str) -> Iterator[Edit]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.pools import Pools

    variables = nodes.targets[name].variables
    front = Frontend.of(name, variables)
    command = ["python3", "-c", probe(), front.endpoint, front.auth_file, front.ca_file]
    answer = nodes.hosts.run(name, shlex.join(command))
    if answer.code:
        raise B2ctError(printable(answer.reason.rpartition("\n")[2]))
    pools = Pools(read_answer(answer.text))
    yield from _hosts(nodes, name, pools, variables)
    yield from _images(pools, variables)
    yield from _networks(pools, variables, _new_vlans(nodes))
    if nodes.states[name].has_nat:
        yield from _nat(nodes.site, pools, variables, nodes.states[name].nat_gateway)
    if variables.get("opennebula_objects_whole_site"):
        yield from _replaced_ranges(pools, variables)
    if variables.get("opennebula_objects_datastores"):
        with open_oned(nodes.hosts, front) as oned:
            yield from _datastores(nodes.site, oned, variables)


def _vms_of(element: Element) -> str:
    return numbered("VM", [text_of(number, ".") for number in element.findall("VMS/ID")])


def _hosts(nodes: Nodes, front: str, pools: Pools, variables: Variables) -> Iterator[Edit]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import host_changes

    site = nodes.site
    etc_hosts = nodes.states[front].etc_hosts
    hosts = {text_of(host, "NAME"): host for host in pools.every("host").values()}
    addresses = {name: site.resolved[name].address for name in site.with_role(Role.HYPERVISOR)}
    renamed = host_changes.renamed(hosts.values(), etc_hosts, addresses)
    for old, new in renamed.items():
        yield Edit(("nodes", new), old, new, f"OpenNebula's host {old}")
    lines = (*variables.get("base_hosts", ()), *variables.get("base_hosts_extra", ()))
    staying = {*site.nodes, *renamed}
    for entry in lines:
        staying.update(entry["names"])
    for name, host in hosts.items():
        was_node = f"{name}.{site.site.domain}" in etc_hosts
        if was_node and name not in staying and _vms_of(host) and _is_cut_off(nodes, front, name):
            yield Edit(("nodes",), f"a site with {name}", "one without it", _vms_of(host))


def _is_cut_off(nodes: Nodes, front: str, name: str) -> bool:
    """Whether a hypervisor that leaves site.yml loses its cluster, NAT network or name."""
    if nodes.site.cluster_nodes or any(network.nat for network in nodes.site.networks.values()):
        return True
    answer = nodes.hosts.run(front, shlex.join(["getent", "--service=dns", "ahosts", name]))
    return nodes.states[front].etc_hosts.get(name) not in answer.text.split()


def _images(pools: Pools, variables: Variables) -> Iterator[Edit]:
    for wanted in variables.get("opennebula_objects_images", ()):
        image = pools.find("image", wanted["name"], wanted.get("owner") or "")
        if image is None:
            continue
        section = ("opennebula", "images", wanted["name"])
        vms = _vms_of(image)
        keys = ["datastore", "path"]
        if not text_of(image, "PATH"):  # otherwise the image's file decides its format
            keys.append("format")
        for key in keys:
            old = text_of(image, key.upper())
            new = wanted.get(key) or ""
            if key == "format":
                old = old.lower()
                new = new.lower()
            if new and old != new:
                yield Edit((*section, key), old or "none", new, f"image {text_of(image, 'ID')}")
        is_persistent = number_of(image, "PERSISTENT") == 1
        if vms and wanted.get("persistent", is_persistent) != is_persistent:
            old, new = ("true", "false") if is_persistent else ("false", "true")
            yield Edit((*section, "persistent"), old, new, vms)


def _new_vlans(nodes: Nodes) -> set[str]:
    """Return the IDs of the VLANs that a node is about to get, and that no hypervisor has yet."""
    gained: set[str] = set()
    deployed: set[str] = set()
    for name, state in nodes.states.items():
        if state.vlans is None:
            continue
        interfaces = nodes.targets[name].variables.get("network_interfaces", ())
        gained |= {str(device["vlan"]) for device in interfaces if "vlan" in device} - state.vlans
        if Role.HYPERVISOR in nodes.site.resolved[name].roles:
            deployed |= state.vlans
    return gained - deployed


def _networks(pools: Pools, variables: Variables, new_vlans: set[str]) -> Iterator[Edit]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import network_changes

    wanted = variables.get("opennebula_objects_networks", ())
    for refusal in network_changes.refusals(pools, wanted, new_vlans):
        setting = ("opennebula", "virtual_networks", refusal.network, *refusal.setting)
        used_by = short_list(refusal.users, MOST_LISTED) or f"network {refusal.network}"
        explanation = f"{refusal.message}; {refusal.hint}"
        yield Edit(setting, refusal.old, refusal.new, used_by, explanation)


def _lease_holders(pools: Pools) -> dict[Element, set[int]]:
    """Return the IDs of the VMs on each network, with those on its reservations."""
    networks = pools.every("network")
    holders: dict[Element, set[int]] = {}
    for network in networks.values():
        parent = networks.get(number_of(network, "PARENT_NETWORK_ID"), network)
        vms = {number_of(lease, "VM") for lease in network.findall("AR_POOL/AR/LEASES/LEASE")}
        holders.setdefault(parent, set()).update(vms - {-1})
    return holders


def _nat(site: Site, pools: Pools, variables: Variables, deployed_gateway: str) -> Iterator[Edit]:
    """Running VMs keep their route to the gateway, which b2ct would stop or renumber."""
    nat = nat_network(site)
    gateways = {}
    for wanted in variables.get("opennebula_objects_networks", ()):
        existing = pools.find("network", wanted["name"], wanted.get("owner") or "")
        gateways[existing] = wanted.get("attributes", {}).get("GATEWAY")
    for network, holders in _lease_holders(pools).items():
        vms = numbered("VM", holders)
        if text_of(network, "BRIDGE") != NAT_BRIDGE or not vms:
            continue
        name = printable(text_of(network, "NAME"))
        old = printable(text_of(network, "TEMPLATE/GATEWAY"))
        new = gateways.get(network)
        if network not in gateways and old == deployed_gateway:  # site.yml has replaced it
            new = variables.get("vm_network_gateway", "").partition("/")[0]
        if nat is None:
            yield Edit(("networks", name, "nat"), "true", "false", vms)
        elif old and new and old != new:
            yield Edit(("networks", nat, "ipv4", "gateway"), old, new, vms)


def _replaced_ranges(pools: Pools, variables: Variables) -> Iterator[Edit]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import lost, ranges, record

    networks = variables.get("opennebula_objects_networks", ())
    requested = {network["name"]: record.requested_ranges(network) for network in networks}
    for old in lost.address_ranges(record.Comparison(pools, {"networks": networks}), named=True):
        if old.users:
            name = old.name.rpartition("/")[0]
            new = ", ".join(map(ranges.shown, requested[name])) or "none"
            setting = ("opennebula", "virtual_networks", name, "ranges")
            yield Edit(setting, old.detail, new, short_list(old.users, MOST_LISTED))


def _datastores(site: Site, oned: Oned, variables: Variables) -> Iterator[Edit]:
    from ansible_collections.b2ct.cloud.plugins.module_utils.node.vms import Machine
    from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import datastore_changes

    stores = {text_of(store, "NAME"): store for store in oned.pool("one.datastorepool.info")}
    for wanted in variables["opennebula_objects_datastores"]:
        store = stores.get(wanted["name"])
        if store is None:
            continue
        yield from _reordered(site, stores, wanted)
        requested = _requested(wanted)
        yield from _ceph_cluster(site, store, requested)
        if not datastore_changes.guarded_changes(store, requested):
            continue
        vms = [Machine(vm) for vm in oned.pool("one.vmpool.info")]
        for change in datastore_changes.strandings(store, requested, vms):
            setting = _datastore_setting(site, wanted["name"], change.key)
            yield Edit(setting, change.old, change.new, change.users)


def _reordered(site: Site, stores: Mapping[str, Element], wanted: Variables) -> Iterator[Edit]:
    """The position of a datastore is taken for its ID, which decides whether it is on a mount."""
    name = wanted["name"]
    declared = datastores(site)
    is_derived = name in declared and wanted.get("update_tm_mad") == "while_unused"
    if not is_derived or wanted["tm_mad"] == text_of(stores[name], "TM_MAD"):
        return
    mounts = [export.mount for export in site.nfs.values()]
    if site.san:
        mounts.append(site.san.filesystem.mount)
    if declared[name].folder not in mounts:
        return
    number = declared[name].number
    for other in (declared.keys() & stores.keys()) - {name}:
        if number_of(stores[other], "ID") == number:
            new = f"{name} in the position of ID {number}"
            yield Edit(("opennebula", "datastores"), other, new, declared[name].folder)


def _requested(datastore: Variables) -> dict[str, Any]:
    """Return the attributes that the module would set. It alone compares those from the vault."""
    secret = datastore.get("secret_attributes", ())
    attributes = datastore.get("attributes", {})
    requested = {key.upper(): value for key, value in attributes.items() if key not in secret}
    if datastore.get("only_registered_bridges"):
        requested.pop("BRIDGE_LIST", None)
    if "type" in datastore:
        requested["TYPE"] = f"{datastore['type']}_DS"
    if "ds_mad" in datastore:
        requested["DS_MAD"] = datastore["ds_mad"]
    if "tm_mad" in datastore and datastore.get("update_tm_mad", "always") == "always":
        requested["TM_MAD"] = datastore["tm_mad"]
    return requested


def _datastore_setting(site: Site, name: str, key: str) -> tuple[str, ...]:
    section = site.opennebula.datastores.get(name)
    if key == "POOL_NAME" and section and key not in section.attributes:
        return ("ceph", "pool")
    below = (key.lower(),) if key in _DRIVER_KEYS else ("attributes", key)
    return ("opennebula", "datastores", name, *below)


def _ceph_cluster(site: Site, store: Element, requested: Variables) -> Iterator[Edit]:
    """A datastore has the cluster's ID only as part of the UUID of libvirt's secret."""
    files = {text_of(store, "TEMPLATE/CEPH_CONF"), requested.get("CEPH_CONF")}
    if site.ceph is None or files != {CONFIGURATION} or store.find("IMAGES/ID") is None:
        return
    secret = text_of(store, "TEMPLATE/CEPH_SECRET")
    with_old_user = site.ceph.model_copy(update={"user": text_of(store, "TEMPLATE/CEPH_USER")})
    if secret not in (with_old_user.secret, requested.get("CEPH_SECRET")):
        used_by = f"the images of the datastore {text_of(store, 'NAME')}"
        yield Edit(("ceph", "fsid"), "the ID in " + CONFIGURATION, site.ceph.fsid, used_by)
