"""Compare OpenNebula's objects with site.yml, by the rules that the Ansible modules apply later."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Any, Final
from xml.etree.ElementTree import Element

from b2ct.changes.nodes import DeployedNodes
from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.datastores import datastores
from b2ct.errors import B2ctError
from b2ct.model import Role, Site
from b2ct.model.clusters.ceph import CONFIGURATION
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.objects import parse_pools, pools_script
from b2ct.opennebula.oned import Oned, open_oned
from b2ct.shared.node.client import OneError
from b2ct.shared.node.lists import MAX_LISTED, numbered, short_list
from b2ct.shared.node.network_drivers import NAT_BRIDGE
from b2ct.shared.node.programs.deployed.rules import Edit
from b2ct.shared.node.user_text import number_of, printable, text_of
from b2ct.shared.node.vms import Vm
from b2ct.shared.opennebula import datastore_changes, host_changes
from b2ct.shared.opennebula.pools import Pools
from b2ct.text.console import say

Variables = Mapping[str, Any]
_DRIVER_KEYS: Final = ("TYPE", "DS_MAD", "TM_MAD")


def unsafe_edits(nodes: DeployedNodes) -> list[Edit]:
    """Return the edits of site.yml that conflict with the existing OpenNebula objects.

    If oned cannot be queried, only print a note: the deployment may be needed to repair oned.
    """

    control_nodes = nodes.site.with_role(Role.CONTROL)
    frontends = [
        name for name in control_nodes if name in nodes.states and nodes.states[name].has_cloud
    ]
    running = [name for name in frontends if nodes.states[name].runs_oned]
    failure = ""
    for name in running or frontends:
        try:
            return list(_edits_on_frontend(nodes, name))
        except (B2ctError, OneError) as error:
            failure = error.message
    if failure:
        say(f"note: OpenNebula's objects are compared only in the stage opennebula: {failure}")
    return []


def _edits_on_frontend(nodes: DeployedNodes, name: str) -> Iterator[Edit]:
    """Query oned on the named front-end, and yield the edits that conflict with its objects."""

    variables = nodes.targets[name].variables
    frontend = Frontend.of(name, variables)
    result = nodes.hosts.run(name, frontend.command(pools_script()))
    if result.code:
        raise B2ctError(printable(result.reason.rpartition("\n")[2]))
    pools = Pools(parse_pools(result.text))
    yield from _host_edits(nodes, name, pools, variables)
    yield from _image_edits(pools, variables)
    yield from _network_edits(pools, variables, _new_vlans(nodes))
    if nodes.states[name].has_nat:
        yield from _nat_edits(nodes.site, pools, variables, nodes.states[name].nat_gateway)
    if variables.get("opennebula_objects_whole_site"):
        yield from _address_range_edits(pools, variables)
    if variables.get("opennebula_objects_datastores"):
        with open_oned(nodes.hosts, frontend) as oned:
            yield from _datastore_edits(nodes.site, oned, variables)


def _describe_vms(element: Element) -> str:
    """Return the VMs that use a host or an image, as text for a message; empty if none."""
    return numbered("VM", [text_of(vm_id, ".") for vm_id in element.findall("VMS/ID")])


def _host_edits(
    nodes: DeployedNodes, frontend: str, pools: Pools, variables: Variables
) -> Iterator[Edit]:
    """Yield edits that rename an OpenNebula host, or cut off a host that still has VMs.

    A host is cut off if it was a node, site.yml no longer has it, and it thereby loses its cluster,
    its NAT network or the resolution of its name.
    """

    site = nodes.site
    etc_hosts = nodes.states[frontend].etc_hosts
    hosts = {text_of(host, "NAME"): host for host in pools.all_of("host").values()}
    addresses = {name: site.resolved[name].address for name in site.with_role(Role.HYPERVISOR)}
    renamed = host_changes.renamed_hosts(hosts.values(), etc_hosts, addresses)
    for old, new in renamed.items():
        yield Edit(("nodes", new), old, new, f"OpenNebula's host {old}")
    hosts_entries = (*variables.get("base_hosts", ()), *variables.get("base_hosts_extra", ()))
    remaining_names = {*site.nodes, *renamed}
    for entry in hosts_entries:
        remaining_names.update(entry["names"])
    for name, host in hosts.items():
        was_node = f"{name}.{site.site.domain}" in etc_hosts
        if (
            was_node
            and name not in remaining_names
            and _describe_vms(host)
            and _is_cut_off(nodes, frontend, name)
        ):
            yield Edit(("nodes",), f"a site with {name}", "one without it", _describe_vms(host))


def _is_cut_off(nodes: DeployedNodes, frontend: str, name: str) -> bool:
    """Return whether a hypervisor dropped from site.yml loses its cluster, NAT or hostname.

    The name is lost with its entry in the front-end's /etc/hosts, unless DNS has the same address.
    """
    if nodes.site.cluster_nodes or any(network.nat for network in nodes.site.networks.values()):
        return True
    dns_lookup = nodes.hosts.run(frontend, shlex.join(["getent", "--service=dns", "ahosts", name]))
    return nodes.states[frontend].etc_hosts.get(name) not in dns_lookup.text.split()


def _image_edits(pools: Pools, variables: Variables) -> Iterator[Edit]:
    """Yield the edits of site.yml that an existing image does not allow.

    Its datastore, path and format cannot change. Its persistence cannot change while VMs use it.
    """
    for desired in variables.get("opennebula_objects_images", ()):
        image = pools.find("image", desired["name"], desired.get("owner") or "")
        if image is None:
            continue
        section = ("opennebula", "images", desired["name"])
        vms = _describe_vms(image)
        keys = ["datastore", "path"]
        if not text_of(image, "PATH"):  # otherwise the image's file decides its format
            keys.append("format")
        for key in keys:
            old = text_of(image, key.upper())
            new = desired.get(key) or ""
            if key == "format":
                old = old.lower()
                new = new.lower()
            if new and old != new:
                yield Edit((*section, key), old or "none", new, f"image {text_of(image, 'ID')}")
        is_persistent = number_of(image, "PERSISTENT") == 1
        if vms and desired.get("persistent", is_persistent) != is_persistent:
            old, new = ("true", "false") if is_persistent else ("false", "true")
            yield Edit((*section, "persistent"), old, new, vms)


def _new_vlans(nodes: DeployedNodes) -> set[str]:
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


def _network_edits(pools: Pools, variables: Variables, new_vlans: set[str]) -> Iterator[Edit]:
    """Yield the edits of virtual networks that the Ansible module would refuse."""
    from b2ct.shared.opennebula import network_changes

    desired_networks = variables.get("opennebula_objects_networks", ())
    for refusal in network_changes.refusals(pools, desired_networks, new_vlans):
        setting = ("opennebula", "virtual_networks", refusal.network, *refusal.setting)
        used_by = short_list(refusal.users, MAX_LISTED) or f"network {refusal.network}"
        explanation = f"{refusal.message}; {refusal.hint}"
        yield Edit(setting, refusal.old, refusal.new, used_by, explanation)


def _lease_holders(pools: Pools) -> dict[Element, set[int]]:
    """Return, for each virtual network, the IDs of the VMs that hold its leases.

    Leases in a reservation count for the parent network. The ID -1 stands for a lease without a VM.
    """
    networks = pools.all_of("network")
    holders: dict[Element, set[int]] = {}
    for network in networks.values():
        parent = networks.get(number_of(network, "PARENT_NETWORK_ID"), network)
        vms = {number_of(lease, "VM") for lease in network.findall("AR_POOL/AR/LEASES/LEASE")}
        holders.setdefault(parent, set()).update(vms - {-1})
    return holders


def _nat_edits(
    site: Site, pools: Pools, variables: Variables, deployed_gateway: str
) -> Iterator[Edit]:
    """Yield edits that disable NAT or change its gateway while VMs use the network.

    Running VMs keep their route to the old gateway, which b2ct would stop or renumber.
    """
    nat_name = nat_network(site)
    desired_gateways = {}
    for desired in variables.get("opennebula_objects_networks", ()):
        existing = pools.find("network", desired["name"], desired.get("owner") or "")
        desired_gateways[existing] = desired.get("attributes", {}).get("GATEWAY")
    for network, vm_ids in _lease_holders(pools).items():
        vms = numbered("VM", vm_ids)
        if text_of(network, "BRIDGE") != NAT_BRIDGE or not vms:
            continue
        name = printable(text_of(network, "NAME"))
        old = printable(text_of(network, "TEMPLATE/GATEWAY"))
        new = desired_gateways.get(network)
        if network not in desired_gateways and old == deployed_gateway:  # site.yml has replaced it
            new = variables.get("vm_network_gateway", "").partition("/")[0]
        if nat_name is None:
            yield Edit(("networks", name, "nat"), "true", "false", vms)
        elif old and new and old != new:
            yield Edit(("networks", nat_name, "ipv4", "gateway"), old, new, vms)


def _address_range_edits(pools: Pools, variables: Variables) -> Iterator[Edit]:
    """Yield edits that replace an address range that is still in use."""
    from b2ct.shared.opennebula import lost, ranges, record

    networks = variables.get("opennebula_objects_networks", ())
    requested = {network["name"]: record.requested_ranges(network) for network in networks}
    for old_range in lost.orphaned_ranges(
        record.SiteComparison(pools, {"networks": networks}), in_site=True
    ):
        if old_range.users:
            name = old_range.name.rpartition("/")[0]
            new_ranges = ", ".join(map(ranges.describe_range, requested[name])) or "none"
            setting = ("opennebula", "virtual_networks", name, "ranges")
            yield Edit(
                setting, old_range.detail, new_ranges, short_list(old_range.users, MAX_LISTED)
            )


def _datastore_edits(site: Site, oned: Oned, variables: Variables) -> Iterator[Edit]:
    """Yield edits of existing datastores that would strand their images or VMs."""

    stores_by_name = {
        text_of(datastore, "NAME"): datastore for datastore in oned.pool("one.datastorepool.info")
    }
    for desired in variables["opennebula_objects_datastores"]:
        datastore = stores_by_name.get(desired["name"])
        if datastore is None:
            continue
        yield from _datastore_order_edits(site, stores_by_name, desired)
        requested = _requested_attributes(desired)
        yield from _ceph_fsid_edits(site, datastore, requested)
        if not datastore_changes.guarded_changes(datastore, requested):
            continue
        vms = [Vm(vm) for vm in oned.pool("one.vmpool.info")]
        for change in datastore_changes.breaking_changes(datastore, requested, vms):
            setting = _datastore_setting(site, desired["name"], change.key)
            yield Edit(setting, change.old, change.new, change.users)


def _datastore_order_edits(
    site: Site, stores_by_name: Mapping[str, Element], desired: Variables
) -> Iterator[Edit]:
    """Yield an edit if reordering the datastores in site.yml gives one the ID of another.

    b2ct derives a datastore's ID from its position in site.yml, and the ID decides whether its
    directory is on an NFS or SAN mount. This matters only if b2ct derives the datastore's
    ``TM_MAD`` from that mount (``update_tm_mad`` is ``while_unused``), and would now change it.
    """
    name = desired["name"]
    declared = datastores(site)
    is_derived = name in declared and desired.get("update_tm_mad") == "while_unused"
    if not is_derived or desired["tm_mad"] == text_of(stores_by_name[name], "TM_MAD"):
        return
    mounts = [export.mount for export in site.nfs.values()]
    if site.san:
        mounts.append(site.san.filesystem.mount)
    if declared[name].folder not in mounts:
        return
    expected_id = declared[name].number
    for other_name in (declared.keys() & stores_by_name.keys()) - {name}:
        if number_of(stores_by_name[other_name], "ID") == expected_id:
            new = f"{name} in the position of ID {expected_id}"
            yield Edit(("opennebula", "datastores"), other_name, new, declared[name].folder)


def _requested_attributes(datastore: Variables) -> dict[str, Any]:
    """Return the datastore attributes that the Ansible module would set.

    Attributes from the vault are left out: only the module compares them.
    """
    secret_keys = datastore.get("secret_attributes", ())
    attributes = datastore.get("attributes", {})
    requested = {key.upper(): value for key, value in attributes.items() if key not in secret_keys}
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
    """Return the path of the setting in site.yml that determines a datastore attribute."""
    section = site.opennebula.datastores.get(name)
    if key == "POOL_NAME" and section and key not in section.attributes:
        return ("ceph", "pool")
    subpath = (key.lower(),) if key in _DRIVER_KEYS else ("attributes", key)
    return ("opennebula", "datastores", name, *subpath)


def _ceph_fsid_edits(site: Site, datastore: Element, requested: Variables) -> Iterator[Edit]:
    """Yield an edit if ``ceph.fsid`` changes for a datastore that has images.

    A datastore records the Ceph cluster's ID only as part of the UUID of libvirt's secret. So
    compute that UUID from the new ID and the datastore's present user, and compare it.
    """
    ceph_conf_paths = {text_of(datastore, "TEMPLATE/CEPH_CONF"), requested.get("CEPH_CONF")}
    if (
        site.ceph is None
        or ceph_conf_paths != {CONFIGURATION}
        or datastore.find("IMAGES/ID") is None
    ):
        return
    secret = text_of(datastore, "TEMPLATE/CEPH_SECRET")
    with_old_user = site.ceph.model_copy(update={"user": text_of(datastore, "TEMPLATE/CEPH_USER")})
    if secret not in (with_old_user.secret, requested.get("CEPH_SECRET")):
        used_by = f"the images of the datastore {text_of(datastore, 'NAME')}"
        yield Edit(("ceph", "fsid"), "the ID in " + CONFIGURATION, site.ceph.fsid, used_by)
