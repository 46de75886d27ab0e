"""The settings that the role writes, used by the driver's own library against a real slapd."""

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
BASE = "dc=example,dc=org"
PASSWORD = 'not: "a" real #one\\'
ACCOUNTS = f"cn=accounts,{BASE}"
#: As in FreeIPA, people have a copy without groups below cn=compat. Ada's comes first, Kim's last.
FREEIPA = "\n".join(
    f"dn: {dn}\nobjectClass: {kind}\n{dn.partition(',')[0].replace('=', ': ')}\n{more}"
    for dn, kind, more in (
        (f"cn=compat,{BASE}", "applicationProcess", ""),
        (f"uid=ada,cn=compat,{BASE}", "account", ""),
        (ACCOUNTS, "applicationProcess", ""),
        (f"uid=ada,{ACCOUNTS}", "account", f"memberOf: cn=ipa,{ACCOUNTS}\n"),
        (f"cn=ipa,{ACCOUNTS}", "groupOfNames", f"member: uid=ada,{ACCOUNTS}\n"),
        (f"uid=kim,{ACCOUNTS}", "account", ""),
        (f"uid=kim,cn=compat,{BASE}", "account", ""),
        (f"cn=lucky,{ACCOUNTS}", "groupOfNames", f"member: uid=kim,{ACCOUNTS}\n"),
        (f"cn=outside,{ACCOUNTS}", "groupOfNames", f"member: uid=grace,{BASE}\n"),
    )
)


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """Yield the addresses of a slapd, and one that is down."""
    folder = tmp_path_factory.mktemp("slapd")
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    server = CertificateHolder("directory", root_ca(), names)
    (folder / "fullchain.pem").write_text(server.pem)
    (folder / "key.pem").write_bytes(server.key_pem)
    (folder / "data").mkdir()
    config = ("-f", FILES / "slapd.conf")
    add = ["/usr/sbin/slapadd", *config, "-l", FILES / "directory.ldif"]
    subprocess.run(add, cwd=folder, check=True)
    subprocess.run(add[:-2], input=FREEIPA, text=True, cwd=folder, check=True)
    # They keep the ports from other tests, and do not listen.
    with socket.socket() as tls, socket.socket() as plain, socket.socket() as down:
        for one in (tls, plain, down):
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            one.bind(("127.0.0.1", 0))
        urls = {
            "tls": "ldaps://{}:{}".format(*tls.getsockname()),
            "starttls": "ldap://{}:{}".format(*plain.getsockname()),
        }
        argv = ["/usr/sbin/slapd", "-d", "0", *config, "-h", " ".join(urls.values())]
        with subprocess.Popen(argv, cwd=folder) as slapd:

            def listens():
                assert slapd.poll() is None
                with socket.socket() as trial:
                    return trial.connect_ex(plain.getsockname()) == 0

            try:
                until("slapd listens", listens)
                yield urls | {"down": "ldaps://{}:{}".format(*down.getsockname())}
            finally:
                slapd.kill()


@pytest.fixture
def ask(tmp_path, servers):
    """Return a function that writes a standby's files, and gives the problems and warnings."""

    def ask(group="belle", password=PASSWORD, edit=("", ""), **changes):
        ldap = {
            "servers": [servers["tls"], servers["starttls"]],
            "authority": root_ca().pem,
            "base": BASE,
            "bind_dn": f"cn=cloud,{BASE}",
            "groups": {f"CN={group}, {BASE}": "users"},
        }
        ldap = {key: value for key, value in (ldap | changes).items() if value}
        site = load_site(write_site(tmp_path, identity=json.dumps({"ldap": ldap})))
        ldap = inventory(site).host_variables["control1"]["identity_ldap"]
        (tmp_path / "ca.pem").write_text(ldap.get("authority", ""))
        answers = {"standby": {"skipped": True}, "active": {"id": 1}}
        variables = load(ROLE / "vars/main.yml") | {
            "ansible_managed": "",
            "identity_ldap": ldap,
            "identity_ldap_password": password,
            "__identity_ca_file": str(tmp_path / "ca.pem"),
            "ansible_play_hosts": list(answers),
            "hostvars": {
                name: {"__identity_asked": {"results": [one | {"item": ldap["groups"][0]}]}}
                for name, one in answers.items()
            },
        }
        for template in ROLE.glob("templates/**/*ldap*.j2"):
            text = evaluate(template.read_text(), variables)
            (tmp_path / template.stem).write_text(text.replace(*edit))
        argv = [ROLE / "files/directory.rb", tmp_path / "ldap_auth.conf", tmp_path]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        assert done.returncode == bool(done.stderr)
        assert password not in done.stderr
        return done.stderr, done.stdout

    return ask


