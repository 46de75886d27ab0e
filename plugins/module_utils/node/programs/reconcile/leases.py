"""Put addresses on hold in a virtual network's address ranges (format: AddressRange.cc)."""

from ...user_text import number_of, text_of
from .database import element_spans, parse_body

#: oned encodes a lease's owner as object type plus ID. A lease on hold belongs to VM -1.
VM_OWNER_FLAG = 1 << 36
HELD_OWNER = VM_OWNER_FLAG | 0xFFFFFFFF


def _mac_to_int(mac: str) -> int:
    return int(mac.replace(":", ""), 16)


class AddressHolds:
    """The edits to a network's XML that keep oned from leasing out addresses that VMs use.

    :param vm_ids_by_mac: the IDs of the VMs that use each MAC address.

    :raises ValueError: the network's XML cannot be parsed.
    """

    def __init__(self, network_xml: bytes, vm_ids_by_mac: "dict[str, set[int]]") -> None:
        #: ``inside``: the given MAC addresses that lie in the network's ranges. ``held``: those of
        #: them that the edits put on hold.
        self.inside: set[str] = set()  # novermin
        self.held: list[str] = []  # novermin
        #: Maps the ID of each VM that loses its lease to the ID of a VM that uses the address.
        self.displaced: dict[int, int] = {}  # novermin
        self.edits: list[tuple[int, int, str]] = []  # novermin
        parse_body(network_xml)
        for start, end in element_spans(network_xml, "AR_POOL", "AR"):
            self._hold_in_range(network_xml[start:end], start, vm_ids_by_mac)

    def _hold_in_range(
        self, range_xml: bytes, offset: int, vm_ids_by_mac: "dict[str, set[int]]"
    ) -> None:
        """Add the edit that puts the used addresses of one address range on hold.

        The range starts at byte ``offset`` of the network's XML. Its ALLOCATED has pairs of address
        index and owner. An owner is an object type in the high bits (bit 36 for a VM), plus the
        object's ID.
        """
        address_range = parse_body(range_xml)
        held_before = len(self.held)
        first_mac = _mac_to_int(text_of(address_range, "MAC", "0"))
        size = number_of(address_range, "SIZE", 0)
        allocated = [int(field) for field in text_of(address_range, "ALLOCATED").split()]
        leases = dict(zip(allocated[::2], allocated[1::2]))
        for mac, vm_ids in vm_ids_by_mac.items():
            index = _mac_to_int(mac) - first_mac
            if not 0 <= index < size:
                continue
            self.inside.add(mac)
            owner = leases.get(index)
            if owner is not None:
                # Keep the leases of reservations and routers, holds, and leases of the right VM.
                if owner >> 36 != 1 or owner == HELD_OWNER or owner - VM_OWNER_FLAG in vm_ids:
                    continue
                # Another VM has the lease, and terminating it must not free the address.
                self.displaced[owner - VM_OWNER_FLAG] = min(vm_ids)
            leases[index] = HELD_OWNER
            self.held.append(mac)
        if len(self.held) > held_before:
            pairs = "".join(f" {index} {owner}" for index, owner in sorted(leases.items()))
            start, end = (element_spans(range_xml, "ALLOCATED") or [(len("<AR>"), len("<AR>"))])[0]
            new_xml = f"<ALLOCATED><![CDATA[{pairs}]]></ALLOCATED>"
            self.edits.append((offset + start, offset + end, new_xml))
