"""Checks of the role ``jail``: new VMs are quarantined, and can be released."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.shared.node.programs.jail.gate import HOOK
from b2ct.verify import companions

GROUPS = ("jail",)
UNITS = ("b2ct-jail",)
#: Passes only after the service's next round, or after someone else acts.
LATER = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The quarantine service runs together with oned"""
    companions.assert_runs_with_oned(host, variables, "jail")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """All hypervisors know which VMs have left quarantine, and VMs can pass the check"""
    companions.assert_frontend_round_ok(host, variables, "jail")


def test_hook_can_shut_cards(host: Host, variables: Mapping[str, Any]) -> None:
    """The hook that runs before a VM starts can load the quarantine rules"""
    if not variables["jail_hypervisor"]:
        pytest.skip("this is not a hypervisor")
    hook = HOOK.format("fw")
    if not host.file(hook).exists:
        assert not host.file(hook.rpartition("/")[0]).exists, f"{hook} is missing"
        pytest.skip("OpenNebula has not copied its drivers here")
    result = host.run(f"printf '<VM/>' | base64 | runuser -u oneadmin -- {hook}")
    assert result.rc == 0, result.stderr.strip()
    assert host.run("nft list table bridge b2ct_jail").rc == 0, "the hook has loaded no rules"
