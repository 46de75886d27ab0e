"""The ``identity`` section: its validation, and its effect on oned.conf and on users."""

from __future__ import annotations

import json

import pytest

from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.load import load_site, read_site
from b2ct.shared.oned_conf import replace_settings
from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.front import ROOT
from tests.support.opennebula.recorded_site import RecordedSite
from tests.support.pki import CertificateHolder, root_ca
from tests.support.sites.cloud_sites import check_site, write_site

__all__ = ["cloud"]  # for pytest

LDAP = {"servers": ["ldaps://ldap.example.org"], "base": "o=lab", "groups": {"cn=a,o=lab": "users"}}
X509_USER = "users: {ada: {subject: /O=Lab/CN=Ada King}}"


def identity_section(certificate="", **ldap):
    """Return an ``identity`` section as JSON, with this CA certificate and LDAP overrides."""
    lab = {
        "certificate": certificate or root_ca().pem,
        "revocation_list": "http://ca.example.org/lab.crl",
    }
    return json.dumps({"ldap": LDAP | ldap, "x509": {"lab": lab}})


def only_problem(folder, *cloud, **changes):
    """Write a site with this ``identity`` section; return the one problem that it has."""
    (message,), _notes = check_site(
        write_site(folder, *cloud, identity=identity_section(**changes))
    )
    return message


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"servers": ["ldap.example.org"]}, "such as ldaps://"),
        ({"servers": ["ldaps://ldap.example.org:99999"]}, "wrong address or port"),
        ({"base": "example.org"}, "a distinguished name"),
        ({"groups": {}}, "identity.ldap.groups"),
        ({"groups": {"users": "cn=a,o=lab"}}, "a distinguished name"),
        ({"groups": {"cn=a,o=lab": "user"}}, "unknown group 'user'; did you mean"),
        ({"groups": {"cn=a,o=other": "users"}}, "is not below the base"),
        ({"groups": {"cn=a,o=lab": "users", "CN=A,o=lab": "users"}}, "mapped twice"),
        ({"groups": {"cn=a,o=lab": "users", "cn=a, o=lab": "oneadmin"}}, "mapped twice"),
    ],
)
def test_invalid_ldap_settings_are_refused(tmp_path, change, expected):
    assert expected in only_problem(tmp_path, **change)


@pytest.mark.parametrize(
    ("server", "remedy"),
    [
        ("ldap://ds.example.org:636", "write ldaps://ds.example.org:636"),
        ("ldap://[2001:db8::1]:3269/", "write ldaps://[2001:db8::1]:3269"),
        ("ldaps://ds.example.org:389", "write ldap://ds.example.org:389"),
        ("ldaps://ds.example.org:636", ""),
        ("ldap://ds.example.org:1636", ""),
    ],
)
def test_ldap_scheme_and_port_mismatch_fails_check_but_site_loads(tmp_path, server, remedy):
    """A ``Fault`` is a note that fails only `b2ct check`. An empty ``remedy`` means no fault."""
    file = write_site(tmp_path, identity=identity_section(servers=[*LDAP["servers"], server]))
    faults = [str(note) for note in read_site(file).notes if isinstance(note, Fault)]
    faults = [fault for fault in faults if "identity.ldap.servers" in fault]
    assert [fault.endswith(remedy) for fault in faults] == [True] * bool(remedy)


def test_wrong_certificates_are_refused(tmp_path):
    """``authority`` is the CA of the LDAP server, and ``certificate`` the CA for X.509 logins."""
    root = root_ca().pem
    leaf = CertificateHolder("Ada King", root_ca()).pem
    assert "has no root certificate" in only_problem(tmp_path, authority=leaf)
    assert "not a CA certificate" in only_problem(tmp_path, certificate=leaf)
    assert "has 2 certificates" in only_problem(tmp_path, certificate=root + leaf)
    assert "is damaged" in only_problem(tmp_path, certificate=root[:93] + root[158:])


@pytest.mark.parametrize(
    ("cloud", "expected"),
    [
        ("settings: {DEFAULT_AUTH: x509}", "identity.ldap sets it"),
        ("users: {oneadmin: {subject: /CN=Ada}}", "programs log in as oneadmin"),
        ("users: {ada: {subject: /CN=Ada, auth_driver: x509}}", "remove auth_driver"),
        ("users: {ada: {subject: Ada King}}", "write one such as /O="),
    ],
)
def test_opennebula_settings_that_conflict_with_identity_are_refused(tmp_path, cloud, expected):
    assert expected in only_problem(tmp_path, cloud)


def test_user_with_subject_dn_needs_identity_x509(tmp_path):
    assert "add identity.x509" in check_site(write_site(tmp_path, X509_USER))[0][0]


def test_auth_drivers_merge_into_oned_conf_and_can_be_removed(tmp_path):
    site_settings = "settings: {AUTH_MAD_CONF: {NAME: ldap, MAX_TOKEN_TIME: 60}}"
    site = load_site(write_site(tmp_path, site_settings, identity=identity_section()))
    settings = inventory(site).host_variables["control1"]["opennebula_frontend_settings"]
    before = (ROOT / "tests/opennebula/files/oned.conf").read_text()
    after = replace_settings(before, settings)
    for text in ('DEFAULT_AUTH = "b2ct_ldap"', ',b2ct_ldap,b2ct_x509"', "TIME = 60", '"b2ct_x509"'):
        assert text in after
    assert replace_settings(after, {}).split() == before.split()


def test_subject_dn_disables_password_login_until_it_is_removed(tmp_path):
    """ada's old password stays configured while she has a subject DN, but must not work."""
    (tmp_path / "one_auth").touch(0o600)
    (tmp_path / "one_auth").write_text("oneadmin:correct-horse\n")
    with Oned(tmp_path / "one_auth") as oned:
        site = RecordedSite(ModuleCloud(oned, tmp_path / "one_auth"), tmp_path)
        site.write("users: {ada: {}}").deploy()
        old_passwords = site.variables["opennebula_objects_user_passwords"]
        site.write(X509_USER, identity=identity_section()).variables[
            "opennebula_objects_user_passwords"
        ] = old_passwords
        assert "from core to b2ct_x509" in "".join(site.deploy())
        assert not site.can_log_in("ada")
        assert (site.deploy(), site.failures()) == ([], "")
        site.write("users: {ada: {}}").deploy()
        assert site.can_log_in("ada")
