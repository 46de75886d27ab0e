"""The program of the role ``tls`` with real openssl: authority, certificates, renewal."""

from __future__ import annotations

import contextlib
import fcntl
import importlib.util
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest
import testinfra
import trustme

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.node.packing import script
from b2ct.node.programs.tls import renewal
from tests.support.ansible import role_settings
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow

TOOL = (sys.executable, "-ISc", script("tls"))
EXAMPLE = Path(__file__).parents[3] / "inventories/example"
NAMES = ["web.cloud.example.org", "10.0.0.1", "2001:DB8::0:1"]


class Machine:
    """A machine's folders, and the program run on them. ``ca`` may be another machine's."""

    def __init__(self, root: Path, ca: Path | None = None) -> None:
        self.services = root / "tls"
        self.services.mkdir(parents=True)
        self.ca = ca or root / "none"
        self.published = self.ca.parent / "published"
        self.environment = {
            "B2CT_TLS_SERVICES": str(self.services),
            "B2CT_TLS_AUTHORITY": str(self.ca),
            "B2CT_TLS_PUBLISHED": str(self.published),
        }

    def try_(self, *words: str, given: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(  # noqa: PLW1510
            [*TOOL, *words],
            input=given,
            capture_output=True,
            text=True,
            env={**os.environ, **self.environment},
        )

    def start(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            [*TOOL, *words],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **self.environment},
        )

    def do(self, *words: str, given: str = "") -> dict[str, Any]:
        done = self.try_(*words, given=given)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def service(self, name: str = "web", **changes: Any) -> Path:
        folder = self.services / name
        folder.mkdir(exist_ok=True)
        said = role_settings.settings(
            "tls/{{ item.name }}/service",
            inventory_hostname="n1",
            item={"hosts": NAMES},
            tls_key_type="ec",
            tls_renew_days=30,
            tls_authority_address="127.0.0.1",
            tls_publish_port=1,
        )
        (folder / "service.json").write_text(json.dumps({**said, **changes}))
        return folder


def approve(ca: Machine, request: str, *more: str, days: int = 397) -> str:
    words = ("approve", "n1", "web", "--days", str(days), "--renew-days", "30", *more)
    return str(ca.do(*words, "--names", *NAMES, given=request)["certificate"])


@pytest.fixture
def ca(tmp_path: Path) -> Machine:
    machine = Machine(tmp_path / "ca-machine", tmp_path / "ca-machine/ca")
    machine.do("authority", "--subject", "Authority of the site test")
    return machine


@pytest.fixture
def node(tmp_path: Path, ca: Machine) -> Machine:
    machine = Machine(tmp_path / "node")
    (machine.services / "ca.pem").write_text((ca.ca / "ca.pem").read_text())
    machine.service()
    return machine


def issued(node: Machine, ca: Machine, days: int = 397) -> Path:
    asked = node.do("request", "web")
    node.do("install", "web", given=approve(ca, asked["request"], days=days))
    return node.services / "web"


def openssl(*words: str) -> str:
    return subprocess.run(["openssl", *words], check=True, capture_output=True, text=True).stdout


def test_authority_is_made_once(ca: Machine) -> None:
    first = (ca.ca / "ca.pem").read_text()
    assert ca.do("authority", "--subject", "another") == {"changed": False, "certificate": first}
    assert (ca.ca / "key.pem").stat().st_mode & 0o777 == 0o600
    assert ca.ca.stat().st_mode & 0o777 == 0o700
    assert "CA:TRUE" in openssl("x509", "-noout", "-text", "-in", str(ca.ca / "ca.pem"))


def test_check_mode_makes_no_authority(tmp_path: Path) -> None:
    machine = Machine(tmp_path / "m", tmp_path / "m/ca")
    assert machine.do("--check", "authority", "--subject", "x")["changed"] is True
    assert not machine.ca.exists()


