"""`b2ct support-bundle`: no secret gets in, and enough else does."""

from __future__ import annotations

import base64
import json
import random
import tarfile
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote, quote_plus

import pytest
import yaml

from b2ct import verify
from b2ct.deploy.state import state_folder
from b2ct.errors import B2ctError
from b2ct.inventory.secrets import SECRET_RULES
from b2ct.load import Vault, VaultOptions
from b2ct.support.archive import pack
from b2ct.support.text_filter import TextFilter

pytestmark = pytest.mark.integration

#: It has only words that are common in logs, so nothing but the vault tells that it is a secret.
PHRASE = "network disk/group table mount"
VAULT_PASSWORD = "host-image-cluster"
KEY_LINES = ("b3BlbnNzaC1rZXktdjEAAAAABG5vbmU", "Zq7/and/AAAEbm9uZQAAAAAAAAAB+x9")
PRIVATE_KEY = "\n".join(("-----BEGIN PRIVATE KEY-----", *KEY_LINES, "-----END PRIVATE KEY-----"))
VAULT = {name: f"Zq7-{number}-of-the-vault" for number, name in enumerate(SECRET_RULES)} | {
    "vault_opennebula_db_password": PHRASE,
    "vault_tls_key_opennebula": PRIVATE_KEY,
    "vault_admin_passwords": {"ada": "admin-group-login"},
    "vault_board_passwords": {"node1": "power-cycle-server"},
    "vault_fence_passwords": {"node1": "fence-agent-login"},
    "vault_san_chap_password": "storage-target-login",
    "vault_of_my_own": {"list": ["first-second-third"]},
}
ENCODED = (
    quote(PHRASE),
    quote_plus(PHRASE),
    *(base64.b64encode(f"{user}{PHRASE}".encode()).decode() for user in ("", "a:", "bob:")),
)
OF_THE_VAULT = (
    *(PHRASE, *ENCODED, *KEY_LINES, VAULT_PASSWORD, "admin-group-login", "power-cycle-server"),
    *("fence-agent-login", "storage-target-login", "first-second-third"),
)
#: The workstation cannot know these: hashes, tokens, one_auth and the keys that nodes generate.
OF_THE_NODES = (
    "$6$rounds=100000$Zq7salt$Yl0kQ2mUu1.fJ/x",
    "grub.pbkdf2.sha512.10000.7D81A0F3C2.9BE04417AA",
    "7992f54e1677a6549383fd35b159f8efd7b12d54a6d2862cba1efdb143ccb2f6",
    "serveradmin:c0ffee41d2b7e9",
    "eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiIyIn0.k3Jx",
    "yAnz5TF+lXXJte14tji3zlMNq+hd2rYUIgJBgB3fBmk=",
    "48392017",
    "Server#2024",
    "xkqvtrwplm",
    "XKQVTRWPLM",
    "пароль",
)
#: Weak passwords of ordinary words: only their place tells that they are secrets.
WEAK = "open door"
IN_PLACES = (
    f"rootpw --plaintext {WEAK}",
    f"user --name=ada --password {WEAK}",
    f"d-i passwd/root-password password {WEAK}",
    f"node.session.auth.password = {WEAK}",
    f'{{"token": "{WEAK}"}}',
    f'shared-secret "{WEAK}";',
    f"Authorization: Bearer {WEAK}",
    "proxy http://ada:open-door@proxy.example.org:3128",
    "GET /fireedge/api?session=open-door",
)
STAMP = "Mon Jan  4 04:47:29 2027"
#: As oned 7.4.0 logs users' data. The last three are after MySqlDB.cc and scripts_common.sh.
ONED_LOG = f"""\
{STAMP} [Z0][ReM][D]: Req:8670 UID:2 IP:127.0.0.1 one.vm.update invoked 0, A=1
{WEAK}
{STAMP} [Z0][ReM][D]: Req:1306 UID:2 one.user.login result SUCCESS, "{WEAK}"
{STAMP} [Z0][ONE][E]: Error parsing: DISK_ID=0@^_^@X={WEAK} $NIC[ Zq7. syntax error
{STAMP} [Z0][ONE][E]: Error parsing: {WEAK} $Zq7[. syntax error, unexpected EOA
{STAMP} [Z0][ImM][I]: cannot access 'https://ada:Zq7@127.0.0.1:9/x?sig=Zq7' (Permission denied)
{STAMP} [Z0][SCM][E]: Cannot dispatch VM: Error in SCHED_REQUIREMENTS: '( X="{WEAK}" & & )'
{STAMP} [Z0][MKP][I]: Command execution failed (exit code: 1): /var/lib/one/remotes/market/one\
/monitor PE1BUktFVF9EUklWRVJfQUNUSU9OX0RBVEE+Zq7
{STAMP} [Z0][ONE][E]: SQL command was: UPDATE vm_pool SET body = '<VM><X><![CDATA[{WEAK}
{WEAK}]]></X></VM>', error 1205
{STAMP} [Z0][VMM][I]: MY_LOGIN='{WEAK}'
{STAMP} [Z0][VMM][I]: <graphics type='vnc' passwd='{WEAK}'/>
"""
ONE_LOGS = ("oned", "monitor", "sched", "rank_sched", "fireedge", "onegate", "oneflow", "12")
OTHER_LOGS = (
    *("one/fireedge.error", "b2ct/install.log", "b2ct/network.log", "anaconda/anaconda.log"),
    *("installer/syslog", "apt/term.log", "dnf.rpm.log", "libvirt/qemu/one-12.log"),
)
SECRET_FILES = (
    *("var/lib/one/.one/sunstone_auth", "var/lib/one/.ssh/id_rsa", "etc/corosync/authkey"),
    *("etc/b2ct/ca/key.pem", "etc/one/oned.conf", "var/log/anaconda/ks-script-1.log"),
    *("var/log/installer/cdebconf/passwords.dat", "var/lib/one/vms/12/context.sh"),
)
CHECKS = """
GROUPS = ["all"]
def test_the_log_is_empty(host):
    "The log is empty."
    raise AssertionError(host.check_output("grep -e 7992f -e rootpw /var/log/b2ct/install.log"))
"""
AVC = (
    'type=AVC msg=audit(1799038049.120:88): avc:  denied  { write } for  pid=4 comm="qemu-kvm"'
    ' name="disk.0" scontext=system_u:system_r:svirt_t:s0:c12,c345'
    " tcontext=system_u:object_r:var_lib_t:s0 tclass=file permissive=0"
)
PROGRAMS = {
    "systemctl": """case $* in
        *--failed*) ;;
        list-units*) echo "virtqemud.service loaded active running Zq7 in a description" ;;
        list-unit-files*) echo "libvirtd.service masked disabled" ;; esac""",
    "rpm": """case $* in
        *--scripts*) echo "systemctl mask libvirtd.service" ;;
        *) echo opennebula-node-kvm-7.4.1-1.el9.noarch ;; esac""",
    "ausearch": f"echo '{AVC}'; echo 'type=PROCTITLE proctitle=Zq7'",
    "getenforce": "echo Enforcing",
    "crm_mon": "cat $NODE/journal",
    "ss": "echo 'tcp LISTEN 0 5 127.0.0.1:2633'",
    **dict.fromkeys(("lvs", "vgs", "lsblk", "ip", "multipath", "iscsiadm", "aa-status"), ""),
}


