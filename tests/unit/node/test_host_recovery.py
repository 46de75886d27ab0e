"""Pacemaker, the host-failure hook and the recovery timer together relaunch each VM once."""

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
from b2ct.shared.node import outages
from b2ct.shared.node.client import NO_EXISTS, OneError, RefusedError
from b2ct.shared.node.hypervisors import HostError
from b2ct.shared.node.programs import host_failure, host_recovery
from tests.support.ansible import role_settings

NODE_ROLE = Path(__file__).parents[3] / "roles/opennebula_node"
NOW = 1_790_000_000


@pytest.fixture(autouse=True)
def _frozen_clock(monkeypatch):
    monkeypatch.setattr(time, "time", lambda: float(NOW))


#: A fencing event as Pacemaker 2.1.5 prints it.
FENCE_EVENT_XML = (
    '<fence_event action="{action}" target="{target}" client="stonith_admin.42" origin="node2"'
    ' status="{status}" delegate="a human" completed="{completed}"/>'
)


def fence_history_xml(completed, action="reboot", target="node1", status="success"):
    event = FENCE_EVENT_XML.format(completed=completed, action=action, target=target, status=status)
    return f'<pacemaker-result><list name="fencing history">{event}</list></pacemaker-result>'


@dataclass
class FakeVm:
    """A VM record of oned; by default tagged for relaunch, and in state UNKNOWN on node1."""

    state: int = 3
    lcm: int = 16
    host: int = 1
    started: int = NOW - 9000
    stopped: int = 0
    action: int = 0
    marked: bool = True
    resched: int = 0

    def xml(self, vm_id):
        return (
            f"<VM><ID>{vm_id}</ID><STATE>{self.state}</STATE><LCM_STATE>{self.lcm}</LCM_STATE>"
            f"<RESCHED>{self.resched}</RESCHED><HISTORY_RECORDS><HISTORY><HID>{self.host}</HID>"
            f"<HOSTNAME>node{self.host}</HOSTNAME><DS_ID>100</DS_ID><RSTIME>{self.started}</RSTIME>"
            f"<RETIME>{self.stopped}</RETIME><ACTION>{self.action}</ACTION></HISTORY>"
            f"</HISTORY_RECORDS><USER_TEMPLATE><B2CT_RELAUNCH>{'YES' if self.marked else 'NO'}"
            "</B2CT_RELAUNCH></USER_TEMPLATE></VM>"
        )


def vanished_vm(**changes):
    """Return a VM that oned's monitoring found powered off 30 seconds ago."""
    return FakeVm(**{"state": 8, "lcm": 0, "action": 44, "stopped": NOW - 30, **changes})