def test_two_runs_at_once_make_one_authority(tmp_path: Path) -> None:
    machine = Machine(tmp_path / "m", tmp_path / "m/ca")
    machine.ca.mkdir(mode=0o700)
    with (machine.ca / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        runs = [machine.start("authority", "--subject", "x") for _ in range(2)]
        until("both wait for the lock", lambda: all(map(waits_for_a_lock, runs)))
    one, two = (json.loads(run.communicate(timeout=LONG_TIMEOUT_S)[0]) for run in runs)
    assert one["certificate"] == two["certificate"] == (machine.ca / "ca.pem").read_text()
    assert sorted([one["changed"], two["changed"]]) == [False, True]


def waits_for_a_lock(run: subprocess.Popen[str]) -> bool:
    """Whether the kernel lists the process among those that wait ("->")."""
    assert run.poll() is None, "it did not wait"
    waiting = [line.split() for line in Path("/proc/locks").read_text().splitlines()]
    return any(words[1] == "->" and words[5] == str(run.pid) for words in waiting)


@pytest.mark.parametrize("step", ["genpkey", "req"])
def test_a_killed_run_is_taken_up(tmp_path: Path, step: str) -> None:
    """The program dies where it calls openssl for the key, and for the certificate."""
    machine = Machine(tmp_path / "m", tmp_path / "m/ca")
    deadly = tmp_path / "bin/openssl"
    deadly.parent.mkdir()
    deadly.write_text(
        f'#!/bin/sh\n[ "$1" = {step} ] && kill -9 $PPID\nexec {shutil.which("openssl")} "$@"\n'
    )
    deadly.chmod(0o755)
    path = machine.environment["PATH"] = f"{deadly.parent}:{os.environ['PATH']}"
    assert machine.try_("authority", "--subject", "x").returncode == -signal.SIGKILL
    left = machine.ca / "key.pem"
    secret = left.read_text() if left.exists() else None
    assert (secret is not None) is (step == "req")
    half = machine.ca / ".b2ct-half"
    half.write_text("the beginning of a key")
    machine.environment["PATH"] = path.partition(":")[2]
    assert machine.do("--check", "authority", "--subject", "x")["changed"] is True
    assert not (machine.ca / "ca.pem").exists()
    made = machine.do("authority", "--subject", "x")
    assert made["changed"] is True
    assert secret in (None, left.read_text()), "certificates may have been signed with it"
    assert not half.exists()
    assert machine.do("authority", "--subject", "x") == {**made, "changed": False}


def test_a_certificate_without_its_key_is_refused(ca: Machine) -> None:
    """No kill leaves that: the key was lost, and with it every renewal."""
    (ca.ca / "key.pem").unlink()
    done = ca.try_("authority", "--subject", "x")
    assert done.returncode == 1
    assert "restore it from a backup" in done.stderr
    assert not (ca.ca / "key.pem").exists()


def test_a_key_of_another_authority_is_refused(ca: Machine, tmp_path: Path) -> None:
    other = Machine(tmp_path / "o", tmp_path / "o/ca")
    other.do("authority", "--subject", "x")
    (ca.ca / "key.pem").write_text((other.ca / "key.pem").read_text())
    assert "is not the key of" in ca.try_("authority", "--subject", "x").stderr


@pytest.mark.parametrize("kind", ["ec", "rsa"])
def test_certificate_from_request_to_use(node: Machine, ca: Machine, kind: str) -> None:
    folder = node.service(key_type=kind)
    assert node.do("--check", "request", "web")["changed"] is True
    assert not (folder / "key.pem").exists()
    asked = node.do("request", "web")
    text = approve(ca, asked["request"], "--key-type", kind)
    node.do("install", "web", given=text)
    assert node.do("request", "web") == {"changed": False, "due": "", "request": ""}
    assert (folder / "key.pem").stat().st_mode & 0o777 == 0o600
    openssl("verify", "-CAfile", str(folder / "chain.pem"), str(folder / "cert.pem"))
    told = openssl("x509", "-noout", "-text", "-in", str(folder / "cert.pem"))
    assert "DNS:web.cloud.example.org, IP Address:10.0.0.1, IP Address:2001:DB8:" in told
    assert {"ec": "NIST CURVE: P-256", "rsa": "Public-Key: (3072 bit)"}[kind] in told
    context = ssl.create_default_context(cafile=str(node.services / "ca.pem"))
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "fullchain.pem", folder / "key.pem")
    one, two = socket.socketpair()
    thread = threading.Thread(
        target=lambda: server.wrap_socket(two, server_side=True).close(), daemon=True
    )
    thread.start()
    with context.wrap_socket(one, server_hostname="10.0.0.1") as talk:
        assert talk.version() == "TLSv1.3"
    thread.join(5)


