"""Monitoring: validation of the section, role variables, and the metrics and status programs."""

from __future__ import annotations

import json
import os
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml

from b2ct.inventory import inventory
from b2ct.load import load_site
from b2ct.shared.node.client import Client, TooLargeError
from b2ct.shared.node.programs import metrics, status
from b2ct.shared.node.programs.metrics import cloud, samples, system
from b2ct.shared.node.programs.status.layout import NODE_COLUMNS
from b2ct.shared.node.user_text import read_xml
from tests.support.ansible.templates import evaluate, load
from tests.support.node.monitoring import _metrics_settings
from tests.support.node.node_programs import install_program
from tests.support.sites.site_texts import BASE, InvalidCase, alter_site_text, notes_of, problems_of

MONITORING_ON = "monitoring: {enabled: true}\ninstall:\n"
INVALID_CASES = [
    InvalidCase(
        "readers_are_the_world",
        "install:\n",
        "monitoring: {readers: [0.0.0.0/0]} #!\ninstall:\n",
        "monitoring.readers[0]: 0.0.0.0/0 is larger than any site: the page would show strangers"
        " what is broken; name the networks of the site's admins",
    ),
    InvalidCase(
        "too_full",
        "install:\n",
        "monitoring: {disk_percent: 100} #!\ninstall:\n",
        "monitoring.disk_percent: '100' is too large; the maximum is 99",
    ),
]


@pytest.mark.parametrize("case", INVALID_CASES, ids=lambda case: case.name)
def test_invalid_monitoring_setting_is_reported_with_its_line(
    case: InvalidCase, tmp_path: Path
) -> None:
    text, line = alter_site_text(case.old, case.new)
    assert problems_of(tmp_path, text) == [f"{line}: {case.message}"]


def test_an_exporter_needs_a_fixed_address(tmp_path: Path) -> None:
    """Prometheus scrapes each node at its address, so node1 may not use DHCP."""
    text, _ = alter_site_text("install:\n", MONITORING_ON)
    text = text.replace("addresses: {service: 10.20.0.21}", "addresses: {service: dhcp}")
    assert any(
        "no fixed address on the service network" in line for line in problems_of(tmp_path, text)
    )


def test_el_10_gets_a_note_that_epel_lacks_prometheus(tmp_path: Path) -> None:
    text, line = alter_site_text("install:\n", MONITORING_ON.replace("\n", " #!\n", 1))
    note_prefix = (
        f"{line}: note: monitoring.enabled: control1 will run Prometheus, which EPEL has for"
    )
    assert not any(note.startswith(note_prefix) for note in notes_of(tmp_path, text))
    text = text.replace("almalinux-9", "almalinux-10")
    assert any(note.startswith(note_prefix) for note in notes_of(tmp_path, text))


def test_epel_note_appears_on_el_but_not_on_debian(tmp_path: Path) -> None:
    text, _ = alter_site_text("install:\n", MONITORING_ON)
    assert any("EPEL" in note for note in notes_of(tmp_path, text))
    text = text.replace("almalinux-9", "debian-12")
    assert not any("EPEL" in note for note in notes_of(tmp_path, text))


def test_monitoring_options_get_a_note_while_monitoring_is_disabled(tmp_path: Path) -> None:
    text, line = alter_site_text("install:\n", "monitoring: {retention_days: 5} #!\ninstall:\n")
    assert any(note.startswith(f"{line}: note: monitoring: ") for note in notes_of(tmp_path, text))


def test_monitoring_section_sets_role_variables_certificates_and_firewall(tmp_path: Path) -> None:
    """Port 4481 is where the control node serves the renewed certificates."""
    text, _ = alter_site_text(
        "install:\n", "monitoring: {enabled: true, nagios: [192.0.2.9]}\ninstall:\n"
    )
    (tmp_path / "site.yml").write_text(text)
    site_inventory = inventory(load_site(tmp_path))
    assert site_inventory.site_variables["monitoring_nrpe_hosts"] == ["192.0.2.9"]
    assert site_inventory.site_variables["monitoring_page_networks"] == ["10.20.0.0/24"]
    assert site_inventory.site_variables["monitoring_targets"] == [
        {"name": "control1", "address": "10.20.0.11", "roles": ["control"]},
        {"name": "node1", "address": "10.20.0.21", "roles": ["hypervisor"]},
    ]
    node_variables = site_inventory.host_variables["node1"]
    assert node_variables["monitoring_address"] == "10.20.0.21"
    assert (node_variables["monitoring_server"], node_variables["monitoring_libvirt"]) == (
        False,
        True,
    )
    # NRPE uses a certificate from the site's CA, which is renewed over the network.
    assert [certificate["name"] for certificate in node_variables["tls_certificates"]] == ["nrpe"]
    assert site_inventory.site_variables["tls_publish"] is True
    firewall_rules = site_inventory.host_variables["control1"]["base_firewall_rules"]
    assert ["4481"] in [rule["ports"] for rule in firewall_rules]


