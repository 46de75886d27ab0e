"""Test ``b2ct status`` on a healthy site, and on sites with each kind of problem."""

from __future__ import annotations

import json
import os
import subprocess
import time
from unittest import mock

import pytest
import yaml

from b2ct.remote.connection import CommandTimeoutError, NodeBackend
from tests.support.doubles import remote_clouds
from tests.support.node.cache_log import DESY_URL, log_line

pytestmark = pytest.mark.integration


def write_certificate(bench, node, file, days):
    """Write a self-signed certificate, valid for ``days`` days, to a node's TLS folder."""
    path = bench.put(node, f"etc/b2ct/tls/{file}")
    key_options = ["-newkey", "ed25519", "-nodes", "-keyout", bench.nodes / "key", "-subj", "/CN=x"]
    argv = ["openssl", "req", "-x509", *key_options, "-days", str(days), "-out", path]
    subprocess.run(argv, check=True, capture_output=True)


@pytest.mark.main_path
def test_healthy_site_shows_node_table_and_exits_with_0(bench):
    bench.stage.add_vm("node1", 4)
    bench.stage.add_vm("node2", state="undeployed")
    bench.put("node2", "pending", "openssl\n")
    bench.put("node2", "run/reboot-required")
    write_certificate(bench, "control1", "ca.pem", 100)
    lines = [" ".join(line.split()) for line in bench.b2ct("status").stdout.splitlines()]
    assert lines[1:4] == [
        "control1 debian 12 7.4.0 0",
        "node1 debian 12 7.4.0 0 on 1 7.9 CPU, 12.9 GB",
        "node2 debian 12 7.4.0 1, restart on 0 8 CPU, 17.2 GB",
    ]
    assert "certificates: the first ends in 99 days" in lines
    assert any(line.startswith("VMs:") and "1 running" in line for line in lines)
    assert (
        "note: the site has no backup: see docs/core/operate-the-site.md, Take a first backup"
        in lines
    )
    assert lines[-1] == "unit is healthy." and bench.oned.changes() == []


def test_a_security_update_of_a_held_package_is_named(bench):
    """Automatic updates skip held packages, so the status must point to ``b2ct update``."""
    script = '#!/bin/sh\n[ "$1" != security ] || cat $NODE/security\n'
    bench.program(bench.nodes / "bin/b2ct-held-packages", script)
    bench.put("node2", "security", "corosync\n")
    report = json.loads(bench.b2ct("status", "--json").stdout)
    assert "node2 has security updates that only b2ct update installs: corosync" in report["notes"]
    assert report["nodes"]["node1"]["security_updates"] == []


def test_all_problems_of_nodes_vms_and_backup_are_listed(bench):
    bench.data["backup"] = {"repository": "sftp:backup.example.org:/b2ct"}
    bench.save()
    backup_time = time.time() - 30 * 3600
    os.utime(bench.put("control1", "var/lib/b2ct/backup"), (backup_time, backup_time))
    write_certificate(bench, "control1", "opennebula/cert.pem", 3)
    bench.put("control1", "etc/b2ct/tls/nrpe/cert.pem", "damaged")
    bench.put("node1", "opennebula", "7.2.1-1\n")
    bench.put("node1", "failed", "mcelog.service loaded failed\nsquid.service loaded failed\n")
    bench.put("node2", "disks", " 95% /var/lib/one\n")
    bench.put("node2", "etc/os-release", "ID=debian\nVERSION_ID=13\n")
    bench.put("node3", "down")
    bench.stage.host("node3")["lost"] = True
    bench.stage.add_vm("node3", state="unknown")
    assert json.loads(bench.b2ct("status", "--json", code=1).stdout)["problems"] == [
        "node1: squid.service has failed",
        "node2: /var/lib/one is 95 % full",
        "node3 does not answer: ssh: connect to host 10.20.0.23: No route to host",
        "control1: the certificate nrpe is not valid any more",
        "control1: the certificate opennebula ends in 2 days",
        "node1 has OpenNebula 7.2.1, and site.yml has 7.4",
        "node2 runs debian 13, and site.yml has Debian 12",
        "OpenNebula cannot use the host node3 (error)",
        "1 VM in the state unknown; see: onevm list",
        "the last backup is 30 hours old: run b2ct backup",
    ]


def test_a_cache_shows_its_hits_and_refusals(bench):
    bench.data["nodes"]["node1"]["roles"] = ["hypervisor", "cache"]
    bench.save()
    assert "cache node1:   unknown" in bench.b2ct("status").stdout
    log = log_line("TCP_HIT/200") * 3 + log_line("TCP_DENIED/403", DESY_URL)
    bench.put("node1", "var/log/squid/access.log", log)
    output = bench.b2ct("status").stdout
    assert "cache node1:   75 % hits and 1 refusal in the last hour, of 4 requests" in output
    assert "note: the cache node1 has refused grid-cvmfs-one.desy.de (1); add" in output