def test_no_key_is_given_away(node: Machine, ca: Machine) -> None:
    asked = node.do("request", "web")
    text = approve(ca, asked["request"])
    assert "PRIVATE" not in asked["request"] + text
    kept = "".join(p.read_text() for p in ca.ca.rglob("*") if p.is_file() and p.name != "key.pem")
    assert "PRIVATE" not in kept + "".join(path.read_text() for path in ca.published.rglob("*.pem"))


@pytest.mark.parametrize(
    ("changes", "why"),
    [
        ({"names": ["other.example.org"]}, "its names are others"),
        ({"key_type": "rsa"}, "another type of key is wanted"),
        ({"renew_days": 400}, "it expires soon"),
    ],
)
def test_due_when_the_wish_changes(
    node: Machine, ca: Machine, changes: dict[str, Any], why: str
) -> None:
    issued(node, ca)
    node.service(**changes)
    assert node.do("--check", "request", "web")["due"] == why


def test_the_key_stays_until_its_successor_is_signed(node: Machine, ca: Machine) -> None:
    folder = issued(node, ca)
    before = (folder / "key.pem").read_text()
    node.service(key_type="rsa")
    asked = node.do("request", "web")
    assert (folder / "key.pem").read_text() == before
    node.do("install", "web", given=approve(ca, asked["request"], "--key-type", "rsa"))
    assert (folder / "key.pem").read_text() != before
    assert not (folder / ".key-new.pem").exists()


def test_a_foreign_certificate_is_refused(node: Machine, ca: Machine, tmp_path: Path) -> None:
    other = Machine(tmp_path / "o", tmp_path / "o/ca")
    other.do("authority", "--subject", "evil")
    asked = node.do("request", "web")
    done = node.try_("install", "web", given=approve(other, asked["request"]))
    assert done.returncode == 1
    assert "was not issued by the site CA" in done.stderr
    assert not (node.services / "web/cert.pem").exists()


def test_the_names_are_the_sites_not_the_requests(ca: Machine, tmp_path: Path) -> None:
    key = tmp_path / "k"
    request = tmp_path / "r"
    openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", str(key))
    openssl(
        "req", "-new", "-key", str(key), "-subj", "/CN=bank.example.com",
        "-addext", "subjectAltName=DNS:bank.example.com", "-out", str(request),
    )  # fmt: skip
    path = tmp_path / "c"
    path.write_text(approve(ca, request.read_text()))
    assert "bank" not in openssl("x509", "-noout", "-ext", "subjectAltName", "-in", str(path))


@pytest.mark.parametrize("name", ["../x", "a b", "", "-x;", "bank.example.com, DNS:x"])
def test_odd_names_are_refused(node: Machine, ca: Machine, name: str) -> None:
    asked = node.do("request", "web")["request"]
    words = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", f"--names={name}")
    done = ca.try_(*words, given=asked)
    assert done.returncode == 1
    assert "is not a valid name for a certificate" in done.stderr


@pytest.mark.parametrize("host", ["../n1", "n1/../../x", ".ssh"])
def test_odd_machines_are_refused(node: Machine, ca: Machine, host: str) -> None:
    asked = node.do("request", "web")["request"]
    words = ("approve", host, "web", "--days", "9", "--renew-days", "3", "--names", "a.b")
    assert "is not a valid name of" in ca.try_(*words, given=asked).stderr


# --- what the authority may sign for -----------------------------------------------------------

PERMITTED = ["cloud.example.org", "10.0.0.0/24", "2001:db8::/64"]


def limited(folder: Path, *permitted: str) -> Machine:
    machine = Machine(folder, folder / "ca")
    machine.do("authority", "--subject", "x", "--permit", *permitted)
    return machine


def limits(machine: Machine) -> str:
    return openssl("x509", "-noout", "-ext", "nameConstraints", "-in", str(machine.ca / "ca.pem"))


@pytest.fixture
def request_text(tmp_path: Path) -> str:
    machine = Machine(tmp_path / "asking")
    machine.service()
    return str(machine.do("request", "web")["request"])


