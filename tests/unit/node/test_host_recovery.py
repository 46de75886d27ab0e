"""Pacemaker, the host-failure hook and the recovery timer together: each VM comes back once."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from xml.etree.ElementTree import fromstring

import pytest

from b2ct.maintain.switching import volumes
from b2ct.node import outages
from b2ct.node.client import NO_EXISTS, OneError, RefusedError
from b2ct.node.hypervisors import HostError
from b2ct.node.programs import host_failure, host_recovery
from tests.support.ansible import role_settings

NODE_ROLE = Path(__file__).parents[3] / "roles/opennebula_node"
NOW = 1_790_000_000


@pytest.fixture(autouse=True)
def _clock(monkeypatch):
    monkeypatch.setattr(time, "time", lambda: float(NOW))


#: As Pacemaker 2.1.5 prints it.
EVENT = (
    '<fence_event action="{action}" target="{target}" client="stonith_admin.42" origin="node2"'
    ' status="{status}" delegate="a human" completed="{completed}"/>'
)


def history(completed, action="reboot", target="node1", status="success"):
    event = EVENT.format(completed=completed, action=action, target=target, status=status)
    return f'<pacemaker-result><list name="fencing history">{event}</list></pacemaker-result>'


@dataclass
class Vm:
    state: int = 3
    lcm: int = 16
    host: int = 1
    started: int = NOW - 9000
    stopped: int = 0
    action: int = 0
    marked: bool = True
    resched: int = 0

    def xml(self, number):
        return (
            f"<VM><ID>{number}</ID><STATE>{self.state}</STATE><LCM_STATE>{self.lcm}</LCM_STATE>"
            f"<RESCHED>{self.resched}</RESCHED><HISTORY_RECORDS><HISTORY><HID>{self.host}</HID>"
            f"<HOSTNAME>node{self.host}</HOSTNAME><DS_ID>100</DS_ID><RSTIME>{self.started}</RSTIME>"
            f"<RETIME>{self.stopped}</RETIME><ACTION>{self.action}</ACTION></HISTORY>"
            f"</HISTORY_RECORDS><USER_TEMPLATE><B2CT_RELAUNCH>{'YES' if self.marked else 'NO'}"
            "</B2CT_RELAUNCH></USER_TEMPLATE></VM>"
        )


def vanished(**changes):
    return Vm(**{"state": 8, "lcm": 0, "action": 44, "stopped": NOW - 30, **changes})


class Site:
    """oned and two hosts. node1 has failed; ``did`` lists the changes in order."""

    def __init__(self):
        self.did = []
        self.vms = {11: Vm()}
        self.state = 3
        self.monitored = NOW - 400
        self.note = ""
        self.arguments = "$TEMPLATE --cycles 5"
        self.history = "<pacemaker-result/>"
        self.uptime = None
        self.guests = ""
        self.deployed = ""
        self.held = ""
        self.broken = ""
        self.waited = 0

    def host(self):
        numbers = "".join(f"<ID>{number}</ID>" for number, vm in self.vms.items() if vm.host == 1)
        return (
            f"<HOST><ID>1</ID><NAME>node1</NAME><STATE>{self.state}</STATE><VMS>{numbers}</VMS>"
            f"<TEMPLATE><B2CT_FENCED_AT>{self.note}</B2CT_FENCED_AT></TEMPLATE>"
            f"<MONITORING><TIMESTAMP>{self.monitored}</TIMESTAMP></MONITORING></HOST>"
        )

    def info(self, method, *arguments):
        if method == "one.vm.info":
            if arguments[0] not in self.vms:
                raise RefusedError("gone", "", NO_EXISTS, "gone")
            return fromstring(self.vms[arguments[0]].xml(arguments[0]))
        hook = (
            "<HOOK><TEMPLATE><COMMAND>b2ct/host_failure</COMMAND><STATE>ERROR</STATE>"
            f"<ARGUMENTS>{self.arguments}</ARGUMENTS></TEMPLATE></HOOK>"
        )
        other = "<HOST><ID>2</ID><NAME>node2</NAME><STATE>2</STATE></HOST>"
        off = "".join(vm.xml(number) for number, vm in self.vms.items() if vm.state == 8)
        answers = {
            "one.host.info": self.host(),
            "one.hostpool.info": f"<POOL>{self.host()}{other}</POOL>",
            "one.hookpool.info": f"<POOL>{hook if self.arguments else ''}</POOL>",
            "one.vmpool.infoextended": f"<POOL>{off}</POOL>",
            "one.datastore.info": "<DS><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DS>",
        }
        return fromstring(answers[method])

    def call(self, method, first, second, *_):
        if first == self.broken:
            raise OneError("the front-end has lost its power")
        if method == "one.host.update":
            self.note = second.split('"')[1]
            return
        self.did.append(f"{first} {second}")
        if first == "resched":
            self.vms[second].resched = 1
        else:
            self.vms[second] = Vm(lcm=3, started=NOW)

    def ssh(self, name, command, _feed, **_):
        if name == "node2":
            return f"{int(time.time())}\n{self.history}" if "stonith_admin" in command else ""
        if self.uptime is None or (self.broken and self.broken in command):
            raise HostError("node1: it has failed")
        if command.startswith("cat /proc/uptime"):
            return f"{self.uptime}.5 1.0\n{self.guests}"
        if command.startswith("find"):
            return self.deployed
        if command.endswith("held"):
            return self.held
        self.did.append(command.partition(" ")[2])
        return ""

    def sleep(self, seconds):
        self.waited += seconds

    def fenced_by_pacemaker(self, ago, **changes):
        completed = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(time.time() - ago))
        self.history = history(completed, **changes)

    def rounds(self, count=3):
        return [host_recovery.recover(self) for _ in range(count)]


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = Site()
    settings = tmp_path / "settings.json"
    hosts = {
        f"opennebula_frontend_{kind}_hosts": ["node1", "node2"]
        for kind in ("fenced", "cluster", "lvm")
    }
    settings.write_text(role_settings.settings_text("host-failure", **hosts))
    monkeypatch.setattr(outages, "SETTINGS", str(settings))
    monkeypatch.setattr(outages, "run_on", site.ssh)
    monkeypatch.setattr(host_recovery, "run_on", site.ssh)
    monkeypatch.setattr(host_failure, "LOCK_DIR", str(tmp_path))
    monkeypatch.setattr(host_failure, "pingable", lambda _names: {"node2"})
    monkeypatch.setattr(host_failure, "fence", lambda name: site.did.append(f"fence {name}"))
    monkeypatch.setattr(host_failure.time, "sleep", site.sleep)
    return site


def test_a_dead_host_is_fenced_once_although_its_hook_was_lost(site):
    """The later rounds also stand for the time in which the admin boots the host again."""
    assert site.rounds() == [True] * 3
    assert site.did == ["fence node1", "resched 11"]
    assert site.waited == 5 * host_failure.CYCLE_S


def test_a_failover_between_fencing_and_relaunch_loses_nothing(site):
    site.broken = "resched"
    assert site.rounds(1) == [False]
    site.broken = ""
    site.rounds()
    assert site.did == ["fence node1", "resched 11"]


def test_a_host_that_pacemaker_has_rebooted_is_left_to_boot(site):
    site.fenced_by_pacemaker(ago=200)
    site.rounds()
    assert (site.did, site.waited) == (["resched 11"], 0)


@pytest.mark.parametrize(
    "changes", [{"status": "failed"}, {"status": "pending"}, {"action": "on"}, {"target": "node10"}]
)
def test_only_a_successful_fencing_of_this_host_counts(site, changes):
    site.fenced_by_pacemaker(ago=200, **changes)
    site.rounds()
    assert site.did == ["fence node1", "resched 11"]


@pytest.mark.parametrize("since_then", ["the host has reported", "a VM has started"])
def test_the_fencing_of_an_earlier_outage_does_not_count(site, since_then):
    site.fenced_by_pacemaker(ago=2000)
    site.note = NOW - 2000
    if since_then == "a VM has started":
        site.monitored = 0
        site.vms[12] = Vm(started=NOW - 1000, marked=False)
    site.rounds()
    assert site.did == ["fence node1", "resched 11"]


@pytest.mark.parametrize(
    "completed",
    ["2026-12-31 15:24:59 +01:00", "2026-12-31 14:24:59Z", "2026-12-31 10:54:59.012345 -03:30"],
)
def test_pacemakers_times_are_read_in_any_zone(completed):
    assert outages.last_fencing(history(completed), "node1") == 1798727099


@pytest.mark.parametrize(
    ("uptime", "guests", "expected"),
    [(100, "", []), (99999, "", []), (1000, "guest=one-11", []), (1000, "", ["resched 11"])],
)
def test_a_host_that_answers_is_never_fenced(site, uptime, guests, expected):
    site.uptime = uptime
    site.guests = guests
    site.rounds()
    assert site.did == expected


def test_a_host_without_active_vms_is_not_fenced(site):
    site.vms = {11: vanished()}
    site.rounds()
    assert site.did == []


@pytest.mark.parametrize("arguments", ["", "$TEMPLATE --no-relaunch"])
def test_the_timer_does_only_what_the_hook_allows(site, arguments):
    site.arguments = arguments
    site.rounds()
    assert site.did == (["fence node1"] if arguments else [])
    site.did.clear()
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished()}
    site.rounds()
    assert site.did == []


def test_a_quick_reboot_resumes_only_the_marked_vms_that_it_stopped(site):
    site.state = 2
    site.uptime = 200
    site.vms = {
        11: vanished(),
        12: vanished(marked=False),
        13: vanished(action=19),  # onevm poweroff
        14: vanished(stopped=NOW - 500),  # the guest shut down before the reboot
        15: vanished(started=NOW - 100),  # and after it
        16: vanished(),
    }
    site.guests = "guest=one-16"
    site.rounds()
    assert site.did == ["resume 11"]


def test_a_vm_that_has_run_since_the_reboot_stays_off(site):
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished()}
    site.deployed = "/var/lib/one/datastores/100/11/deployment.0\n"
    site.rounds()
    assert site.did == []


@pytest.mark.parametrize("broken", ["find", "activate", "held"])
def test_a_vm_waits_for_its_storage(site, broken):
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished()}
    site.held = "100/11\n"
    site.broken = broken
    site.rounds()
    assert "resume 11" not in site.did
    site.broken = ""
    site.rounds(1)
    assert site.did[-2:] == ["activate 100/11", "resume 11"]


def test_a_returning_host_activates_only_the_volumes_of_its_own_vms(site):
    site.arguments = ""
    site.state = 2
    site.uptime = 200
    site.vms = {
        11: vanished(),
        12: Vm(host=2, lcm=3),
        13: vanished(host=2),
        14: Vm(),  # it may still be relaunched
        15: Vm(host=2, lcm=60),  # PROLOG_MIGRATE_UNKNOWN
        16: Vm(state=9, lcm=0),
    }
    site.held = "".join(f"100/{number}\n" for number in range(11, 18)) + "100/1; reboot\n"
    site.rounds(1)
    forgotten = [f"forget 100/{number}" for number in (12, 13, 16, 17)]
    assert site.did == ["activate 100/11", *forgotten]


def test_a_startup_activates_volumes_before_oned_has_monitored_the_host(site, monkeypatch):
    site.uptime = 200
    site.vms = {11: vanished()}
    site.held = "100/11\n"
    monkeypatch.setattr(host_recovery, "Client", lambda: site)

    def run(_node, command, **_):
        monkeypatch.setattr("sys.argv", command.partition("|| ")[2].split())
        return SimpleNamespace(code=host_recovery.main())

    monkeypatch.setattr(volumes, "lvm_hosts", lambda _site: ["node1", "node2"])
    front = SimpleNamespace(name="control1")
    running = SimpleNamespace(site=None, frontend=lambda: front, hosts=SimpleNamespace(run=run))
    assert volumes.activate_volumes(running, ["node1", "cache1"]) == []
    assert site.did == ["activate 100/11"]
    site.broken = "activate"
    assert "are inactive" in volumes.activate_volumes(running, ["node1"])[0]


def test_the_survey_command_works_in_a_real_shell(monkeypatch):
    def here(_name, command, _feed):
        return subprocess.check_output(["sh", "-c", command], text=True)

    monkeypatch.setattr(outages, "run_on", here)
    with subprocess.Popen(
        ["sh", "-c", "read line", "guest=one-424242,debug-threads=on"], stdin=subprocess.PIPE
    ):
        found = outages.survey_host("here")
    assert 424242 in found.guests
    assert found.booted < time.time()


def test_oneadmin_may_only_read_the_fencing_history(tmp_path):
    text = (NODE_ROLE / "templates/etc/sudoers.d/b2ct_fence_history.j2").read_text()
    (tmp_path / "rules").write_text(text.partition("\n")[2])
    parsed = subprocess.check_output(["cvtsudoers", "-f", "json", tmp_path / "rules"], text=True)
    (command,) = re.findall(r'"command": (".*")', parsed)
    assert json.loads(command) == r"/usr/sbin/stonith_admin --history \* --output-as=xml"


class Volumes:
    """b2ct-volumes on a folder of datastores, with a sudo that only records its arguments."""

    def __init__(self, folder):
        self.folder = folder
        self.calls = folder / "calls"
        self.calls.touch()
        (folder / "sudo").write_text(f'#!/bin/sh\necho "$*" >>{self.calls}\n')
        (folder / "sudo").chmod(0o755)

    def vm(self, number, host=None, device=None):
        folder = self.folder / f"100/{number}"
        folder.mkdir(parents=True)
        (folder / ".host").write_text(f"{host or os.uname().nodename}.example.org\n")
        (folder / "disk.0").symlink_to(device or f"/dev/vg-one-100/lv-one-{number}-0")
        (folder / "disk.1").write_text("context")
        return folder

    def __call__(self, *words):
        variables = {"DATASTORES": str(self.folder), "PATH": f"{self.folder}:/usr/bin:/bin"}
        argv = [NODE_ROLE / "files/volumes.sh", *words]
        return subprocess.check_output(argv, env=variables, text=True).split()


def test_after_a_boot_the_cron_job_finds_no_volume_to_activate(tmp_path):
    script = Volumes(tmp_path)
    assert script("hold") == script("held") == []
    stays, relaunched, shared = (script.vm(number) for number in (1, 2, 3))
    untouched = [script.vm(4, host="other"), script.vm(5, device="/dev/null")]
    script("hold")
    assert sorted(file.parent for file in tmp_path.rglob(".host")) == untouched
    (shared / ".host").write_text("other.example.org\n")
    assert script("held") == ["100/1", "100/2"]
    script("activate", "100/1")
    script("forget", "100/2")
    for action in ("activate", "forget"):
        script(action, "100/3")
    assert script.calls.read_text() == "-n lvscan\n-n lvchange -K -ay /dev/vg-one-100/lv-one-1-0\n"
    assert script("held") == []
    assert (stays / ".host").exists()
    assert (shared / "disk.0").is_symlink()
    assert [file.name for file in relaunched.iterdir()] == ["disk.1"]
