"""Real faults raise alerts in Prometheus, the status page and Nagios, which clear on repair."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import quote

import pytest
import testinfra
from testinfra.host import Host

from b2ct.verify.checks import test_monitoring as checks
from b2ct.verify.checks.test_tls import PROBE

STATUS_PAGE_URL = "https://10.89.0.11:8443/"
GET_SCRIPT = (
    "import sys,urllib.request as u;print(u.urlopen(sys.argv[1],timeout=20).read().decode())"
)
#: An SMTP and an HTTP server from Python's library, which append the notifications they receive to
#: files.
RECEIVERS_SCRIPT = """
import asyncore, http.server, smtpd, threading
class Mail(smtpd.SMTPServer):
    def process_message(self, peer, sender, to, data, **_):
        if to == ["ada@example.org"]:
            open("/tmp/mail", "ab", 0).write(data)
class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        open("/tmp/webhook", "ab", 0).write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()
threading.Thread(target=http.server.HTTPServer(("127.0.0.1", 2580), Hook).serve_forever).start()
Mail(("127.0.0.1", 2525), None)
asyncore.loop()
"""


@pytest.fixture(scope="module")
def control1() -> Host:
    return testinfra.get_host("podman://control1")


@pytest.fixture(scope="module", autouse=True)
def _receivers(control1: Host) -> Iterator[None]:
    """Run servers on control1 that append alert mails and webhook calls to files in /tmp."""
    control1.check_output("systemd-run --unit receivers python3 -W ignore -c %s", RECEIVERS_SCRIPT)
    yield
    control1.check_output("systemctl stop receivers")


@pytest.fixture(scope="module")
def node1() -> Host:
    return testinfra.get_host("podman://node1")


def wait_until(description: str, condition: Callable[[], bool], timeout_s: int = 180) -> None:
    """Poll until ``condition`` holds. The timeout is long, because the test host may be slow."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, f"not within {timeout_s} s: {description}"
        time.sleep(2)


def prometheus_api(host: Host, endpoint: str) -> Any:
    """Call Prometheus' HTTP API on a host, and return the response's ``data``."""
    url = f"{checks.PROMETHEUS}/api/v1/{endpoint}"
    text = host.check_output(
        "python3 -c %s %s %s", checks.HTTP_GET_SCRIPT, url, checks.PASSWORD_FILE
    )
    return json.loads(text)["data"]


def firing_alerts(host: Host) -> set[tuple[str, str]]:
    """Return the name and the host of each firing alert."""
    alerts = [
        alert for alert in prometheus_api(host, "alerts")["alerts"] if alert["state"] == "firing"
    ]
    return {(alert["labels"]["alertname"], alert["labels"].get("host", "")) for alert in alerts}


def status_page(host: Host) -> str:
    """Fetch the status page from ``host``, with a client that trusts the site's CA."""
    return str(host.check_output("python3 -c %s %s", GET_SCRIPT, STATUS_PAGE_URL))


def test_every_prometheus_target_is_up(control1: Host) -> None:
    def all_targets_up() -> bool:
        targets = prometheus_api(control1, "targets?state=active")["activeTargets"]
        states = {
            (target["labels"]["job"], target["labels"]["host"], target["health"])
            for target in targets
        }
        jobs = (("prometheus", "control1"), ("node", "control1"), ("node", "node1"))
        jobs += (("alertmanager", "control1"),)
        return states == {(job, host, "up") for job, host in jobs}

    wait_until("every target is up", all_targets_up)


def test_metrics_from_both_nodes_reach_prometheus(control1: Host) -> None:
    for query, hosts in (
        ("b2ct_collector_success == 1", {"control1", "node1"}),
        ("b2ct_certificate_expiry_seconds - time() > 30*86400", {"control1", "node1"}),
        ("b2ct_squid_requests_total >= 0", {"control1"}),
        ("node_load5 >= 0", {"control1", "node1"}),
    ):
        wait_until(
            query, lambda query=query, hosts=hosts: hosts_with_result(control1, query) == hosts
        )


def hosts_with_result(host: Host, query: str) -> set[str]:
    """Return the hosts for which a PromQL query has a result."""
    samples = prometheus_api(host, f"query?query={quote(query)}")["result"]
    return {sample["metric"]["host"] for sample in samples}


def test_requests_to_the_real_squid_are_counted(control1: Host) -> None:
    """Five requests for a forbidden server must raise the counter and the alert SquidRefuses."""

    def request_count() -> float:
        text = control1.file("/var/lib/b2ct/metrics/b2ct.prom").content_string
        (line,) = [row for row in text.splitlines() if row.startswith("b2ct_squid_requests_total")]
        return float(line.split()[1])

    before = request_count()
    fetch_script = (
        "import urllib.request as u,urllib.error as e\n"
        "o=u.build_opener(u.ProxyHandler({'http':'http://127.0.0.1:3128'}))\n"
        "for _ in range(5):\n"
        "    try: o.open('http://foreign.example.net/',timeout=20)\n"
        "    except e.HTTPError: pass\n"
    )
    control1.check_output("python3 -c %s", fetch_script)
    control1.check_output("systemctl start b2ct-metrics")
    assert request_count() >= before + 5
    wait_until(
        "an alert names the server", lambda: "refuses foreign.example.net" in status_page(control1)
    )
    assert ("SquidRefuses", "control1") in firing_alerts(control1)


