"""Tests of checks that must fail when a service runs but is useless to its clients."""

from __future__ import annotations

import base64
import contextlib
import getpass
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trustme

from b2ct.load import load_site
from b2ct.verify import clients
from b2ct.verify.checks import (
    test_batch,
    test_cvmfs_client,
    test_lvs,
    test_mariadb,
    test_monitoring,
    test_opennebula_frontend,
    test_squid,
    test_system,
    test_tls,
)
from b2ct.verify.failure import CheckError
from tests.support.network.lvs_rules import run_in_new_netns
from tests.support.verify.clients import HOST, Answer, Program, fake_program, http_server

__all__ = ["fake_program"]  # for pytest

pytestmark = pytest.mark.integration

ACCESS_DENIED: Answer = (403, {"X-Squid-Error": "ERR_ACCESS_DENIED 0"}, "")
CONNECT_FAILED: Answer = (503, {"X-Squid-Error": "ERR_CONNECT_FAIL 111"}, "")


@pytest.mark.parametrize(
    ("response", "resolves", "expected_exception"),
    [
        ((404, {}, ""), True, None),
        (ACCESS_DENIED, False, CheckError),
        (CONNECT_FAILED, True, CheckError),
        (CONNECT_FAILED, False, pytest.skip.Exception),
    ],
)
def test_squid_check_fails_if_fetch_fails_and_skips_without_dns(
    fake_program: Program, response: Answer, resolves: bool, expected_exception: Any
) -> None:
    """A fake squid gives ``response`` for b.example. Even a 404 proves that it can fetch."""
    fake_program("getent", "true" if resolves else "false")
    kinds = ("conditions_servers", "package_hosts", "image_hosts", "further_hosts")
    variables: dict[str, Any] = {f"squid_{kind}": [] for kind in kinds}
    variables |= {
        "squid_stratum_ones": [".a.example", "b.example"],
        "squid_destination_ports": [80],
    }
    with (
        http_server(
            lambda request: response if request.path == "http://b.example:80/" else ACCESS_DENIED
        ) as port,
        pytest.raises(expected_exception) if expected_exception else contextlib.nullcontext(),
    ):
        test_squid.test_fetches(HOST, variables | {"squid_port": port})


@pytest.mark.parametrize(
    ("failing_path", "response", "expected_error"),
    [
        ("b.example/cvmfs/y.example", CONNECT_FAILED, None),
        ("b.example/cvmfs/y.example", ACCESS_DENIED, "refuses b.example: add"),
        ("b.example/cvmfs/config.example", ACCESS_DENIED, "refuses b.example: add"),
        ("/cvmfs/y.example", CONNECT_FAILED, "no server of y.example answers through"),
    ],
)
def test_cvmfs_check_requests_each_server_through_each_cache(
    fake_program: Program, failing_path: str, response: Answer, expected_error: str | None
) -> None:
    """One of two fake caches gives ``response`` for the URLs that contain ``failing_path``.

    One unreachable server is tolerated. A denied server, or a repository without any server, is
    not.
    """
    servers = "http://a.example/cvmfs/@fqrn@;http://b.example/cvmfs/@fqrn@"
    cvmfs_config = (
        f"CVMFS_SERVER_URL='{servers}'    # from /x\nCVMFS_CONFIG_REPOSITORY=config.example"
    )
    fake_program("cvmfs2", f'echo "{cvmfs_config}"')
    with (
        http_server(lambda _: (200, {}, "")) as good_port,
        http_server(
            lambda request: response if failing_path in request.path else (200, {}, "")
        ) as faulty_port,
        pytest.raises(AssertionError, match=expected_error)
        if expected_error
        else contextlib.nullcontext(),
    ):
        variables = {
            "cvmfs_client_proxies": [
                f"http://127.0.0.1:{port}" for port in (good_port, faulty_port)
            ],
            "cvmfs_client_repositories": ["x.example", "y.example"],
        }
        test_cvmfs_client.test_caches_answer(HOST, variables)


