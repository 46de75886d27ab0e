"""Checks that must fail while a service runs but is of no use to its clients."""

from __future__ import annotations

import contextlib
import getpass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trustme

from b2ct.load import load_site
from b2ct.verify.checks import (
    test_batch,
    test_cvmfs_client,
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

DENIED: Answer = (403, {"X-Squid-Error": "ERR_ACCESS_DENIED 0"}, "")
BLOCKED: Answer = (503, {"X-Squid-Error": "ERR_CONNECT_FAIL 111"}, "")


@pytest.mark.parametrize(
    ("answer", "resolves", "outcome"),
    [
        ((404, {}, ""), True, None),
        (DENIED, False, CheckError),
        (BLOCKED, True, CheckError),
        (BLOCKED, False, pytest.skip.Exception),
    ],
)
def test_a_cache_that_fetches_nothing(
    fake_program: Program, answer: Answer, resolves: bool, outcome: Any
) -> None:
    fake_program("getent", "true" if resolves else "false")
    kinds = ("conditions_servers", "package_hosts", "image_hosts", "further_hosts")
    variables: dict[str, Any] = {f"squid_{kind}": [] for kind in kinds}
    variables |= {
        "squid_stratum_ones": [".a.example", "b.example"],
        "squid_destination_ports": [80],
    }
    with (
        http_server(
            lambda asked: answer if asked.path == "http://b.example:80/" else DENIED
        ) as port,
        pytest.raises(outcome) if outcome else contextlib.nullcontext(),
    ):
        test_squid.test_fetches(HOST, variables | {"squid_port": port})


@pytest.mark.parametrize(
    ("last", "answer", "said"),
    [
        ("b.example/cvmfs/y.example", BLOCKED, None),
        ("b.example/cvmfs/y.example", DENIED, "refuses b.example: add"),
        ("b.example/cvmfs/config.example", DENIED, "refuses b.example: add"),
        ("/cvmfs/y.example", BLOCKED, "no server of y.example answers through"),
    ],
)
def test_each_cache_is_asked_for_each_server_of_cvmfs(
    fake_program: Program, last: str, answer: Answer, said: str | None
) -> None:
    servers = "http://a.example/cvmfs/@fqrn@;http://b.example/cvmfs/@fqrn@"
    shown = f"CVMFS_SERVER_URL='{servers}'    # from /x\nCVMFS_CONFIG_REPOSITORY=config.example"
    fake_program("cvmfs2", f'echo "{shown}"')
    with (
        http_server(lambda _: (200, {}, "")) as good,
        http_server(lambda asked: answer if last in asked.path else (200, {}, "")) as other,
        pytest.raises(AssertionError, match=said) if said else contextlib.nullcontext(),
    ):
        variables = {
            "cvmfs_client_proxies": [f"http://127.0.0.1:{port}" for port in (good, other)],
            "cvmfs_client_repositories": ["x.example", "y.example"],
        }
        test_cvmfs_client.test_caches_answer(HOST, variables)


@pytest.mark.parametrize(
    ("proxy", "failovers"),
    [("http://c:3128", 0), ("http://c:3128", 2), ("DIRECT", 0), ("http://backup:3126", 1)],
)
def test_a_client_of_cvmfs_that_goes_past_the_cache(
    fake_program: Program, proxy: str, failovers: int
) -> None:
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


def test_a_cache_that_refuses_one_server_of_cvmfs() -> None:
    job: Any = SimpleNamespace(site=load_site(Path(__file__).parents[3] / "inventories/example"))
    with http_server(lambda _: BLOCKED) as port:
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)
    with (
        http_server(lambda asked: DENIED if "nikhef" in asked.path else (200, {}, "")) as port,
        pytest.raises(AssertionError, match=r"it refuses cvmfs01\.nikhef\.nl, so"),
    ):
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)


def test_a_403_that_is_not_the_caches_own_gets_no_advice_about_its_lists() -> None:
    job: Any = SimpleNamespace(site=load_site(Path(__file__).parents[3] / "inventories/example"))
    with (
        http_server(lambda asked: (403 if "nikhef" in asked.path else 200, {}, "")) as port,
        pytest.raises(AssertionError, match=r"^it allows cvmfs01\.nikhef\.nl, but gets 403"),
    ):
        test_squid.test_allows_all_cvmfs_servers(HOST, {"squid_port": port}, job)


@pytest.mark.parametrize("fallback", ["", ";DIRECT"])
def test_a_client_of_cvmfs_that_an_earlier_release_has_deployed(fallback: str) -> None:
    node: Any = SimpleNamespace(check_output=lambda _: f"x.y\nhttp://c:3128{fallback}")
    variables = {"cvmfs_client_proxies": ["http://c:3128"], "cvmfs_client_repositories": ["x.y"]}
    warnings: list[str] = []
    test_cvmfs_client.test_configuration(node, variables, warnings.append)
    assert len(warnings) == (not fallback)
    variables["cvmfs_client_proxies"] = ["http://other:3128"]
    with pytest.raises(AssertionError, match="deploy the stage cache"):
        test_cvmfs_client.test_configuration(node, variables, warnings.append)