@pytest.mark.parametrize(
    ("port", "mail_options", "starttls"),
    [
        (587, ", user: b2ct", True),
        (4465, "", True),
        (25, ", tls: false", False),
        (465, ", user: b2ct", False),
        (465, ", user: b2ct, tls: false", False),
    ],
)
def test_alertmanager_demands_starttls_only_where_a_server_offers_it(
    tmp_path: Path, port: int, mail_options: str, starttls: bool
) -> None:
    """Port 465 uses TLS from the start, so it has no STARTTLS to require."""
    mail = f"mail: {{to: [a@example.org], server: 'smtp.example.org:{port}'{mail_options}}}"
    file = tmp_path / "site.yml"
    file.write_text(BASE.replace("install:\n", MONITORING_ON.replace("true", f"true, {mail}")))
    role = Path(__file__).parents[3] / "roles/monitoring"
    variables = load(role / "defaults/main.yml") | {
        "monitoring_mail": inventory(load_site(file)).host_variables["control1"]["monitoring_mail"],
        "ansible_managed": "",
        "ansible_facts": {"fqdn": "control1.example.org"},
    }
    template = (role / "templates/etc/b2ct/prometheus/alertmanager.yml.j2").read_text()
    (receiver,) = yaml.safe_load(evaluate(template, variables))["receivers"]
    assert receiver["email_configs"][0]["require_tls"] is starttls


def test_site_without_monitoring_gets_only_the_enabled_variable(tmp_path: Path) -> None:
    (tmp_path / "site.yml").write_text(BASE)
    site_inventory = inventory(load_site(tmp_path))
    variable_sets = [site_inventory.site_variables, *site_inventory.host_variables.values()]
    names = {
        name for variables in variable_sets for name in variables if name.startswith("monitoring_")
    }
    assert names == {"monitoring_enabled"}
    assert "tls_certificates" not in site_inventory.host_variables["node1"]


# --- the programs ------------------------------------------------------------------------------


