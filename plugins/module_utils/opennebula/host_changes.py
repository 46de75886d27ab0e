"""Finds renamed hypervisors. oned would take the old name for a failed host, and have it fenced."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of

_OFFLINE = 8


def renamed(
    hosts: Iterable[Element], etc_hosts: Mapping[str, str], addresses: Mapping[str, str]
) -> dict[str, str]:
    """Return the new name of each registered host whose address a new hypervisor has.

    :param etc_hosts: the addresses by which the front-end knows names now.
    :param addresses: those of all wanted hypervisors, by name.
    """
    registered = {text_of(host, "NAME"): host for host in hosts}
    newcomers = {address: name for name, address in addresses.items() if name not in registered}
    return {
        name: newcomers[etc_hosts[name]]
        for name, host in registered.items()
        if name not in addresses and etc_hosts.get(name) in newcomers and _is_in_service(host)
    }


def _is_in_service(host: Element) -> bool:
    return number_of(host, "STATE") != _OFFLINE or host.find("VMS/ID") is not None
