"""Tests that harmless states fail no check: consoles, chosen SELinux mode, a recent boot."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest

from b2ct.shared.node.causes import Cause
from b2ct.shared.node.serveradmin import RESTORE_ENDPOINT
from b2ct.verify.checks import test_base as base_checks
from b2ct.verify.checks import test_opennebula_frontend as frontend_checks
from b2ct.verify.failure import CheckError

FRONTEND_UNITS = ("opennebula", "opennebula-fireedge")


def host_with_open_port(port, program, unit):
    """Return a host on which every account reaches a port of a program in this unit."""
    socket = f"tcp LISTEN 0 128 127.0.0.1:{port} 0.0.0.0:*"
    owner = f"uid:9869 cgroup:/system.slice/{unit}.service"
    host = Mock()
    host.check_output.return_value = (
        f'{socket} {owner}\n{socket} users:(("{program}",pid=7,fd=5)) {owner}'
    )
    host.run = lambda _, *targets: SimpleNamespace(rc=0, stdout="\n".join(targets))
    return host


@pytest.mark.parametrize("unit", [*FRONTEND_UNITS, "opennebula-hem"])
def test_ssh_tunnel_of_a_console_may_be_open_to_local_users(unit):
    """If a driver or a hook already has a shared SSH connection, its process owns the tunnel."""
    warnings = []
    frontend_checks.test_local_ports(
        host_with_open_port(5901, "ssh", unit), {}, FRONTEND_UNITS, warnings.append
    )
    assert warnings == []


@pytest.mark.parametrize("unit", FRONTEND_UNITS)
@pytest.mark.parametrize("port", [2616, 5901])
def test_internal_port_open_to_local_users_fails_the_check(port, unit):
    with pytest.raises(AssertionError, match=rf"{unit} \(tcp {port}\)"):
        frontend_checks.test_local_ports(
            host_with_open_port(port, "node", unit), {}, FRONTEND_UNITS, print
        )


def host_with_selinux(enforce):
    """Return a fake host whose SELinux ``enforce`` file has this content."""
    host = Mock()
    host.file.return_value = SimpleNamespace(exists=True, content_string=enforce)
    return host


def test_permissive_selinux_is_only_a_warning_if_site_configures_it():
    warnings = []
    base_checks.test_selinux(
        host_with_selinux("0"), {"base_selinux": "permissive"}, warnings.append
    )
    assert "confines neither" in warnings[0]


@pytest.mark.parametrize(("enforce", "mode"), [("0", ""), ("0", "enforcing"), ("1", "permissive")])
def test_selinux_mode_that_differs_from_site_setting_fails(enforce, mode):
    """``enforce`` is "1" for enforcing and "0" for permissive. An unset mode means enforcing."""
    with pytest.raises(AssertionError, match="permissive"):
        base_checks.test_selinux(host_with_selinux(enforce), {"base_selinux": mode}, print)


@pytest.mark.parametrize(("uptime_s", "cause"), [(40, Cause.SITE), (4000, Cause.OUTSIDE)])
def test_unsynchronised_clock_is_sites_fault_only_shortly_after_boot(uptime_s, cause):
    """Later, the time server is to blame, which is outside the site.

    Maintenance therefore waits for a time server only after a boot. The fake chronyc reports no
    time source.
    """
    host = Mock()
    host.run.return_value.stdout = "00000000,,0,0.0,0.0,0.0"
    host.check_output.return_value = f"{uptime_s}.25 1.00"
    with pytest.raises(CheckError) as failure:
        base_checks.test_clock_is_synchronised(host, {})
    assert failure.value.cause is cause


def test_verify_scans_all_objects_and_warns_of_suspects():
    host = Mock()
    host.run.return_value = SimpleNamespace(rc=0, stdout="VM 7\n", stderr="")
    warnings = []
    frontend_checks.test_objects_are_untampered(host, None, warnings.append)
    assert host.run.called
    assert len(warnings) == 1


def test_guards_port_for_restores_open_to_local_users_fails_the_check():
    """Only root and oneadmin may reach it, unlike the guard's other ports."""
    port = urlsplit(RESTORE_ENDPOINT).port
    with pytest.raises(AssertionError, match=r"b2ct-guard \(tcp 265\)"):
        frontend_checks.test_local_ports(
            host_with_open_port(port, "python3", "b2ct-guard"), {}, FRONTEND_UNITS, print
        )
