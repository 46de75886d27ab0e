"""Check that a hypervisor can run each template and worker, as oned and its scheduler decide.

A VM's datastores and networks need a common cluster (oned's
VirtualMachine::automatic_requirements). The scheduler picks an enabled host of such a cluster, and
any system datastore of the host's cluster; oned refuses that datastore if it cannot take the VM's
images.

The rules assume the cloud that a first deployment creates. In a running cloud, an admin may have
changed by hand what site.yml does not set, so they report faults, which do not stop a deployment.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from b2ct.check.report import Report, short_list
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.datastore import Datastore
from b2ct.derived.datastores import (
    DEFAULT_CLUSTER,
    cluster_of,
    compatible_system_drivers,
    datastores,
    excluded_system_drivers,
    required_system_drivers,
)
from b2ct.derived.starts import cache_percent, cached_datastores
from b2ct.derived.wiring import hypervisors_of
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import CloudHost, DatastoreType, HostStatus

_OPENNEBULA_SECTION: Final = "opennebula"
#: How the ``OS`` attribute refers to a kernel or an initrd in a file datastore.
_FILE_REFERENCE: Final = re.compile(r'\$FILE\[\s*IMAGE\s*=\s*"?([^",\]]+)')
_PINNED_POLICIES: Final = ("CORE", "THREAD", "SHARED")


class _UnschedulableError(Exception):
    """No hypervisor can run a VM. The arguments are the reason and the remedy."""


def check_schedulable(report: Report) -> None:
    """Check that at least one hypervisor can run each template and each worker.

    Also note a template whose VMs may fail on an unsuitable system datastore, or bypass the image
    cache.
    """
    site = report.site
    if report.problems or not site.with_role(Role.HYPERVISOR):
        return  # with unknown names, or before any hypervisor is listed, the result would mislead
    for name, template in with_workers(site).templates.items():
        path: YamlPath = (
            ("workers", name) if name in site.workers else (_OPENNEBULA_SECTION, "templates", name)
        )
        try:
            placement = _VmPlacement(site, template.attributes)
            unsuitable_stores = placement.unsuitable_datastores(placement.eligible_hosts())
        except _UnschedulableError as error:
            reason, remedy = error.args
            report.fault(path, f"no hypervisor can run it: {reason}", remedy)
            continue
        if placement.has_cached_images() and "TM_MAD_SYSTEM" in template.attributes:
            report.note(
                (*path, "attributes", "TM_MAD_SYSTEM"),
                "with it, VMs bypass the image cache",
                f"write {placement.datastore_attribute()} instead",
            )
        if unsuitable_stores:
            report.note(
                path,
                f"the scheduler may choose the system datastore {_quoted_list(unsuitable_stores)},"
                " which cannot take its images; the VM then does not start",
                f"name a fitting driver in attributes: {{{placement.datastore_attribute()}}},"
                " or take that datastore out of the cluster",
            )


def _host_settings(site: Site, name: str) -> CloudHost:
    """Return a host's entry in ``opennebula.hosts``, or the defaults if it has none."""
    return site.opennebula.hosts.get(name) or CloudHost.model_validate({})


def _quoted_list(names: Iterable[str]) -> str:
    return short_list([repr(name) for name in sorted(names)])


