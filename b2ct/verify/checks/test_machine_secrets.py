"""Checks of the role ``machine_secrets``: the files reach their machines."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("machine_secrets",)
UNITS = ("b2ct-machine-secrets",)
#: It needs the next round, or somebody else.
LATER = ("test_last_round_has_no_problems",)
NOT_NEEDED = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The service that delivers secrets runs together with oned, and only root reads them"""
    companions.follows_oned(host, variables, "machine-secrets")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """Each running VM with a grant has its secrets"""
    companions.has_no_problems(host, variables, "machine-secrets")


def test_hypervisor_reaches_guest_agents(host: Host, variables: Mapping[str, Any]) -> None:
    """A hypervisor has the library with which it passes secrets on"""
    if not variables["machine_secrets_hypervisor"]:
        pytest.skip("this is not a hypervisor")
    answer = host.run("python3 -I -c 'import libvirt_qemu'")
    assert answer.rc == 0, answer.stderr.strip()
