"""Find renamed hypervisors. oned would treat the old name as a failed host and fence it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from xml.etree.ElementTree import Element

from ..node.user_text import number_of, text_of

_OFFLINE_STATE = 8


def renamed_hosts(
    hosts: Iterable[Element], etc_hosts: Mapping[str, str], addresses: Mapping[str, str]
) -> dict[str, str]:
    """Map old to new name for each registered host whose address a new hypervisor has.

    :param etc_hosts: the addresses to which the front-end resolves names now.

    :param addresses: the addresses of all desired hypervisors, by name.
    """
    registered = {text_of(host, "NAME"): host for host in hosts}
    new_name_by_address = {
        address: name for name, address in addresses.items() if name not in registered
    }
    return {
        name: new_name_by_address[etc_hosts[name]]
        for name, host in registered.items()
        if name not in addresses
        and etc_hosts.get(name) in new_name_by_address
        and _is_in_service(host)
    }


def _is_in_service(host: Element) -> bool:
    """Return whether a host is not OFFLINE, or still has VMs."""
    return number_of(host, "STATE") != _OFFLINE_STATE or host.find("VMS/ID") is not None
