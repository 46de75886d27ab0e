"""What OpenNebula's other clients send passes the filter; test_ec2.py has the EC2 gateway.

The payloads follow each client's source: rOCCI-server's templates and mutators, OneGate's server,
and OneFlow's roles.
"""

from __future__ import annotations

import pytest

from b2ct.shared.node.programs.guard import templates
from tests.support.node.allow_list import StubOned, filtered_arguments

IDENTITY = 'USER_IDENTITY="ada@example.org" USER_X509_DN="/DC=org/CN=Ada Lovelace"'
ROCCI_VM = f"""NAME="0b0c5a0e-3c1e-4f6b-9d55-0d0a4c1f7e11" DESCRIPTION="" TEMPLATE_ID="6"
    VCPU="2" CPU="1.0" MEMORY="2048" SCHED_REQUIREMENTS="HYPERVISOR=kvm & (CLUSTER_ID = 0)"
    CONTEXT=[NETWORK="YES",SSH_PUBLIC_KEY="",USERDATA_ENCODING="base64",USER_DATA="I2E="]
    DISK=[IMAGE="debian",IMAGE_UNAME="oneadmin",SIZE="10240"] GRAPHICS=[LISTEN="0.0.0.0",TYPE="vnc"]
    NIC=[NETWORK="public",NETWORK_UNAME="oneadmin",SECURITY_GROUPS=""] {IDENTITY}
    PCI = [
      VENDOR="10de",
      CLASS="0302"
    ]
    NIC = [
      NETWORK_ID = "0"

      ,IP = "10.7.0.20"
      ,SECURITY_GROUPS = "0,100"
    ]"""
ROCCI_IMAGE = f"""NAME="data" DESCRIPTION="STORAGE created on Tue, 05 Jan 2027 13:00:00 +0000"
    TYPE="DATABLOCK" SIZE="1024" PERSISTENT="YES" DEV_PREFIX="vd" DRIVER="qcow2" {IDENTITY}"""
CALLS = {
    "rOCCI creates a VM": ("vm.allocate", ROCCI_VM, False),
    "rOCCI resizes it": ("vm.resize", 1, "VCPU = 2\nCPU = 0.30000000000000004\nMEMORY = 512", True),
    "rOCCI attaches a disk": ("vm.attach", 1, 'DISK = [\n IMAGE_ID = "1"\n\n ,TARGET  = "vdb"\n]'),
    "rOCCI creates a volume": ("image.allocate", ROCCI_IMAGE, 1),
    "rOCCI reserves an address": ("vn.reserve", 0, 'SIZE = 1\nNAME = "floating"\n'),
    "rOCCI creates a security group": (
        "secgroup.allocate",
        f'NAME="web" RULE=[PROTOCOL="TCP",RULE_TYPE="INBOUND", RANGE="80:90"] {IDENTITY}',
    ),
    "OneGate reports a guest": ("vm.update", 1, 'READY="YES"\nLOAD=[CPU="0.5",DISK="80 %"]', 1),
    "OneFlow reserves a network": ("vn.reserve", 0, 'SIZE=5\nNAME="Private-7"\n'),
    "OneFlow schedules a role's action": (
        "vm.schedadd",
        1,
        'SCHED_ACTION = [ACTION = disk-snapshot-create,ARGS = "0,first",TIME = 1799150400]',
    ),
}


def parsed(arguments):
    return [templates.read(item) if isinstance(item, str) else item for item in arguments]


@pytest.mark.parametrize("call", CALLS.values(), ids=CALLS)
def test_call_reaches_oned_with_all_its_attributes(call):
    assert parsed(filtered_arguments(*call)) == parsed(call[1:])


def test_onegate_deletes_a_label_beside_values_that_a_user_may_not_send():
    """It sends all other attributes back, and these may come from an admin's template."""
    oned = StubOned(vm_1="<USER_TEMPLATE><EMULATOR>/site</EMULATOR><A>1</A></USER_TEMPLATE>")
    sent = filtered_arguments("vm.update", 1, 'EMULATOR="/site"', 0, oned=oned)
    assert templates.read(sent[1]) == [("EMULATOR", "/site")]