@contextmanager
def _http_server(responses: dict[str, Any]) -> Iterator[int]:
    """Serve responses by Prometheus query or by path, and yield the port.

    A string is sent unchanged, an integer is an HTTP error status, and other data is sent as JSON.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            url = urlsplit(self.path)
            query = parse_qs(url.query).get("query", [""])[0]
            response = responses.get(query or url.path, responses.get(url.path, 404))
            code = response if isinstance(response, int) else 200
            body = response if isinstance(response, str) else json.dumps(response)
            self.send_response(code)
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, format: str, *args: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever, daemon=True)
    thread.start()
    try:
        yield server.server_address[1]
    finally:
        server.shutdown()


def _collect(options: dict[str, Any], collector: str) -> dict[str, Any]:
    """Run one collector, and return its ``(labels, value)`` samples by metric name."""
    return samples.parse_samples(metrics.format_samples(metrics.COLLECTORS[collector](options)))


def test_squid_collector_reports_requests_hits_and_disk_usage(tmp_path: Path) -> None:
    page = "sample_time = 1 (x)\nclient_http.requests = 40\nclient_http.hits = 10\n"
    pages = {
        "/squid-internal-mgr/counters": page,
        "/squid-internal-mgr/info": "\tStorage Swap capacity:\t12.5% used, 87.5% free\n",
    }
    with _http_server(pages) as port:
        measurements = _collect(_metrics_settings(tmp_path, squid_port=port), "squid")
    assert measurements["squid_requests_total"] == [({}, 40)]
    assert measurements["squid_hits_total"] == [({}, 10)]
    assert measurements["squid_disk_used_percent"] == [({}, 12.5)]


def test_squid_collector_fails_on_an_http_error(tmp_path: Path) -> None:
    with _http_server({}) as port, pytest.raises(metrics.MetricsError, match="404"):
        _collect(_metrics_settings(tmp_path, squid_port=port), "squid")


def test_certificate_expiry_is_collected_and_ten_days_left_is_critical(tmp_path: Path) -> None:
    folder = tmp_path / "tls" / "web"
    folder.mkdir(parents=True)
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
         "-nodes", "-keyout", folder / "key.pem", "-out", folder / "cert.pem", "-days", "10",
         "-subj", "/CN=web"],
        check=True, capture_output=True,
    )  # fmt: skip
    ((labels, expires_at),) = _collect(_metrics_settings(tmp_path), "certificates")[
        "certificate_expiry_seconds"
    ]
    assert labels == {"name": "web"}
    assert 9.9 * 86400 < expires_at - metrics.time.time() < 10.1 * 86400
    all_samples, errors = metrics.collect_all(_metrics_settings(tmp_path))
    nagios_code, line = metrics.nagios_status(
        _metrics_settings(tmp_path), metrics.format_samples(all_samples), metrics.time.time()
    )
    assert nagios_code == 2, errors
    assert "the certificate web ends in 10.0 days" in line


def test_backup_age_is_collected_and_a_missing_backup_is_critical(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """All times are Unix seconds, and the metrics are written at 8000.

    Nagios code 2 is CRITICAL. Code 3 is UNKNOWN, for metrics that are over five minutes old.
    """
    monkeypatch.setattr(system, "CONFIG_FILE", tmp_path / "metrics.json")
    for name, mtime in (("a.gz", 1000), ("b.gz", 2000)):
        (tmp_path / name).write_text("x")
        os.utime(tmp_path / name, (mtime, mtime))
    backups = [
        {"name": "there", "files": f"{tmp_path}/*.gz", "hours": 2},
        {"name": "missing", "files": f"{tmp_path}/*.zip", "hours": 2},
    ]
    options = _metrics_settings(tmp_path, backups=backups)
    measurements = _collect(options, "backups")
    assert measurements["backup_newest_seconds"] == [
        ({"name": "there"}, 2000),
        ({"name": "missing"}, 0),
    ]
    metrics_text = metrics.format_samples(
        [*metrics.collect_backups(options), ("metrics_time_seconds", {}, 8000.0)]
    )
    assert metrics.nagios_status(options, metrics_text, 8000.0) == (
        2, "CRITICAL: the backup missing is too old, or missing"
    )  # fmt: skip
    assert metrics.nagios_status(options, metrics_text, 8300.1)[0] == 3
    # On a new node, the age counts from the configuration file until the first backup exists.
    system.CONFIG_FILE.write_text("{}")
    os.utime(system.CONFIG_FILE, (7000, 7000))
    assert _collect(options, "backups")["backup_newest_seconds"][1] == ({"name": "missing"}, 7000)


def test_libvirt_collector_reports_cpu_memory_and_domain_states(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "virsh").write_text(
        "#!/bin/sh\n[ \"$1\" = --readonly ] || exit 1\ncat <<'E'\n"
        "Domain: 'one-1'\n  state.state=1\n  cpu.time=3000000000\n  balloon.current=1024\n"
        "  vcpu.current=2\n\nDomain: 'one-\"2'\n  state.state=5\nE\n"
    )
    (tmp_path / "virsh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    measurements = _collect(_metrics_settings(tmp_path, libvirt=True), "libvirt")
    assert ({"domain": "one-1"}, 3.0) in measurements["libvirt_domain_cpu_seconds_total"]
    assert ({"domain": "one-1"}, 1048576) in measurements["libvirt_domain_memory_bytes"]
    states = {labels["state"]: value for labels, value in measurements["libvirt_domains"]}
    assert (states["running"], states["shutoff"]) == (1, 1)


def test_opennebula_collector_reports_hosts_vms_datastores_and_errors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One VM is RUNNING (LCM state 3), and one is in BOOT_FAILURE (36).

    The errors are a wrong password, which must not appear in the message, and a stopped oned.
    """
    from xmlrpc.server import SimpleXMLRPCServer

    responses = {
        "one.hostpool.info": "<P><HOST><NAME>n1</NAME><STATE>2</STATE><HOST_SHARE><RUNNING_VMS>3"
        "</RUNNING_VMS></HOST_SHARE></HOST><HOST><NAME>n2</NAME><STATE>3</STATE></HOST></P>",
        "one.vmpool.info": "<P><VM><STATE>3</STATE><LCM_STATE>3</LCM_STATE></VM>"
        "<VM><STATE>3</STATE><LCM_STATE>36</LCM_STATE></VM></P>",
        "one.datastorepool.info": "<P><DATASTORE><NAME>d</NAME><TOTAL_MB>10</TOTAL_MB>"
        "<USED_MB>4</USED_MB><FREE_MB>6</FREE_MB></DATASTORE></P>",
    }
    server = SimpleXMLRPCServer(("127.0.0.1", 0), logRequests=False)
    for name, text in responses.items():
        server.register_function(
            lambda session, *_, text=text: (
                [True, text, 0] if session == "oneadmin:secret" else [False, "no\nway", 256]
            ),
            name,
        )
    threading.Thread(target=server.serve_forever, daemon=True).start()
    monkeypatch.setattr(cloud, "is_standby", lambda: False)
    auth = tmp_path / "one_auth"
    auth.write_text("oneadmin:secret\n")
    oned_options = {
        "enabled": True, "auth": str(auth),
        "endpoint": f"http://127.0.0.1:{server.server_address[1]}/RPC2",
    }  # fmt: skip
    measurements = _collect(_metrics_settings(tmp_path, opennebula=oned_options), "opennebula")
    assert measurements["opennebula_host_state"] == [({"node": "n1"}, 2), ({"node": "n2"}, 3)]
    states = {labels["state"]: value for labels, value in measurements["opennebula_vms"]}
    assert (states["active"], states["failed"]) == (1, 1)
    assert measurements["opennebula_datastore_used_bytes"] == [({"datastore": "d"}, 4 << 20)]
    auth.write_text("oneadmin:wrong\n")
    with pytest.raises(metrics.MetricsError, match=r"hostpool\.info: no way$") as caught:
        _collect(_metrics_settings(tmp_path, opennebula=oned_options), "opennebula")
    assert "wrong" not in str(caught.value)
    server.shutdown()
    with pytest.raises(metrics.OneError):
        server.server_close()
        _collect(_metrics_settings(tmp_path, opennebula=oned_options), "opennebula")


