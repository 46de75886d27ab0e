"""Checks of the role ``machine_secrets``: the secret files are delivered to their VMs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.verify import companions

GROUPS = ("machine_secrets",)
UNITS = ("b2ct-machine-secrets",)
#: Passes only after the service's next round, or after someone else acts.
LATER = ("test_last_round_has_no_problems",)
NOT_NEEDED = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The service that delivers secrets runs together with oned, and only root reads them"""
    companions.assert_runs_with_oned(host, variables, "machine-secrets")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """Each running VM with a grant has its secrets"""
    companions.assert_frontend_round_ok(host, variables, "machine-secrets")


def test_hypervisor_reaches_guest_agents(host: Host, variables: Mapping[str, Any]) -> None:
    """A hypervisor has the library with which it passes secrets on"""
    if not variables["machine_secrets_hypervisor"]:
        pytest.skip("this is not a hypervisor")
    result = host.run("python3 -I -c 'import libvirt_qemu'")
    assert result.rc == 0, result.stderr.strip()