@pytest.mark.parametrize(
    "name", ["bank.example.com", "example.org", "xcloud.example.org", "10.0.1.1", "2001:db9::1"]
)
def test_a_limited_authority_signs_for_its_site_only(
    tmp_path: Path, request_text: str, name: str
) -> None:
    ca = limited(tmp_path / "ca-machine", *PERMITTED)
    assert "critical" in limits(ca)
    approve(ca, request_text)
    record = (ca.ca / "requests/n1/web.json").read_text()
    words = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", "--names", "10.0.0.1")
    done = ca.try_(*words, name, given=request_text)
    assert done.returncode == 1
    assert "may not sign for all of IP:10.0.0.1, " in done.stderr
    assert "tls_permitted" in done.stderr
    assert (ca.ca / "requests/n1/web.json").read_text() == record


def test_programs_refuse_what_a_stolen_key_signs(tmp_path: Path, request_text: str) -> None:
    ca = limited(tmp_path / "ca-machine", "cloud.example.org")
    root = ca.ca / "ca.pem"
    for name, good in (("a.cloud.example.org", True), ("bank.example.com", False),
                       ("192.0.2.1", False), ("2001:db8::1", False)):  # fmt: skip
        kind = "IP" if set(name) <= set("0123456789abcdef.:") else "DNS"
        (tmp_path / "ext").write_text(f"subjectAltName = {kind}:{name}\n")
        (tmp_path / "req").write_text(request_text)
        openssl(
            "x509", "-req", "-in", str(tmp_path / "req"), "-CA", str(root), "-CAkey",
            str(ca.ca / "key.pem"), "-set_serial", "9", "-extfile", str(tmp_path / "ext"),
            "-out", str(tmp_path / "leaf"),
        )  # fmt: skip
        done = subprocess.run(
            ["openssl", "verify", "-CAfile", str(root), str(tmp_path / "leaf")],
            check=False, capture_output=True, text=True,
        )  # fmt: skip
        assert (done.returncode == 0) is good, (name, done.stderr)


def test_new_limits_leave_certificates_good(tmp_path: Path, request_text: str) -> None:
    """A new name in site.yml: the same key, so that nothing must be signed anew."""
    ca = limited(tmp_path / "ca-machine", *PERMITTED)
    leaf = tmp_path / "leaf"
    leaf.write_text(approve(ca, request_text))
    key = (ca.ca / "key.pem").read_text()
    words = ("authority", "--subject", "x", "--permit", *PERMITTED)
    assert ca.do(*words)["changed"] is False
    assert ca.do("--check", *words, "front.example.net")["changed"] is True
    assert "front" not in limits(ca)
    assert ca.do(*words, "front.example.net")["changed"] is True
    assert "DNS:front.example.net" in limits(ca)
    assert (ca.ca / "key.pem").read_text() == key
    openssl("verify", "-CAfile", str(ca.ca / "ca.pem"), str(leaf))


def test_an_old_authority_gets_limits_when_its_admin_says_so(
    ca: Machine, request_text: str, tmp_path: Path
) -> None:
    leaf = tmp_path / "leaf"
    leaf.write_text(approve(ca, request_text))
    words = ("authority", "--subject", "Authority of the site test", "--permit", *PERMITTED)
    assert ca.do(*words)["changed"] is False
    (ca.ca / "ca.pem").unlink()
    assert ca.do(*words)["changed"] is True
    assert "DNS:cloud.example.org" in limits(ca)
    openssl("verify", "-CAfile", str(ca.ca / "ca.pem"), str(leaf))


SITES = {
    "example": "",
    "all": """\
opennebula: {names: [front.example.net, cloud]}
mariadb: {mode: galera, nodes: [node1, control1], arbitrator: node2}
monitoring: {enabled: true, nagios: [192.0.2.9]}
""",
}


@pytest.mark.parametrize("kind", SITES)
def test_the_authority_of_a_site_may_sign_all_that_its_roles_want(
    kind: str, tmp_path: Path, request_text: str
) -> None:
    folder = EXAMPLE
    if SITES[kind]:
        folder = tmp_path
        text = BASE.replace("install:\n", SITES[kind] + "install:\n", 1)
        node = BASE[BASE.index("  node1:\n") :]
        for old, new in (
            ("node1", "node2"),
            ("SN0002", "SN3"),
            ("20:01:", "20:02:"),
            (".21", ".22"),
        ):
            node = node.replace(old, new)
        (tmp_path / "site.yml").write_text(text + node)
    described = inventory(load_site(folder))
    found = [one for host in described.host_variables.values()
             for one in host.get("tls_certificates", ())]  # fmt: skip
    assert found
    ca = limited(tmp_path / "ca-machine", *described.site_variables["tls_permitted"])
    names = sorted({name for one in found for name in one["hosts"]})
    words = ("approve", "n1", "web", "--days", "9", "--renew-days", "3", "--names", *names)
    ca.do(*words, given=request_text)


