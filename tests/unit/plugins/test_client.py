"""Calls to oned: TLS, logins, what answers strangely; and templates, both ways."""

from __future__ import annotations

import socketserver
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest
import trustme
from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import (
    Client,
    LostError,
    OneError,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import engine
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.merge import (
    differing_attributes,
)
from ansible_collections.b2ct.cloud.plugins.modules import opennebula_host
from hypothesis import given
from hypothesis import strategies as st

from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.attributes import parse as oneds_reading
from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

CLUSTER = {"name": "production"}


@pytest.mark.parametrize(
    ("kind", "words"),
    [
        ("garbage", "is not XML-RPC"),
        ("bomb", "declares an XML document type"),
        ("502", "HTTP status 502"),
    ],
)
def test_strange_answers_are_told(cloud: ModuleCloud, kind: str, words: str) -> None:
    cloud.oned.faults.append(Fault("one.clusterpool.info", kind, times=9))
    assert words in cloud.run_failing("cluster", **CLUSTER)


def test_reading_is_tried_twice_and_changing_once(cloud: ModuleCloud) -> None:
    cloud.oned.faults.append(Fault("one.clusterpool.info", "drop-before"))
    cloud.run_ok("cluster", **CLUSTER)
    cloud.oned.faults.append(Fault("one.cluster.update", "silence", seconds=1.5))
    task = {**CLUSTER, "template": {"RESERVED_CPU": 5}, "timeout": 1}
    words = cloud.run_failing("cluster", **task)
    assert "no answer in time" in words and "may have made this change or not" in words
    assert cloud.run_ok("cluster", **{**task, "timeout": 30})["changed"]


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 300\r\n\r\n<?xml"])
@pytest.mark.parametrize(("method", "sent"), [("one.host.allocate", 1), ("one.host.info", 2)])
def test_only_a_call_that_reads_is_repeated(answer: bytes, method: str, sent: int) -> None:
    """The server takes the whole request, and drops the connection before or in its answer."""
    requests = []

    class Dropping(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.wfile.write(answer)

    with socketserver.TCPServer(("127.0.0.1", 0), Dropping) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        client = Client(f"http://127.0.0.1:{server.server_address[1]}/RPC2", login="ada:secret")
        try:
            with pytest.raises(LostError):
                client.call(method, 1)
        finally:
            server.shutdown()
    assert [method.encode() in request for request in requests] == [True] * sent


def test_nobody_answers(cloud: ModuleCloud) -> None:
    cloud.oned.stop()
    words = cloud.run_failing("cluster", **CLUSTER)
    assert "cannot be reached" in words and "nothing was changed" in words
    assert "systemctl status opennebula" in words


@pytest.mark.parametrize(
    ("endpoint", "words"),
    [
        ("http://one.example.org:2633/RPC2", "unencrypted"),
        ("https://oneadmin:secret@one.example.org/RPC2", "which logs would show"),
        ("one.example.org", "is not an address of oned"),
    ],
)
def test_endpoints_that_are_refused(cloud: ModuleCloud, endpoint: str, words: str) -> None:
    said = cloud.run_failing("cluster", **CLUSTER, endpoint=endpoint)
    assert words in said


def test_login_must_be_closed_to_others(cloud: ModuleCloud) -> None:
    cloud.auth_file.chmod(0o644)
    assert "other users can read the login" in cloud.run_failing("cluster", **CLUSTER)
    cloud.auth_file.chmod(0o600)
    cloud.auth_file.write_text("no login\n")
    assert "contains no login" in cloud.run_failing("cluster", **CLUSTER)
    cloud.auth_file.unlink()
    assert "cannot be read" in cloud.run_failing("cluster", **CLUSTER)


def test_caller_without_rights(cloud: ModuleCloud) -> None:
    cloud.run_ok("user", name="bob", password="bobs-password")
    cloud.auth_file.write_text("bob:bobs-password\n")
    words = cloud.run_failing("cluster", **CLUSTER)
    assert "Not authorized to perform CREATE CLUSTER" in words
    assert "'bob' lacks this right" in words


@pytest.fixture
def tls(cloud: ModuleCloud, tmp_path: Path) -> Iterator[tuple[str, Path]]:
    """A TLS front before the double, as nginx is before oned."""
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("localhost").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    oned = cloud.oned

    class Front(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            import urllib.request

            body = self.rfile.read(int(self.headers["Content-Length"]))
            with urllib.request.urlopen(oned.endpoint, body) as answer:
                text = answer.read()
            self.send_response(200)
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Front)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    yield f"https://localhost:{server.server_address[1]}/RPC2", tmp_path / "ca.pem"
    server.shutdown()
    server.server_close()


def test_tls_endpoint_is_verified(cloud: ModuleCloud, tls: tuple[str, Path]) -> None:
    endpoint, ca_file = tls
    words = cloud.run_failing("cluster", **CLUSTER, endpoint=endpoint)
    assert "certificate" in words and "ca_file" in words and "nothing was changed" in words
    assert cloud.run_ok("cluster", **CLUSTER, endpoint=endpoint, ca_file=str(ca_file))["changed"]
    other = endpoint.replace("localhost", "127.0.0.1")
    assert "is not trusted" in cloud.run_failing(
        "cluster", **CLUSTER, endpoint=other, ca_file=str(ca_file)
    )


def test_login_is_in_no_message(cloud: ModuleCloud) -> None:
    client = Client(cloud.oned.endpoint, str(cloud.auth_file))
    with pytest.raises(OneError) as caught:
        client.call("one.host.info", 77)
    assert PASSWORD not in str(caught.value)
    with pytest.raises(OneError) as caught:
        client.call("one.nothing.known")
    assert "does not accept the call" in str(caught.value)


# -- what must not happen again (as with community.general) ------------------


def test_host_stays_in_its_cluster(cloud: ModuleCloud) -> None:
    cloud.run_ok("cluster", **CLUSTER)
    cloud.run_ok("host", name="node1", cluster="production")
    assert not cloud.run_ok("host", name="node1")["changed"]
    assert cloud.find_object("host", "node1")["clusters"] == [100]
    assert "the cluster 'test' does not exist" in cloud.run_failing(
        "host", name="node1", cluster="test"
    )


def test_host_that_cannot_be_monitored(cloud: ModuleCloud) -> None:
    words = cloud.run_failing("host", name="broken1", wait_timeout=0)
    assert "Error monitoring Host broken1" in words
    assert "host 'broken1' has failed" in cloud.run_ok("host", name="broken1")["warnings"][0]


def test_many_hosts_are_added_before_any_is_waited_for(cloud: ModuleCloud) -> None:
    cloud.run_ok("cluster", **CLUSTER)
    cloud.run_ok("host", name="old")
    names = ["broken1", "old", "later", *(f"node{number}" for number in range(20))]
    hosts = [{"name": name, "cluster": "production"} for name in names]
    task = {"hosts": hosts, "not_ready": ["old", "later"], "wait_timeout": 86400}
    planned = cloud.run_ok("host", check=True, **task)
    assert len(planned["changes"]) == 22 and not cloud.find_object("host", "node0")
    assert planned["diff"][0]["after"].startswith("host 'broken1'\ncluster: production\n")
    cloud.oned.calls.clear()
    answer = cloud.run_ok("host", **task)
    methods = [method for method, *_ in cloud.oned.calls]
    assert methods.count("one.hostpool.info") == methods.count("one.clusterpool.info") == 1
    adding = methods[: len(methods) - methods[::-1].index("one.host.allocate")]
    # A changed host is read twice, encrypted and decrypted, to find its secret attributes.
    assert adding.count("one.host.info") <= 2 * 22, "it has not waited in between"
    assert answer["changes"] == planned["changes"]
    assert sorted(answer["problems"]) == ["broken1", "later"]
    assert answer["problems"]["broken1"].startswith("host 'broken1' has failed: ")
    assert "/var/log/one/monitor.log" in answer["problems"]["broken1"]
    assert [name for name in names if not cloud.find_object("host", name)] == ["later"]
    assert cloud.find_object("host", "old")["clusters"] == [100]
    again = cloud.run_ok("host", **task)
    assert (again["changed"], list(again["problems"])) == (False, ["later"])


def test_hosts_that_are_never_monitored_share_one_timeout(cloud: ModuleCloud, monkeypatch) -> None:
    now = [0.0]
    clock = SimpleNamespace(
        monotonic=lambda: now[0], sleep=lambda seconds: now.append(now.pop() + seconds)
    )
    for module in (engine, opennebula_host):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(opennebula_host.Host, "pending_reason", lambda *_: "it is not monitored")
    answer = cloud.run_ok("host", hosts=[{"name": f"node{n}"} for n in range(5)], wait_timeout=30)
    assert len(answer["problems"]) == 5
    assert 30 < now[0] < 60


@pytest.mark.parametrize("cluster", ["default", "missing"])
def test_secrets_of_several_hosts_are_hidden(cloud: ModuleCloud, cluster: str) -> None:
    secret = {"attributes": {"BMC": "open-sesame"}, "secret_attributes": ["bmc"]}
    answer = cloud.run("host", hosts=[{"name": "a", "cluster": cluster}, {"name": "b", **secret}])
    assert answer.get("failed", False) == (cluster == "missing")
    assert "open-sesame" not in str(answer)


def test_image_that_fails_is_told_in_oneds_words(cloud: ModuleCloud) -> None:
    task = {"name": "broken", "datastore": "default", "size": 5, "type": "datablock"}
    assert "Error copying image" in cloud.run_failing("image", **task)
    assert "state: absent" in cloud.run_failing("image", **task)
    words = cloud.run_failing("image", name="broken", datastore="files")
    assert "has datastore 'default', which cannot be changed" in words


def test_image_in_a_datastore_that_was_just_made(cloud: ModuleCloud) -> None:
    """oned knows no room in it at first, and refuses images until it has looked."""
    cloud.oned.world.image_delay = 1.0
    cloud.run_ok("datastore", name="images", ds_mad="fs", tm_mad="ssh")
    cloud.run_ok("image", name="disk", datastore="images", size=5, type="datablock")


def test_attributes_that_oned_added_stay(cloud: ModuleCloud) -> None:
    task = {"name": "images", "ds_mad": "fs", "tm_mad": "ssh"}
    cloud.run_ok("datastore", **task)
    cloud.run_ok("datastore", **task, template={"LIMIT_MB": 5})
    attributes = cloud.attributes("datastore", "images")
    assert attributes["RESTRICTED_DIRS"] == "/"
    assert attributes["SAFE_DIRS"] == "/var/tmp"
    assert attributes["DISK_TYPE"] == "FILE"


def test_own_safe_folders_keep_that_of_uploads(cloud: ModuleCloud) -> None:
    uploads = "/volume/.b2ct-uploads/"
    cloud.run_ok("datastore", name="default", template={"SAFE_DIRS": f"/old {uploads}"})
    cloud.run_ok("datastore", name="default", template={"SAFE_DIRS": "/srv"})
    assert cloud.attributes("datastore", "default")["SAFE_DIRS"] == f"/srv {uploads}"


def test_security_groups_and_ranges_of_a_network(cloud: ModuleCloud) -> None:
    cloud.run_ok("security_group", name="ssh")
    one = {"type": "IP4", "ip": "10.0.0.5", "size": 10}
    task = {"name": "public", "vn_mad": "bridge", "security_groups": ["ssh"]}
    cloud.run_ok("network", **task, address_ranges=[one])
    assert not cloud.run_ok("network", name="public", address_ranges=[one])["changed"]
    assert cloud.attributes("vn", "public")["SECURITY_GROUPS"] == "100"
    two = {"type": "IP4", "ip": "10.0.1.5", "size": 10}
    cloud.run_ok("network", name="public", address_ranges=[one, two])
    assert len(cloud.find_object("vn", "public")["ranges"]) == 2
    assert not cloud.run_ok("network", name="public", address_ranges=[two])["changed"]
    over = {"type": "IP4", "ip": "10.0.0.1", "size": 10}
    words = cloud.run_failing("network", name="public", address_ranges=[over])
    assert "overlaps range 0" in words and "twice" in words
    cloud.run_ok("network", name="public", address_ranges=[two], purge_address_ranges=True)
    assert [part["IP"] for part in cloud.find_object("vn", "public")["ranges"]] == ["10.0.1.5"]


def test_template_without_vcpu(cloud: ModuleCloud) -> None:
    cloud.run_ok("template", name="small", template={"CPU": 1})
    assert not cloud.run_ok("template", name="small", template={"CPU": 1})["changed"]


def test_own_account_is_kept(cloud: ModuleCloud) -> None:
    assert "logs in as" in cloud.run_failing("user", name="oneadmin", password="another-password")
    assert "logs in as" in cloud.run_failing("user", name="oneadmin", state="absent")


# -- templates -----------------------------------------------------------------------------------

_TEXT = st.text(
    st.characters(
        exclude_categories=("Cs", "Cc"),
        include_characters="\n\t",
        exclude_characters="\ufffe\uffff",
    ),
    max_size=30,
).filter(lambda text: "]]>" not in text)
_KEY = st.from_regex(r"[A-Z][A-Z0-9_]{0,8}", fullmatch=True)
_VECTOR = st.dictionaries(_KEY, _TEXT, min_size=1, max_size=3)
_PART = st.one_of(_TEXT, _VECTOR)


@given(st.dictionaries(_KEY, st.one_of(_PART, st.lists(_PART, min_size=2, max_size=3)), max_size=4))
def test_oned_reads_what_is_written(template: dict[str, object]) -> None:
    wanted = texts.normalised(template)
    try:
        written = texts.compose(wanted)
    except OneError as error:
        assert "backslash" in str(error)
        return
    expected = [
        [key, part]
        for key, value in wanted.items()
        for part in (value if isinstance(value, list) else [value])
    ]
    assert oneds_reading(written) == expected
    if not written.startswith("<"):
        assert texts.parse(written) == wanted


def test_own_syntax_is_read() -> None:
    assert texts.parse('CPU = 1 # half\nNIC=[ NETWORK = "a b",\n  MODEL=virtio ]\nE=\n') == {
        "CPU": "1",
        "NIC": {"NETWORK": "a b", "MODEL": "virtio"},
        "E": "",
    }
    with pytest.raises(OneError, match="line 2"):
        texts.parse("CPU=1\nMEMORY")


@pytest.mark.parametrize(
    ("template", "words"),
    [
        ({"A": None}, "no value"),
        ({"A": {"B": {"C": 1}}}, "nested too deeply"),
        ({"A": "\x07"}, "control character"),
        ({"A": "]]>"}, "cannot store"),
        ({"a b": 1}, "not a key"),
        ({"a": 1, "A": 2}, "twice"),
        ([], "neither"),
    ],
)
def test_what_no_template_holds(template: object, words: str) -> None:
    with pytest.raises(OneError, match=words):
        texts.normalised(template)


def test_only_named_keys_count() -> None:
    present = {"A": "1", "B": "2", "V": {"X": "1", "Y": "2"}, "L": [{"N": "1"}, {"N": "2"}]}
    assert differing_attributes({"A": "1", "V": {"X": "1"}}, present) == {}
    assert differing_attributes({"V": {"X": "3"}}, present) == {"V": {"X": "3", "Y": "2"}}
    assert differing_attributes({"L": [{"N": "2"}, {"N": "1"}]}, present) != {}
    assert differing_attributes({"L": [{"N": "2"}, {"N": "1"}]}, present, ("L",)) == {}
    assert differing_attributes({"NEW": []}, present) == {}
