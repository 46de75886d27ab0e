"""An LDAP user gets only one OpenNebula account, however the login name is spelt."""

from __future__ import annotations

import json
import subprocess
import sys
from types import SimpleNamespace
from xml.sax.saxutils import escape

import pytest

from b2ct.shared.node.client import Client
from b2ct.shared.node.programs import ldap_login
from b2ct.verify.checks import test_identity as checks
from tests.support.ansible.templates import evaluate, load
from tests.support.doubles.oned import Oned
from tests.support.node.node_programs import install_program
from tests.support.opennebula.front import ROOT

PLAIN_NAMES = ["kim", "KIM", "kim.lee-2_x", "kim+lab@example.org"]
#: The first name starts with the Kelvin sign (U+212A), whose lower case is ``k``.
NON_PLAIN_NAMES = [
    *("\u212aim", "zoë", "%E2%84%AAim", "%e2%84%aaim", "%256bim", "%20kim", "kim%0A", "kim%00"),
    *("uid=kim,dc=example,dc=org", "LAB\\kim", "\\6bim", "kim\n", "<GUID=1>", ""),
]
#: How OpenNebula's driver chooses the LDAP servers for a name (get_server_order in ldap_auth.rb).
CHOOSE_SERVERS_RUBY = """
all = YAML.load(ARGV[0])
puts JSON.dump(JSON.parse(STDIN.read).map do |typed|
  name = URI::DEFAULT_PARSER.unescape(typed)
  all[:order] || all[:match_user_regex].select { |rule, _| name.match(/#{rule}/i) }.values
end)
"""


def authn_request(name: str) -> str:
    return f"<AUTHN><USERNAME>{escape(name)}</USERNAME><SECRET>a secret</SECRET></AUTHN>"


@pytest.mark.parametrize("name", [*NON_PLAIN_NAMES, "%6bim"])
def test_non_ascii_escaped_or_dn_login_names_are_not_plain(name):
    """Only plain names may log in, as another spelling would give a user a second account."""
    assert not ldap_login.has_plain_name(authn_request(name).encode())


def test_wrapper_forwards_only_plain_names_to_the_upstream_ldap_driver(tmp_path):
    """The fake driver echoes its input and exits with 3. The wrapper refuses with 1.

    U+212A is the Kelvin sign, whose lower case is ``k``.
    """
    (tmp_path / "ldap").write_text("#!/bin/sh\ncat; exit 3\n")
    (tmp_path / "ldap").chmod(0o755)
    replacements = {ldap_login.LDAP_DRIVER: str(tmp_path / "ldap")}
    driver = install_program("ldap_login", tmp_path / "authenticate", replacements)

    def authenticate(request_xml):
        result = subprocess.run(
            [driver], input=request_xml, capture_output=True, text=True, check=False
        )
        assert "a secret" not in result.stderr and "Traceback" not in result.stderr
        return result.returncode, result.stdout

    assert all(ldap_login.has_plain_name(authn_request(name).encode()) for name in PLAIN_NAMES)
    assert authenticate(authn_request("kim")) == (3, authn_request("kim"))
    assert authenticate(authn_request("\u212aim")) == authenticate("<AUTHN>") == (1, "")


def test_ldap_auth_conf_selects_servers_only_for_plain_names():
    """oned sends logins of existing accounts straight to OpenNebula's own LDAP driver.

    So that driver's configuration must refuse the same names as b2ct's wrapper. The Ruby snippet
    repeats how the driver chooses its servers.
    """
    role = ROOT / "roles/identity"
    server = {"host": "ldap", "port": 636, "method": "simple_tls"}
    ldap = {
        "servers": [server] * 2,
        "base": "o=x",
        "login_attribute": "uid",
        "membership": "member",
    }
    variables = load(role / "vars/main.yml") | {"ansible_managed": "", "identity_ldap": ldap}
    ldap_auth_conf = evaluate(
        (role / "templates/etc/one/auth/ldap_auth.conf.j2").read_text(), variables
    )
    names = [*PLAIN_NAMES, *NON_PLAIN_NAMES, *(f"a{chr(code)}" for code in range(128))]
    argv = ["ruby", "-ryaml", "-rjson", "-ruri", "-e", CHOOSE_SERVERS_RUBY, ldap_auth_conf]
    chosen_servers = json.loads(subprocess.check_output(argv, input=json.dumps(names), text=True))
    assert dict(zip(names, chosen_servers, strict=True)) == {
        name: [["server 1", "server 2"]] if ldap_login.PLAIN_NAME.fullmatch(name) else []
        for name in names
    }


def test_verify_warns_about_ldap_accounts_with_non_plain_names(tmp_path):
    """``%e2%84%aaim`` is another spelling of kim. zoë has no LDAP account, so she is fine.

    The check first fails, because the mock does not use b2ct's wrapper as its default driver.
    """
    auth = tmp_path / "one_auth"
    auth.touch(0o600)
    auth.write_text("oneadmin:correct-horse\n")
    with Oned(auth) as oned:
        for name, driver in [("kim", "ldap"), ("%e2%84%aaim", "ldap"), ("zoë", "core")]:
            Client(oned.endpoint, str(auth)).call("one.user.allocate", name, "word", driver, [])
        argv = [sys.executable, "-ISc", checks._IDENTITY_SCRIPT, oned.endpoint, auth, ""]
        auth_facts = json.loads(subprocess.check_output(argv))
    refusal = SimpleNamespace(rc=1, stderr="plain ASCII")
    warnings = []
    host = SimpleNamespace(run=lambda *_: refusal)
    with pytest.raises(AssertionError, match="DEFAULT_AUTH is not b2ct_ldap"):
        checks.test_a_person_has_one_account(host, auth_facts, warnings.append)
    auth_facts |= {"default": "b2ct_ldap", "drivers": ["b2ct_ldap"]}
    checks.test_a_person_has_one_account(host, auth_facts, warnings.append)
    assert "go on: %e2%84%aaim; end them" in warnings[0]