@pytest.mark.slow
@pytest.mark.parametrize(
    ("membership", "group", "other"),
    [
        ("member", "belle", "posix"),
        ("uniqueMember", "unique", "belle"),
        ("memberUid", "posix", "belle"),
        ("memberOf", "belle", "posix"),
    ],
)
def test_members_are_found(ask, membership, group, other):
    assert ask(group, membership=membership) == ("", "")
    assert "shows no member of" in ask(other, membership=membership)[1]


@pytest.mark.slow
@pytest.mark.parametrize("membership", ["member", "memberOf"])
def test_a_copy_that_hides_a_member_is_found(ask, membership):
    problems, _ = ask("ipa,cn=accounts", membership=membership)
    assert f'for "ada", and OpenNebula takes the first: "uid=ada,cn=compat,{BASE}"' in problems
    assert ask("ipa,cn=accounts", membership=membership, base=ACCOUNTS) == ("", "")


def test_a_later_copy_and_a_member_outside_of_the_base_are_warnings(ask):
    problems, warnings = ask("lucky,cn=accounts")
    assert not problems and 'several entries for "kim"' in warnings
    problems, warnings = ask("outside,cn=accounts", base=ACCOUNTS)
    assert not problems and "outside of identity.ldap.base" in warnings


def test_the_programs_for_nodes_use_no_method_that_is_newer_than_ruby_2_5():
    """That is the Ruby of OpenNebula 6.10 on EL 8: share/install_gems/AlmaLinux8/Gemfile.lock."""
    newer = re.compile(r"\.to_h *(\{|do\b)|\.(filter|filter_map|tally|then|except)\b")
    programs = list(ROOT.glob("roles/*/files/**/*.rb"))
    assert programs and not [one for one in programs if newer.search(one.read_text())]


def test_the_certificate_is_verified(ask, servers, tmp_path, monkeypatch):
    assert ask(authority=None)[0].count("certificate verify failed") == 2
    (tmp_path / "system.pem").write_text(root_ca().pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    assert ask(authority=None) == ("", "")
    assert ask(authority=root_ca("foreign").pem)[0].count("certificate verify failed") == 2
    assert ask(edit=("127.0.0.1", "localhost"))[0].count("the server's name") == 2


def test_a_replica_that_is_down_is_named(ask, servers):
    (problem,) = ask(servers=[servers["down"], servers["tls"]])[0].splitlines()
    assert f"{servers['down'].removeprefix('ldaps://')}: Connection refused" in problem


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"password": "another"}, "check bind_dn and vault_ldap_password"),
        ({"bind_dn": None}, "shows nobody with uid"),
        ({"login_attribute": "mail"}, "shows nobody with mail"),
        ({"group": "bele"}, "has no group CN=bele,"),
        ({"group": " belle"}, f"as cn=belle,{BASE}; write it so"),
        ({"edit": (":verify_mode: 1", ":verify_mode: 0")}, "certificate is not verified"),
        ({"edit": (":mapping_default: false", "")}, "without a mapped group get in"),
    ],
)
def test_wrong_settings_are_found(ask, change, problem):
    assert problem in ask(**change)[0]
