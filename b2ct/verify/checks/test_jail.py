"""Checks of the role ``jail``: new machines are shut in, and can get out."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.node.programs.jail.gate import HOOK
from b2ct.verify import companions

GROUPS = ("jail",)
UNITS = ("b2ct-jail",)
#: It needs the next round, or somebody else.
LATER = ("test_last_round_has_no_problems",)


def test_program_follows_oned(host: Host, variables: Mapping[str, Any]) -> None:
    """The quarantine service runs together with oned"""
    companions.follows_oned(host, variables, "jail")


def test_last_round_has_no_problems(host: Host, variables: Mapping[str, Any]) -> None:
    """All hypervisors know which VMs have left quarantine, and VMs can pass the check"""
    companions.has_no_problems(host, variables, "jail")


def test_hook_can_shut_cards(host: Host, variables: Mapping[str, Any]) -> None:
    """The hook that runs before a VM starts can load the quarantine rules"""
    if not variables["jail_hypervisor"]:
        pytest.skip("this is not a hypervisor")
    hook = HOOK.format("fw")
    if not host.file(hook).exists:
        assert not host.file(hook.rpartition("/")[0]).exists, f"{hook} is missing"
        pytest.skip("OpenNebula has not copied its drivers here")
    answer = host.run(f"printf '<VM/>' | base64 | runuser -u oneadmin -- {hook}")
    assert answer.rc == 0, answer.stderr.strip()
    assert host.run("nft list table bridge b2ct_jail").rc == 0, "the hook has loaded no rules"