def test_the_nodes_are_shown_while_opennebula_is_down(bench):
    bench.put("control1", "down")
    output = bench.b2ct("status", code=1).stdout
    assert "OpenNebula does not answer" in output and "NO ANSWER" in output and "node3" in output


def test_leftovers_of_shutdown_are_reported_with_their_remedy(bench):
    """The zone is disabled (``closed``); then a host mark, a held unit and a stray host appear."""

    def problems():
        output = bench.b2ct("status", "--json", code=1).stdout
        return json.loads(output.replace(str(bench.folder), "SITE"))["problems"]

    bench.oned.world.data["closed"] = True
    assert problems() == ["OpenNebula's zone is disabled; enable it: onezone enable 0"]
    bench.stage.host("node1")["template"].append(["B2CT_SHUTDOWN", "enable"])
    bench.put("node2", "etc/systemd/system/corosync.service.d/b2ct-hold.conf")
    bench.stage.host("node3").update(name="node9", lost=True)
    assert [problem.partition("run: ")[2] for problem in problems()] == [
        "b2ct startup SITE",
        "b2ct startup SITE",
        "b2ct deploy SITE",
        "b2ct node remove SITE node9",
    ]


def test_wrong_version_on_control_node_is_problem_during_restore(bench):
    """The file restore/choice marks an unfinished restore; site.yml has 7.4."""
    bench.put("control1", "opennebula", "7.6.0-1\n")
    bench.put("control1", "var/lib/b2ct/restore/choice", "latest\n")
    assert "problem: control1 has OpenNebula 7.6.0" in bench.b2ct("status", code=1).stdout


def test_wrong_version_on_hypervisor_is_only_note_during_restore(bench):
    """The file restore/choice marks an unfinished restore, which is then the only problem."""
    bench.put("node1", "opennebula", "7.6.0-1\n")
    bench.put("control1", "var/lib/b2ct/restore/choice", "latest\n")
    report = json.loads(bench.b2ct("status", "--json", code=1).stdout)
    assert [problem.split()[0] for problem in report["problems"]] == ["restore"]
    assert (
        "node1 has OpenNebula 7.6.0, and site.yml has 7.4; finish the restore first"
        in report["notes"]
    )


def test_bursting_hours_and_vpn_problems_are_shown(bench):
    """The status shows this month's hours in a remote cloud, without escape characters.

    Only the failing helper service is named. Without the mocked report, the hours are unknown.
    """
    bursting_site = yaml.safe_load(remote_clouds.SITE)
    bench.data["networks"]["machines"] = bursting_site["networks"]["machines"]
    bench.data["opennebula"] = bursting_site["opennebula"]
    bench.data |= {name: bursting_site[name] for name in ("workers", "vpn", "clouds")}
    bench.data["workers"]["jobs"]["network"] = "private"
    bench.data["networks"]["private"]["ipv4"]["gateway"] = "10.30.0.1"
    bench.save()
    cloud = {"machines": 2, "hours": {"2027-01": 12.34, "2026-12": 99}, "paused": "it is \x1bfull"}
    report = {"month": "2027-01", "clouds": {"padova": cloud}}
    report_file = bench.put("control1", "report", json.dumps(report))
    vpn_problem = "the tunnel to padova is down: no answer from 10.21.0.11:51820"
    for name, problems in (("overflow", []), ("vpn", [vpn_problem])):
        state = {"problems": problems, "due": time.time() + 3600}
        bench.put("control1", f"run/b2ct-{name}/state.json", json.dumps(state))
    with mock.patch("b2ct.opennebula.workers.bursting.REPORT_COMMAND", f"cat {report_file}"):
        text = " ".join(bench.b2ct("status", code=1).stdout.split())
    assert "padova: 2 VMs, 12.3 of 100 hours this month; left alone: it is" in text
    assert f"b2ct-vpn: {vpn_problem}" in text and "b2ct-overflow" not in text and "\x1b" not in text
    assert "cannot tell the hours in other clouds" in bench.b2ct("status", code=1).stdout


@pytest.mark.parametrize(("is_lab", "limit_s"), [(False, 60), (True, 600)])
def test_lab_server_gets_ten_times_as_long_to_answer(bench, is_lab, limit_s):
    bench.write(bench.folder / "group_vars/hypervisor.yml", f"b2ct_lab: {is_lab}\n")
    run = NodeBackend.run

    def time_out_on_updates(backend, command, *arguments, **options):
        if "restart-needed" in command:
            raise CommandTimeoutError("too slow")
        return run(backend, command, *arguments, **options)

    with mock.patch.object(NodeBackend, "run", time_out_on_updates):
        report = json.loads(bench.b2ct("status", "--json", code=1).stdout)
    assert report["nodes"]["node1"]["error"] == f"no answer within {limit_s} s"
