"""A backup never holds the decrypted contents of a disk that the hypervisor encrypts."""

import pytest

from b2ct.errors import B2ctError
from b2ct.maintain.backups.backup_attached import _disk
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import ACTIVE, POWEROFF, RUNNING, Vm

IMAGE = read_xml("<IMAGE><ID>4</ID></IMAGE>")


def vm_with_encrypted_disk(state: int, lcm: int) -> Vm:
    disk = "<DISK><DISK_ID>1</DISK_ID><IMAGE_ID>4</IMAGE_ID><LUKS_SECRET>a</LUKS_SECRET></DISK>"
    states = f"<STATE>{state}</STATE><LCM_STATE>{lcm}</LCM_STATE>"
    return Vm(read_xml(f"<VM><ID>7</ID>{states}<TEMPLATE>{disk}</TEMPLATE></VM>"))


def test_encrypted_disk_is_copied_only_while_its_vm_is_off() -> None:
    assert _disk(vm_with_encrypted_disk(POWEROFF, 0), "image", IMAGE).file == "disk.1"
    with pytest.raises(B2ctError, match="is encrypted"):
        _disk(vm_with_encrypted_disk(ACTIVE, RUNNING), "image", IMAGE)