def test_a_new_hypervisor_changes_no_limits() -> None:
    """Who trusts the authority from outside, such as Nagios, would refuse the new node."""
    permitted = inventory(load_site(EXAMPLE)).site_variables["tls_permitted"]
    assert permitted == [
        "cloud.example.org", "10.20.0.0/24", "10.30.0.0/16", "198.51.100.0/24", "2001:db8:40::/64",
        "control1", "control2",
    ]  # fmt: skip


# --- renewal -----------------------------------------------------------------------------------


def serve(ca: Machine) -> tuple[int, threading.Thread]:
    """Play systemd's socket: one connection, handed to ``b2ct-tls answer``."""
    listener = socket.create_server(("127.0.0.1", 0))

    def answer() -> None:
        connection, _ = listener.accept()
        with connection, listener:
            subprocess.run(
                [*TOOL, "answer"],
                stdin=connection, stdout=connection, check=True,
                env={**os.environ, **ca.environment},
            )  # fmt: skip

    thread = threading.Thread(target=answer, daemon=True)
    thread.start()
    return int(listener.getsockname()[1]), thread


def test_renewal_on_another_machine(node: Machine, ca: Machine) -> None:
    folder = issued(node, ca, days=20)
    before = (folder / "cert.pem").read_text()
    key = (folder / "key.pem").read_text()
    record = ca.ca / "requests/n1/web.json"
    record.write_text(json.dumps({**json.loads(record.read_text()), "days": 397}))
    assert ca.do("renew")["done"] == ["signed n1/web"]
    assert ca.do("renew")["done"] == []
    port, thread = serve(ca)
    node.service(port=port)
    assert node.do("renew")["done"] == ["renewed web"]
    thread.join(5)
    assert (folder / "cert.pem").read_text() != before
    assert (folder / "key.pem").read_text() == key
    assert node.do("renew") == {"changed": False, "done": []}


def test_an_answer_that_never_ends_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    def drip() -> None:
        with contextlib.suppress(OSError), listener.accept()[0] as connection:
            while not ended.wait(0.02):
                connection.sendall(b"x")

    monkeypatch.setattr(renewal, "REPLY_TIMEOUT_S", 0.3)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ended = threading.Event()
        threading.Thread(target=drip, daemon=True).start()
        settings = {"host": "n1", "authority": "127.0.0.1", "port": listener.getsockname()[1]}
        with pytest.raises(renewal.TlsError, match="no whole answer within"):
            renewal.fetch_certificate("web", settings)
        ended.set()


def test_renewal_on_the_authority_itself(tmp_path: Path) -> None:
    both = Machine(tmp_path / "m", tmp_path / "m/ca")
    (both.services / "ca.pem").write_text(both.do("authority", "--subject", "x")["certificate"])
    folder = both.service()
    issued(both, both, days=5)
    before = (folder / "cert.pem").read_text()
    record = both.ca / "requests/n1/web.json"
    record.write_text(json.dumps({**json.loads(record.read_text()), "days": 100}))
    assert both.do("renew")["done"] == ["signed n1/web", "renewed web"]
    assert (folder / "cert.pem").read_text() != before


def test_a_renewal_that_fails_says_so(node: Machine, ca: Machine) -> None:
    issued(node, ca, days=20)
    done = node.try_("renew")
    assert done.returncode == 1
    assert "the site CA at 127.0.0.1 port 1: " in done.stderr


@pytest.mark.parametrize("line", ["n1 web extra", "../../etc passwd", "n1", "", "n1 ../../x"])
def test_the_open_port_gives_nothing_else(ca: Machine, node: Machine, line: str) -> None:
    issued(node, ca)
    done = ca.try_("answer", given=line + "\n")
    assert (done.returncode, done.stdout) == (0, "")
    assert "BEGIN CERTIFICATE" in ca.try_("answer", given="n1 web\n").stdout


# --- the admin's own certificates --------------------------------------------------------------


