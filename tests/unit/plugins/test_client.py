"""The modules' oned client (TLS, credentials, bad responses), and template writing and parsing."""

from __future__ import annotations

import socketserver
import ssl
import threading
import time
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
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as template_text
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.merge import (
    differing_attributes,
)
from ansible_collections.b2ct.cloud.plugins.modules import opennebula_host
from hypothesis import given
from hypothesis import strategies as st

from tests.support.doubles.oned import Fault
from tests.support.doubles.oned.attributes import parse as parse_like_oned
from tests.support.opennebula.fixtures import PASSWORD, ModuleCloud, cloud

__all__ = ["cloud"]  # for pytest

pytestmark = pytest.mark.integration

CLUSTER = {"name": "production"}


@pytest.mark.parametrize(
    ("fault_kind", "message"),
    [
        ("garbage", "is not XML-RPC"),
        ("bomb", "declares an XML document type"),
        ("502", "HTTP status 502"),
    ],
)
def test_malformed_responses_and_http_errors_are_reported(
    cloud: ModuleCloud, fault_kind: str, message: str
) -> None:
    cloud.oned.faults.append(Fault("one.clusterpool.info", fault_kind, times=9))
    assert message in cloud.run_failing("cluster", **CLUSTER)


def test_failed_read_is_retried_but_a_timed_out_change_is_not(cloud: ModuleCloud) -> None:
    cloud.oned.faults.append(Fault("one.clusterpool.info", "drop-before"))
    cloud.run_ok("cluster", **CLUSTER)
    cloud.oned.faults.append(Fault("one.cluster.update", "silence", seconds=1.5))
    task = {**CLUSTER, "template": {"RESERVED_CPU": 5}, "timeout": 1}
    message = cloud.run_failing("cluster", **task)
    assert "no answer in time" in message and "may have made this change or not" in message
    assert cloud.run_ok("cluster", **{**task, "timeout": 30})["changed"]


