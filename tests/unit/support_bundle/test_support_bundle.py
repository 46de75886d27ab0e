"""Test that ``b2ct support-bundle`` collects useful diagnostics but no secret."""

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
from b2ct.support_bundle.archive import pack
from b2ct.support_bundle.gather import Contents
from b2ct.support_bundle.text_filter import TextFilter

pytestmark = pytest.mark.integration

#: Made of words that are common in logs, so only the vault reveals that it is a secret.
PLAIN_WORD_SECRET = "network disk/group table mount"
VAULT_PASSWORD = "host-image-cluster"
KEY_LINES = ("b3BlbnNzaC1rZXktdjEAAAAABG5vbmU", "Zq7/and/AAAEbm9uZQAAAAAAAAAB+x9")
PRIVATE_KEY = "\n".join(("-----BEGIN PRIVATE KEY-----", *KEY_LINES, "-----END PRIVATE KEY-----"))
VAULT = {name: f"Zq7-{index}-of-the-vault" for index, name in enumerate(SECRET_RULES)} | {
    "vault_opennebula_db_password": PLAIN_WORD_SECRET,
    "vault_tls_key_opennebula": PRIVATE_KEY,
    "vault_admin_passwords": {"ada": "admin-group-login"},
    "vault_board_passwords": {"node1": "power-cycle-server"},
    "vault_fence_passwords": {"node1": "fence-agent-login"},
    "vault_san_chap_password": "storage-target-login",
    "vault_of_my_own": {"list": ["first-second-third"]},
}
ENCODED_SECRETS = (
    quote(PLAIN_WORD_SECRET),
    quote_plus(PLAIN_WORD_SECRET),
    *(
        base64.b64encode(f"{user}{PLAIN_WORD_SECRET}".encode()).decode()
        for user in ("", "a:", "bob:")
    ),
)
VAULT_SECRETS = (
    *(
        PLAIN_WORD_SECRET,
        *ENCODED_SECRETS,
        *KEY_LINES,
        VAULT_PASSWORD,
        "admin-group-login",
        "power-cycle-server",
    ),
    *("fence-agent-login", "storage-target-login", "first-second-third"),
)
#: Secrets unknown to the workstation: hashes, tokens, one_auth, and keys that nodes generate.
NODE_SECRETS = (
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
#: A weak password of ordinary words: only its context in a line shows that it is a secret.
WEAK_PASSWORD = "open door"
WEAK_PASSWORD_LINES = (
    f"rootpw --plaintext {WEAK_PASSWORD}",
    f"user --name=ada --password {WEAK_PASSWORD}",
    f"d-i passwd/root-password password {WEAK_PASSWORD}",
    f"node.session.auth.password = {WEAK_PASSWORD}",
    f'{{"token": "{WEAK_PASSWORD}"}}',
    f'shared-secret "{WEAK_PASSWORD}";',
    f"Authorization: Bearer {WEAK_PASSWORD}",
    "proxy http://ada:open-door@proxy.example.org:3128",
    "GET /fireedge/api?session=open-door",
)
TIMESTAMP = "Mon Jan  4 04:47:29 2027"
#: Lines in which oned 7.4.0 logs user data. The last three follow MySqlDB.cc and scripts_common.sh.
ONED_LOG = f"""\
{TIMESTAMP} [Z0][ReM][D]: Req:8670 UID:2 IP:127.0.0.1 one.vm.update invoked 0, A=1
{WEAK_PASSWORD}
{TIMESTAMP} [Z0][ReM][D]: Req:1306 UID:2 one.user.login result SUCCESS, "{WEAK_PASSWORD}"
{TIMESTAMP} [Z0][ONE][E]: Error parsing: DISK_ID=0@^_^@X={WEAK_PASSWORD} $NIC[ Zq7. syntax error
{TIMESTAMP} [Z0][ONE][E]: Error parsing: {WEAK_PASSWORD} $Zq7[. syntax error, unexpected EOA
{TIMESTAMP} [Z0][ImM][I]: cannot access 'https://ada:Zq7@127.0.0.1:9/x?sig=Zq7' (Permission denied)
{TIMESTAMP} [Z0][SCM][E]: Cannot dispatch VM: Error in SCHED_REQUIREMENTS: \
'( X="{WEAK_PASSWORD}" & & )'
{TIMESTAMP} [Z0][MKP][I]: Command execution failed (exit code: 1): /var/lib/one/remotes/market/one\
/monitor PE1BUktFVF9EUklWRVJfQUNUSU9OX0RBVEE+Zq7
{TIMESTAMP} [Z0][ONE][E]: SQL command was: UPDATE vm_pool SET body = \
'<VM><X><![CDATA[{WEAK_PASSWORD}
{WEAK_PASSWORD}]]></X></VM>', error 1205
{TIMESTAMP} [Z0][VMM][I]: MY_LOGIN='{WEAK_PASSWORD}'
{TIMESTAMP} [Z0][VMM][I]: <graphics type='vnc' passwd='{WEAK_PASSWORD}'/>
"""
OPENNEBULA_LOGS = ("oned", "monitor", "sched", "rank_sched", "fireedge", "onegate", "oneflow", "12")
OTHER_LOGS = (
    *("one/fireedge.error", "b2ct/install.log", "b2ct/network.log", "anaconda/anaconda.log"),
    *("installer/syslog", "apt/term.log", "dnf.rpm.log", "libvirt/qemu/one-12.log"),
)
SECRET_FILES = (
    *("var/lib/one/.one/sunstone_auth", "var/lib/one/.ssh/id_rsa", "etc/corosync/authkey"),
    *("etc/b2ct/ca/key.pem", "etc/one/oned.conf", "var/log/anaconda/ks-script-1.log"),
    *("var/log/installer/cdebconf/passwords.dat", "var/lib/one/vms/12/context.sh"),
)
LEAKING_CHECK = """
GROUPS = ["all"]
def test_the_log_is_empty(host):
    "The log is empty."
    raise AssertionError(host.check_output("grep -e 7992f -e rootpw /var/log/b2ct/install.log"))
"""
AVC_DENIAL = (
    'type=AVC msg=audit(1799038049.120:88): avc:  denied  { write } for  pid=4 comm="qemu-kvm"'
    ' name="disk.0" scontext=system_u:system_r:svirt_t:s0:c12,c345'
    " tcontext=system_u:object_r:var_lib_t:s0 tclass=file permissive=0"
)
FAKE_PROGRAMS = {
    "systemctl": """case $* in
        *--failed*) ;;
        list-units*) echo "virtqemud.service loaded active running Zq7 in a description" ;;
        list-unit-files*) echo "libvirtd.service masked disabled" ;; esac""",
    "rpm": """case $* in
        *--scripts*) echo "systemctl mask libvirtd.service" ;;
        *) echo opennebula-node-kvm-7.4.1-1.el9.noarch ;; esac""",
    "ausearch": f"echo '{AVC_DENIAL}'; echo 'type=PROCTITLE proctitle=Zq7'",
    "getenforce": "echo Enforcing",
    "crm_mon": "cat $NODE/journal",
    "ss": "echo 'tcp LISTEN 0 5 127.0.0.1:2633'",
    **dict.fromkeys(("lvs", "vgs", "lsblk", "ip", "multipath", "iscsiadm", "aa-status"), ""),
}


@pytest.fixture
def site(bench, tmp_path, monkeypatch):
    """Return the test site with a vault. Only custom checks run; others need real services.

    The second custom check is renamed to ``vm``, the check area that starts a VM.
    """
    password = bench.write(tmp_path / "password", VAULT_PASSWORD)
    monkeypatch.setenv("B2CT_VAULT_PASSWORD_FILE", str(password))
    file = bench.folder / "vault.yml"
    file.write_bytes(Vault(VaultOptions(), file).encrypt(yaml.safe_dump(VAULT)))
    bench.write(bench.folder / "checks/test_own.py", LEAKING_CHECK)
    bench.write(bench.folder / "checks/test_second.py", LEAKING_CHECK)
    own_area, second_area = verify.find_areas(bench.folder, ["own", "second"])
    monkeypatch.setattr(
        verify, "find_areas", lambda *_: (own_area, replace(second_area, name="vm"))
    )
    for name, script in FAKE_PROGRAMS.items():
        bench.program(bench.nodes / "bin" / name, f"#!/bin/sh\n{script}\n")
    monkeypatch.chdir(tmp_path)
    return bench


def read_bundle(file: str | Path = "bundle.tar.gz") -> dict[str, str]:
    """Return the text of each file in a support bundle, by its path below the top folder."""
    with tarfile.open(file) as archive:
        return {
            member.name.partition("/")[2]: archive.extractfile(member).read().decode()
            for member in archive
        }


def create_bundle(site, *options: str, code: int = 0) -> dict[str, str]:
    """Run ``b2ct support-bundle``, and return the files of the archive."""
    site.b2ct("support-bundle", "-o", "bundle.tar.gz", *options, code=code)
    return read_bundle()


def plant_secrets(site) -> None:
    """Put every kind of secret into control1's logs and files, a deploy log and site.yml."""
    # Include a truncated secret, because FireEdge and oned shorten what they log.
    texts = (
        *WEAK_PASSWORD_LINES,
        *NODE_SECRETS,
        *map(str, VAULT.values()),
        f"{PLAIN_WORD_SECRET[:18]}...",
    )
    lines = "\n".join((*texts, *VAULT_SECRETS)).splitlines()
    log = "".join(f"2027-01-04T04:47:29+00:00 failed with {line} here\n" for line in lines)
    for name in OPENNEBULA_LOGS:
        site.put("control1", f"var/log/one/{name}.log", ONED_LOG + log)
    for name in OTHER_LOGS:
        site.put("control1", f"var/log/{name}", log)
    for name in SECRET_FILES:
        site.put("control1", name, WEAK_PASSWORD)
    site.put("control1", "journal", log)
    site.put("control1", "var/lib/dpkg/info/opennebula.postinst", "\n".join(VAULT_SECRETS))
    site.write(state_folder(site.folder / "site.yml", "unit") / "deploy-20270104-1.log", log)
    context = {
        "PASSWORD": WEAK_PASSWORD,
        "LOGIN": WEAK_PASSWORD,
        "PIN": 7391,
        "B": "{{ vault_of_my_own }}",
    }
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
        file.write(f"# The BMCs have {WEAK_PASSWORD}\n")


def find_leaks(files: dict[str, str]) -> list[tuple[str, str]]:
    """Return (file name, secret) for each planted secret that appears in these files.

    "Zq7" is part of many planted secrets. Encoded secrets are also searched for without their ends,
    which depend on the surrounding text.
    """
    secrets = (
        *VAULT_SECRETS,
        *NODE_SECRETS,
        WEAK_PASSWORD,
        "open-door",
        "Zq7",
        PLAIN_WORD_SECRET[:18],
        "PIN: 7391",
    )
    secrets += tuple(encoded[8:-4] for encoded in ENCODED_SECRETS)
    return [(name, secret) for name, text in files.items() for secret in secrets if secret in text]


def test_no_secret_is_in_the_archive(site):
    plant_secrets(site)
    files = create_bundle(site, "control1")
    assert find_leaks(files) == []
    # Each planted log was collected, and is still useful after filtering.
    logs = (*(f"one/{name}.log" for name in OPENNEBULA_LOGS), *OTHER_LOGS)
    names = (*(f"nodes/control1/log/{name}" for name in logs), "nodes/control1/journal.txt")
    for name in (*names, "logs/deploy-20270104-1.log", "verify.txt"):
        assert "2027-01-04T04:47:29+00:00 failed with [hidden]" in files[name], name
    oned_log = files["nodes/control1/log/one/oned.log"]
    assert f"{TIMESTAMP} [Z0][SCM][E]: Cannot dispatch VM: Error in SCHED_REQUIREMENTS" in oned_log
    assert "(exit code: 1): /var/lib/one/remotes/market/one/monitor [hidden]" in oned_log
    assert "[hidden]" in files["nodes/control1/package-scripts.txt"]
    bundled_site = yaml.safe_load(files["site.yml"])
    assert bundled_site["networks"] == site.data["networks"]
    assert bundled_site["opennebula"]["templates"]["small"]["attributes"]["CONTEXT"] == {
        **dict.fromkeys(("PASSWORD", "LOGIN", "PIN"), "[hidden]"),
        "B": "{{ vault_of_my_own }}",
    }


def test_without_the_vault_no_free_text_is_collected(site, monkeypatch):
    """Without the vault's values, logs cannot be filtered; package lists are still collected."""
    plant_secrets(site)
    monkeypatch.delenv("B2CT_VAULT_PASSWORD_FILE")
    files = create_bundle(site, "control1", code=1)
    assert find_leaks(files) == []
    assert "--ask-vault-pass" in files["CONTENTS.txt"]
    assert "7.4.0-1" in files["nodes/control1/packages.txt"]
    assert "control1 failed own.test_the_log_is_empty" in files["checks.txt"]
    assert "vm." not in files["checks.txt"], "that area starts a VM"


def test_a_wrong_vault_password_is_refused(site):
    Path("password").write_text("another")
    assert "password is wrong" in site.b2ct("support-bundle", code=2).stderr
    assert list(Path().glob("*.tar.gz")) == []


def test_a_log_is_never_cut_inside_a_line(site):
    """Cutting the 3 MB line would drop "password:", by which the filter knows the secret."""
    line = f"password: {f'{WEAK_PASSWORD} ' * 300_000}\n"
    site.put("control1", "var/log/b2ct/install.log", f"{line}the end\n")
    site.put("control1", "var/log/one/oned.log", f"{line}{TIMESTAMP} the end\n")
    files = create_bundle(site, "control1")
    assert files["nodes/control1/log/b2ct/install.log"] == "the end\n"
    assert find_leaks(files) == []


def test_cut_files_hung_commands_and_omissions_are_named(site):
    """A command that ends with 137 looks like one that ``timeout`` has killed."""
    line = f"{TIMESTAMP} the disk is full\n"
    site.put("node1", "var/log/one/oned.log", line * 6000)
    site.put("node1", "var/log/one/sched.log", "continued\n" * 300_000 + line)
    site.put("node1", "var/log/one/monitor.log", line)
    site.write(state_folder(site.folder / "site.yml", "unit") / "deploy-1.log", line * 30_000)
    site.program(site.nodes / "bin/multipath", "#!/bin/sh\nprintf mpatha; exit 137\n")
    report = json.loads(site.b2ct("support-bundle", "node1", "--json", code=1).stdout)
    logs = "nodes/node1/log/one"
    assert report["cut"] == ["logs/deploy-1.log", f"{logs}/oned.log", f"{logs}/sched.log"]
    assert report["problems"] == ["nodes/node1/multipath.txt: its command did not end within 20 s"]
    contents = read_bundle(report["file"])["CONTENTS.txt"]
    for text in ("oned.log (only its end)", "multipath.txt: its", "group_vars", "continuation"):
        assert text in contents


def test_every_encrypted_value_and_a_community_are_hidden(site):
    vault = Vault(VaultOptions(), site.folder / "vault.yml")
    (site.folder / "vault.yml").write_bytes(vault.encrypt("vault_pin: 73914\nvault_short: 739\n"))
    site.write(site.folder / "group_vars/all/own.yml", vault.encrypt("own: open door").decode())
    inline = json.dumps(vault.encrypt("green table").decode())
    site.write(site.folder / "host_vars/node2.yml", f"mine: !vault {inline}\n")
    options = {"ip": "10.20.9.9", "plug": "1", "community": "private cloud"}
    site.data["nodes"]["node1"]["fence"] = [{"agent": "fence_apc_snmp", "options": options}]
    site.save()
    secrets = ("73914", "739", "open door", "green table", "private cloud")
    log = "".join(f"failed with {secret}\n" for secret in secrets)
    site.put("node1", "var/log/b2ct/install.log", log)
    files = create_bundle(site, "node1")
    assert files["nodes/node1/log/b2ct/install.log"] == "failed with [hidden]\n" * len(secrets)
    (device,) = yaml.safe_load(files["site.yml"])["nodes"]["node1"]["fence"]
    assert list(device["options"].values()) == ["10.20.9.9", "1", "[hidden]"]


def test_debian_and_el_nodes_report_packages_units_and_denials(site):
    site.put("node1", "var/lib/dpkg/info/opennebula-node-kvm.postinst", "adduser oneadmin kvm\n")
    site.put("node2", "etc/redhat-release", "AlmaLinux release 9.8\n")
    files = create_bundle(site, "node1", "node2")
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
    files = read_bundle(report["file"])
    problem = "node2 does not answer: ssh: connect to host 10.20.0.22: No route to host"
    assert (report["good"], report["problems"]) == (False, [problem])
    assert problem in files["CONTENTS.txt"]
    assert {"nodes/node3/packages.txt", "status.txt"} <= files.keys()
    assert report["contents"] == {name: len(text.encode()) for name, text in files.items()}
    assert all(name in files["CONTENTS.txt"] for name in files.keys() - {"CONTENTS.txt"})
    assert site.oned.changes() == []


def test_crash_of_status_is_recorded_without_leaking_secrets(site, monkeypatch):
    """The ValueError's message contains "Zq7", which ``find_leaks`` treats as a secret."""
    monkeypatch.setattr("b2ct.maintain.status.status", lambda _: int("Zq7"))
    files = create_bundle(site, "node1", code=1)
    assert "ValueError" in files["status.txt"]
    assert find_leaks(files) == []


def test_size_limit_is_met_by_keeping_only_the_ends_of_logs(site):
    """The logs hold random numbers, so that compression cannot meet the limit by itself."""
    rng = random.Random(1)
    lines = [f"{'.'.join(map(str, rng.sample(range(99999), 16)))}\n" for _ in range(2000)]
    for index in range(14):
        site.put("node1", f"var/log/one/{index}.error", "".join(lines))
    files = create_bundle(site, "node1", "--max-size", "1MiB")
    assert Path("bundle.tar.gz").stat().st_size <= 1 << 20
    kept_lines = files["nodes/node1/log/one/0.error"].splitlines(keepends=True)
    assert 500 < len(kept_lines) < 2000 and kept_lines == lines[-len(kept_lines) :]
    assert "0.error (only its end)" in files["CONTENTS.txt"]
    assert "packages.txt\n" in files["CONTENTS.txt"]
    with pytest.raises(B2ctError, match="needs at least"):
        pack(Path("small"), Contents(files, set(), []), 999)


def test_the_archive_is_private_and_replaced_only_with_consent(site):
    file = site.write(Path("bundle.tar.gz"), "mine")
    assert "--consent" in site.b2ct("support-bundle", "-o", str(file), code=2).stderr
    assert file.read_text() == "mine"
    assert "CONTENTS.txt" in create_bundle(site, "node1", "--consent")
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


def test_template_attribute_values_are_always_hidden():
    filtered = TextFilter([]).site({"templates": {"web": {"attributes": {"NOTE": "open door"}}}})
    assert "NOTE" in filtered and "door" not in filtered