class _VmPlacement:
    """Where a template's VM can run. Images and networks unknown to site.yml restrict nothing."""

    def __init__(self, site: Site, attributes: Mapping[str, Any]) -> None:
        """Find the datastores of a template's disks and boot files, and its virtual networks."""
        self._site = site
        self._attributes = attributes
        self._stores = datastores(site)
        self._disk_stores = self._stores_of_images(
            [disk.get("IMAGE") for disk in self._vectors("DISK")]
        )
        boot_files = []
        for os_vector in self._vectors("OS"):
            boot_files += _FILE_REFERENCE.findall(str([*os_vector.values()]))
        self._file_stores = self._stores_of_images(boot_files)
        nics = [*self._vectors("NIC"), *self._vectors("PCI")]
        network_names = {str(nic.get("NETWORK")) for nic in nics}
        self._networks = {
            name: network
            for name, network in virtual_networks(site).items()
            if name in network_names
        }

    def _vectors(self, key: str) -> Iterator[Mapping[str, Any]]:
        """Return the template's vector attributes of one name, such as all its DISKs."""
        value = self._attributes.get(key)
        items = value if isinstance(value, list) else [value]
        return (item for item in items if isinstance(item, Mapping))

    def _stores_of_images(self, image_names: list[Any]) -> dict[str, Datastore]:
        """Return the datastores that hold the named images, by datastore name."""
        images = self._site.opennebula.images
        known_images = (images[str(name)] for name in image_names if str(name) in images)
        store_names = [image.datastore for image in known_images if image.has_known_datastore]
        return {name: self._stores[name] for name in store_names if name in self._stores}

    def common_clusters(self) -> set[str]:
        """Return the clusters that have all of the VM's datastores and networks."""
        clusters_by_resource = {
            f"datastore {name!r}": store.clusters
            for name, store in (self._disk_stores | self._file_stores).items()
        }
        for name, network in self._networks.items():
            network_clusters = (DEFAULT_CLUSTER,) if network.clusters is None else network.clusters
            clusters_by_resource[f"virtual network {name!r}"] = network_clusters
        common = {DEFAULT_CLUSTER, *self._site.opennebula.clusters}.intersection(
            *clusters_by_resource.values()
        )
        if not common:
            memberships = ", ".join(
                f"{resource} is in {_quoted_list(clusters) or 'none'}"
                for resource, clusters in clusters_by_resource.items()
            )
            raise _UnschedulableError(
                f"its datastores and networks have no common cluster ({memberships})",
                f"write one into clusters: of each, in {_OPENNEBULA_SECTION}.datastores and"
                " virtual_networks",
            )
        return common

    def eligible_hosts(self) -> list[str]:
        """Return the hypervisors that can run the VM, given a suitable system datastore.

        They must be in a cluster with its datastores and networks, be connected to those networks,
        match its CPU pinning, and be enabled. Raise ``_UnschedulableError`` if none is left.
        """
        site = self._site
        clusters = self.common_clusters()
        hosts = [
            name for name in site.with_role(Role.HYPERVISOR) if cluster_of(site, name) in clusters
        ]
        if not hosts:
            raise _UnschedulableError(
                f"its datastores and networks are in cluster {_quoted_list(clusters)}, but"
                " no host is",
                f"write a host's cluster: under {_OPENNEBULA_SECTION}.hosts, or add theirs to"
                " these clusters:",
            )
        for network in self._networks:
            connected_hosts = hypervisors_of(site, network)
            hosts = _require_hosts(
                hosts,
                [
                    host
                    for host in hosts
                    if host in connected_hosts or _host_settings(site, host).drivers == "dummy"
                ],
                f"the virtual network {network!r} has no bridge or NIC on",
                "attach a hypervisor of its cluster to that network, with the network's bridge",
            )
        is_pinned = any(
            str(topology.get("PIN_POLICY")).upper() in _PINNED_POLICIES
            for topology in self._vectors("TOPOLOGY")
        )
        hosts = _require_hosts(
            hosts,
            [name for name in hosts if self._is_pinned_host(name) == is_pinned],
            f"it is {'' if is_pinned else 'not '}pinned to processors, unlike the PIN_POLICY of",
            "pinned VMs run only on hosts with PIN_POLICY: PINNED, and no others run there",
        )
        return _require_hosts(
            hosts,
            [
                name
                for name in hosts
                if _host_settings(site, name).status in (None, HostStatus.ENABLED)
            ],
            "it needs a disabled or offline host:",
            "write status: enabled for one of them",
        )

    def _is_pinned_host(self, name: str) -> bool:
        """Return whether a host has PIN_POLICY PINNED, of its own or from its cluster."""
        cluster = self._site.opennebula.clusters.get(cluster_of(self._site, name))
        attributes = (cluster.attributes if cluster else {}) | _host_settings(
            self._site, name
        ).attributes
        return str(attributes.get("PIN_POLICY")).upper() == "PINNED"

    def accepted_drivers(self) -> list[str]:
        """Return the transfer drivers of the system datastores that oned accepts for the VM."""
        if "TM_MAD_SYSTEM" in self._attributes:
            return [str(self._attributes["TM_MAD_SYSTEM"]).strip()]
        known_drivers = self._site.opennebula.line.tm_mads
        used_drivers = [store.tm_mad for store in self._stores.values()]
        candidates = list(dict.fromkeys((*used_drivers, *known_drivers)))
        for store in self._disk_stores.values():
            # Only oned.conf describes a driver that the admin has added.
            if store.tm_mad in known_drivers:
                compatible = compatible_system_drivers(self._site, store)
                candidates = [driver for driver in candidates if driver in compatible]
        return candidates

    def has_cached_images(self) -> bool:
        """Return whether b2ct's image cache serves one of the VM's disks."""
        cached = cached_datastores(self._site) if cache_percent(self._site) else ()
        return not self._disk_stores.keys().isdisjoint(cached)

    def datastore_attribute(self) -> str:
        """Return a template attribute that restricts the VM to suitable system datastores."""
        driver = self.accepted_drivers()[0]
        # The disks' own TM_MAD_SYSTEM selects the cache, and a template's would override it.
        if self.has_cached_images():
            return f"SCHED_DS_REQUIREMENTS: 'TM_MAD = \"{driver}\"'"
        return f"TM_MAD_SYSTEM: {driver}"

    def unsuitable_datastores(self, hosts: list[str]) -> set[str]:
        """Return the system datastores that the scheduler may choose although oned refuses them.

        Datastores that the template, its image datastores or b2ct already rule out do not count.
        Raise ``_UnschedulableError`` if the clusters of ``hosts`` have no suitable system
        datastore.
        """
        clusters = {cluster_of(self._site, name) for name in hosts}
        driver_by_system_store = {
            name: store.tm_mad
            for name, store in self._stores.items()
            if store.type is DatastoreType.SYSTEM and clusters & set(store.clusters)
        }
        if not driver_by_system_store:
            raise _UnschedulableError(
                f"cluster {_quoted_list(clusters)} has no system datastore",
                f"add one, or write {_OPENNEBULA_SECTION}.datastores:"
                " {system: {clusters: […]}}",
            )
        drivers = self.accepted_drivers()
        unsuitable = {
            name for name, driver in driver_by_system_store.items() if driver not in drivers
        }
        if unsuitable == driver_by_system_store.keys():
            drivers_text = ", ".join(
                f"{name!r} has {driver}" for name, driver in driver_by_system_store.items()
            )
            if not drivers:
                raise _UnschedulableError(
                    "no system datastore can take images of both"
                    f" {_quoted_list(self._disk_stores)}",
                    "put its images into datastores with the same tm_mad",
                )
            raise _UnschedulableError(
                f"it needs a system datastore with tm_mad {' or '.join(drivers)}, and"
                f" {drivers_text}",
                "write a fitting tm_mad for the datastore of its images and for a system datastore",
            )
        if required_system_drivers(self._site, self._attributes):
            return set()
        is_restricted = {"TM_MAD_SYSTEM", "SCHED_DS_REQUIREMENTS"} & self._attributes.keys() or any(
            "COMPATIBLE_SYS_DS" in store.section.attributes for store in self._disk_stores.values()
        )
        excluded_drivers: set[str] = set()
        for image_store in self._disk_stores:
            excluded_drivers.update(excluded_system_drivers(self._site, image_store))
        if is_restricted:
            return set()
        return {name for name in unsuitable if driver_by_system_store[name] not in excluded_drivers}


def _require_hosts(
    candidates: list[str], remaining: list[str], reason: str, remedy: str
) -> list[str]:
    """Return the hosts that remain of ``candidates`` after a filter; raise if there are none.

    The error's message is ``reason``, followed by the names of the candidates.
    """
    if not remaining:
        raise _UnschedulableError(f"{reason} {short_list(candidates)}", remedy)
    return remaining