def test_oversized_vm_is_reported_and_the_other_vms_are_counted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Of three powered-off VMs, VM 1 makes each reply for a range with its ID too large.

    The control characters in the datastore's name must become ``?``.
    """

    def fake_info(_: Client, method: str, *words: int) -> Any:
        if method != "one.vmpool.info":
            return read_xml("<P><DATASTORE><NAME>a\x85b\x9b</NAME></DATASTORE></P>")
        requested_ids = [
            vm_id for vm_id in range(3) if words[1] <= vm_id and not 0 <= words[2] < vm_id
        ]
        if 1 in requested_ids:
            raise TooLargeError("too large")
        return read_xml(f"<P>{'<VM><STATE>8</STATE></VM>' * len(requested_ids)}</P>")

    monkeypatch.setattr(Client, "info", fake_info)
    monkeypatch.setattr(cloud, "is_standby", lambda: False)
    (tmp_path / "auth").write_text("oneadmin:secret")
    oned_options = {
        "enabled": True,
        "auth": str(tmp_path / "auth"),
        "endpoint": "http://127.0.0.1:1",
    }
    measurements = _collect(_metrics_settings(tmp_path, opennebula=oned_options), "opennebula")
    assert ({"state": "poweroff"}, 2) in measurements["opennebula_vms"]
    assert "machine 1 is left out" in capsys.readouterr().err
    assert measurements["opennebula_datastore_used_bytes"] == [({"datastore": "a?b?"}, 0)]


def test_failing_collector_does_not_stop_the_others(tmp_path: Path) -> None:
    """The Squid collector fails, because nothing listens on port 1."""
    options = _metrics_settings(tmp_path, squid_port=1)
    configuration = tmp_path / "metrics.json"
    configuration.write_text(json.dumps(options))
    result = subprocess.run(  # noqa: PLW1510
        [install_program("metrics", tmp_path / "b2ct-metrics")],
        env={**os.environ, "B2CT_METRICS": str(configuration)}, capture_output=True, text=True,
    )  # fmt: skip
    assert result.returncode == 0, result.stderr
    assert "squid: squid on port 1" in result.stderr
    measurements = samples.parse_samples(Path(options["output"]).read_text())
    success = {labels["collector"]: value for labels, value in measurements["collector_success"]}
    assert success["squid"] == 0
    assert success["backups"] == success["certificates"] == 1
    assert Path(options["output"]).stat().st_mode & 0o777 == 0o644


def _prometheus_responses(alerts: list[dict[str, Any]], up: str = "1") -> dict[str, Any]:
    """Return the API responses of a Prometheus that monitors one node and has these alerts."""
    empty = {"status": "success", "data": {"result": []}}
    up_sample = {"metric": {"host": "n<1>", "roles": "cache"}, "value": [0, up]}
    return {
        "/api/v1/alerts": {"status": "success", "data": {"alerts": alerts}},
        'up{job="node"}': {"status": "success", "data": {"result": [up_sample]}},
        "/api/v1/query": empty,
        NODE_COLUMNS[0][1]: {
            "status": "success",
            "data": {"result": [{"metric": {"host": "n<1>"}, "value": [0, "0.5"]}]},
        },
    }


def _alert(severity: str, text: str, state: str = "firing") -> dict[str, Any]:
    return {
        "state": state, "activeAt": "2026-01-02T03:04:05.6Z",
        "labels": {"alertname": "X", "severity": severity},
        "annotations": {"summary": text, "action": "do <this>"},
    }  # fmt: skip


def test_status_page_and_nagios_show_healthy_if_no_alert_is_firing() -> None:
    """The only alert is still pending. The title and node name must be HTML-escaped."""
    with _http_server(_prometheus_responses([_alert("critical", "not yet", "pending")])) as port:
        prometheus = status.Prometheus(f"http://127.0.0.1:{port}")
        text, has_data = status.render_page(prometheus, "a & b", 0)
        assert status.nagios_status(prometheus) == (0, "OK: 1 nodes, no alert")
    assert has_data
    assert "Everything is healthy." in text
    assert "not yet" not in text
    assert "n&lt;1&gt;" in text
    assert "<td>0.50</td>" in text
    assert "a &amp; b" in text
    assert "1970-01-01 00:00:00 UTC" in text
    assert "<script" not in text


def test_status_page_and_nagios_list_critical_alerts_before_warnings() -> None:
    alerts = [_alert("warning", "a <b> full"), _alert("critical", "n1 does not answer")]
    with _http_server(_prometheus_responses(alerts, up="0")) as port:
        prometheus = status.Prometheus(f"http://127.0.0.1:{port}")
        text, has_data = status.render_page(prometheus, "t", 0)
        code, line = status.nagios_status(prometheus)
    assert has_data
    assert "1 critical, 1 to look at" in text
    assert text.index("n1 does not answer") < text.index("a &lt;b&gt; full")
    assert "do &lt;this&gt;" in text
    assert '<tr class="down">' in text
    assert (code, line) == (2, "CRITICAL: n1 does not answer; a <b> full")


def test_control_codes_reach_neither_page_nor_nagios() -> None:
    with _http_server(_prometheus_responses([_alert("warning", "a\x1b[2J\n\x9b\ud800b")])) as port:
        prometheus = status.Prometheus(f"http://127.0.0.1:{port}")
        assert status.nagios_status(prometheus) == (1, "WARNING: a?[2J???b")
        assert "a?[2J???b" in status.render_page(prometheus, "t", 0)[0]


@pytest.mark.parametrize(
    ("wait_s", "code", "expected_page"), [("0", 1, "starting"), ("600", 0, "well")]
)
def test_status_page_waits_for_a_starting_prometheus(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wait_s: str, code: int, expected_page: str
) -> None:
    """Prometheus has data only at the second try, which needs a ``--wait`` above 0."""
    pages = iter([("starting", False), ("well", True)])
    monkeypatch.setattr(status, "render_page", lambda *_: next(pages))
    arguments = ["page", "--url", "u", "--folder", str(tmp_path), "--title", "t", "--wait", wait_s]
    monkeypatch.setattr("sys.argv", ["b2ct-status", *arguments])
    assert (status.main(), (tmp_path / "index.html").read_text()) == (code, expected_page)


def test_status_page_and_nagios_report_an_unreachable_prometheus() -> None:
    prometheus = status.Prometheus("http://127.0.0.1:1")
    text, has_data = status.render_page(prometheus, "t", 0)
    assert not has_data
    assert "Nothing is known: Prometheus does not answer" in text
    assert "Everything is healthy" not in text
    assert status.nagios_status(prometheus)[0] == 3
