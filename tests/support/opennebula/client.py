"""A plain client of the simulated oned, with which tests prepare and inspect a cloud."""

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
    """Calls as a client makes them."""

    def __init__(self, oned: Oned, login: str = LOGIN) -> None:
        self.oned = oned
        self.login = login
        self.proxy = xmlrpc.client.ServerProxy(oned.endpoint)

    def __call__(self, method: str, *arguments: Any) -> Any:
        """Return the value, or the refusal's text."""
        answer = getattr(self.proxy, method)(self.login, *arguments)
        return answer[1]

    def vm(self, number: int) -> ElementTree.Element:
        return ElementTree.fromstring(self("one.vm.info", number))

    def until(self, number: int, state: int, lcm: int = 0) -> ElementTree.Element:
        for _ in range(200):
            one = self.vm(number)
            if (one.findtext("STATE"), one.findtext("LCM_STATE")) == (str(state), str(lcm)):
                return one
            time.sleep(0.02)
        pytest.fail(f"in state {one.findtext('STATE')}/{one.findtext('LCM_STATE')}")
