"""Create site files of any size for the benchmarks."""

from __future__ import annotations

from ipaddress import IPv4Address
from pathlib import Path

EXAMPLE = Path(__file__).resolve().parents[1] / "inventories" / "example" / "site.yml"
_EXAMPLE_NODES = 6
_FIRST = int(IPv4Address("10.20.4.1"))
_NAT = """\
  inner:
    purpose: private
    nat: true
    ipv4:
      subnet: 10.50.0.0/22
      gateway: 10.50.0.1
      vm_ranges: [{first: 10.50.0.10, last: 10.50.3.254}]
"""


def site_text(count: int, *, nat: bool = False) -> str:
    """Return the example site, with as many more hypervisors as make ``count`` nodes.

    :param nat: add a network with NAT, which connects each hypervisor to all others.
    """
    text = EXAMPLE.read_text().replace("subnet: 10.20.0.0/24", "subnet: 10.20.0.0/16")
    if nat:
        text = text.replace("\nnetworks:\n", f"\nnetworks:\n{_NAT}")
    return text + "".join(_node(number) for number in range(count - _EXAMPLE_NODES))


def _node(number: int) -> str:
    mac = f"52:54:01:{number >> 8 & 255:02x}:{number & 255:02x}"
    cards = ("eno1", "ens1f0", "ens1f1")
    macs = ", ".join(f'{card}: "{mac}:{place:02x}"' for place, card in enumerate(cards))
    return (
        f"  hypervisor{number}:\n"
        f"    roles: [hypervisor]\n"
        f"    hardware: hypervisor\n"
        f"    serial: CZ{number:08d}\n"
        f"    macs: {{{macs}}}\n"
        f"    addresses: {{service: {IPv4Address(_FIRST + number)}}}\n"
    )