class FakeRecoverySite:
    """Fake oned and two hosts, of which node1 has failed. ``actions`` lists changes in order."""

    def __init__(self):
        """Start with node1 in ERROR (state 3), unreachable, and with the tagged VM 11.

        ``arguments`` are those of the hook in oned, and empty if there is no hook. ``history`` is
        Pacemaker's fencing history. ``guests``, ``deployment_files`` and ``held`` are the outputs
        of commands on node1. ``broken`` names a VM action or remote command that fails.
        """
        self.actions = []
        self.vms = {11: FakeVm()}
        self.state = 3
        self.monitored_at = NOW - 400
        self.fenced_at = ""
        self.arguments = "$TEMPLATE --cycles 5"
        self.history = "<pacemaker-result/>"
        self.uptime = None
        self.guests = ""
        self.deployment_files = ""
        self.held = ""
        self.broken = ""
        self.slept_s = 0

    def host(self):
        """Return the XML of the host node1."""
        vm_ids = "".join(f"<ID>{vm_id}</ID>" for vm_id, vm in self.vms.items() if vm.host == 1)
        return (
            f"<HOST><ID>1</ID><NAME>node1</NAME><STATE>{self.state}</STATE><VMS>{vm_ids}</VMS>"
            f"<TEMPLATE><B2CT_FENCED_AT>{self.fenced_at}</B2CT_FENCED_AT></TEMPLATE>"
            f"<MONITORING><TIMESTAMP>{self.monitored_at}</TIMESTAMP></MONITORING></HOST>"
        )

    def info(self, method, *arguments):
        if method == "one.vm.info":
            if arguments[0] not in self.vms:
                raise RefusedError("gone", "", NO_EXISTS, "gone")
            return fromstring(self.vms[arguments[0]].xml(arguments[0]))
        hook_xml = (
            "<HOOK><TEMPLATE><COMMAND>b2ct/host_failure</COMMAND><STATE>ERROR</STATE>"
            f"<ARGUMENTS>{self.arguments}</ARGUMENTS></TEMPLATE></HOOK>"
        )
        node2_xml = "<HOST><ID>2</ID><NAME>node2</NAME><STATE>2</STATE></HOST>"
        powered_off_xml = "".join(vm.xml(vm_id) for vm_id, vm in self.vms.items() if vm.state == 8)
        responses = {
            "one.host.info": self.host(),
            "one.hostpool.info": f"<POOL>{self.host()}{node2_xml}</POOL>",
            "one.hookpool.info": f"<POOL>{hook_xml if self.arguments else ''}</POOL>",
            "one.vmpool.infoextended": f"<POOL>{powered_off_xml}</POOL>",
            "one.datastore.info": "<DS><TEMPLATE><SHARED>YES</SHARED></TEMPLATE></DS>",
        }
        return fromstring(responses[method])

    def call(self, method, first, second, *_):
        """Record a host update (host ID, template) or a VM action (action, VM ID)."""
        if first == self.broken:
            raise OneError("the front-end has lost its power")
        if method == "one.host.update":
            self.fenced_at = second.split('"')[1]
            return
        self.actions.append(f"{first} {second}")
        if first == "resched":
            self.vms[second].resched = 1
        else:
            self.vms[second] = FakeVm(lcm=3, started=NOW)

    def ssh(self, name, command, _stdin, **_):
        """Answer a remote command; node1 is unreachable while ``uptime`` is None."""
        if name == "node2":
            return f"{int(time.time())}\n{self.history}" if "stonith_admin" in command else ""
        if self.uptime is None or (self.broken and self.broken in command):
            raise HostError("node1: it has failed")
        if command.startswith("cat /proc/uptime"):
            return f"{self.uptime}.5 1.0\n{self.guests}"
        if command.startswith("find"):
            return self.deployment_files
        if command.endswith("held"):
            return self.held
        self.actions.append(command.partition(" ")[2])
        return ""

    def sleep(self, seconds):
        self.slept_s += seconds

    def fenced_by_pacemaker(self, ago_s, **changes):
        completed = time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(time.time() - ago_s))
        self.history = fence_history_xml(completed, **changes)

    def run_timer(self, count=3):
        """Run the recovery timer ``count`` times, and return whether each run succeeded."""
        return [host_recovery.recover(self) for _ in range(count)]


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = FakeRecoverySite()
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
    monkeypatch.setattr(host_failure, "fence", lambda name: site.actions.append(f"fence {name}"))
    monkeypatch.setattr(host_failure.time, "sleep", site.sleep)
    return site


def test_timer_fences_a_dead_host_once_if_the_hook_never_ran(site):
    """The timer first waits for the hook's five monitoring cycles, then relaunches VM 11.

    The later timer runs also cover the time in which the admin boots the host again.
    """
    assert site.run_timer() == [True] * 3
    assert site.actions == ["fence node1", "resched 11"]
    assert site.slept_s == 5 * host_failure.CYCLE_S


def test_vm_is_relaunched_after_a_failover_between_fencing_and_relaunch(site):
    """The first run fails at ``resched``. Later runs finish without fencing again."""
    site.broken = "resched"
    assert site.run_timer(1) == [False]
    site.broken = ""
    site.run_timer()
    assert site.actions == ["fence node1", "resched 11"]


def test_host_rebooted_by_pacemaker_is_not_fenced_again(site):
    site.fenced_by_pacemaker(ago_s=200)
    site.run_timer()
    assert (site.actions, site.slept_s) == (["resched 11"], 0)


@pytest.mark.parametrize(
    "changes", [{"status": "failed"}, {"status": "pending"}, {"action": "on"}, {"target": "node10"}]
)
def test_host_is_fenced_unless_pacemaker_has_successfully_fenced_it(site, changes):
    site.fenced_by_pacemaker(ago_s=200, **changes)
    site.run_timer()
    assert site.actions == ["fence node1", "resched 11"]


@pytest.mark.parametrize("since_then", ["the host has reported", "a VM has started"])
def test_the_fencing_of_an_earlier_outage_does_not_count(site, since_then):
    """The host was fenced 2000 s ago, but has been alive since, so it is fenced again.

    By default, its last monitoring report is 400 s old.
    """
    site.fenced_by_pacemaker(ago_s=2000)
    site.fenced_at = NOW - 2000
    if since_then == "a VM has started":
        site.monitored_at = 0
        site.vms[12] = FakeVm(started=NOW - 1000, marked=False)
    site.run_timer()
    assert site.actions == ["fence node1", "resched 11"]


@pytest.mark.parametrize(
    "completed",
    ["2026-12-31 15:24:59 +01:00", "2026-12-31 14:24:59Z", "2026-12-31 10:54:59.012345 -03:30"],
)
def test_pacemaker_timestamps_are_parsed_in_any_time_zone(completed):
    assert outages.last_fencing(fence_history_xml(completed), "node1") == 1798727099


