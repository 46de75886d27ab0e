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
from b2ct.shared.node.causes import Cause, Problem
from b2ct.shared.node.packing import script
from b2ct.verify.failure import CheckError, assert_none, outside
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
#: Alerts that any user can trigger. They must not fail the site's verification.
_USER_CAUSED_ALERTS = ("SquidRefuses", "SquidHitsLow", "VmFailed", "VmsNotPlaced")
#: These checks read earlier measurements, so a deployment cannot make them pass at once.
LATER = (
    "test_measurements_are_fresh",
    "test_every_machine_answers_prometheus",
    "test_no_alert_is_raised",
    "test_alerts_reach_somebody",
    "test_page_is_served",
)
#: Each prerequisite of maintenance has its own check. Alerts lag behind those checks, and most
#: alerts do not affect maintenance.
NOT_NEEDED = ("test_no_alert_is_raised",)
#: A new node appears on the status page after Prometheus has scraped it and the page is rewritten.
PAGE_REFRESH_TIMEOUT_S = 130
METRICS_FILE = "/var/lib/b2ct/metrics/b2ct.prom"
NRPE_CONFIG = "/etc/nagios/b2ct-nrpe.cfg"
PROMETHEUS = "http://127.0.0.1:9090"
ALERTMANAGER = "http://127.0.0.1:9093"
PASSWORD_FILE = f"{CONFIGURATION}/prometheus/prometheus.password"
UNDELIVERED_QUERY = "increase(alertmanager_notifications_failed_total[1h]) > 0"
HTTP_GET_SCRIPT = script("client_prometheus")


@pytest.fixture(autouse=True)
def _enabled(variables: Mapping[str, Any]) -> None:
    """Skip every check of this file if monitoring is disabled."""
    if not variables.get("monitoring_enabled"):
        pytest.skip("monitoring is switched off")


@pytest.fixture
def server(variables: Mapping[str, Any]) -> None:
    """Skip the check where Prometheus does not run."""
    if not variables.get("monitoring_server"):
        pytest.skip("Prometheus runs on the control nodes only")


def _http_get(host: Host, url: str, *password_file: str) -> str:
    """Fetch a URL from the host and return the body; fail the check on an error.

    ``password_file`` is at most one path on the host, with the password for basic authentication.
    """
    result = host.run(
        "python3 -c %s %s" + " %s" * len(password_file), HTTP_GET_SCRIPT, url, *password_file
    )
    assert result.rc == 0, f"{url}: {(result.stderr.strip().splitlines() or ['no answer'])[-1]}"
    return str(result.stdout)


def _query_prometheus(host: Host, api_path: str) -> Any:  # noqa: ANN401 - JSON
    """Return the ``data`` that Prometheus's HTTP API returns for a path below /api/v1/."""
    # A node deployed by an earlier release has no password file.
    password_files = [PASSWORD_FILE] if host.file(PASSWORD_FILE).exists else []
    response = json.loads(_http_get(host, f"{PROMETHEUS}/api/v1/{api_path}", *password_files))
    assert response["status"] == "success", (
        f"Prometheus refuses {api_path}: {response.get('error')}"
    )
    return response["data"]


def _listen_addresses(host: Host, port: int) -> set[str]:
    """Return the local addresses on which something listens on a port."""
    lines = host.check_output("ss --no-header --listening --tcp --numeric").splitlines()
    local_endpoints = [line.split()[3] for line in lines]
    return {
        endpoint.rpartition(":")[0].strip("[]")
        for endpoint in local_endpoints
        if endpoint.endswith(f":{port}")
    }


def test_exporter_listens_on_the_service_network_only(
    host: Host, variables: Mapping[str, Any]
) -> None:
    """node_exporter runs, and listens on the service network only"""
    assert host.service("prometheus-node-exporter").is_running, "node_exporter does not run"
    assert host.service("prometheus-node-exporter").is_enabled, "it will not start at boot"
    addresses = _listen_addresses(host, variables["monitoring_node_port"])
    assert addresses == {variables["monitoring_address"]}, (
        f"it listens on {', '.join(sorted(addresses))}"
    )


