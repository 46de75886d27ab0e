"""The OpenNebula objects that are derived from the ``workers`` section."""

from __future__ import annotations

from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_address, summarize_address_range
from typing import Final

from b2ct.derived.cloud_resolved import address_ranges, virtual_networks
from b2ct.model.opennebula.cloud import (
    Attributes,
    CloudAccount,
    CloudAcl,
    CloudGroup,
    CloudHook,
    CloudTemplate,
    Quota,
    Right,
)
from b2ct.model.opennebula.software import OpenNebula
from b2ct.model.services.workers import StartedBy, Workers
from b2ct.model.site import Site

#: A VM with this attribute is removed when it has finished. The hook reads the attribute, too.
EPHEMERAL_ATTRIBUTE: Final = "B2CT_EPHEMERAL"
HOOK_NAME: Final = "finished_workers"
_ADMIN: Final = "oneadmin"


def with_workers(site: Site) -> OpenNebula:
    """Return the ``opennebula`` section, plus the objects that the site's workers need.

    An object or group of the same name in site.yml takes precedence.
    """
    cloud = site.opennebula
    if not site.workers:
        return cloud
    groups = {
        workers.organisation: CloudGroup.model_validate({}) for workers in site.workers.values()
    }
    hook = CloudHook(
        resource="VM",
        event="CUSTOM",
        state="POWEROFF",
        lcm_state="LCM_INIT",
        command=f"b2ct/{HOOK_NAME}",
    )
    return cloud.model_copy(
        update={
            "templates": _worker_templates(site) | cloud.templates,
            "groups": groups | cloud.groups,
            "users": _worker_users(site) | cloud.users,
            "acls": (*cloud.acls, *_worker_acls(site)),
            "hooks": {HOOK_NAME: hook, **cloud.hooks},
        }
    )


def ec2_users(site: Site) -> tuple[str, ...]:
    """Return the users of the EC2 API; without any, the API is not set up."""
    worker_users = (
        name for name, workers in site.workers.items() if workers.started_by is StartedBy.EC2
    )
    return tuple(dict.fromkeys([*worker_users, *(site.ec2.users if site.ec2 else ())]))


def worker_only_networks(site: Site) -> dict[str, str]:
    """Map each workers-only virtual network to the first ``workers`` entry that claims it."""
    return {
        workers.network: name
        for name, workers in reversed(site.workers.items())
        if workers.own_network
    }


def lease_subnets(site: Site, network: str) -> list[IPv4Network | IPv6Network] | None:
    """Return subnets that cover exactly the addresses that a virtual network leases.

    Return None if they are unknown: the VMs get them from DHCP or a router, or a range is invalid.
    A range of a type without fixed addresses gets the start None, which fails to parse.
    """
    section = virtual_networks(site)[network]
    subnets: list[IPv4Network | IPv6Network] = []
    for address_range in address_ranges(site, network, section):
        starts_by_type = {
            "IP4": [address_range.ip],
            "IP6_STATIC": [address_range.ip6],
            "IP4_6_STATIC": [address_range.ip, address_range.ip6],
        }
        for start in starts_by_type.get(address_range.type, [None]):
            try:
                first = ip_address(start or "")
                subnets += summarize_address_range(first, first + (address_range.size - 1))
            except ValueError:
                return None
    return subnets or None


def _worker_templates(site: Site) -> dict[str, CloudTemplate]:
    """Return a VM template for each ``workers`` entry."""
    return {
        name: CloudTemplate(
            # Names are unique only per owner. Naming the owner leaves other users' templates alone.
            owner=_ADMIN,
            group=workers.organisation,
            mode="640",
            attributes=_template_attributes(site, workers) | workers.attributes,
        )
        for name, workers in site.workers.items()
    }


def _template_attributes(site: Site, workers: Workers) -> Attributes:
    """Return the attributes of the VM template for a ``workers`` entry.

    They name the owners of the image and the network. Otherwise OpenNebula would search only among
    the objects of the user who starts the VM.
    """
    cloud = site.opennebula
    image = cloud.images.get(workers.image)
    network = virtual_networks(site).get(workers.network)
    image_owner = (image.owner if image else None) or _ADMIN
    network_owner = (network.owner if network else None) or _ADMIN
    attributes: Attributes = {
        "CPU": workers.size.cpu,
        "VCPU": workers.size.cpu,
        "MEMORY": workers.size.memory >> 20,
        "DISK": [
            {"IMAGE": workers.image, "IMAGE_UNAME": image_owner, "SIZE": workers.size.disk >> 20}
        ],
        "NIC": [{"NETWORK": workers.network, "NETWORK_UNAME": network_owner}],
        "CONTEXT": {"NETWORK": True},
        "SCHED_ACTION": [
            {"ACTION": "terminate-hard", "TIME": f"+{workers.lifetime_hours * 3600}"},
        ],
        EPHEMERAL_ATTRIBUTE: "YES",
    }
    if workers.opportunistic:
        attributes["USER_PRIORITY"] = -1  # the scheduler places all other VMs first
    # QEMU's default CPU model is too old for EL 9, and host-passthrough needs KVM.
    if all(host.drivers == "kvm" for host in cloud.hosts.values()):
        attributes["CPU_MODEL"] = {"MODEL": "host-passthrough"}
    return attributes


def _worker_users(site: Site) -> dict[str, CloudAccount]:
    """Return an OpenNebula user for each ``workers`` entry, with a quota for its number of VMs.

    The quota allows no leases on networks other than the workers' own.
    """
    networks = virtual_networks(site)
    users = {}
    for name, workers in site.workers.items():
        vm_limits = {
            "VMS": workers.number,
            "CPU": workers.number * workers.size.cpu,
            "MEMORY": workers.number * (workers.size.memory >> 20),
            "SYSTEM_DISK_SIZE": workers.number * (workers.size.disk >> 20),
        }
        network_limits = {
            network: {"LEASES": workers.number if network == workers.network else 0}
            for network in networks
        }
        quota = Quota(vm=vm_limits, networks=network_limits)
        users[name] = CloudAccount(groups=(workers.organisation,), quota=quota)
    return users


def _worker_acls(site: Site) -> tuple[CloudAcl, ...]:
    """Return the ACLs that each workers' user needs in addition to its group's rights.

    A user who instantiates a template with a custom context, as DIRAC does, needs the rights to
    create templates and to use the network's security groups.
    """
    acls = []
    for name, workers in site.workers.items():
        network = virtual_networks(site).get(workers.network)
        security_groups = (network.security_groups if network else None) or ()
        may_create = partial(CloudAcl, users=f"#{name}", rights=(Right.CREATE,))
        may_use = partial(CloudAcl, users=f"#{name}", rights=(Right.USE,))
        if workers.started_by is StartedBy.EC2:  # EC2 key pairs are stored as documents
            acls.append(may_create(resources=("DOCUMENT",)))
        acls.append(may_create(resources=("TEMPLATE",)))
        acls.append(may_use(resources=("IMAGE",), which=f"#{workers.image}"))
        for group in security_groups:
            acls.append(may_use(resources=("SECGROUP",), which=f"#{group}"))
    return tuple(acls)