@pytest.mark.parametrize(
    ("uptime", "guests", "expected"),
    [(100, "", []), (99999, "", []), (1000, "guest=one-11", []), (1000, "", ["resched 11"])],
)
def test_host_that_answers_over_ssh_is_never_fenced(site, uptime, guests, expected):
    """The VM is relaunched only if the host booted after the VM started, and lacks the guest.

    The VM started 9000 s ago, so an uptime of 99999 s means no reboot. After only 100 s of uptime,
    the timer does not act yet.
    """
    site.uptime = uptime
    site.guests = guests
    site.run_timer()
    assert site.actions == expected


def test_a_host_without_active_vms_is_not_fenced(site):
    site.vms = {11: vanished_vm()}
    site.run_timer()
    assert site.actions == []


@pytest.mark.parametrize("arguments", ["", "$TEMPLATE --no-relaunch"])
def test_timer_obeys_a_missing_hook_and_the_no_relaunch_option(site, arguments):
    """Empty ``arguments`` mean that oned has no host-failure hook, so nothing is fenced.

    In the second half, node1 is back (state 2) after a reboot, and its stopped VM must stay off in
    both cases.
    """
    site.arguments = arguments
    site.run_timer()
    assert site.actions == (["fence node1"] if arguments else [])
    site.actions.clear()
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished_vm()}
    site.run_timer()
    assert site.actions == []


def test_after_a_quick_reboot_only_tagged_vms_that_it_stopped_are_resumed(site):
    """node1 is up (state 2) and booted 200 s ago. oned shows all its VMs as powered off.

    VM 12 is not tagged for relaunch, and the guest of VM 16 is in fact running.
    """
    site.state = 2
    site.uptime = 200
    site.vms = {
        11: vanished_vm(),
        12: vanished_vm(marked=False),
        13: vanished_vm(action=19),  # onevm poweroff
        14: vanished_vm(stopped=NOW - 500),  # the guest shut down before the reboot
        15: vanished_vm(started=NOW - 100),  # the guest started and shut down after the reboot
        16: vanished_vm(),
    }
    site.guests = "guest=one-16"
    site.run_timer()
    assert site.actions == ["resume 11"]


def test_a_vm_that_has_run_since_the_reboot_stays_off(site):
    """A deployment file newer than the host's boot shows that the VM was started since."""
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished_vm()}
    site.deployment_files = "/var/lib/one/datastores/100/11/deployment.0\n"
    site.run_timer()
    assert site.actions == []


@pytest.mark.parametrize("broken", ["find", "activate", "held"])
def test_vm_is_resumed_only_after_its_volumes_are_activated(site, broken):
    """After its reboot, node1 keeps the LVM volumes of VM 11 in datastore 100 inactive.

    ``broken`` is the remote command that fails during the first timer runs.
    """
    site.state = 2
    site.uptime = 200
    site.vms = {11: vanished_vm()}
    site.held = "100/11\n"
    site.broken = broken
    site.run_timer()
    assert "resume 11" not in site.actions
    site.broken = ""
    site.run_timer(1)
    assert site.actions[-2:] == ["activate 100/11", "resume 11"]


def test_a_returning_host_activates_only_the_volumes_of_its_own_vms(site):
    """After its reboot, node1 keeps the LVM volumes of VMs 11 to 17 inactive (``held``).

    It forgets those of 12 and 13 (now on node2), 16 (undeployed) and 17 (gone). VMs 14 and 15 are
    still undecided, and the malformed last line is ignored.
    """
    site.arguments = ""
    site.state = 2
    site.uptime = 200
    site.vms = {
        11: vanished_vm(),
        12: FakeVm(host=2, lcm=3),
        13: vanished_vm(host=2),
        14: FakeVm(),  # may still be relaunched elsewhere
        15: FakeVm(host=2, lcm=60),  # PROLOG_MIGRATE_UNKNOWN
        16: FakeVm(state=9, lcm=0),
    }
    site.held = "".join(f"100/{vm_id}\n" for vm_id in range(11, 18)) + "100/1; reboot\n"
    site.run_timer(1)
    forgotten = [f"forget 100/{vm_id}" for vm_id in (12, 13, 16, 17)]
    assert site.actions == ["activate 100/11", *forgotten]