def material(authority: trustme.CA, *names: str, **changes: str) -> str:
    made = authority.issue_cert(*names)
    said = {
        "certificate": b"".join(blob.bytes() for blob in made.cert_chain_pems).decode(),
        "key": made.private_key_pem.bytes().decode(),
        "chain": authority.cert_pem.bytes().decode(),
        "owner": "root",
        "group": "root",
    }
    return json.dumps({**said, "names": list(names), **changes})


def test_the_admins_own(node: Machine) -> None:
    folder = node.service(authority="")
    given = material(trustme.CA(), "front.example.org")
    assert node.do("--check", "import", "web", given=given) == {"changed": True}
    assert not (folder / "key.pem").exists()
    assert node.do("import", "web", given=given) == {"changed": True}
    assert node.do("import", "web", given=given) == {"changed": False}
    assert (folder / "fullchain.pem").read_text().count("BEGIN") >= 2
    assert node.do("renew") == {"changed": False, "done": []}


def test_a_wildcard_covers(node: Machine) -> None:
    node.service(authority="")
    given = json.loads(material(trustme.CA(), "*.example.org"))
    assert node.do("import", "web", given=json.dumps({**given, "names": ["a.example.org"]}))
    done = node.try_("import", "web", given=json.dumps({**given, "names": ["a.b.example.org"]}))
    assert "lacks DNS:a.b.example.org" in done.stderr


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"key": "rubbish"}, "is not a PEM key without a passphrase"),
        ({"certificate": "rubbish"}, "is not PEM text"),
        ({"key": trustme.CA().issue_cert("a.b").private_key_pem.bytes().decode()}, "another cert"),
    ],
)
def test_what_is_wrong_with_it_is_told(node: Machine, changes: dict[str, str], words: str) -> None:
    node.service(authority="")
    given = material(trustme.CA(), "front.example.org", **changes)
    done = node.try_("import", "web", given=given)
    assert done.returncode == 1
    assert words in done.stderr
    assert "PRIVATE" not in done.stderr
    assert not (node.services / "web/key.pem").exists()


# --- the checks of b2ct verify -----------------------------------------------------------------


def checks() -> ModuleType:
    path = Path(__file__).parents[3] / "b2ct/verify/checks/test_tls.py"
    spec = importlib.util.spec_from_file_location("checks_test_tls", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_an_authority_without_limits_is_no_failure(ca: Machine, tmp_path: Path) -> None:
    module = checks()
    host = testinfra.get_host("local://")
    module.TLS_FOLDER = str(ca.ca)  # type: ignore[attr-defined]
    with pytest.raises(pytest.skip.Exception, match="can sign for any name"):
        module.test_authority_is_limited(host, SimpleNamespace(advice=True))
    module.TLS_FOLDER = str(limited(tmp_path / "m", *PERMITTED).ca)  # type: ignore[attr-defined]
    module.test_authority_is_limited(host, SimpleNamespace(advice=True))


@pytest.mark.parametrize(
    ("offered", "version", "answer"),
    [
        ("-tls1", "0301", "accepted"),
        ("-tls1", "0302", "refused"),
        ("-tls1_1", "0302", "accepted"),
        ("-tls1_2", "0301", "refused"),
        ("-tls1_2", "0302", "refused"),
        ("-tls1_2", "0303", "accepted"),
    ],
)
def test_the_probe_tells_old_from_new(
    tmp_path: Path, offered: str, version: str, answer: str
) -> None:
    made = trustme.CA().issue_cert("localhost", key_type=trustme.KeyType.RSA)
    made.private_key_and_cert_chain_pem.write_to_path(str(tmp_path / "both.pem"))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server = subprocess.Popen(
        ["openssl", "s_server", "-accept", str(port), "-cert", str(tmp_path / "both.pem"),
         "-cipher", "ALL:@SECLEVEL=0", offered, "-quiet"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, stdin=subprocess.PIPE,
    )  # fmt: skip
    try:
        for _ in range(100):
            with socket.socket() as trial:
                if trial.connect_ex(("127.0.0.1", port)) == 0:
                    break
            threading.Event().wait(0.05)
        done = subprocess.run(  # noqa: PLW1510
            [sys.executable, "-c", checks().PROBE, version, "127.0.0.1", str(port)],
            capture_output=True, text=True, timeout=LONG_TIMEOUT_S,
        )  # fmt: skip
    finally:
        server.kill()
        server.wait()
    assert (done.stdout.strip(), done.stderr) == (answer, "")
