"""Tests of the role's LDAP settings, with the LDAP driver's library and a real slapd."""

from __future__ import annotations

import json
import re
import socket
import subprocess
from ipaddress import ip_address

import pytest
from cryptography import x509

from b2ct.inventory import inventory
from b2ct.load import load_site
from tests.support.ansible.templates import evaluate, load
from tests.support.opennebula.front import ROOT
from tests.support.pki import CertificateHolder, root_ca
from tests.support.sites.cloud_sites import write_site
from tests.support.waiting import until

pytestmark = pytest.mark.integration

ROLE = ROOT / "roles/identity"
FILES = ROOT / "extensions/molecule/opennebula_cloud/files"
BASE_DN = "dc=example,dc=org"
PASSWORD = 'not: "a" real #one\\'
ACCOUNTS_DN = f"cn=accounts,{BASE_DN}"
#: As in FreeIPA, each user has a duplicate entry without groups below cn=compat. Ada's duplicate
#: comes before her real entry, Kim's comes after.
FREEIPA_LDIF = "\n".join(
    f"dn: {dn}\nobjectClass:"
    f" {object_class}\n{dn.partition(',')[0].replace('=', ': ')}\n{extra_lines}"
    for dn, object_class, extra_lines in (
        (f"cn=compat,{BASE_DN}", "applicationProcess", ""),
        (f"uid=ada,cn=compat,{BASE_DN}", "account", ""),
        (ACCOUNTS_DN, "applicationProcess", ""),
        (f"uid=ada,{ACCOUNTS_DN}", "account", f"memberOf: cn=ipa,{ACCOUNTS_DN}\n"),
        (f"cn=ipa,{ACCOUNTS_DN}", "groupOfNames", f"member: uid=ada,{ACCOUNTS_DN}\n"),
        (f"uid=kim,{ACCOUNTS_DN}", "account", ""),
        (f"uid=kim,cn=compat,{BASE_DN}", "account", ""),
        (f"cn=lucky,{ACCOUNTS_DN}", "groupOfNames", f"member: uid=kim,{ACCOUNTS_DN}\n"),
        (f"cn=outside,{ACCOUNTS_DN}", "groupOfNames", f"member: uid=grace,{BASE_DN}\n"),
    )
)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """Run slapd; provide its LDAPS and StartTLS URLs, and the URL of a server that is down."""
    folder = tmp_path_factory.mktemp("slapd")
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    server = CertificateHolder("directory", root_ca(), names)
    (folder / "fullchain.pem").write_text(server.pem)
    (folder / "key.pem").write_bytes(server.key_pem)
    (folder / "data").mkdir()
    config = ("-f", FILES / "slapd.conf")
    slapadd_argv = ["/usr/sbin/slapadd", *config, "-l", FILES / "directory.ldif"]
    subprocess.run(slapadd_argv, cwd=folder, check=True)
    subprocess.run(slapadd_argv[:-2], input=FREEIPA_LDIF, text=True, cwd=folder, check=True)
    # These sockets only reserve the ports against other tests. They do not listen.
    with socket.socket() as tls, socket.socket() as plain, socket.socket() as down:
        for reserved_socket in (tls, plain, down):
            reserved_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved_socket.bind(("127.0.0.1", 0))
        urls = {
            "tls": "ldaps://{}:{}".format(*tls.getsockname()),
            "starttls": "ldap://{}:{}".format(*plain.getsockname()),
        }
        argv = ["/usr/sbin/slapd", "-d", "0", *config, "-h", " ".join(urls.values())]
        with subprocess.Popen(argv, cwd=folder) as slapd:

            def is_listening():
                assert slapd.poll() is None
                with socket.socket() as probe:
                    return probe.connect_ex(plain.getsockname()) == 0

            try:
                until("slapd listens", is_listening)
                yield urls | {"down": "ldaps://{}:{}".format(*down.getsockname())}
            finally:
                slapd.kill()


@pytest.fixture
def check_ldap(tmp_path, servers):
    """Provide a function that checks LDAP settings and returns (problems, warnings).

    It renders the role's files as on a standby node, applies the text replacement ``edit`` to them,
    and runs directory.rb.
    """

    def render_and_check(group="belle", password=PASSWORD, edit=("", ""), **changes):
        ldap = {
            "servers": [servers["tls"], servers["starttls"]],
            "authority": root_ca().pem,
            "base": BASE_DN,
            "bind_dn": f"cn=cloud,{BASE_DN}",
            "groups": {f"CN={group}, {BASE_DN}": "users"},
        }
        ldap = {key: value for key, value in (ldap | changes).items() if value}
        site = load_site(write_site(tmp_path, identity=json.dumps({"ldap": ldap})))
        ldap = inventory(site).host_variables["control1"]["identity_ldap"]
        (tmp_path / "ca.pem").write_text(ldap.get("authority", ""))
        group_lookups = {"standby": {"skipped": True}, "active": {"id": 1}}
        variables = load(ROLE / "vars/main.yml") | {
            "ansible_managed": "",
            "identity_ldap": ldap,
            "identity_ldap_password": password,
            "__identity_ca_file": str(tmp_path / "ca.pem"),
            "ansible_play_hosts": list(group_lookups),
            "hostvars": {
                name: {"__identity_asked": {"results": [lookup | {"item": ldap["groups"][0]}]}}
                for name, lookup in group_lookups.items()
            },
        }
        for template in ROLE.glob("templates/**/*ldap*.j2"):
            text = evaluate(template.read_text(), variables)
            (tmp_path / template.stem).write_text(text.replace(*edit))
        argv = [ROLE / "files/directory.rb", tmp_path / "ldap_auth.conf", tmp_path]
        result = subprocess.run(argv, capture_output=True, text=True, check=False)
        assert result.returncode == bool(result.stderr)
        assert password not in result.stderr
        return result.stderr, result.stdout

    return render_and_check