@pytest.mark.parametrize("raised", ["SquidRefuses", "SquidHitsLow", "VmFailed", "VmsNotPlaced"])
def test_a_user_cannot_fail_verify_by_raising_an_alert(
    monkeypatch: pytest.MonkeyPatch, raised: str
) -> None:
    def alert(name: str) -> dict[str, Any]:
        return {"state": "firing", "labels": {"alertname": name}, "annotations": {"summary": name}}

    alerts = [alert(raised)]
    warnings = list[str]()
    monkeypatch.setattr(test_monitoring, "_query_prometheus", lambda *_: {"alerts": alerts})
    test_monitoring.test_no_alert_is_raised(HOST, warnings.append)
    assert warnings == [raised]
    alerts.append(alert("SquidDown"))
    with pytest.raises(AssertionError, match=r"^SquidDown\b"):
        test_monitoring.test_no_alert_is_raised(HOST, warnings.append)


def test_a_queue_whose_nodes_are_down(fake_program: Program) -> None:
    fake_program("sinfo", "echo a up down~; echo a up idle~")
    test_batch.test_partitions_take_jobs(HOST, {})
    fake_program("sinfo", "echo a up drained~; echo b down idle~; echo c up allocated")
    with pytest.raises(AssertionError, match="no job can start in a, b;"):
        test_batch.test_partitions_take_jobs(HOST, {})


def test_only_a_paused_cloud_is_excused(fake_program: Program) -> None:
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
    ("home", "remote", "cause"),
    [
        ("up idle~", "up down", "outside"),
        ("up idle~", "up inval", "outside"),
        ("up idle~", "down idle~", "site"),
        ("up inval", "up idle~", "site"),
        ("up down", "up inval", "site"),
    ],
)
def test_a_remote_clouds_failed_workers_are_not_the_sites_fault(fake_program, home, remote, cause):
    variables = {"batch_clouds": [{"name": "b", "overflow_of": "a"}]}
    fake_program("sinfo", f"echo a {home}; echo b {remote}")
    with pytest.raises(AssertionError) as failure:
        test_batch.test_partitions_take_jobs(HOST, variables)
    assert getattr(failure.value, "cause", "site") == cause


def test_a_database_that_refuses_oned(
    fake_program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "oned.conf"
    monkeypatch.setattr(test_mariadb, "ONED_CONF", str(file))
    refuse = 'echo "ERROR 1045 (28000): Access denied" >&2; exit 1'
    fake_program(
        "mariadb", f"""[ "$MYSQL_PWD" = 'a"], b' ] || {{ {refuse}; }}; echo "$@" | grep -v ]"""
    )
    text = '# DB = [ BACKEND = "x" ]\nDB = [\n BACKEND = "mysql", SERVER = "localhost", PORT = 0,\n'
    text += ' USER = "oneadmin", PASSWD = "a\\"], b", DB_NAME = "opennebula" ]\n'
    file.write_text(text)
    test_mariadb.test_oned_logs_in(HOST)
    file.write_text(text.replace(", b", ""))
    with pytest.raises(AssertionError, match="Access denied"):
        test_mariadb.test_oned_logs_in(HOST)


def test_nrpe_without_its_plugin(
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


def test_a_renewed_certificate_that_is_not_in_use(
    fake_program: Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = (trustme.CA().issue_cert("localhost") for _ in range(2))
    services = ({"name": "opennebula", "folder": str(tmp_path)},)
    with http_server(lambda _: (200, {}, ""), old) as port:
        monkeypatch.setattr(test_tls, "TLS_PORTS", (port,))
        fake_program("ss", f"echo LISTEN 0 5 127.0.0.1:{port} 0.0.0.0:*")
        old.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
        test_tls.test_certificates_are_in_use(HOST, services)
        new.cert_chain_pems[0].write_to_path(tmp_path / "cert.pem")
        with pytest.raises(AssertionError, match="shows another one"):
            test_tls.test_certificates_are_in_use(HOST, services)


def test_an_inner_port_on_the_service_network(fake_program: Program) -> None:
    fake_program(
        "ss", "echo 'LISTEN 0 5 127.0.0.1:2633 0.0.0.0:*'; echo 'LISTEN 0 5 [::1]:2616 *:*'"
    )
    test_opennebula_frontend.test_inner_ports(HOST, {})
    fake_program("ss", "echo 'LISTEN 0 5 192.0.2.10:5030 0.0.0.0:*'")
    with pytest.raises(AssertionError, match="OneGate on port 5030"):
        test_opennebula_frontend.test_inner_ports(HOST, {})


@pytest.mark.parametrize("option", ["rw", "ro"])
def test_a_file_system_that_is_read_only(option: str) -> None:
    class Mounted:
        """Runs commands where /var/log is a file system of its own."""

        def run(self, command: str, folder: str) -> Any:
            script = f"mount -t tmpfs -o {option} none /var/log && {command % '/var/log'}"
            done = run_in_new_netns(f"unshare --mount sh -c '{script}'")
            return type("Done", (), {"rc": done.returncode})

    with pytest.raises(AssertionError) if option == "ro" else contextlib.nullcontext():
        test_system.test_nothing_went_read_only(Mounted())  # type: ignore[arg-type]
