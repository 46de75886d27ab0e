"""Checks of the role ``monitoring``: metrics, Prometheus, the status page, and NRPE."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import quote

import pytest
from testinfra.host import Host

from b2ct.model.paths import CONFIGURATION
from b2ct.node.causes import Cause, Problem
from b2ct.verify.failure import assert_none, outside
from b2ct.verify.files import age_s
from b2ct.verify.needed_units import is_needed

GROUPS = ("all",)
OF_HYPERVISORS = ("test_every_machine_answers_prometheus", "test_no_alert_is_raised")
UNITS = (
    "prometheus-node-exporter",
    "b2ct-metrics",
    "prometheus",
    "prometheus-alertmanager",
    "b2ct-status",
)
#: Alerts that any user can raise. They must not reject the site.
_OF_USERS = ("SquidRefuses", "SquidHitsLow", "VmFailed", "VmsNotPlaced")
#: They show what was measured before.
LATER = (
    "test_measurements_are_fresh",
    "test_every_machine_answers_prometheus",
    "test_no_alert_is_raised",
    "test_alerts_reach_somebody",
    "test_page_is_served",
)
#: What a step needs has a check of its own. Alerts lag behind these, and most concern no step.
NOT_NEEDED = ("test_no_alert_is_raised",)
#: A new node is on the page when Prometheus has asked it, and the page has been written again.
NEXT_PAGE_S = 130
METRICS = "/var/lib/b2ct/metrics/b2ct.prom"
NRPE = "/etc/nagios/b2ct-nrpe.cfg"
PROMETHEUS = "http://127.0.0.1:9090"
ALERTMANAGER = "http://127.0.0.1:9093"
PASSWORD = f"{CONFIGURATION}/prometheus/prometheus.password"
UNDELIVERED = "increase(alertmanager_notifications_failed_total[1h]) > 0"
#: Prints an address' answer; the certificate is checked against the system's trust.
#: A further argument is the file with the password.
GET = (
    "import base64,sys,urllib.request as u;"
    "o=u.build_opener(u.ProxyHandler({}));"
    "o.addheaders=[('Authorization',"
    "b'Basic '+base64.b64encode(b'b2ct:'+open(f,'rb').read().strip())) for f in sys.argv[2:]];"
    "print(o.open(sys.argv[1],timeout=20).read().decode())"
)


@pytest.fixture(autouse=True)
def _enabled(variables: Mapping[str, Any]) -> None:
    if not variables.get("monitoring_enabled"):
        pytest.skip("monitoring is switched off")


@pytest.fixture
def server(variables: Mapping[str, Any]) -> None:
    """Skip the check where Prometheus does not run."""
    if not variables.get("monitoring_server"):
        pytest.skip("Prometheus runs on the control nodes only")


def _get(host: Host, address: str, *password_file: str) -> str:
    done = host.run("python3 -c %s %s" + " %s" * len(password_file), GET, address, *password_file)
    assert done.rc == 0, f"{address}: {(done.stderr.strip().splitlines() or ['no answer'])[-1]}"
    return str(done.stdout)


def _asked(host: Host, question: str) -> Any:  # noqa: ANN401 - JSON
    # A node that an earlier release has deployed has none.
    password = [PASSWORD] if host.file(PASSWORD).exists else []
    answer = json.loads(_get(host, f"{PROMETHEUS}/api/v1/{question}", *password))
    assert answer["status"] == "success", f"Prometheus refuses {question}: {answer.get('error')}"
    return answer["data"]


def _listeners(host: Host, port: int) -> set[str]:
    """Return the local addresses on which something listens on a port."""
    lines = host.check_output("ss --no-header --listening --tcp --numeric").splitlines()
    local = [line.split()[3] for line in lines]
    return {one.rpartition(":")[0].strip("[]") for one in local if one.endswith(f":{port}")}


def test_exporter_listens_on_the_service_network_only(
    host: Host, variables: Mapping[str, Any]
) -> None:
    """node_exporter runs, and listens on the service network only"""
    assert host.service("prometheus-node-exporter").is_running, "node_exporter does not run"
    assert host.service("prometheus-node-exporter").is_enabled, "it will not start at boot"
    found = _listeners(host, variables["monitoring_node_port"])
    assert found == {variables["monitoring_address"]}, f"it listens on {', '.join(sorted(found))}"


def test_measurements_are_fresh(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid, libvirt, OpenNebula, certificates and backups are measured every minute"""
    assert host.service("b2ct-metrics.timer").is_enabled, "b2ct-metrics.timer is not enabled"
    age = age_s(host, METRICS, "systemctl status b2ct-metrics")
    assert age < 180, f"nothing was measured for {age} seconds"
    lines = host.file(METRICS).content_string.splitlines()
    failed = [one for one in lines if one.startswith("b2ct_collector_success{") and one[-1] == "0"]
    assert not failed, f"not measurable: {', '.join(failed)}; journalctl -u b2ct-metrics"
    if variables.get("monitoring_squid_port"):
        assert any(one.startswith("b2ct_squid_requests_total") for one in lines)


