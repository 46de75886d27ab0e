"""Checks of the role ``rocci``: rOCCI-server answers behind nginx."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.paths import ONEADMIN_HOME
from b2ct.opennebula.frontend import is_active
from b2ct.shared.node.packing import script
from b2ct.verify import clients

GROUPS = ("control",)
UNITS = ("rocci", "b2ct-rocci-gate", "nginx")
OF_OTHERS = ("test_user_logs_in",)
SOCKET = "/run/rocci/puma.sock"
GATE_SOCKET = "/run/b2ct-rocci-gate/socket"
DISK_SIZE_PATCH = "/opt/rocci/server/config/initializers/disk_size.rb"

#: Sends a request to a Unix socket that nginx uses, and prints the HTTP status.
SOCKET_PROBE_SCRIPT = script("probe_socket")


def test_asks_for_a_login(host: Host, variables: Mapping[str, Any]) -> None:
    """rOCCI-server answers, and asks clients for credentials."""
    if not variables["rocci_enabled"]:
        pytest.skip("the site has no rOCCI-server here")
    assert host.service("rocci").is_running, "start it: systemctl start rocci"
    status = host.check_output("python3 -c %s %s", SOCKET_PROBE_SCRIPT, SOCKET)
    assert status == "401", f"it answers with status {status}"


def test_gate_answers(host: Host, variables: Mapping[str, Any]) -> None:
    """The gate that checks logins for rOCCI-server refuses a request without credentials."""
    if not variables["rocci_enabled"]:
        pytest.skip("the site has no rOCCI-server here")
    assert host.service("b2ct-rocci-gate").is_running, "b2ct-rocci-gate is not running: deploy"
    status = host.check_output("python3 -c %s %s", SOCKET_PROBE_SCRIPT, GATE_SOCKET)
    assert status == "401", f"it answers with status {status}"


def test_user_logs_in(host: Host, variables: Mapping[str, Any]) -> None:
    """An ordinary user logs in to rOCCI-server and lists VMs; in an HA pair, on the virtual IP."""
    if not variables["rocci_enabled"]:
        pytest.skip("the site has no rOCCI-server here")
    if not is_active(host.check_output, variables):
        assert variables["opennebula_frontend_failover_address"], (
            "rOCCI-server can reach only the oned of its own node, and this front-end is a standby:"
            " set rocci.node to the active one"
        )
        pytest.skip("this front-end is the standby; the login is checked on the active one")
    if not host.file(f"{ONEADMIN_HOME}/.one/one_auth").exists:
        pytest.skip("OpenNebula is not set up on this node")
    url = f"https://{variables['rocci_names'][0]}:{variables['rocci_port']}"
    address = variables["rocci_address"] or variables["opennebula_frontend_address"]
    # With client CAs, nginx demands a user certificate, which the node lacks: use the socket.
    socket = SOCKET if variables["rocci_client_authorities"] else ""
    oned_endpoint = variables["rocci_endpoint"]
    clients.run(host, clients.OCCI, url, address, ONEADMIN_HOME, socket, oned_endpoint)


def test_handles_restricted_disk_sizes(
    host: Host, variables: Mapping[str, Any], warn: Callable[[str], None]
) -> None:
    """rOCCI-server can create VMs although users may not set the size of a disk."""
    if not variables["rocci_enabled"]:
        pytest.skip("the site has no rOCCI-server here")
    settings = {
        name.upper(): value for name, value in variables["opennebula_frontend_settings"].items()
    }
    if "DISK/SIZE" not in settings.get("VM_RESTRICTED_ATTR", ()):
        pytest.skip("users may set the size of a disk")
    root = host.check_output("systemctl show --property=RootDirectory --value rocci")
    if not host.file(root + DISK_SIZE_PATCH).exists:
        warn(
            "it cannot, because an earlier b2ct built its system:"
            " run b2ct image build SITE --rocci, then deploy"
        )