@pytest.mark.parametrize(
    "partial_response", [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 300\r\n\r\n<?xml"]
)
@pytest.mark.parametrize(("method", "attempts"), [("one.host.allocate", 1), ("one.host.info", 2)])
def test_only_a_read_call_is_repeated_after_a_dropped_connection(
    partial_response: bytes, method: str, attempts: int
) -> None:
    """The server reads the request, then drops the connection before or during its response."""
    requests = []

    class DroppingHandler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.wfile.write(partial_response)

    with socketserver.TCPServer(("127.0.0.1", 0), DroppingHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        client = Client(f"http://127.0.0.1:{server.server_address[1]}/RPC2", login="ada:secret")
        try:
            with pytest.raises(LostError):
                client.call(method, 1)
        finally:
            server.shutdown()
    assert [method.encode() in request for request in requests] == [True] * attempts


def test_unreachable_oned_is_reported_with_a_hint(cloud: ModuleCloud) -> None:
    cloud.oned.stop()
    message = cloud.run_failing("cluster", **CLUSTER)
    assert "cannot be reached" in message and "nothing was changed" in message
    assert "systemctl status opennebula" in message


@pytest.mark.parametrize(
    ("endpoint", "message"),
    [
        ("http://one.example.org:2633/RPC2", "unencrypted"),
        ("https://oneadmin:secret@one.example.org/RPC2", "which logs would show"),
        ("one.example.org", "is not an address of oned"),
    ],
)
def test_unencrypted_credential_bearing_or_invalid_endpoint_is_refused(
    cloud: ModuleCloud, endpoint: str, message: str
) -> None:
    error = cloud.run_failing("cluster", **CLUSTER, endpoint=endpoint)
    assert message in error


def test_world_readable_malformed_or_missing_auth_file_is_refused(cloud: ModuleCloud) -> None:
    cloud.auth_file.chmod(0o644)
    assert "other users can read the login" in cloud.run_failing("cluster", **CLUSTER)
    cloud.auth_file.chmod(0o600)
    cloud.auth_file.write_text("no login\n")
    assert "contains no login" in cloud.run_failing("cluster", **CLUSTER)
    cloud.auth_file.unlink()
    assert "cannot be read" in cloud.run_failing("cluster", **CLUSTER)


def test_missing_permission_is_reported_with_the_user_name(cloud: ModuleCloud) -> None:
    cloud.run_ok("user", name="bob", password="bobs-password")
    cloud.auth_file.write_text("bob:bobs-password\n")
    message = cloud.run_failing("cluster", **CLUSTER)
    assert "Not authorized to perform CREATE CLUSTER" in message
    assert "'bob' lacks this right" in message


@pytest.fixture
def tls_proxy(cloud: ModuleCloud, tmp_path: Path) -> Iterator[tuple[str, Path]]:
    """Run a TLS proxy in front of the oned mock, like nginx; yield its URL and the CA file."""
    ca = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    ca.cert_pem.write_to_path(tmp_path / "ca.pem")
    oned = cloud.oned

    class ProxyHandler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            import urllib.request

            body = self.rfile.read(int(self.headers["Content-Length"]))
            with urllib.request.urlopen(oned.endpoint, body) as response:
                response_body = response.read()
            self.send_response(200)
            self.send_header("Content-Length", str(len(response_body)))
            self.end_headers()
            self.wfile.write(response_body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), ProxyHandler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    yield f"https://localhost:{server.server_address[1]}/RPC2", tmp_path / "ca.pem"
    server.shutdown()
    server.server_close()


def test_tls_endpoint_is_verified(cloud: ModuleCloud, tls_proxy: tuple[str, Path]) -> None:
    endpoint, ca_file = tls_proxy
    message = cloud.run_failing("cluster", **CLUSTER, endpoint=endpoint)
    assert "certificate" in message and "ca_file" in message and "nothing was changed" in message
    assert cloud.run_ok("cluster", **CLUSTER, endpoint=endpoint, ca_file=str(ca_file))["changed"]
    endpoint_by_ip = endpoint.replace("localhost", "127.0.0.1")
    assert "is not trusted" in cloud.run_failing(
        "cluster", **CLUSTER, endpoint=endpoint_by_ip, ca_file=str(ca_file)
    )


def test_password_appears_in_no_error_message(cloud: ModuleCloud) -> None:
    client = Client(cloud.oned.endpoint, str(cloud.auth_file))
    with pytest.raises(OneError) as caught:
        client.call("one.host.info", 77)
    assert PASSWORD not in str(caught.value)
    with pytest.raises(OneError) as caught:
        client.call("one.nothing.known")
    assert "does not accept the call" in str(caught.value)


# -- regressions known from the community.general modules --


def test_host_stays_in_its_cluster_if_the_task_names_none(cloud: ModuleCloud) -> None:
    cloud.run_ok("cluster", **CLUSTER)
    cloud.run_ok("host", name="node1", cluster="production")
    assert not cloud.run_ok("host", name="node1")["changed"]
    assert cloud.find_object("host", "node1")["clusters"] == [100]
    assert "the cluster 'test' does not exist" in cloud.run_failing(
        "host", name="node1", cluster="test"
    )


def test_host_that_cannot_be_monitored_fails_when_added_and_warns_later(cloud: ModuleCloud) -> None:
    """The mock puts a host whose name starts with ``broken`` into ERROR."""
    message = cloud.run_failing("host", name="broken1", wait_timeout=0)
    assert "Error monitoring Host broken1" in message
    assert "host 'broken1' has failed" in cloud.run_ok("host", name="broken1")["warnings"][0]


def test_many_hosts_are_added_before_any_is_waited_for(cloud: ModuleCloud) -> None:
    """One task adds 21 hosts and moves the existing ``old``, which makes 22 changes.

    Hosts in ``not_ready`` are changed if they exist, but are not added, so ``later`` is only
    reported. The mock puts ``broken1`` into ERROR.
    """
    cloud.run_ok("cluster", **CLUSTER)
    cloud.run_ok("host", name="old")
    names = ["broken1", "old", "later", *(f"node{index}" for index in range(20))]
    hosts = [{"name": name, "cluster": "production"} for name in names]
    task = {"hosts": hosts, "not_ready": ["old", "later"], "wait_timeout": 86400}
    dry_run = cloud.run_ok("host", check=True, **task)
    assert len(dry_run["changes"]) == 22 and not cloud.find_object("host", "node0")
    assert dry_run["diff"][0]["after"].startswith("host 'broken1'\ncluster: production\n")
    cloud.oned.calls.clear()
    result = cloud.run_ok("host", **task)
    methods = [method for method, *_ in cloud.oned.calls]
    assert methods.count("one.hostpool.info") == methods.count("one.clusterpool.info") == 1
    calls_while_adding = methods[: len(methods) - methods[::-1].index("one.host.allocate")]
    # A changed host is read twice, encrypted and decrypted, to find its secret attributes.
    assert calls_while_adding.count("one.host.info") <= 2 * 22, "it has not waited in between"
    assert result["changes"] == dry_run["changes"]
    assert sorted(result["problems"]) == ["broken1", "later"]
    assert result["problems"]["broken1"].startswith("host 'broken1' has failed: ")
    assert "/var/log/one/monitor.log" in result["problems"]["broken1"]
    assert [name for name in names if not cloud.find_object("host", name)] == ["later"]
    assert cloud.find_object("host", "old")["clusters"] == [100]
    second_result = cloud.run_ok("host", **task)
    assert (second_result["changed"], list(second_result["problems"])) == (False, ["later"])


def test_hosts_that_are_never_monitored_share_one_timeout(cloud: ModuleCloud, monkeypatch) -> None:
    """On a fake clock, five hosts must take one timeout of 30 s, and not five."""
    now = [0.0]
    clock = SimpleNamespace(
        monotonic=lambda: now[0], sleep=lambda seconds: now.append(now.pop() + seconds)
    )
    for module in (engine, opennebula_host):
        monkeypatch.setattr(module, "time", clock)
    monkeypatch.setattr(opennebula_host.Host, "pending_reason", lambda *_: "it is not monitored")
    result = cloud.run_ok(
        "host", hosts=[{"name": f"node{index}"} for index in range(5)], wait_timeout=30
    )
    assert len(result["problems"]) == 5
    assert 30 < now[0] < 60


@pytest.mark.parametrize("cluster", ["default", "missing"])
def test_secrets_of_several_hosts_are_hidden(cloud: ModuleCloud, cluster: str) -> None:
    """The secret of host b stays out of the result, even if the task fails for host a."""
    secret = {"attributes": {"BMC": "open-sesame"}, "secret_attributes": ["bmc"]}
    result = cloud.run("host", hosts=[{"name": "a", "cluster": cluster}, {"name": "b", **secret}])
    assert result.get("failed", False) == (cluster == "missing")
    assert "open-sesame" not in str(result)


def test_failed_image_is_reported_with_oneds_error_message(cloud: ModuleCloud) -> None:
    """The mock fails an image named ``broken``. A rerun advises to remove it."""
    task = {"name": "broken", "datastore": "default", "size": 5, "type": "datablock"}
    assert "Error copying image" in cloud.run_failing("image", **task)
    assert "state: absent" in cloud.run_failing("image", **task)
    message = cloud.run_failing("image", name="broken", datastore="files")
    assert "has datastore 'default', which cannot be changed" in message


def test_image_creation_waits_until_a_new_datastore_is_monitored(cloud: ModuleCloud) -> None:
    """oned sees no free space in a new datastore, and refuses images until it has measured it."""
    cloud.oned.world.image_delay = 1.0
    cloud.run_ok("datastore", name="images", ds_mad="fs", tm_mad="ssh")
    cloud.run_ok("image", name="disk", datastore="images", size=5, type="datablock")


def test_image_creation_waits_for_a_slow_driver(cloud: ModuleCloud, monkeypatch) -> None:
    """oned answers only after the datastore's driver has examined the source."""
    call = cloud.oned.call

    def slow_call(method, *arguments):
        if method == "one.image.allocate":
            time.sleep(6)
        return call(method, *arguments)

    monkeypatch.setattr(cloud.oned, "call", slow_call)
    cloud.run_ok("image", name="disk", datastore="default", size=5, type="datablock", timeout=5)


def test_datastore_update_keeps_the_attributes_that_oned_added(cloud: ModuleCloud) -> None:
    task = {"name": "images", "ds_mad": "fs", "tm_mad": "ssh"}
    cloud.run_ok("datastore", **task)
    cloud.run_ok("datastore", **task, template={"LIMIT_MB": 5})
    attributes = cloud.attributes("datastore", "images")
    assert attributes["RESTRICTED_DIRS"] == "/"
    assert attributes["SAFE_DIRS"] == "/var/tmp"
    assert attributes["DISK_TYPE"] == "FILE"


def test_network_ranges_are_added_or_purged_and_security_groups_are_kept(
    cloud: ModuleCloud,
) -> None:
    """A range that the task omits is removed only with ``purge_address_ranges``.

    Security group 100 is ``ssh``, and stays although later tasks do not name it.
    """
    cloud.run_ok("security_group", name="ssh")
    first_range = {"type": "IP4", "ip": "10.0.0.5", "size": 10}
    task = {"name": "public", "vn_mad": "bridge", "security_groups": ["ssh"]}
    cloud.run_ok("network", **task, address_ranges=[first_range])
    assert not cloud.run_ok("network", name="public", address_ranges=[first_range])["changed"]
    assert cloud.attributes("vn", "public")["SECURITY_GROUPS"] == "100"
    second_range = {"type": "IP4", "ip": "10.0.1.5", "size": 10}
    cloud.run_ok("network", name="public", address_ranges=[first_range, second_range])
    assert len(cloud.find_object("vn", "public")["ranges"]) == 2
    assert not cloud.run_ok("network", name="public", address_ranges=[second_range])["changed"]
    overlapping_range = {"type": "IP4", "ip": "10.0.0.1", "size": 10}
    message = cloud.run_failing("network", name="public", address_ranges=[overlapping_range])
    assert "overlaps range 0" in message and "twice" in message
    cloud.run_ok("network", name="public", address_ranges=[second_range], purge_address_ranges=True)
    assert [
        address_range["IP"] for address_range in cloud.find_object("vn", "public")["ranges"]
    ] == ["10.0.1.5"]


def test_template_without_vcpu_is_idempotent(cloud: ModuleCloud) -> None:
    cloud.run_ok("template", name="small", template={"CPU": 1})
    assert not cloud.run_ok("template", name="small", template={"CPU": 1})["changed"]


def test_user_module_refuses_to_change_or_remove_the_account_it_logs_in_as(
    cloud: ModuleCloud,
) -> None:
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
def test_composed_template_parses_in_oned_to_the_same_attributes(
    template: dict[str, object],
) -> None:
    """Only a backslash may make a template unwritable. XML output starts with ``<``."""
    attributes = template_text.normalised(template)
    try:
        composed = template_text.compose(attributes)
    except OneError as error:
        assert "backslash" in str(error)
        return
    expected = [
        [key, part]
        for key, value in attributes.items()
        for part in (value if isinstance(value, list) else [value])
    ]
    assert parse_like_oned(composed) == expected
    if not composed.startswith("<"):
        assert template_text.parse(composed) == attributes


def test_opennebula_template_syntax_is_parsed_and_errors_name_the_line() -> None:
    assert template_text.parse(
        'CPU = 1 # half\nNIC=[ NETWORK = "a b",\n  MODEL=virtio ]\nE=\n'
    ) == {
        "CPU": "1",
        "NIC": {"NETWORK": "a b", "MODEL": "virtio"},
        "E": "",
    }
    with pytest.raises(OneError, match="line 2"):
        template_text.parse("CPU=1\nMEMORY")


@pytest.mark.parametrize(
    ("template", "message"),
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
def test_keys_and_values_that_a_template_cannot_hold_are_refused(
    template: object, message: str
) -> None:
    with pytest.raises(OneError, match=message):
        template_text.normalised(template)


def test_differing_attributes_compares_only_the_desired_keys() -> None:
    """The result has the values to send. The third argument names lists without an order."""
    present = {"A": "1", "B": "2", "V": {"X": "1", "Y": "2"}, "L": [{"N": "1"}, {"N": "2"}]}
    assert differing_attributes({"A": "1", "V": {"X": "1"}}, present) == {}
    assert differing_attributes({"V": {"X": "3"}}, present) == {"V": {"X": "3", "Y": "2"}}
    assert differing_attributes({"L": [{"N": "2"}, {"N": "1"}]}, present) != {}
    assert differing_attributes({"L": [{"N": "2"}, {"N": "1"}]}, present, ("L",)) == {}
    assert differing_attributes({"NEW": []}, present) == {}
