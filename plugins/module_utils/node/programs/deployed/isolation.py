"""Rules that keep the port filter from cutting off existing VMs unasked, or being bypassed."""

import json
from collections.abc import Callable, Iterator
from typing import Any

from ...network_drivers import NAT_BRIDGE, OPEN_VSWITCH, PCI_NICS, bypass_remedy
from . import state
from .rules import Edit

#: Its section of the guide explains all these rules.
_SETTING = ("opennebula", "isolate_vms")
_FILTER_SETTINGS = "/etc/b2ct/port-filter.json"
_NETWORK_CONTROLLER_CLASS = "0x02"


def _deployed_setting(name: str) -> object:
    """Return one of the port filter's settings; None if its file is missing or damaged."""
    try:
        settings = json.loads(state.read_files(_FILTER_SETTINGS))
    except ValueError:
        return None
    return settings.get(name) if isinstance(settings, dict) else None


def _check_isolation(closed: "list[str]") -> "Iterator[Edit]":
    """Refuse to isolate existing VMs for the first time; the admin has not chosen either way.

    ``closed`` are the subnets that they would lose. NAT has always closed them.
    """
    if _deployed_setting("isolate") is True:
        return
    vms = state.vms_on_bridges(without=NAT_BRIDGE)
    if vms:
        lost = ", ".join(["the nodes", "the site's equipment", *closed])
        explanation = (
            f"existing VMs would no longer reach {lost}; they keep each other, OneGate, Squid, DNS,"
            " and the internet unless they need a proxy that their network's allow does not list"
        )
        remedy = (
            "set opennebula.isolate_vms to true to accept this, or to false to leave it open;"
            " in plain Ansible, set opennebula_node_isolate_vms to always or never"
        )
        yield Edit(_SETTING, "false", "true", vms, explanation, remedy)


def _check_vlan_tags(would_drop: bool) -> "Iterator[Edit]":
    """Refuse to drop the VLAN tags of existing VMs on a host that has let them pass so far."""
    has_base_rules = "0x8100" in state.read_files("/etc/b2ct/guests.nft")
    has_own_rules = _deployed_setting("all_tags") is False
    if not would_drop or has_base_rules or has_own_rules:
        return
    vms = state.vms_on_bridges()
    if vms:
        explanation = "existing VMs could no longer use VLAN tags that their network does not list"
        remedy = (
            "in the hypervisors' variables, set opennebula_node_may_drop_vlan_tags to true to"
            " accept this, or base_firewall_guest_ports to [] to allow all tags"
        )
        yield Edit(_SETTING, "all VLAN tags", "listed VLAN tags", vms, explanation, remedy)


def _check_unfiltered_nics(nics: "dict[str, Any]") -> "Iterator[Edit]":
    """Refuse a host that gives VMs NICs which bypass the port filter, unless that is accepted.

    ``nics`` has the ``accepted`` risks, the IDs in ``passthrough``, and ``virtual_functions``.
    """
    devices = [function["device"] for function in nics["virtual_functions"]]
    devices += _network_controllers(nics["passthrough"])
    if devices and PCI_NICS not in nics["accepted"]:
        explanation = (
            "any user could give a VM a PCI NIC, which bypasses security groups, spoofing filters"
            f" and isolation: {', '.join(devices)}"
        )
        used_by = "the PCI devices"
        yield Edit(_SETTING, "filtered", PCI_NICS, used_by, explanation, bypass_remedy(PCI_NICS))
    if OPEN_VSWITCH not in nics["accepted"]:
        vms = state.open_vswitch_vms()
        if vms:
            explanation = (
                "VMs on Open vSwitch bypass the port filter, so they could not be started or"
                " migrated any more"
            )
            remedy = bypass_remedy(OPEN_VSWITCH)
            yield Edit(_SETTING, OPEN_VSWITCH, "filtered", vms, explanation, remedy)


def _network_controllers(models: "list[str]") -> "list[str]":
    """Return those of the PCI IDs that belong to a network controller of this host."""
    found = set()
    for device in state.node_path("/sys/bus/pci/devices").glob("*"):
        vendor, product, kind = (
            state.read_files(f"/sys/bus/pci/devices/{device.name}/{name}").strip()
            for name in ("vendor", "device", "class")
        )
        if kind.startswith(_NETWORK_CONTROLLER_CLASS):
            found.add(f"{vendor[2:]}:{product[2:]}")
    return [model for model in models if model.lower() in found]


BY_OPTION: "dict[str, Callable[[Any], Iterator[Edit]]]" = {
    "isolation": _check_isolation,
    "drops_vlan_tags": _check_vlan_tags,
    "unfiltered_nics": _check_unfiltered_nics,
}