@pytest.mark.usefixtures("server")
def test_prometheus_listens_on_loopback_only(host: Host) -> None:
    """Prometheus runs, and listens on the loopback address only"""
    assert host.service("prometheus").is_running, "Prometheus does not run"
    assert host.service("prometheus").is_enabled, "it will not start at boot"
    found = _listeners(host, 9090)
    assert found == {"127.0.0.1"}, f"it listens on {', '.join(sorted(found))}"


@pytest.mark.usefixtures("server")
def test_a_password_is_needed(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus and Alertmanager answer nobody without their passwords"""
    sends = variables.get("monitoring_mail") or variables.get("monitoring_webhook")
    for address in [PROMETHEUS, ALERTMANAGER] if sends else [PROMETHEUS]:
        done = host.run("python3 -c %s %s", GET, f"{address}/-/healthy")
        assert done.rc != 0, f"{address} asks for no password: run the stage monitoring"
        assert "401" in done.stderr, f"{address} does not answer"


@pytest.mark.usefixtures("server")
def test_every_machine_answers_prometheus(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus gets data from every node"""
    targets = _asked(host, "targets?state=active")["activeTargets"]
    health = {one["labels"]["host"]: one for one in targets if one["labels"]["job"] == "node"}
    names = {one["name"] for one in variables["monitoring_targets"]}
    assert set(health) == names, f"not monitored: {', '.join(sorted(names - set(health)))}"
    silent = [
        f"{name} ({one['lastError']})" for name, one in health.items() if one["health"] != "up"
    ]
    assert not silent, f"no answer: {'; '.join(silent)}"


@pytest.mark.usefixtures("server")
def test_rules_are_sound(host: Host) -> None:
    """The configuration and all alert rules of Prometheus are valid"""
    done = host.run(f"promtool check config {CONFIGURATION}/prometheus/prometheus.yml")
    assert done.rc == 0, done.stderr.strip()[-300:]
    groups = _asked(host, "rules")["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    assert len(rules) >= 15, f"only {len(rules)} rules are loaded"
    bad = [f"{one['name']}: {one.get('lastError')}" for one in rules if one["health"] == "err"]
    assert not bad, "; ".join(bad)


@pytest.mark.usefixtures("server")
def test_no_alert_is_raised(host: Host, warn: Callable[[str], None]) -> None:
    """No alert is firing"""
    alerts = [one for one in _asked(host, "alerts")["alerts"] if one["state"] == "firing"]
    problems = []
    for alert in alerts:
        labels = alert["labels"]
        summary = alert["annotations"]["summary"]
        is_unrelated = labels["alertname"] == "UnitFailed" and not is_needed(labels["unit"])
        if is_unrelated or labels["alertname"] in (*_OF_USERS, "SecurityUpdateDue"):
            warn(summary)
        else:
            cause = next((cause for cause in Cause if cause == labels.get("cause")), Cause.SITE)
            problems.append(Problem(summary, cause))
    assert_none(problems, "; ")


@pytest.mark.usefixtures("server")
def test_alerts_reach_somebody(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus reaches Alertmanager, which has delivered what it had to"""
    if not variables.get("monitoring_mail") and not variables.get("monitoring_webhook"):
        pytest.skip("monitoring has neither mail nor webhook")
    assert _listeners(host, 9093) == {"127.0.0.1"}, "Alertmanager must listen on loopback only"
    assert _asked(host, "alertmanagers")["activeAlertmanagers"], "Prometheus does not know it"
    failed = _asked(host, f"query?query={quote(UNDELIVERED)}")["result"]
    ways = ", ".join(one["metric"]["integration"] for one in failed)
    with outside():
        assert not failed, f"alerts could not be sent within the last hour: {ways}"


@pytest.mark.usefixtures("server")
def test_page_is_served(host: Host, variables: Mapping[str, Any]) -> None:
    """The status page is served, up to date, and lists every node"""
    page = f"{variables['monitoring_page_folder']}/index.html"
    age = age_s(host, page, "systemctl status b2ct-status")
    assert age < 300, f"it was written {age} seconds ago"
    address = variables["monitoring_address"]
    name = f"[{address}]" if ":" in address else address
    scheme = "https" if variables.get("monitoring_page_certificate") else "http"
    end = time.monotonic() + NEXT_PAGE_S
    while True:
        text = _get(host, f"{scheme}://{name}:{variables['monitoring_page_port']}/")
        missing = [it["name"] for it in variables["monitoring_targets"] if it["name"] not in text]
        if not missing or time.monotonic() > end:
            break
        time.sleep(5)
    assert not missing, f"the page lacks {', '.join(missing)}"
    assert "<script" not in text
    found = _listeners(host, variables["monitoring_page_port"])
    assert found == {address}, f"it listens on {', '.join(sorted(found))}"


def test_nrpe_listens_on_the_service_network_only(host: Host, variables: Mapping[str, Any]) -> None:
    """NRPE answers the configured Nagios servers only, or does not run"""
    port = variables["monitoring_nrpe_port"]
    found = _listeners(host, port)
    if not variables.get("monitoring_nrpe_hosts"):
        assert not found, f"something listens on port {port}, but no Nagios server is configured"
        return
    assert found == {variables["monitoring_address"]}, f"it listens on {', '.join(sorted(found))}"
    configuration = host.file(NRPE).content_string
    hosts = ",".join(variables["monitoring_nrpe_hosts"])
    assert f"\nallowed_hosts={hosts}\n" in configuration
    assert "\ndont_blame_nrpe=0\n" in configuration
    users = set(host.check_output("ps -C nrpe -o user=").split())
    assert users
    assert "root" not in users, "NRPE runs as root"


def test_nrpe_commands_give_a_state(host: Host, variables: Mapping[str, Any]) -> None:
    """Each command of NRPE gives a state that Nagios knows"""
    if not variables.get("monitoring_nrpe_hosts"):
        pytest.skip("the site has no Nagios server")
    # NRPE answers only those servers, so its commands run here as it runs them.
    configuration = host.file(NRPE).content_string
    (user,) = re.findall(r"(?m)^nrpe_user=(.+)$", configuration)
    for name, command in re.findall(r"(?m)^command\[(\w+)\]=(.+)$", configuration):
        done = host.run("runuser -u %s -- sh -c %s", user, command)
        told = (done.stdout + done.stderr).strip()[-200:]
        assert done.rc in (0, 1, 2), f"{name} ends with {done.rc}: {told}"
        assert done.stdout.strip(), f"{name} prints nothing: {told}"