@pytest.fixture
def site(bench, tmp_path, monkeypatch):
    """The bench with a vault. Of the checks only its own run: the others need real services."""
    password = bench.write(tmp_path / "password", VAULT_PASSWORD)
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(password))
    file = bench.folder / "vault.yml"
    file.write_bytes(Vault(VaultOptions(), file).encrypt(yaml.safe_dump(VAULT)))
    bench.write(bench.folder / "checks/test_own.py", CHECKS)
    bench.write(bench.folder / "checks/test_second.py", CHECKS)
    own, second = verify.find_areas(bench.folder, ["own", "second"])
    monkeypatch.setattr(verify, "find_areas", lambda *_: (own, replace(second, name="vm")))
    for name, script in PROGRAMS.items():
        bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{script}\n")
    monkeypatch.chdir(tmp_path)
    return bench


def contents(file: str | Path = "bundle.tar.gz") -> dict[str, str]:
    with tarfile.open(file) as archive:
        return {
            member.name.partition("/")[2]: archive.extractfile(member).read().decode()
            for member in archive
        }


def bundle(site, *words: str, code: int = 0) -> dict[str, str]:
    site.b2ct("support-bundle", "-o", "bundle.tar.gz", *words, code=code)
    return contents()


def plant(site) -> None:
    # FireEdge and oned cut what they log.
    texts = (*IN_PLACES, *OF_THE_NODES, *map(str, VAULT.values()), f"{PHRASE[:18]}...")
    lines = "\n".join((*texts, *OF_THE_VAULT)).splitlines()
    log = "".join(f"2027-01-04T04:47:29+00:00 failed with {line} here\n" for line in lines)
    for name in ONE_LOGS:
        site.put("control1", f"var/log/one/{name}.log", ONED_LOG + log)
    for name in OTHER_LOGS:
        site.put("control1", f"var/log/{name}", log)
    for name in SECRET_FILES:
        site.put("control1", name, WEAK)
    site.put("control1", "journal", log)
    site.put("control1", "var/lib/dpkg/info/opennebula.postinst", "\n".join(OF_THE_VAULT))
    site.write(state_folder(site.folder / "site.yml", "unit") / "deploy-20270104-1.log", log)
    context = {"PASSWORD": WEAK, "LOGIN": WEAK, "PIN": 7391, "B": "{{ vault_of_my_own }}"}
    template = {
        "CPU": 1,
        "MEMORY": 512,
        "DESCRIPTION": "Zq7 http://ada:open-door@example.org",
        "XKQVTRWPLM": 1,
        "CONTEXT": context,
    }
    site.data["opennebula"]["templates"] = {"small": {"attributes": template}}
    site.data["nodes"]["node1"]["kernel_arguments"] = ["rd.iscsi.password=open-door"]
    site.save()
    with (site.folder / "site.yml").open("a") as file:
        file.write(f"# The BMCs have {WEAK}\n")