@pytest.mark.parametrize(
    ("proxy", "failovers"),
    [("http://c:3128", 0), ("http://c:3128", 2), ("DIRECT", 0), ("http://backup:3126", 1)],
)
def test_cvmfs_client_bypassing_cache_fails_but_failover_only_warns(
    fake_program: Program, proxy: str, failovers: int
) -> None:
    """``proxy`` is the client's active proxy, and the site's own cache is http://c:3128."""
    fake_program("mountpoint", "true")
    fake_program("find", "true")
    lines = f"Active proxy: [0] {proxy}\ndownload.n_proxy_failover|{failovers}|Number of"
    fake_program("cvmfs_talk", f"echo '{lines}'")
    variables = {"cvmfs_client_proxies": ["http://c:3128"], "cvmfs_client_repositories": ["x.y"]}
    warnings: list[str] = []
    if proxy in variables["cvmfs_client_proxies"] or failovers:
        test_cvmfs_client.test_repositories(HOST, variables, warnings.append)
        assert len(warnings) == bool(failovers)
    else:
        with pytest.raises(AssertionError, match=f"x.y goes past the cache: its proxy is {proxy}"):
            test_cvmfs_client.test_repositories(HOST, variables, warnings.append)


def test_squid_check_fails_when_cache_denies_one_cvmfs_server() -> None:
    """A server that squid allows but cannot reach does not fail this check."""
    job: Any = SimpleNamespace(site=load_site(Path(__file__).parents[3] / "inventories/example"))
    with http_server(lambda _: CONNECT_FAILED) as port:
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)
    with (
        http_server(
            lambda request: ACCESS_DENIED if "nikhef" in request.path else (200, {}, "")
        ) as port,
        pytest.raises(AssertionError, match=r"it refuses cvmfs01\.nikhef\.nl, so"),
    ):
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)


def test_upstream_403_is_not_blamed_on_squids_allow_list() -> None:
    """The 403 has no X-Squid-Error header, so it comes from the CVMFS server."""
    job: Any = SimpleNamespace(site=load_site(Path(__file__).parents[3] / "inventories/example"))
    with (
        http_server(lambda request: (403 if "nikhef" in request.path else 200, {}, "")) as port,
        pytest.raises(AssertionError, match=r"^it allows cvmfs01\.nikhef\.nl, but gets 403"),
    ):
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)


@pytest.mark.parametrize("fallback", ["", ";DIRECT"])
def test_cvmfs_config_without_direct_fallback_warns_but_wrong_proxy_fails(fallback: str) -> None:
    """Earlier releases configured the client without the DIRECT fallback."""
    node: Any = SimpleNamespace(check_output=lambda _: f"x.y\nhttp://c:3128{fallback}")
    variables = {"cvmfs_client_proxies": ["http://c:3128"], "cvmfs_client_repositories": ["x.y"]}
    warnings: list[str] = []
    test_cvmfs_client.test_configuration(node, variables, warnings.append)
    assert len(warnings) == (not fallback)
    variables["cvmfs_client_proxies"] = ["http://other:3128"]
    with pytest.raises(AssertionError, match="deploy the stage cache"):
        test_cvmfs_client.test_configuration(node, variables, warnings.append)


@pytest.mark.parametrize("alert_name", ["SquidRefuses", "SquidHitsLow", "VmFailed", "VmsNotPlaced"])
def test_alerts_that_users_can_trigger_are_only_warnings(
    monkeypatch: pytest.MonkeyPatch, alert_name: str
) -> None:
    def alert(name: str) -> dict[str, Any]:
        return {"state": "firing", "labels": {"alertname": name}, "annotations": {"summary": name}}

    alerts = [alert(alert_name)]
    warnings = list[str]()
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": alerts})
    test_monitoring.test_no_alert_is_raised(HOST, warnings.append)
    assert warnings == [alert_name]
    alerts.append(alert("SquidDown"))
    with pytest.raises(AssertionError, match=r"^SquidDown\b"):
        test_monitoring.test_no_alert_is_raised(HOST, warnings.append)


def test_batch_check_fails_for_partition_that_cannot_start_jobs(fake_program: Program) -> None:
    """Each sinfo line is a partition, its state and a node's state, where ~ means powered down."""
    fake_program("sinfo", "echo a up down~; echo a up idle~")
    test_batch.test_partitions_take_jobs(HOST, {})
    fake_program("sinfo", "echo a up drained~; echo b down idle~; echo c up allocated")
    with pytest.raises(AssertionError, match="no job can start in a, b;"):
        test_batch.test_partitions_take_jobs(HOST, {})