def test_measurements_are_fresh(host: Host, variables: Mapping[str, Any]) -> None:
    """Squid, libvirt, OpenNebula, certificates and backups are measured every minute"""
    assert host.service("b2ct-metrics.timer").is_enabled, "b2ct-metrics.timer is not enabled"
    age = age_s(host, METRICS_FILE, "systemctl status b2ct-metrics")
    assert age < 180, f"nothing was measured for {age} seconds"
    lines = host.file(METRICS_FILE).content_string.splitlines()
    failed = [
        line for line in lines if line.startswith("b2ct_collector_success{") and line[-1] == "0"
    ]
    assert not failed, f"not measurable: {', '.join(failed)}; journalctl -u b2ct-metrics"
    if variables.get("monitoring_squid_port"):
        assert any(line.startswith("b2ct_squid_requests_total") for line in lines)


@pytest.mark.usefixtures("server")
def test_prometheus_listens_on_loopback_only(host: Host) -> None:
    """Prometheus runs, and listens on the loopback address only"""
    assert host.service("prometheus").is_running, "Prometheus does not run"
    assert host.service("prometheus").is_enabled, "it will not start at boot"
    addresses = _listen_addresses(host, 9090)
    assert addresses == {"127.0.0.1"}, f"it listens on {', '.join(sorted(addresses))}"


