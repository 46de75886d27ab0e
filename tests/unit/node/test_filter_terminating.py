"""The guard refuses a termination that would not save a persistent disk."""

from __future__ import annotations

from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.shared.node.programs.guard.calls import Call
from b2ct.shared.node.programs.guard.terminating import check_termination
from b2ct.shared.node.programs.guard.values import RejectionError
from b2ct.shared.node.vms import ACTIVE, FAILURES, HOLD, PENDING, POWEROFF, RUNNING

BOOT_FAILURE = 36
COPIED = "<SAVE>YES</SAVE><TM_MAD>local</TM_MAD>"


def terminate(state, lcm, disk=COPIED, deploy_id="one-7", action="terminate"):
    vm = fromstring(
        f"<VM><ID>7</ID><STATE>{state}</STATE><LCM_STATE>{lcm}</LCM_STATE>"
        f"<DEPLOY_ID>{deploy_id}</DEPLOY_ID><TEMPLATE><DISK>{disk}</DISK></TEMPLATE></VM>"
    )
    oned = SimpleNamespace(info=lambda *_: vm)
    check_termination(Call("one.vm.action", "ada:password", (action, 7)), lambda _: oned)


@pytest.mark.parametrize("action", ["terminate", "terminate-hard"])
def test_refused_in_each_state_in_which_oned_does_not_save(action):
    for state, lcm in [(PENDING, 0), (HOLD, 0), *((ACTIVE, lcm) for lcm in FAILURES)]:
        with pytest.raises(RejectionError, match="would lose the changes"):
            terminate(state, lcm, action=action)


def test_only_a_vm_with_unsaved_writes_is_refused():
    on_ceph = "<SAVE>YES</SAVE><TM_MAD>ceph</TM_MAD>"
    terminate(ACTIVE, RUNNING)
    terminate(POWEROFF, 0)
    terminate(ACTIVE, BOOT_FAILURE, deploy_id="")
    terminate(ACTIVE, BOOT_FAILURE, COPIED.replace("YES", "NO"))
    terminate(ACTIVE, BOOT_FAILURE, on_ceph)
    with pytest.raises(RejectionError):
        terminate(ACTIVE, BOOT_FAILURE, f"{on_ceph}<TM_MAD_SYSTEM>ssh</TM_MAD_SYSTEM>")
