"""The section ``identity``: what is refused, and what it makes of oned.conf and the users."""

from __future__ import annotations

import json

import pytest

from b2ct.errors import Fault
from b2ct.inventory import inventory
from b2ct.load import load_site, read_site
from plugins.module_utils.oned_conf import replace_settings
from tests.support.doubles.oned import Oned
from tests.support.opennebula.fixtures import ModuleCloud, cloud
from tests.support.opennebula.front import ROOT
from tests.support.opennebula.recorded_site import RecordedSite
from tests.support.pki import CertificateHolder, root_ca
from tests.support.sites.cloud_sites import check_site, write_site

__all__ = ["cloud"]  # for pytest

LDAP = {"servers": ["ldaps://ldap.example.org"], "base": "o=lab", "groups": {"cn=a,o=lab": "users"}}
ADA = "users: {ada: {subject: /O=Lab/CN=Ada King}}"


def section(certificate="", **ldap):
    lab = {
        "certificate": certificate or root_ca().pem,
        "revocation_list": "http://ca.example.org/lab.crl",
    }
    return json.dumps({"ldap": LDAP | ldap, "x509": {"lab": lab}})


def problem(folder, *cloud, **changes):
    (found,), _notes = check_site(write_site(folder, *cloud, identity=section(**changes)))
    return found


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
def test_a_wrong_directory_is_refused(tmp_path, change, expected):
    assert expected in problem(tmp_path, **change)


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
def test_only_check_refuses_a_scheme_that_its_port_does_not_speak(tmp_path, server, remedy):
    file = write_site(tmp_path, identity=section(servers=[*LDAP["servers"], server]))
    faults = [str(one) for one in read_site(file).notes if isinstance(one, Fault)]
    faults = [one for one in faults if "identity.ldap.servers" in one]
    assert [one.endswith(remedy) for one in faults] == [True] * bool(remedy)


def test_wrong_certificates_are_refused(tmp_path):
    root = root_ca().pem
    leaf = CertificateHolder("Ada King", root_ca()).pem
    assert "has no root certificate" in problem(tmp_path, authority=leaf)
    assert "not a CA certificate" in problem(tmp_path, certificate=leaf)
    assert "has 2 certificates" in problem(tmp_path, certificate=root + leaf)
    assert "is damaged" in problem(tmp_path, certificate=root[:93] + root[158:])


@pytest.mark.parametrize(
    ("cloud", "expected"),
    [
        ("settings: {DEFAULT_AUTH: saml}", "identity.ldap sets it"),
        ("users: {oneadmin: {subject: /CN=Ada}}", "programs log in as oneadmin"),
        ("users: {ada: {subject: /CN=Ada, auth_driver: x509}}", "remove auth_driver"),
        ("users: {ada: {subject: Ada King}}", "write one such as /O="),
    ],
)
def test_contradictions_are_refused(tmp_path, cloud, expected):
    assert expected in problem(tmp_path, cloud)


def test_a_subject_needs_an_authority(tmp_path):
    assert "add identity.x509" in check_site(write_site(tmp_path, ADA))[0][0]


def test_the_drivers_join_the_settings_of_the_site_and_leave_again(tmp_path):
    own = "settings: {AUTH_MAD_CONF: {NAME: ldap, MAX_TOKEN_TIME: 60}}"
    site = load_site(write_site(tmp_path, own, identity=section()))
    settings = inventory(site).host_variables["control1"]["opennebula_frontend_settings"]
    before = (ROOT / "tests/opennebula/files/oned.conf").read_text()
    after = replace_settings(before, settings)
    for text in ('DEFAULT_AUTH = "b2ct_ldap"', ',b2ct_ldap,b2ct_x509"', "TIME = 60", '"b2ct_x509"'):
        assert text in after
    assert replace_settings(after, {}).split() == before.split()


def test_a_certificate_replaces_the_password(tmp_path):
    (tmp_path / "one_auth").touch(0o600)
    (tmp_path / "one_auth").write_text("oneadmin:correct-horse\n")
    with Oned(tmp_path / "one_auth") as oned:
        site = RecordedSite(ModuleCloud(oned, tmp_path / "one_auth"), tmp_path)
        site.write("users: {ada: {}}").deploy()
        former = site.variables["opennebula_objects_user_passwords"]
        site.write(ADA, identity=section()).variables["opennebula_objects_user_passwords"] = former
        assert "from core to b2ct_x509" in "".join(site.deploy())
        assert not site.can_log_in("ada")
        assert (site.deploy(), site.failures()) == ([], "")
        site.write("users: {ada: {}}").deploy()
        assert site.can_log_in("ada")