def leaks(files: dict[str, str]) -> list[tuple[str, str]]:
    secrets = (*OF_THE_VAULT, *OF_THE_NODES, WEAK, "open-door", "Zq7", PHRASE[:18], "PIN: 7391")
    secrets += tuple(encoded[8:-4] for encoded in ENCODED)
    return [(name, secret) for name, text in files.items() for secret in secrets if secret in text]


def test_no_secret_is_in_the_archive(site):
    plant(site)
    files = bundle(site, "control1")
    assert leaks(files) == []
    # Each planted log was collected, and is still of use.
    logs = (*(f"one/{name}.log" for name in ONE_LOGS), *OTHER_LOGS)
    names = (*(f"nodes/control1/log/{name}" for name in logs), "nodes/control1/journal.txt")
    for name in (*names, "logs/deploy-20270104-1.log", "verify.txt"):
        assert "2027-01-04T04:47:29+00:00 failed with [hidden]" in files[name], name
    oned = files["nodes/control1/log/one/oned.log"]
    assert f"{STAMP} [Z0][SCM][E]: Cannot dispatch VM: Error in SCHED_REQUIREMENTS" in oned
    assert "(exit code: 1): /var/lib/one/remotes/market/one/monitor [hidden]" in oned
    assert "[hidden]" in files["nodes/control1/package-scripts.txt"]
    written = yaml.safe_load(files["site.yml"])
    assert written["networks"] == site.data["networks"]
    assert written["opennebula"]["templates"]["small"]["attributes"]["CONTEXT"] == {
        **dict.fromkeys(("PASSWORD", "LOGIN", "PIN"), "[hidden]"),
        "B": "{{ vault_of_my_own }}",
    }


def test_without_the_vault_no_free_text_is_collected(site, monkeypatch):
    plant(site)
    monkeypatch.delenv("B2CT_VAULT_PASSWORD_FILE")
    files = bundle(site, "control1", code=1)
    assert leaks(files) == []
    assert "--ask-vault-pass" in files["CONTENTS.txt"]
    assert "7.4.0-1" in files["nodes/control1/packages.txt"]
    assert "control1 failed own.test_the_log_is_empty" in files["checks.txt"]
    assert "vm." not in files["checks.txt"], "that area starts a VM"


def test_a_wrong_vault_password_is_refused(site):
    Path("password").write_text("another")
    assert "password is wrong" in site.b2ct("support-bundle", code=2).stderr
    assert list(Path().glob("*.tar.gz")) == []


def test_a_log_is_never_cut_inside_a_line(site):
    line = f"password: {f'{WEAK} ' * 300_000}\n"
    site.put("control1", "var/log/b2ct/install.log", f"{line}the end\n")
    site.put("control1", "var/log/one/oned.log", f"{line}{STAMP} the end\n")
    files = bundle(site, "control1")
    assert files["nodes/control1/log/b2ct/install.log"] == "the end\n"
    assert leaks(files) == []


