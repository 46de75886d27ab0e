"""The objects of OpenNebula that follow from the section ``workers``."""

from __future__ import annotations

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

#: Machines with this attribute are removed when they have finished. The hook reads it, too.
EPHEMERAL: Final = "B2CT_EPHEMERAL"
HOOK: Final = "finished_workers"
_ADMIN: Final = "oneadmin"


def with_workers(site: Site) -> OpenNebula:
    """Return the section ``opennebula`` with the objects of the site's workers.

    An object of the same name in site.yml takes precedence, as a group's settings do.
    """
    cloud = site.opennebula
    if not site.workers:
        return cloud
    groups = {one.organisation: CloudGroup.model_validate({}) for one in site.workers.values()}
    hook = CloudHook(
        resource="VM",
        event="CUSTOM",
        state="POWEROFF",
        lcm_state="LCM_INIT",
        command=f"b2ct/{HOOK}",
    )
    return cloud.model_copy(
        update={
            "templates": _templates(site) | cloud.templates,
            "groups": groups | cloud.groups,
            "users": _users(site) | cloud.users,
            "acls": (*cloud.acls, *_rules(site)),
            "hooks": {HOOK: hook, **cloud.hooks},
        }
    )


def ec2_users(site: Site) -> tuple[str, ...]:
    """Return the users of the EC2 interface; there is none without them."""
    workers = (name for name, one in site.workers.items() if one.started_by is StartedBy.EC2)
    return tuple(dict.fromkeys([*workers, *(site.ec2.users if site.ec2 else ())]))


def own_networks(site: Site) -> dict[str, str]:
    """Return the virtual networks that only workers may use, with the first ones that say so."""
    return {one.network: name for name, one in reversed(site.workers.items()) if one.own_network}


def leased(site: Site, network: str) -> list[IPv4Network | IPv6Network] | None:
    """Return exactly the addresses that a virtual network hands out, as subnets.

    None if they are not known: its machines get them from DHCP or a router, or a range is wrong.
    """
    section = virtual_networks(site)[network]
    found: list[IPv4Network | IPv6Network] = []
    for part in address_ranges(site, network, section):
        texts = {"IP4": [part.ip], "IP6_STATIC": [part.ip6], "IP4_6_STATIC": [part.ip, part.ip6]}
        for text in texts.get(part.type, [None]):
            try:
                first = ip_address(text or "")
                found += summarize_address_range(first, first + (part.size - 1))
            except ValueError:
                return None
    return found or None


def _templates(site: Site) -> dict[str, CloudTemplate]:
    return {
        name: CloudTemplate(
            # Names are unique only for each owner: a template of somebody else is not changed.
            owner=_ADMIN,
            group=one.organisation,
            mode="640",
            attributes=_attributes(site, one) | one.attributes,
        )
        for name, one in site.workers.items()
    }


def _attributes(site: Site, one: Workers) -> Attributes:
    """Return the attributes of a template.

    OpenNebula looks for an image or a network among those of the user who starts a machine, unless
    the owner is named.
    """
    cloud = site.opennebula
    image = cloud.images.get(one.image)
    network = virtual_networks(site).get(one.network)
    image_owner = (image.owner if image else None) or _ADMIN
    network_owner = (network.owner if network else None) or _ADMIN
    attributes: Attributes = {
        "CPU": one.size.cpu,
        "VCPU": one.size.cpu,
        "MEMORY": one.size.memory >> 20,
        "DISK": [{"IMAGE": one.image, "IMAGE_UNAME": image_owner, "SIZE": one.size.disk >> 20}],
        "NIC": [{"NETWORK": one.network, "NETWORK_UNAME": network_owner}],
        "CONTEXT": {"NETWORK": True},
        "SCHED_ACTION": [
            {"ACTION": "terminate-hard", "TIME": f"+{one.lifetime_hours * 3600}"},
        ],
        EPHEMERAL: "YES",
    }
    if one.opportunistic:
        attributes["USER_PRIORITY"] = -1  # the scheduler takes all other machines first
    # QEMU's default CPU model is too old for EL 9. The host's own model needs KVM.
    if all(host.drivers == "kvm" for host in cloud.hosts.values()):
        attributes["CPU_MODEL"] = {"MODEL": "host-passthrough"}
    return attributes


def _users(site: Site) -> dict[str, CloudAccount]:
    """Return a user for each kind of workers, who can start as many as the site says."""
    networks = virtual_networks(site)
    return {
        name: CloudAccount(
            groups=(one.organisation,),
            quota=Quota(
                vm={
                    "VMS": one.number,
                    "CPU": one.number * one.size.cpu,
                    "MEMORY": one.number * (one.size.memory >> 20),
                    "SYSTEM_DISK_SIZE": one.number * (one.size.disk >> 20),
                },
                networks={
                    network: {"LEASES": one.number if network == one.network else 0}
                    for network in networks
                },
            ),
        )
        for name, one in site.workers.items()
    }


def _rules(site: Site) -> tuple[CloudAcl, ...]:
    """Return what a user needs besides the rights of its group on templates and networks.

    Who starts a machine from a template with a context of his own, as DIRAC does, needs the right
    to create templates, and that to use the security groups of the network.
    """
    rules = []
    for name, one in site.workers.items():
        network = virtual_networks(site).get(one.network)
        groups = (network.security_groups if network else None) or ()
        if one.started_by is StartedBy.EC2:  # key pairs are documents
            rules.append(
                CloudAcl(users=f"#{name}", resources=("DOCUMENT",), rights=(Right.CREATE,))
            )
        rules += [
            CloudAcl(users=f"#{name}", resources=("TEMPLATE",), rights=(Right.CREATE,)),
            CloudAcl(
                users=f"#{name}",
                resources=("IMAGE",),
                which=f"#{one.image}",
                rights=(Right.USE,),
            ),
            *(
                CloudAcl(
                    users=f"#{name}",
                    resources=("SECGROUP",),
                    which=f"#{group}",
                    rights=(Right.USE,),
                )
                for group in groups
            ),
        ]
    return tuple(rules)