@pytest.mark.parametrize(
    ("node", "unit", "alert"),
    [
        ("node1", "prometheus-node-exporter", "HostDown"),
        ("control1", "squid", "SquidDown"),
        ("node1", "b2ct-metrics.timer", "MeasuringStopped"),
    ],
)
def test_stopped_unit_raises_alert_everywhere_until_restarted(
    control1: Host, node1: Host, node: str, unit: str, alert: str
) -> None:
    """The alert must reach Prometheus, the status page, Nagios, mail and the webhook."""
    host = {"control1": control1, "node1": node1}[node]
    assert (alert, node) not in firing_alerts(control1)
    host.check_output(f"systemctl stop {unit}")
    try:
        wait_until(f"{alert} is raised", lambda: (alert, node) in firing_alerts(control1), 400)
        wait_until("the page tells it", lambda: f"<small>{alert}," in status_page(control1))
        result = check_nrpe(control1, "10.89.0.11", "check_alerts")
        # check_nrpe passes on Nagios' exit codes: 1 is WARNING, 2 is CRITICAL.
        assert result.rc in (1, 2), result.stdout
        assert node in result.stdout
        for file in ("mail", "webhook"):
            grep_command = f"grep -q {alert} /tmp/{file}"
            wait_until(
                f"{alert} arrives by {file}",
                lambda command=grep_command: control1.run(command).succeeded,
            )
    finally:
        host.check_output(f"systemctl start {unit}")
    wait_until(f"{alert} ends", lambda: (alert, node) not in firing_alerts(control1))
    wait_until("the page tells it no more", lambda: f"<small>{alert}," not in status_page(control1))


def raid_case(rules_file: str) -> str:
    """Return a test for promtool: node_exporter's metrics of a degraded and a complete mirror."""
    series = {}
    for device, active in (("md126", 2), ("md127", 1)):
        labels = f'device="{device}",host="node1"'
        series[f"node_md_disks_required{{{labels}}}"] = 2
        for state, disk_count in (("active", active), ("failed", 0), ("spare", 0)):
            series[f'node_md_disks{{{labels},state="{state}"}}'] = disk_count
    alert = {
        "exp_labels": {"device": "md127", "host": "node1", "severity": "critical", "cause": "site"},
        "exp_annotations": {
            "summary": "The RAID md127 of node1 lacks 1 of its disks",
            "action": "Put a new disk in, then: b2ct disk replace SITE node1",
        },
    }
    case = {
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{n}+0x30"} for name, n in series.items()],
        "alert_rule_test": [
            {"eval_time": "20m", "alertname": "RaidDegraded", "exp_alerts": [alert]}
        ],
    }
    return json.dumps({"rule_files": [rules_file], "tests": [case]})


def test_degraded_raid_raises_alert(control1: Host) -> None:
    """A container has no RAID, so `promtool test` feeds simulated metrics to the rules."""
    case = raid_case("/etc/b2ct/prometheus/rules.yml")
    control1.check_output("echo %s >/tmp/raid.json && promtool test rules /tmp/raid.json", case)


@pytest.mark.parametrize(("placed_series", "fires"), [("70x40", 1), ("70-1x40", 1), ("7+1x40", 0)])
def test_pending_vms_raise_alert_only_if_no_new_vm_is_placed(
    control1: Host, placed_series: str, fires: int
) -> None:
    """Three VMs stay pending while the metric of placed VM IDs is constant, falls or rises.

    Only a rise shows that a new VM was placed. The series are in promtool's notation: "7+1x40"
    starts at 7 and adds 1 forty times.
    """
    series = {
        'b2ct_opennebula_vms{host="c",state="pending"}': "3x40",
        'b2ct_opennebula_placed_vm_ids{host="c"}': placed_series,
    }
    expectation = {"expr": 'count(ALERTS{alertname="VmsNotPlaced",alertstate="firing"})'}
    expectation |= {"eval_time": "20m", "exp_samples": [{"labels": "{}", "value": 1}] * fires}
    input_series = [{"series": name, "values": values} for name, values in series.items()]
    test = {"interval": "1m", "input_series": input_series, "promql_expr_test": [expectation]}
    case = json.dumps({"rule_files": ["/etc/b2ct/prometheus/rules.yml"], "tests": [test]})
    control1.check_output("echo %s >/tmp/wait.json && promtool test rules /tmp/wait.json", case)


# --- Nagios ------------------------------------------------------------------------------------