def test_batch_check_tolerates_drained_nodes_only_for_paused_cloud(fake_program: Program) -> None:
    """Partition b is a remote cloud into which partition a bursts.

    A paused cloud's nodes are drained and powered down (~) or powering down (%). Each sinfo line is
    a partition, its state and a node's state.
    """
    variables = {"batch_clouds": [{"name": "b", "overflow_of": "a"}]}
    fake_program("sinfo", "echo a up drained~; echo b up drained~; echo b up drained%")
    test_batch.test_partitions_take_jobs(HOST, variables)
    fake_program("sinfo", "echo a up drained; echo b down idle~")
    with pytest.raises(AssertionError, match="no job can start in a, b;"):
        test_batch.test_partitions_take_jobs(HOST, variables)
    fake_program("sinfo", "echo a up idle~; echo b up idle~; echo b up inval")
    with pytest.raises(AssertionError, match="Slurm refuses a worker in b;"):
        test_batch.test_partitions_take_jobs(HOST, variables)


@pytest.mark.parametrize(
    ("local_state", "remote_state", "cause"),
    [
        ("up idle~", "up down", "outside"),
        ("up idle~", "up inval", "outside"),
        ("up idle~", "down idle~", "site"),
        ("up inval", "up idle~", "site"),
        ("up down", "up inval", "site"),
    ],
)
def test_a_remote_clouds_failed_workers_are_not_the_sites_fault(
    fake_program, local_state, remote_state, cause
):
    """Each state is "PARTITION-STATE NODE-STATE", for the local partition and the remote one.

    A remote cloud can make its workers fail, but only this site can set a partition down.
    """
    variables = {"batch_clouds": [{"name": "b", "overflow_of": "a"}]}
    fake_program("sinfo", f"echo a {local_state}; echo b {remote_state}")
    with pytest.raises(AssertionError) as failure:
        test_batch.test_partitions_take_jobs(HOST, variables)
    assert getattr(failure.value, "cause", "site") == cause


