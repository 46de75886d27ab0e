"""Whether a hypervisor can run each template and worker, as oned and its scheduler decide it.

A machine's datastores and networks need a common cluster (oned's VirtualMachine::
automatic_requirements). The scheduler takes an enabled host of such a cluster, and any system
datastore of the host's cluster; oned refuses that choice if it cannot take the machine's images.

The rules judge the cloud that a first deployment makes. A running one may have been changed by hand
where site.yml is silent, so they report faults, which do not stop a deployment.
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
    datastores,
    excluded_system_drivers,
    required_system_drivers,
    system_drivers,
)
from b2ct.derived.starts import cache_percent, cached_datastores
from b2ct.derived.wiring import hypervisors_of
from b2ct.derived.workers_resolved import with_workers
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Role, Site
from b2ct.model.opennebula.cloud import CloudHost, DatastoreType, HostStatus

_CLOUD: Final = "opennebula"
#: How ``OS`` names a kernel or an initrd of a file datastore.
_FILE: Final = re.compile(r'\$FILE\[\s*IMAGE\s*=\s*"?([^",\]]+)')
_PINNING: Final = ("CORE", "THREAD", "SHARED")


class _UnplacedError(Exception):
    """No hypervisor can run a machine. The arguments are the reason and the remedy."""


def templates(report: Report) -> None:
    """At least one hypervisor can run each template and each worker."""
    site = report.site
    if report.problems or not site.with_role(Role.HYPERVISOR):
        return  # with unknown names, or before the servers are listed, the answer would mislead
    for name, template in with_workers(site).templates.items():
        path: YamlPath = ("workers", name) if name in site.workers else (_CLOUD, "templates", name)
        try:
            machine = _Machine(site, template.attributes)
            unfit = machine.unfit_datastores(machine.hosts())
        except _UnplacedError as error:
            reason, remedy = error.args
            report.fault(path, f"no hypervisor can run it: {reason}", remedy)
            continue
        if machine.has_cached_images() and "TM_MAD_SYSTEM" in template.attributes:
            report.note(
                (*path, "attributes", "TM_MAD_SYSTEM"),
                "with it, VMs bypass the image cache",
                f"write {machine.datastore_choice()} instead",
            )
        if unfit:
            report.note(
                path,
                f"the scheduler may choose the system datastore {_names(unfit)},"
                " which cannot take its images; the VM then does not start",
                f"name a fitting driver in attributes: {{{machine.datastore_choice()}}},"
                " or take that datastore out of the cluster",
            )


def _host(site: Site, name: str) -> CloudHost:
    return site.opennebula.hosts.get(name) or CloudHost.model_validate({})


def _names(names: Iterable[str]) -> str:
    return short_list([repr(name) for name in sorted(names)])


class _Machine:
    """What a template needs. Images and networks that site.yml does not have restrict nothing."""

    def __init__(self, site: Site, attributes: Mapping[str, Any]) -> None:
        self._site = site
        self._attributes = attributes
        self._stores = datastores(site)
        self._disks = self._stores_of([disk.get("IMAGE") for disk in self._vectors("DISK")])
        boot_files = []
        for os_vector in self._vectors("OS"):
            boot_files += _FILE.findall(str([*os_vector.values()]))
        self._files = self._stores_of(boot_files)
        nics = [*self._vectors("NIC"), *self._vectors("PCI")]
        named = {str(nic.get("NETWORK")) for nic in nics}
        self._networks = {
            name: network for name, network in virtual_networks(site).items() if name in named
        }

    def _vectors(self, key: str) -> Iterator[Mapping[str, Any]]:
        found = self._attributes.get(key)
        listed = found if isinstance(found, list) else [found]
        return (one for one in listed if isinstance(one, Mapping))

    def _stores_of(self, names: list[Any]) -> dict[str, Datastore]:
        images = self._site.opennebula.images
        named = (images[str(name)] for name in names if str(name) in images)
        stores = [image.datastore for image in named if image.has_known_datastore]
        return {name: self._stores[name] for name in stores if name in self._stores}

    def clusters(self) -> set[str]:
        """Return the clusters that have all of its datastores and networks."""
        parts = {
            f"datastore {name!r}": store.clusters
            for name, store in (self._disks | self._files).items()
        }
        for name, network in self._networks.items():
            network_clusters = (DEFAULT_CLUSTER,) if network.clusters is None else network.clusters
            parts[f"virtual network {name!r}"] = network_clusters
        common = {DEFAULT_CLUSTER, *self._site.opennebula.clusters}.intersection(*parts.values())
        if not common:
            where = ", ".join(
                f"{part} is in {_names(clusters) or 'none'}" for part, clusters in parts.items()
            )
            raise _UnplacedError(
                f"its datastores and networks have no common cluster ({where})",
                f"write one into clusters: of each, in {_CLOUD}.datastores and virtual_networks",
            )
        return common

    def hosts(self) -> list[str]:
        """Return the hypervisors that can run it, if they have a fitting system datastore."""
        site = self._site
        clusters = self.clusters()
        hosts = [
            name for name in site.with_role(Role.HYPERVISOR) if cluster_of(site, name) in clusters
        ]
        if not hosts:
            raise _UnplacedError(
                f"its datastores and networks are in cluster {_names(clusters)}, but no host is",
                f"write a host's cluster: under {_CLOUD}.hosts, or add theirs to these clusters:",
            )
        for network in self._networks:
            carriers = hypervisors_of(site, network)
            hosts = _kept(
                hosts,
                [one for one in hosts if one in carriers or _host(site, one).drivers == "dummy"],
                f"the virtual network {network!r} has no bridge or NIC on",
                "attach a hypervisor of its cluster to that network, with the network's bridge",
            )
        pinned = any(
            str(one.get("PIN_POLICY")).upper() in _PINNING for one in self._vectors("TOPOLOGY")
        )
        hosts = _kept(
            hosts,
            [name for name in hosts if self._is_pinning(name) == pinned],
            f"it is {'' if pinned else 'not '}pinned to processors, unlike the PIN_POLICY of",
            "pinned VMs run only on hosts with PIN_POLICY: PINNED, and no others run there",
        )
        return _kept(
            hosts,
            [name for name in hosts if _host(site, name).status in (None, HostStatus.ENABLED)],
            "it needs a disabled or offline host:",
            "write status: enabled for one of them",
        )

    def _is_pinning(self, name: str) -> bool:
        cluster = self._site.opennebula.clusters.get(cluster_of(self._site, name))
        attributes = (cluster.attributes if cluster else {}) | _host(self._site, name).attributes
        return str(attributes.get("PIN_POLICY")).upper() == "PINNED"

    def drivers(self) -> list[str]:
        """Return the transfer drivers of the system datastores that oned accepts for it."""
        if "TM_MAD_SYSTEM" in self._attributes:
            return [str(self._attributes["TM_MAD_SYSTEM"]).strip()]
        known = self._site.opennebula.line.tm_mads
        used = [store.tm_mad for store in self._stores.values()]
        return [
            driver
            for driver in dict.fromkeys((*used, *known))
            if all(
                driver in system_drivers(self._site, store)
                # Of a driver that the admin has added, only oned.conf tells.
                or store.tm_mad not in known
                for store in self._disks.values()
            )
        ]

    def has_cached_images(self) -> bool:
        """Return whether b2ct's image cache serves one of its disks."""
        cached = cached_datastores(self._site) if cache_percent(self._site) else ()
        return not self._disks.keys().isdisjoint(cached)

    def datastore_choice(self) -> str:
        """Return an attribute that keeps it on system datastores with a fitting driver."""
        driver = self.drivers()[0]
        # The cache is selected by the disks' own TM_MAD_SYSTEM, which a template's overrides.
        if self.has_cached_images():
            return f"SCHED_DS_REQUIREMENTS: 'TM_MAD = \"{driver}\"'"
        return f"TM_MAD_SYSTEM: {driver}"

    def unfit_datastores(self, hosts: list[str]) -> set[str]:
        """Return the system datastores that the scheduler may choose although oned refuses them."""
        clusters = {cluster_of(self._site, name) for name in hosts}
        systems = {
            name: store.tm_mad
            for name, store in self._stores.items()
            if store.type is DatastoreType.SYSTEM and clusters & set(store.clusters)
        }
        if not systems:
            raise _UnplacedError(
                f"cluster {_names(clusters)} has no system datastore",
                f"add one, or write {_CLOUD}.datastores: {{system: {{clusters: […]}}}}",
            )
        drivers = self.drivers()
        unfit = {name for name, driver in systems.items() if driver not in drivers}
        if unfit == systems.keys():
            have = ", ".join(f"{name!r} has {driver}" for name, driver in systems.items())
            if not drivers:
                raise _UnplacedError(
                    f"no system datastore can take images of both {_names(self._disks)}",
                    "put its images into datastores with the same tm_mad",
                )
            raise _UnplacedError(
                f"it needs a system datastore with tm_mad {' or '.join(drivers)}, and {have}",
                "write a fitting tm_mad for the datastore of its images and for a system datastore",
            )
        if required_system_drivers(self._site, self._attributes):
            return set()
        chosen = {"TM_MAD_SYSTEM", "SCHED_DS_REQUIREMENTS"} & self._attributes.keys() or any(
            "COMPATIBLE_SYS_DS" in store.section.attributes for store in self._disks.values()
        )
        excluded: set[str] = set()
        for image_store in self._disks:
            excluded.update(excluded_system_drivers(self._site, image_store))
        if chosen:
            return set()
        return {name for name in unfit if systems[name] not in excluded}


def _kept(hosts: list[str], kept: list[str], reason: str, remedy: str) -> list[str]:
    if not kept:
        raise _UnplacedError(f"{reason} {short_list(hosts)}", remedy)
    return kept