def check_nrpe(host: Host, address: str, command: str, source: str = "") -> Any:
    """Run an NRPE check as Nagios does, over TLS that is verified against the site's CA."""
    host.check_output(
        "test -x /usr/lib/nagios/plugins/check_nrpe ||"
        " apt-get -qq install --no-install-recommends nagios-nrpe-plugin"
    )
    return host.run(
        "/usr/lib/nagios/plugins/check_nrpe -t 60 -S TLSv1.2+ -A /etc/b2ct/tls/ca.pem"
        f" {f'-b {source}' if source else ''} -H {address} -c {command}"
    )


@pytest.mark.parametrize("address", ["10.89.0.11", "10.89.0.21"], ids=["debian12", "el9"])
@pytest.mark.parametrize("command", ["check_load", "check_disk", "check_b2ct"])
def test_nrpe_check_returns_matching_exit_code_and_status(
    control1: Host, address: str, command: str
) -> None:
    result = check_nrpe(control1, address, command)
    status_by_code = {0: "OK", 1: "WARNING", 2: "CRITICAL"}
    assert result.rc in status_by_code, result.stdout + result.stderr
    assert status_by_code[result.rc] in result.stdout


@pytest.mark.parametrize("address", ["10.89.0.11", "10.89.0.21"], ids=["debian12", "el9"])
def test_nrpe_accepts_tls_1_2_and_refuses_older_versions(control1: Host, address: str) -> None:
    """0301, 0302 and 0303 are the protocol numbers of TLS 1.0, 1.1 and 1.2."""
    for version, expected in (("0301", "refused"), ("0302", "refused"), ("0303", "accepted")):
        outcome = control1.check_output("python3 -c %s %s %s 5666", PROBE, version, address)
        assert outcome == expected, version


def test_nrpe_refuses_unlisted_source_address(control1: Host) -> None:
    """The same check works from control1's usual address, but not from an added one."""
    # The containers share the test host's load, so the status may be WARNING. Any response about
    # the load will do.
    assert "load" in check_nrpe(control1, "10.89.0.21", "check_load").stdout.lower()
    control1.check_output("ip address add 10.89.0.77/24 dev eth0")
    try:
        result = check_nrpe(control1, "10.89.0.21", "check_load", source="10.89.0.77")
    finally:
        control1.check_output("ip address del 10.89.0.77/24 dev eth0")
    assert result.rc not in (0, 1), result.stdout + result.stderr
    assert "load" not in result.stdout.lower()


def test_nrpe_refuses_undefined_command(control1: Host) -> None:
    """The exit code 3 is Nagios' UNKNOWN."""
    result = check_nrpe(control1, "10.89.0.21", "check_users")
    assert result.rc == 3
    assert "not defined" in result.stdout


def test_nginx_can_bind_before_status_page_address_is_up(control1: Host) -> None:
    """A new network namespace has no address, like a node whose switch is still off.

    ``nginx -t`` also binds its sockets. It must succeed once the sysctl settings are applied.
    """
    start = "unshare --net --mount-proc sh -ec 'ip link set lo up; {}; nginx -t -q'"
    assert "Cannot assign requested address" in control1.run(start.format("true")).stderr
    control1.check_output(start.format("/usr/lib/systemd/systemd-sysctl --prefix=/net"))


def test_status_page_refuses_unlisted_source_address(control1: Host, node1: Host) -> None:
    assert "node1" in status_page(node1)
    control1.check_output("ip address add 192.0.2.66/32 dev lo")
    code = (
        "import socket,ssl;c=ssl.create_default_context();"
        "s=c.wrap_socket(socket.create_connection(('10.89.0.11',8443),20,('192.0.2.66',0)),"
        "server_hostname='10.89.0.11');s.sendall(b'GET / HTTP/1.0\\r\\n\\r\\n');"
        "print(s.recv(64).decode().splitlines()[0])"
    )
    try:
        status_line = control1.check_output("python3 -c %s", code)
    finally:
        control1.check_output("ip address del 192.0.2.66/32 dev lo")
    assert "403" in status_line


def test_monitoring_apis_need_credentials_and_amtool_has_them(control1: Host) -> None:
    for url in (f"{checks.PROMETHEUS}/api/v1/alerts", f"{checks.ALERTMANAGER}/api/v2/status"):
        assert "401" in control1.run("python3 -c %s %s", GET_SCRIPT, url).stderr
    amtool_options = "--http.config.file=/etc/b2ct/prometheus/amtool.yml --no-version-check"
    control1.check_output(
        f"amtool --alertmanager.url={checks.ALERTMANAGER} {amtool_options} alert query"
    )


def test_promtool_accepts_deployed_rules_and_rejects_bad_rule(control1: Host) -> None:
    """The role validates rule files with promtool before it writes them."""
    control1.check_output("sed 's/up{job=/up{job==/' /etc/b2ct/prometheus/rules.yml > /tmp/bad.yml")
    assert control1.run("promtool check rules /etc/b2ct/prometheus/rules.yml").rc == 0
    assert control1.run("promtool check rules /tmp/bad.yml").rc != 0