def test_mariadb_check_fails_when_password_in_oned_conf_is_refused(
    fake_program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The password has a quote, a bracket and a comma, and must not be on the command line."""
    oned_conf = tmp_path / "oned.conf"
    monkeypatch.setattr(test_mariadb, "ONED_CONF", str(oned_conf))
    deny_access = 'echo "ERROR 1045 (28000): Access denied" >&2; exit 1'
    fake_program(
        "mariadb", f"""[ "$MYSQL_PWD" = 'a"], b' ] || {{ {deny_access}; }}; echo "$@" | grep -v ]"""
    )
    text = '# DB = [ BACKEND = "x" ]\nDB = [\n BACKEND = "mysql", SERVER = "localhost", PORT = 0,\n'
    text += ' USER = "oneadmin", PASSWD = "a\\"], b", DB_NAME = "opennebula" ]\n'
    oned_conf.write_text(text)
    test_mariadb.test_oned_logs_in(HOST)
    oned_conf.write_text(text.replace(", b", ""))
    with pytest.raises(AssertionError, match="Access denied"):
        test_mariadb.test_oned_logs_in(HOST)


def test_nrpe_check_fails_when_a_plugin_is_missing(
    fake_program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_program("runuser", 'shift 3; exec "$@"')
    file = tmp_path / "nrpe.cfg"
    monkeypatch.setattr(test_monitoring, "NRPE_CONFIG", str(file))
    text = f"nrpe_user={getpass.getuser()}\ncommand[check_load]=echo WARNING 5%; exit 1\n"
    file.write_text(text)
    test_monitoring.test_nrpe_commands_give_a_state(HOST, {"monitoring_nrpe_hosts": ["a"]})
    file.write_text(f"{text}command[check_disk]={tmp_path}/check_disk\n")
    with pytest.raises(AssertionError, match="check_disk ends with 127"):
        test_monitoring.test_nrpe_commands_give_a_state(HOST, {"monitoring_nrpe_hosts": ["a"]})


def test_tls_check_fails_when_server_still_uses_old_certificate(
    fake_program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old_cert, new_cert = (trustme.CA().issue_cert("localhost") for _ in range(2))
    services = ({"name": "opennebula", "folder": str(tmp_path)},)
    with http_server(lambda _: (200, {}, ""), old_cert) as port:
        monkeypatch.setattr(test_tls, "TLS_PORTS", (port,))
        fake_program("ss", f"echo LISTEN 0 5 127.0.0.1:{port} 0.0.0.0:*")
        old_cert.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
        test_tls.test_certificates_are_in_use(HOST, services)
        new_cert.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
        with pytest.raises(AssertionError, match="shows another one"):
            test_tls.test_certificates_are_in_use(HOST, services)


def test_check_fails_when_internal_port_listens_outside_loopback(fake_program: Program) -> None:
    fake_program(
        "ss", "echo 'LISTEN 0 5 127.0.0.1:2633 0.0.0.0:*'; echo 'LISTEN 0 5 [::1]:2616 *:*'"
    )
    test_opennebula_frontend.test_inner_ports(HOST, {})
    fake_program("ss", "echo 'LISTEN 0 5 192.0.2.10:5030 0.0.0.0:*'")
    with pytest.raises(AssertionError, match="OneGate on port 5030"):
        test_opennebula_frontend.test_inner_ports(HOST, {})


@pytest.mark.parametrize("option", ["rw", "ro"])
def test_check_fails_only_for_read_only_file_system(option: str) -> None:
    class HostWithMount:
        """A fake host that runs commands with a separate tmpfs mounted on /var/log."""

        def run(self, command: str, folder: str) -> Any:
            script = f"mount -t tmpfs -o {option} none /var/log && {command % '/var/log'}"
            result = run_in_new_netns(f"unshare --mount sh -c '{script}'")
            return type("Done", (), {"rc": result.returncode})

    with pytest.raises(AssertionError) if option == "ro" else contextlib.nullcontext():
        test_system.test_nothing_went_read_only(HostWithMount())  # type: ignore[arg-type]


def test_squid_check_fails_unless_squid_refuses_an_unlisted_host() -> None:
    requests = []

    def refuse(request: Any) -> Answer:
        requests.append((request.command, request.path, request.headers["Host"]))
        return ACCESS_DENIED

    with http_server(refuse) as port:
        test_squid.test_refuses_other_hosts(HOST, {"squid_port": port})
    assert requests == [("GET", "http://not-listed.invalid/", "not-listed.invalid")]
    with (
        http_server(lambda _: CONNECT_FAILED) as port,
        pytest.raises(AssertionError, match="it answers 503 instead of 403"),
    ):
        test_squid.test_refuses_other_hosts(HOST, {"squid_port": port})


def test_plain_http_probe_sends_its_body_and_prints_the_redirection() -> None:
    def redirect(request: Any) -> Answer:
        body = request.rfile.read(int(request.headers["Content-Length"])).decode()
        return 301, {"Location": f"https://{request.headers['Host']}{request.path}?{body}"}, ""

    with http_server(redirect) as port:
        output = clients.run(HOST, clients.PLAIN_HTTP, str(port), "POST", "front", "/RPC2", "x")
    assert output == "301 https://front/RPC2?x"


def test_monitoring_client_logs_in_only_if_given_a_password_file(tmp_path: Path) -> None:
    password_file = tmp_path / "password"
    password_file.write_text("sesame\n")
    expected_login = "Basic " + base64.b64encode(b"b2ct:sesame").decode()

    def require_login(request: Any) -> Answer:
        is_logged_in = request.headers["Authorization"] == expected_login
        return (200, {}, "healthy") if is_logged_in else (401, {}, "")

    program = test_monitoring.HTTP_GET_SCRIPT
    with http_server(require_login) as port:
        url = f"http://127.0.0.1:{port}/-/healthy"
        assert clients.run(HOST, program, url, str(password_file)) == "healthy"
        with pytest.raises(AssertionError, match="HTTP Error 401"):
            clients.run(HOST, program, url)


def test_tcp_probe_fails_until_the_port_listens() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        port = str(server.getsockname()[1])
        with pytest.raises(AssertionError, match="Connection refused"):
            clients.run(HOST, test_lvs.CONNECT_SCRIPT, "127.0.0.1", port)
        server.listen()
        clients.run(HOST, test_lvs.CONNECT_SCRIPT, "127.0.0.1", port)