def test_a_startup_activates_volumes_before_oned_has_monitored_the_host(site, monkeypatch):
    """When a site starts up, oned still shows the rebooted node1 in ERROR.

    The command for the front-end runs in this process. cache1 has no LVM volumes, and is skipped.
    """
    site.uptime = 200
    site.vms = {11: vanished_vm()}
    site.held = "100/11\n"
    monkeypatch.setattr(host_recovery, "Client", lambda: site)

    def run_recovery_command(_node, command, **_):
        monkeypatch.setattr("sys.argv", command.partition("|| ")[2].split())
        return SimpleNamespace(code=host_recovery.main())

    monkeypatch.setattr(volumes, "lvm_hosts", lambda _site: ["node1", "node2"])
    frontend_node = SimpleNamespace(name="control1")
    running_site = SimpleNamespace(
        site=None, frontend=lambda: frontend_node, hosts=SimpleNamespace(run=run_recovery_command)
    )
    assert volumes.activate_volumes(running_site, ["node1", "cache1"]) == []
    assert site.actions == ["activate 100/11"]
    site.broken = "activate"
    assert "are inactive" in volumes.activate_volumes(running_site, ["node1"])[0]


def test_host_survey_finds_guests_and_boot_time_in_a_real_shell(monkeypatch):
    """A local process with QEMU's ``guest=one-ID`` argument plays the running guest."""

    def run_locally(_name, command, _stdin):
        return subprocess.check_output(["sh", "-c", command], text=True)

    monkeypatch.setattr(outages, "run_on", run_locally)
    with subprocess.Popen(
        ["sh", "-c", "read line", "guest=one-424242,debug-threads=on"], stdin=subprocess.PIPE
    ):
        survey = outages.survey_host("here")
    assert 424242 in survey.guests
    assert survey.booted < time.time()


def test_oneadmin_may_only_read_the_fencing_history(tmp_path):
    text = (NODE_ROLE / "templates/etc/sudoers.d/b2ct_fence_history.j2").read_text()
    (tmp_path / "rules").write_text(text.partition("\n")[2])
    parsed = subprocess.check_output(["cvtsudoers", "-f", "json", tmp_path / "rules"], text=True)
    (command,) = re.findall(r'"command": (".*")', parsed)
    assert json.loads(command) == r"/usr/sbin/stonith_admin --history \* --output-as=xml"


class VolumesScript:
    """The b2ct-volumes script on a temporary datastore tree, with a sudo that only logs."""

    def __init__(self, folder):
        self.folder = folder
        self.calls = folder / "calls"
        self.calls.touch()
        (folder / "sudo").write_text(f'#!/bin/sh\necho "$*" >>{self.calls}\n')
        (folder / "sudo").chmod(0o755)

    def vm(self, vm_id, host=None, device=None):
        """Create a VM's datastore folder, with a ``.host`` file and an LVM disk link; return it."""
        folder = self.folder / f"100/{vm_id}"
        folder.mkdir(parents=True)
        (folder / ".host").write_text(f"{host or os.uname().nodename}.example.org\n")
        (folder / "disk.0").symlink_to(device or f"/dev/vg-one-100/lv-one-{vm_id}-0")
        (folder / "disk.1").write_text("context")
        return folder

    def __call__(self, *arguments):
        environment = {"DATASTORES": str(self.folder), "PATH": f"{self.folder}:/usr/bin:/bin"}
        argv = [NODE_ROLE / "files/volumes.sh", *arguments]
        return subprocess.check_output(argv, env=environment, text=True).split()


def test_volumes_script_hides_volumes_from_cron_until_they_are_activated(tmp_path):
    """At boot, OpenNebula's cron job activates the volumes whose ``.host`` names this host.

    ``hold`` hides those files, and ``held`` lists their folders. ``activate`` restores one, and
    ``forget`` removes the links of a VM that has moved. Neither touches a folder that another host
    has taken over.
    """
    script = VolumesScript(tmp_path)
    assert script("hold") == script("held") == []
    staying_vm, relaunched_vm, taken_over_vm = (script.vm(vm_id) for vm_id in (1, 2, 3))
    unaffected_vms = [script.vm(4, host="other"), script.vm(5, device="/dev/null")]
    script("hold")
    assert sorted(file.parent for file in tmp_path.rglob(".host")) == unaffected_vms
    (taken_over_vm / ".host").write_text("other.example.org\n")
    assert script("held") == ["100/1", "100/2"]
    script("activate", "100/1")
    script("forget", "100/2")
    for action in ("activate", "forget"):
        script(action, "100/3")
    assert script.calls.read_text() == "-n lvscan\n-n lvchange -K -ay /dev/vg-one-100/lv-one-1-0\n"
    assert script("held") == []
    assert (staying_vm / ".host").exists()
    assert (taken_over_vm / "disk.0").is_symlink()
    assert [file.name for file in relaunched_vm.iterdir()] == ["disk.1"]
