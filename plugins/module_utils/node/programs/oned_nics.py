"""Print the NICs and security group rules of some VMs, for a hypervisor's port filter.

Arguments: the IDs of the VMs. One that oned does not know, or that cannot be read, is left out.
"""

import contextlib
import sys
from xml.etree.ElementTree import Element, tostring

from ..client import BadAnswerError, Client, RefusedError
from ..vm_ports import network_part, ports_of


def main() -> None:
    """Print the VMs as a pool."""
    client = Client()
    pool = Element("VM_POOL")
    for vm_id in sys.argv[1:]:
        with contextlib.suppress(BadAnswerError, RefusedError, ValueError):
            vm = network_part(client.info("one.vm.info", int(vm_id)))
            if list(ports_of(vm)):
                pool.append(vm)
    print(tostring(pool).decode())