def test_both_families_tell_their_packages_daemons_and_denials(site):
    site.put("node1", "var/lib/dpkg/info/opennebula-node-kvm.postinst", "adduser oneadmin kvm\n")
    site.put("node2", "etc/redhat-release", "AlmaLinux release 9.8\n")
    files = bundle(site, "node1", "node2")
    assert "adduser oneadmin kvm" in files["nodes/node1/package-scripts.txt"]
    assert "opennebula-node-kvm-7.4.1-1.el9" in files["nodes/node2/packages.txt"]
    assert "systemctl mask libvirtd.service" in files["nodes/node2/package-scripts.txt"]
    assert "virtqemud.service loaded active running" in files["nodes/node2/units.txt"]
    assert "libvirtd.service masked" in files["nodes/node2/units.txt"]
    assert "127.0.0.1:2633" in files["nodes/node2/sockets.txt"]
    assert "1 svirt_t var_lib_t file write" in files["nodes/node2/selinux.txt"]
    assert 'name="disk.0" scontext=system_u:system_r:svirt_t' in files["nodes/node2/denials.txt"]
    assert not any(name.startswith("nodes/node3/") for name in files)


def test_nodes_that_are_down_are_named(site):
    site.put("node2", "down")
    report = json.loads(site.b2ct("support-bundle", "--json", code=1).stdout)
    files = contents(report["file"])
    why = "node2 does not answer: ssh: connect to host 10.20.0.22: No route to host"
    assert (report["good"], report["problems"]) == (False, [why])
    assert why in files["CONTENTS.txt"]
    assert {"nodes/node3/packages.txt", "status.txt"} <= files.keys()
    assert report["contents"] == {name: len(text.encode()) for name, text in files.items()}
    assert all(name in files["CONTENTS.txt"] for name in files.keys() - {"CONTENTS.txt"})
    assert site.oned.changes() == []


def test_a_crash_of_status_goes_into_the_archive(site, monkeypatch):
    monkeypatch.setattr("b2ct.maintain.status.status", lambda _: int("Zq7"))
    files = bundle(site, "node1", code=1)
    assert "ValueError" in files["status.txt"]
    assert leaks(files) == []


def test_the_archive_keeps_its_limit_and_the_ends_of_logs(site):
    numbers = random.Random(1)
    lines = [f"{'.'.join(map(str, numbers.sample(range(99999), 16)))}\n" for _ in range(2000)]
    for number in range(14):
        site.put("node1", f"var/log/one/{number}.error", "".join(lines))
    files = bundle(site, "node1", "--max-size", "1MiB")
    assert Path("bundle.tar.gz").stat().st_size <= 1 << 20
    kept = files["nodes/node1/log/one/0.error"].splitlines(keepends=True)
    assert 500 < len(kept) < 2000 and kept == lines[-len(kept) :]
    assert "0.error (only its end)" in files["CONTENTS.txt"]
    assert "packages.txt\n" in files["CONTENTS.txt"]
    with pytest.raises(B2ctError, match="needs at least"):
        pack(Path("small"), files, (), 999)


def test_the_archive_is_private_and_replaced_only_with_consent(site):
    file = site.write(Path("bundle.tar.gz"), "mine")
    assert "--consent" in site.b2ct("support-bundle", "-o", str(file), code=2).stderr
    assert file.read_text() == "mine"
    assert "CONTENTS.txt" in bundle(site, "node1", "--consent")
    assert file.stat().st_mode & 0o777 == 0o600
    with tarfile.open(file) as archive:
        assert {member.mode for member in archive} == {0o600}


@pytest.mark.parametrize(
    ("line", "secret"),
    [
        ("fence_ipmilan -a 10.0.0.1 -l admin -p admin", "-p admin"),
        ("mysql -u oneadmin -popen-door", "door"),
        ("curl -u admin:open-door", "door"),
        ("failed for oneadmin:Server@2026", "2026"),
        ('db_login="open door"', "door"),
        ("failed with 4839-2017-5521-0937", "5521"),
    ],
)
def test_a_typical_password_outside_the_vault_is_hidden(line, secret):
    assert secret not in TextFilter([]).text(line)


def test_the_values_of_attributes_are_hidden_whatever_their_names():
    shown = TextFilter([]).site({"templates": {"web": {"attributes": {"NOTE": "open door"}}}})
    assert "NOTE" in shown and "door" not in shown