@pytest.mark.slow
@pytest.mark.parametrize(
    ("membership", "group", "other_group"),
    [
        ("member", "belle", "posix"),
        ("uniqueMember", "unique", "belle"),
        ("memberUid", "posix", "belle"),
        ("memberOf", "belle", "posix"),
    ],
)
def test_group_members_are_found_only_with_matching_membership_attribute(
    check_ldap, membership, group, other_group
):
    """``group`` lists its members with this attribute, and ``other_group`` with another one.

    ``check_ldap`` returns (problems, warnings).
    """
    assert check_ldap(group, membership=membership) == ("", "")
    assert "shows no member of" in check_ldap(other_group, membership=membership)[1]


@pytest.mark.slow
@pytest.mark.parametrize("membership", ["member", "memberOf"])
def test_compat_entry_that_shadows_a_group_member_is_a_problem(check_ldap, membership):
    """As in FreeIPA, ada has a second entry without groups below cn=compat, found first.

    A narrower search base solves it. ``check_ldap`` returns (problems, warnings).
    """
    problems, _ = check_ldap("ipa,cn=accounts", membership=membership)
    assert f'for "ada", and OpenNebula takes the first: "uid=ada,cn=compat,{BASE_DN}"' in problems
    assert check_ldap("ipa,cn=accounts", membership=membership, base=ACCOUNTS_DN) == ("", "")


def test_later_duplicate_entry_and_member_outside_base_are_warnings(check_ldap):
    """kim, in the group ``lucky``, has a duplicate entry that is found after the real one.

    The only member of the group ``outside`` is not below the search base.
    """
    problems, warnings = check_ldap("lucky,cn=accounts")
    assert not problems and 'several entries for "kim"' in warnings
    problems, warnings = check_ldap("outside,cn=accounts", base=ACCOUNTS_DN)
    assert not problems and "outside of identity.ldap.base" in warnings


def test_ruby_programs_use_no_method_newer_than_ruby_2_5():
    """OpenNebula 6.10 on EL 8 uses Ruby 2.5: share/install_gems/AlmaLinux8/Gemfile.lock."""
    newer_methods = re.compile(r"\.to_h *(\{|do\b)|\.(filter|filter_map|tally|then|except)\b")
    programs = list(ROOT.glob("roles/*/files/**/*.rb"))
    assert programs and not [
        program for program in programs if newer_methods.search(program.read_text())
    ]


def test_ldap_server_certificate_and_host_name_are_verified(
    check_ldap, servers, tmp_path, monkeypatch
):
    """Each error appears twice: once for the LDAPS URL, and once for the StartTLS URL.

    ``authority`` is the site's CA. Without it, the system's CAs apply. ``check_ldap`` returns
    (problems, warnings).
    """
    assert check_ldap(authority=None)[0].count("certificate verify failed") == 2
    (tmp_path / "system.pem").write_text(root_ca().pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    assert check_ldap(authority=None) == ("", "")
    assert check_ldap(authority=root_ca("foreign").pem)[0].count("certificate verify failed") == 2
    assert check_ldap(edit=("127.0.0.1", "localhost"))[0].count("the server's name") == 2


def test_unreachable_ldap_replica_is_reported(check_ldap, servers):
    (problem,) = check_ldap(servers=[servers["down"], servers["tls"]])[0].splitlines()
    assert f"{servers['down'].removeprefix('ldaps://')}: Connection refused" in problem


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"password": "another"}, "check bind_dn and vault_ldap_password"),
        ({"bind_dn": None}, "shows nobody with uid"),
        ({"login_attribute": "mail"}, "shows nobody with mail"),
        ({"group": "bele"}, "has no group CN=bele,"),
        ({"group": " belle"}, f"as cn=belle,{BASE_DN}; write it so"),
        ({"edit": (":verify_mode: 1", ":verify_mode: 0")}, "certificate is not verified"),
        ({"edit": (":mapping_default: false", "")}, "without a mapped group get in"),
    ],
)
def test_wrong_or_insecure_ldap_settings_are_reported(check_ldap, change, problem):
    """``change`` overrides a site setting, or with ``edit`` replaces text in the role's files."""
    assert problem in check_ldap(**change)[0]
