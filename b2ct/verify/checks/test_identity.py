"""Checks of the role ``identity``: logins with LDAP and with X.509 certificates."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any

import pytest
from testinfra.host import Host

from b2ct.model.opennebula.cloud import CERTIFICATE_DRIVER
from b2ct.model.services.identity import FIRST_LOGIN_DRIVER
from b2ct.opennebula.frontend import Frontend, is_active
from b2ct.shared.node.packing import script
from b2ct.shared.node.programs.ldap_login import PLAIN_NAME
from b2ct.shared.node.programs.x509.driver import NOT_A_LOGIN
from b2ct.shared.node.user_text import printable
from b2ct.verify import clients
from b2ct.verify.failure import outside
from b2ct.verify.objects import REDEPLOY_HINT

GROUPS = ("identity",)
UNITS = ("b2ct-x509",)
ALSO = (
    "test_only_mapped_groups_get_in opennebula_frontend",
    "test_certificates_are_judged opennebula_frontend",
)
OUTSIDE = ("test_the_directory_answers",)

GROUP_MAPPING_FILE = "/var/lib/one/b2ct-ldap-groups.yaml"
_IDENTITY_SCRIPT = script("oned_identity")


@pytest.fixture(scope="module")
def oned(host: Host, variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the authentication settings of the running oned; an empty dict on a standby.

    The keys are ``drivers`` (the auth drivers), ``default`` (DEFAULT_AUTH), ``groups`` (group IDs
    by name) and ``people`` (user names).
    """
    if not is_active(host.check_output, variables):
        return {}
    frontend = Frontend.of("", variables)
    return dict(
        json.loads(
            clients.run(
                host, _IDENTITY_SCRIPT, frontend.endpoint, frontend.auth_file, frontend.ca_file
            )
        )
    )


@pytest.fixture
def ldap(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the site's LDAP settings; skip the check if there are none."""
    return dict(variables["identity_ldap"] or pytest.skip("the site has no directory"))


@pytest.fixture
def authorities(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the CAs of the users' certificates; skip the check if there are none."""
    return dict(variables["identity_authorities"] or pytest.skip("no user has a certificate"))


def _check_as_oneadmin(host: Host, program: str, warn: Callable[[str], None]) -> None:
    """Run a program as oneadmin; fail on an error, and report its output as a warning."""
    result = host.run(f"cd / && runuser -u oneadmin -- /usr/local/sbin/{program}")
    assert result.rc == 0, "; ".join(result.stderr.splitlines())
    if result.stdout:
        warn("; ".join(result.stdout.splitlines()))


@pytest.mark.usefixtures("ldap")
def test_the_directory_answers(host: Host, warn: Callable[[str], None]) -> None:
    """Each LDAP server proves its identity, and lists users and the mapped groups"""
    _check_as_oneadmin(host, "b2ct-directory", warn)


def test_only_mapped_groups_get_in(host: Host, ldap: dict[str, Any], oned: dict[str, Any]) -> None:
    """OpenNebula authenticates with LDAP, and admits only the site's groups"""
    assert host.file(GROUP_MAPPING_FILE).exists, f"no group is mapped; {REDEPLOY_HINT}"
    lines = [
        line
        for line in host.file(GROUP_MAPPING_FILE).content_string.splitlines()
        if line[:1] not in "#"
    ]
    # On a standby, the group IDs are unknown, so only the DNs are compared.
    present = {line if oned else line.rpartition(": ")[0] for line in lines}
    expected = set()
    for group in ldap["groups"]:
        entry = json.dumps(group["dn"], ensure_ascii=False)
        if oned:
            group_id = oned["groups"].get(group["name"])
            entry += f': "{group_id}"'
        expected.add(entry)
    differences = ", ".join(sorted(present ^ expected))
    assert not differences, (
        f"{GROUP_MAPPING_FILE} differs from the site in {differences}; {REDEPLOY_HINT}"
    )


@pytest.mark.usefixtures("ldap")
def test_a_person_has_one_account(
    host: Host, oned: dict[str, Any], warn: Callable[[str], None]
) -> None:
    """Another spelling of an LDAP user name does not get another account"""
    driver = f"/var/lib/one/remotes/auth/{FIRST_LOGIN_DRIVER}/authenticate"
    auth_request = "<AUTHN><USERNAME>%61</USERNAME></AUTHN>"
    result = host.run("cd / && echo %s | runuser -u oneadmin -- %s", auth_request, driver)
    is_refused = result.rc == 1 and "plain ASCII" in result.stderr
    assert is_refused, f"the driver does not work: {result.stderr.strip()}; {REDEPLOY_HINT}"
    if not oned:
        return
    is_used = oned["default"] == FIRST_LOGIN_DRIVER and FIRST_LOGIN_DRIVER in oned["drivers"]
    assert is_used, f"oned's DEFAULT_AUTH is not {FIRST_LOGIN_DRIVER}; {REDEPLOY_HINT}"
    if invalid_names := [name for name in oned["people"] if not PLAIN_NAME.fullmatch(name)]:
        warn(
            "these accounts of the directory can no longer log in, but their tokens go on:"
            f" {printable(', '.join(invalid_names))}; end them with b2ct user ban"
        )


@pytest.mark.usefixtures("authorities")
def test_revocation_lists_are_current(host: Host, warn: Callable[[str], None]) -> None:
    """The CRLs are signed and current, and are fetched each hour"""
    assert host.service("b2ct-x509.timer").is_running, (
        f"b2ct-x509.timer is stopped; {REDEPLOY_HINT}"
    )
    with outside():
        _check_as_oneadmin(host, "b2ct-x509 check", warn)
    if host.run("systemctl is-failed b2ct-x509.service").rc == 0:
        warn("the last fetch has failed; see: journalctl -u b2ct-x509")


def test_certificates_are_judged(
    host: Host, variables: Mapping[str, Any], authorities: dict[str, Any], oned: dict[str, Any]
) -> None:
    """OpenNebula has the X.509 driver, with the site's CAs and subject DNs"""
    driver = f"/var/lib/one/remotes/auth/{CERTIFICATE_DRIVER}/authenticate"
    result = host.run("cd / && echo '<AUTHN/>' | runuser -u oneadmin -- %s", driver)
    is_refused = result.rc == 1 and NOT_A_LOGIN in result.stderr
    assert is_refused, f"the driver does not work: {result.stderr.strip()}; {REDEPLOY_HINT}"
    deployed = json.loads(host.file("/etc/b2ct/identity/x509.json").content_string)
    assert deployed["authorities"] == authorities, f"it has other CAs; {REDEPLOY_HINT}"
    assert deployed["subjects"] == variables["identity_subjects"], (
        f"it has other subjects; {REDEPLOY_HINT}"
    )
    assert not oned or CERTIFICATE_DRIVER in oned["drivers"], (
        f"oned does not use it; {REDEPLOY_HINT}"
    )
