"""A plain XML-RPC client of the fake oned, with which tests prepare and inspect a cloud."""

from __future__ import annotations

import time
import xmlrpc.client
from typing import Any
from xml.etree import ElementTree

import pytest

from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import PASSWORD

LOGIN = f"oneadmin:{PASSWORD}"


class Client:
    """Calls oned's XML-RPC methods as a user, by default oneadmin."""

    def __init__(self, oned: Oned, login: str = LOGIN) -> None:
        self.oned = oned
        self.login = login
        self.proxy = xmlrpc.client.ServerProxy(oned.endpoint)

    def __call__(self, method: str, *arguments: Any) -> Any:
        """Call a method; return its result, or the error text if oned refuses."""
        answer = getattr(self.proxy, method)(self.login, *arguments)
        return answer[1]

    def vm(self, vm_id: int) -> ElementTree.Element:
        return ElementTree.fromstring(self("one.vm.info", vm_id))

    def wait_for_state(self, vm_id: int, state: int, lcm: int = 0) -> ElementTree.Element:
        """Poll until a VM has this STATE and LCM_STATE, and return its XML; fail after 4 s."""
        for _ in range(200):
            vm = self.vm(vm_id)
            if (vm.findtext("STATE"), vm.findtext("LCM_STATE")) == (str(state), str(lcm)):
                return vm
            time.sleep(0.02)
        pytest.fail(f"in state {vm.findtext('STATE')}/{vm.findtext('LCM_STATE')}")