@pytest.mark.usefixtures("server")
def test_a_password_is_needed(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus and Alertmanager answer nobody without their passwords"""
    sends_alerts = variables.get("monitoring_mail") or variables.get("monitoring_webhook")
    for url in [PROMETHEUS, ALERTMANAGER] if sends_alerts else [PROMETHEUS]:
        result = host.run("python3 -c %s %s", HTTP_GET_SCRIPT, f"{url}/-/healthy")
        assert result.rc != 0, f"{url} asks for no password: run the stage monitoring"
        assert "401" in result.stderr, f"{url} does not answer"


@pytest.mark.usefixtures("server")
def test_every_machine_answers_prometheus(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus gets data from every node"""
    targets = _query_prometheus(host, "targets?state=active")["activeTargets"]
    target_by_host = {
        target["labels"]["host"]: target for target in targets if target["labels"]["job"] == "node"
    }
    expected_hosts = {target["name"] for target in variables["monitoring_targets"]}
    if set(target_by_host) != expected_hosts:
        missing = sorted(expected_hosts - set(target_by_host))
        raise CheckError(f"not monitored: {', '.join(missing)}", nodes=missing)
    errors = {
        name: f"{name} ({target['lastError']})"
        for name, target in target_by_host.items()
        if target["health"] != "up"
    }
    if errors:
        raise CheckError(f"no answer: {'; '.join(errors.values())}", nodes=errors)


@pytest.mark.usefixtures("server")
def test_rules_are_sound(host: Host) -> None:
    """The configuration and all alert rules of Prometheus are valid"""
    result = host.run(f"promtool check config {CONFIGURATION}/prometheus/prometheus.yml")
    assert result.rc == 0, result.stderr.strip()[-300:]
    groups = _query_prometheus(host, "rules")["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    assert len(rules) >= 15, f"only {len(rules)} rules are loaded"
    broken_rules = [
        f"{rule['name']}: {rule.get('lastError')}" for rule in rules if rule["health"] == "err"
    ]
    assert not broken_rules, "; ".join(broken_rules)


@pytest.mark.usefixtures("server")
def test_no_alert_is_raised(host: Host, warn: Callable[[str], None]) -> None:
    """No alert is firing"""
    alerts = [
        alert for alert in _query_prometheus(host, "alerts")["alerts"] if alert["state"] == "firing"
    ]
    problems = []
    nodes = []
    for alert in alerts:
        labels = alert["labels"]
        summary = alert["annotations"]["summary"]
        is_unrelated = labels["alertname"] == "UnitFailed" and not is_needed(labels["unit"])
        if is_unrelated or labels["alertname"] in (*_USER_CAUSED_ALERTS, "SecurityUpdateDue"):
            warn(summary)
        else:
            cause = next((cause for cause in Cause if cause == labels.get("cause")), Cause.SITE)
            problems.append(Problem(summary, cause))
            # For OpenNebula's objects, the label "host" is only the front-end that measures them.
            if "datastore" not in labels:
                nodes.append(labels.get("node") or labels.get("host", ""))
    assert_none(problems, "; ", nodes)


@pytest.mark.usefixtures("server")
def test_alerts_reach_somebody(host: Host, variables: Mapping[str, Any]) -> None:
    """Prometheus reaches Alertmanager, which has delivered what it had to"""
    if not variables.get("monitoring_mail") and not variables.get("monitoring_webhook"):
        pytest.skip("monitoring has neither mail nor webhook")
    assert _listen_addresses(host, 9093) == {"127.0.0.1"}, (
        "Alertmanager must listen on loopback only"
    )
    assert _query_prometheus(host, "alertmanagers")["activeAlertmanagers"], (
        "Prometheus does not know it"
    )
    failed = _query_prometheus(host, f"query?query={quote(UNDELIVERED_QUERY)}")["result"]
    integrations = ", ".join(series["metric"]["integration"] for series in failed)
    with outside():
        assert not failed, f"alerts could not be sent within the last hour: {integrations}"


@pytest.mark.usefixtures("server")
def test_page_is_served(host: Host, variables: Mapping[str, Any]) -> None:
    """The status page is served, up to date, and lists every node"""
    page_file = f"{variables['monitoring_page_folder']}/index.html"
    age = age_s(host, page_file, "systemctl status b2ct-status")
    assert age < 300, f"it was written {age} seconds ago"
    address = variables["monitoring_address"]
    url_host = f"[{address}]" if ":" in address else address
    scheme = "https" if variables.get("monitoring_page_certificate") else "http"
    deadline = time.monotonic() + PAGE_REFRESH_TIMEOUT_S
    while True:
        html = _http_get(host, f"{scheme}://{url_host}:{variables['monitoring_page_port']}/")
        missing = [
            target["name"]
            for target in variables["monitoring_targets"]
            if target["name"] not in html
        ]
        if not missing or time.monotonic() > deadline:
            break
        time.sleep(5)
    assert not missing, f"the page lacks {', '.join(missing)}"
    assert "<script" not in html
    addresses = _listen_addresses(host, variables["monitoring_page_port"])
    assert addresses == {address}, f"it listens on {', '.join(sorted(addresses))}"


def test_nrpe_listens_on_the_service_network_only(host: Host, variables: Mapping[str, Any]) -> None:
    """NRPE answers the configured Nagios servers only, or does not run"""
    port = variables["monitoring_nrpe_port"]
    addresses = _listen_addresses(host, port)
    if not variables.get("monitoring_nrpe_hosts"):
        assert not addresses, (
            f"something listens on port {port}, but no Nagios server is configured"
        )
        return
    assert addresses == {variables["monitoring_address"]}, (
        f"it listens on {', '.join(sorted(addresses))}"
    )
    configuration = host.file(NRPE_CONFIG).content_string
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
    # NRPE answers only the Nagios servers, so run its commands locally, as NRPE's user.
    configuration = host.file(NRPE_CONFIG).content_string
    (user,) = re.findall(r"(?m)^nrpe_user=(.+)$", configuration)
    for name, command in re.findall(r"(?m)^command\[(\w+)\]=(.+)$", configuration):
        result = host.run("runuser -u %s -- sh -c %s", user, command)
        output = (result.stdout + result.stderr).strip()[-200:]
        assert result.rc in (0, 1, 2), f"{name} ends with {result.rc}: {output}"
        assert result.stdout.strip(), f"{name} prints nothing: {output}"
