"""Test ``b2ct shutdown`` and ``startup``; the fake services log any harmful order of steps."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

import pytest
from ansible.parsing.vault import VaultLib, VaultSecret

from b2ct.errors import B2ctError
from b2ct.load import VaultOptions
from b2ct.maintain.site import BOOT_ID
from b2ct.maintain.spare import reasons_node_is_needed
from b2ct.maintain.switching import power_vms
from b2ct.maintain.switching.power import BEFORE_VMS, PowerControl
from b2ct.maintain.switching.power_vms import ShutdownPolicy, VmShutdown
from b2ct.maintain.switching.shutdown import shutdown
from b2ct.maintain.switching.startup import startup
from b2ct.maintain.updates.update import update
from b2ct.maintain.work import Step, Work
from b2ct.opennebula.oned import Oned, RefusedError
from b2ct.remote.hosts import RemoteHosts
from tests.support.doubles.fake_bmc import PASSWORD, USER, emulated_bmcs
from tests.support.doubles.oned import things
from tests.support.doubles.oned.direct import DirectOned
from tests.support.maintain.fixtures import (
    FAKE_SSH,
    HYPERVISORS,
    MIGRATION_OPTIONS,
    kill_at_each_change,
    perform_successfully,
)
from tests.support.maintain.power import press_power_button

pytestmark = pytest.mark.integration

DEFAULT_POLICY = ShutdownPolicy(60, ())
UNITS = ("corosync", "pacemaker", "heartbeat", "mariadb", "garb", "opennebula")
#: A fake service runs while its node has the file on.UNIT. Log lines with ``!`` mark harmful
#: events.
FAKE_PROGRAMS = {
    "systemctl": r"""for unit; do :; done; anywhere() { ls $NODES/*/on.$1 >/dev/null 2>&1; }
        case $1:$unit in start:*) [ ! -e /etc/systemd/system/$unit.service.d/b2ct-hold.conf ] &&
            [ ! -e $NODE/on.$unit ] || exit 0 ;; stop:*) [ -e $NODE/on.$unit ] || exit 0 ;; esac
        case $1:$unit in
        start:mariadb | start:garb) anywhere mariadb || exit 1
            for one in $NODES/*/var/lib/mysql; do echo >$one/grastate.dat; done ;;
        start:heartbeat | start:opennebula) anywhere mariadb || say '! no database' ;;
        stop:heartbeat) rm $NODE/on.$unit; [ ! -e $NODE/address ] || ! anywhere $unit ||
            say '! fails over' ;;
        stop:mariadb) rm $NODE/on.$unit; anywhere mariadb || anywhere garb ||
            echo 'safe_to_bootstrap: 1' >/var/lib/mysql/grastate.dat ;;
        esac
        case $1 in
        start) : >$NODE/on.$unit; say "starts $unit" ;;
        stop) rm -f $NODE/on.$unit; say "stops $unit" ;;
        is-active) [ -e $NODE/on.$unit ] || { [ $2 = --quiet ] || echo inactive; exit 3; } ;;
        cat) [ $unit != garbd ] ;;
        poweroff | reboot) ! ls $NODE/on.* >/dev/null 2>&1 || say '! is fenced'; say $1
            cat /proc/sys/kernel/random/uuid >$NODE/boot_id
            [ $1 = reboot ] || : >$NODE/down; exit 255 ;;
        esac""",
    "galera_new_cluster": """grep -q 'bootstrap: 1' /var/lib/mysql/grastate.dat &&
        : >$NODE/on.mariadb && say bootstraps""",
    "crm_attribute": 'say "$5 ${6:-}"',
    "crm_mon": r"""echo '<crm_mon><summary><current_dc present="true" with_quorum="true"/>'
        echo '</summary><nodes>'; for one in node1 node2 node3; do
            [ -e $NODES/$one/on.corosync ] && [ ! -e $NODES/$one/down ] && up=true || up=false
            echo "<node name=\"$one\" online=\"$up\"/>"; done; echo '</nodes></crm_mon>'""",
    "ip": "cat $NODE/address 2>/dev/null || :",
    "virsh": """if [ $3 = shutdown ]; then echo $4 >>$NODES/pressed; else cat $NODE/guests; fi""",
    "shutdown": 'say "shutdown $*"',
    "scontrol": """[ $1 = update ] && say "$2 $3" || printf 'NodeName=%s Arch=x State=%s X=y\\n' \\
        w-1 ALLOCATED+CLOUD w-2 IDLE+CLOUD+POWERED_DOWN""",
    **dict.fromkeys(("crm_resource", "drbdadm", "findmnt", "sync"), ""),
}


@pytest.fixture
def oned_client(bench, monkeypatch):
    """Return an oned client that calls the mock oned directly."""
    monkeypatch.setattr(Oned, "call", DirectOned.call)
    return Oned("control1", bench.oned)


def shut_down_vms(bench, oned, policy=DEFAULT_POLICY):
    """Shut down all VMs as ``b2ct shutdown`` does, and return the problems."""

    def press_power_buttons(guests_by_host):
        press_power_button(
            bench, [guest for host_guests in guests_by_host.values() for guest in host_guests]
        )

    return VmShutdown(oned, press_power_buttons, policy).run(60)


def start_vms_again(oned, skipped_hosts=()):
    """Enable the zone and start the VMs as ``b2ct startup`` does; return the problems."""
    power_vms.reenable_zone(oned)
    return power_vms.start_noted_vms(oned, skipped_hosts, 60, HYPERVISORS)


def vm_states(bench):
    return {vm_id: state for vm_id, (_, state) in bench.stage.vm_placements().items()}


def restart_notes(oned):
    """Return, by host name, the shutdown's notes of what to enable and start again.

    Each note is a pair: whether to "enable" the host, and the IDs of the VMs to start.
    """
    notes_by_host = {
        host.name: power_vms.shutdown_note(host)
        for host in power_vms.read_hosts_and_vms(oned)[0].values()
    }
    return {name: note for name, note in notes_by_host.items() if note[0]}


def as_single_step(function):
    """Return a planner whose only step is ``function``, for ``kill_at_each_change``."""
    return lambda: Work([Step("all", function)])


def test_vm_states_are_restored_despite_a_kill_at_any_change(bench, oned_client):
    """Shutdown and startup are each killed and rerun; node2 was disabled (1), and stays so."""
    for host, state in (("node1", "running"), ("node1", "off"), ("node2", "running")):
        bench.stage.add_vm(host, state=state)
    bench.stage.add_vm("node3", state="suspended")
    oned_client.call("one.host.status", 1, 1)
    places_before = bench.stage.vm_placements()

    def assert_shut_down():
        assert vm_states(bench) == {0: "POWEROFF", 1: "POWEROFF", 2: "POWEROFF", 3: "SUSPENDED"}
        assert bench.stage.host_statuses() == {"node1": 1, "node2": 1, "node3": 1}
        with pytest.raises(RefusedError, match="zone disabled"):
            oned_client.call("one.vm.action", "resume", 1)

    def assert_started():
        assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (
            places_before,
            {"node2": 1},
        )
        assert not restart_notes(oned_client) and not power_vms.is_zone_disabled(oned_client)

    for _ in kill_at_each_change(
        as_single_step(lambda: shut_down_vms(bench, oned_client)),
        lambda: start_vms_again(oned_client),
    ):
        assert_shut_down()
        assert not start_vms_again(oned_client)
        assert_started()
    for _ in kill_at_each_change(
        as_single_step(lambda: start_vms_again(oned_client)),
        lambda: shut_down_vms(bench, oned_client),
    ):
        assert_started()


def test_vm_started_just_before_zone_closes_is_shut_down_too(bench, oned_client, monkeypatch):
    """A user resumes the VM just before b2ct disables the zone; it is noted for the startup."""
    late_vm = bench.stage.add_vm("node1", state="off")
    resume_results = []

    def call_with_late_resume(oned, method, *arguments):
        if (method, arguments) == ("one.zone.enable", (0, False)) and not resume_results:
            resume_results.append(DirectOned.call(oned, "one.vm.action", "resume", late_vm))
        return DirectOned.call(oned, method, *arguments)

    monkeypatch.setattr(Oned, "call", call_with_late_resume)
    assert not shut_down_vms(bench, oned_client) and vm_states(bench) == {late_vm: "POWEROFF"}
    assert power_vms.is_zone_disabled(oned_client) and restart_notes(oned_client)["node1"] == (
        "enable",
        {late_vm},
    )


def test_workers_are_terminated_unless_they_are_locked(bench, oned_client):
    """Workers are disposable VMs. The locked one, VM 1, is shut down and started again."""
    for _ in range(2):
        bench.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    oned_client.call("one.vm.lock", 1, 3)
    assert not shut_down_vms(bench, oned_client) and not start_vms_again(oned_client)
    assert vm_states(bench) == {1: "RUNNING"}


def test_vm_with_tpm_is_shut_down_by_opennebula_not_by_button(bench, oned_client):
    """Only OpenNebula's own poweroff saves the state of a TPM."""
    bench.stage.add_vm("node1", 1, 'TPM=[MODEL="tpm-crb"]')
    pressed_guests = []
    assert not VmShutdown(
        oned_client, lambda guests: pressed_guests.extend(guests.values()), DEFAULT_POLICY
    ).run(60)
    assert vm_states(bench) == {0: "POWEROFF"} and not any(pressed_guests)


def test_guest_ignoring_power_button_is_forced_only_with_consent(bench, oned_client):
    """VMs 1 and 2 ignore the button (``shutdown=None``), and VM 2 cannot be suspended.

    The policy's tuple lists the forced actions that the admin allows, in order.
    """
    bench.stage.add_vm("node1")
    bench.stage.add_vm("node1", shutdown=None)
    bench.stage.add_vm("node2", shutdown=None, fails="save")
    with pytest.raises(B2ctError, match=r"still running after .*VM 2 .*VM 1"):
        shut_down_vms(bench, oned_client, ShutdownPolicy(0.1, ()))
    # OpenNebula's poweroff action would have destroyed these guests.
    assert "one.vm.action" not in bench.oned.changes()
    assert not shut_down_vms(bench, oned_client, ShutdownPolicy(0.01, ("suspend", "poweroff-hard")))
    assert vm_states(bench) == {0: "POWEROFF", 1: "SUSPENDED", 2: "POWEROFF"}
    assert not start_vms_again(oned_client) and set(vm_states(bench).values()) == {"RUNNING"}


def test_vm_that_may_hold_secrets_is_never_suspended(bench, oned_client):
    """Suspending would write the VM's memory to disk, so only a hard power-off is offered.

    VM_ADMIN_OPERATIONS with "suspend" marks the owner's VMs as possibly holding secrets.
    """
    oned_client.call("one.user.update", 0, 'VM_ADMIN_OPERATIONS="suspend,stop"', 1)
    bench.stage.add_vm("node1", shutdown=None)
    with pytest.raises(B2ctError, match="still running") as caught:
        shut_down_vms(bench, oned_client, ShutdownPolicy(0.01, ("suspend",)))
    assert caught.value.hint.endswith("add --force-off") and vm_states(bench) == {0: "RUNNING"}
    assert not shut_down_vms(bench, oned_client, ShutdownPolicy(0.01, ("suspend", "poweroff-hard")))
    assert vm_states(bench) == {0: "POWEROFF"}


def test_next_startup_retries_failed_vm_and_skipped_host(bench, oned_client):
    """VM 0, which the first startup started and its owner then stopped, must stay off."""
    bench.stage.add_vm("node1")
    broken_vm = bench.stage.add_vm("node1", fails="boot")
    bench.stage.add_vm("node2")
    shut_down_vms(bench, oned_client)
    problems = start_vms_again(oned_client, ["node2"])
    assert "VM 1 " in problems[0] and "no space left" in problems[0] and len(problems) == 1
    assert bench.stage.host_statuses() == {"node2": 1}, "the hook would fence it"
    oned_client.call("one.vm.action", "poweroff", 0)
    bench.oned.world.get("vm", broken_vm)["fate"]["fails"] = ""
    assert not start_vms_again(oned_client) and not restart_notes(oned_client)
    assert vm_states(bench) == {0: "POWEROFF", 1: "RUNNING", 2: "RUNNING"}


def test_startup_lifts_owners_lock_briefly_but_not_restore_lock(bench, oned_client):
    """The owner's lock is put back, even after a kill; a VM locked by a restore stays off."""
    owner_locked, restore_locked = (
        bench.oned.world.get("vm", bench.stage.add_vm("node1")) for _ in range(2)
    )
    owner_locked["lock"] = 2
    assert "is locked" in power_vms.locked_vm_notes(power_vms.read_hosts_and_vms(oned_client)[1])[0]
    for _ in kill_at_each_change(
        as_single_step(lambda: start_vms_again(oned_client)),
        lambda: shut_down_vms(bench, oned_client),
    ):
        assert (vm_states(bench)[0], owner_locked["lock"]) == ("RUNNING", 2)
    restore_locked.update(lock=1, locker=[0, -1])
    shut_down_vms(bench, oned_client)
    (problem,) = start_vms_again(oned_client)
    assert "a restore has locked it" in problem and vm_states(bench) == {
        0: "RUNNING",
        1: "POWEROFF",
    }


def test_failed_hosts_do_not_stop_vms_of_other_hosts_starting(bench, oned_client):
    """node2 is unreachable and node3 offline (status 2); a later startup starts their VMs.

    The host "broken-trial" is not a node of the site, and is not reported.
    """
    things.host_allocate(bench.oned, bench.stage.admin, "broken-trial", "kvm", "kvm", -1)
    for host in HYPERVISORS:
        bench.stage.add_vm(host)
    shut_down_vms(bench, oned_client)
    bench.stage.host("node2")["lost"] = True
    bench.stage.host("node3")["status"] = 2
    power_vms.reenable_zone(oned_client)
    problems = " ".join(power_vms.start_noted_vms(oned_client, (), 1, HYPERVISORS))
    assert vm_states(bench) == {0: "RUNNING", 1: "POWEROFF", 2: "POWEROFF"}
    assert "has not measured node2" in problems and "node3 is offline" in problems
    assert "broken" not in problems and bench.stage.host_statuses() == {"node2": 1, "node3": 2}
    bench.stage.host("node2")["lost"] = False
    oned_client.call("one.host.status", 2, 0)
    assert (
        not start_vms_again(oned_client)
        and set(vm_states(bench).values()) == {"RUNNING"}
        and not restart_notes(oned_client)
    )


@pytest.fixture
def ha_site(bench, failing_checks, monkeypatch):
    """Return a site with a Heartbeat HA pair, Galera with an arbitrator, and a 3-node cluster."""
    data = bench.data
    control = data["nodes"]["control1"]
    macs = {nic: mac.replace(":00:1", ":09:1") for nic, mac in control["macs"].items()}
    control2_settings = {"serial": "control2", "macs": macs, "addresses": {"service": "10.20.0.12"}}
    data["nodes"]["control2"] = control | control2_settings
    bench._add_node("control2", "10.20.0.12")
    bench.put("control2", "var/lib/one/.one/one_auth", "oneadmin:correct-horse\n")
    data["hardware"]["box"]["fence"] = [{"agent": "fence_b2ctlab"}]
    data["hardware"]["box"]["volumes"] |= {"one": {"purpose": "drbd", "size": "1GiB"}}
    volumes = {"one": {"mount": "/srv/pair"}}
    data["ha"] = {"address": "control", "volumes": volumes, "services": []}
    data["mariadb"] = {"mode": "galera", "arbitrator": "node3"}
    data["cluster"] = {"name": "test"}
    bench.save()
    mount_units = "mount -n --bind units /etc/systemd/system &&\n    PATH="
    bench.program(bench.nodes.parent / "bin/ssh", FAKE_SSH.replace("PATH=", mount_units))
    script_header = '#!/bin/sh\nread HOST <$NODE/name\nsay() { echo "$HOST $*" >>$NODES/log; }\n'
    for name, text in FAKE_PROGRAMS.items():
        bench.program(bench.nodes / "bin" / name, f"{script_header}{text}\n")
    for name in data["nodes"]:
        is_control = name.startswith("control")
        for file in ("units/.keep", "etc/systemd/system/.keep", "var/lib/mysql/grastate.dat"):
            bench.put(name, file)
        for unit in ("heartbeat", "mariadb") if is_control else ("corosync", "pacemaker"):
            bench.put(name, f"on.{unit}")
    bench.put("node3", "on.garb")
    bench.put("control1", "on.opennebula")
    bench.put("control1", "address", "2: eno1 inet 10.20.0.5/24\n")
    real_run = RemoteHosts.run
    pressed_file = bench.put(".", "pressed")

    def run_and_press_buttons(hosts, node, command, **options):
        """Run the command, then shut down the guests whose power button the fake virsh pressed."""
        result = real_run(hosts, node, command, **options)
        if node == "node1":
            press_power_button(bench, pressed_file.read_text().split())
            pressed_file.write_text("")
        return result

    monkeypatch.setattr(RemoteHosts, "run", run_and_press_buttons)
    return bench


def running_units(bench):
    """Return "NODE on.UNIT" for each fake service that is running."""
    return {f"{file.parent.name} {file.name}" for file in bench.nodes.glob("[cn]*/on.*")}


def log_lines_with(bench, *fragments):
    return [line for line in bench.log() if any(fragment in line for fragment in fragments)]


def run_replanning_each_step(plan):
    """Run an operation as if it were killed and restarted after each step.

    A real restart repeats all finished steps; here only the previous step is repeated.
    """
    finished_titles = set()
    previous_titles = []
    operation = plan()
    while remaining := [step for step in operation.steps if step.title not in finished_titles]:
        for step in [
            *(previous for previous in operation.steps if previous.title in previous_titles),
            remaining[0],
        ]:
            assert not step.do(), step.title
        previous_titles = [remaining[0].title]
        operation = plan()
        finished_titles.update(previous_titles)
        assert not operation.obstacles


@pytest.mark.slow
def test_site_shutdown_and_startup_survive_kill_after_each_step(ha_site):
    """The whole HA site goes down and comes back as it was, in a safe order.

    Control nodes power off last, and Pacemaker stops before Corosync and starts after it. Hold
    files keep services from starting at boot. Log lines with ``!`` would be harmful events, such as
    a failover or fencing.
    """
    ha_site.stage.add_vm("node1")
    before = running_units(ha_site), ha_site.stage.vm_placements()

    with ha_site.running() as running_site:
        run_replanning_each_step(lambda: shutdown(running_site, (), DEFAULT_POLICY, 60))
        assert not running_units(ha_site) and vm_states(ha_site) == {0: "POWEROFF"}
        assert sorted(log_lines_with(ha_site, "poweroff")[3:]) == [
            "control1 poweroff",
            "control2 poweroff",
        ]
        order = [
            line.split()[-1]
            for line in log_lines_with(ha_site, "--update", "stops coro", "stops pace")
        ]
        assert order[0] == "true" and order[-6:] == ["pacemaker"] * 3 + ["corosync"] * 3
        for name in ha_site.data["nodes"]:
            (ha_site.nodes / name / "down").unlink()
            for unit in UNITS if name == "control1" else ():
                hold_file = ha_site.nodes / name / f"units/{unit}.service.d/b2ct-hold.conf"
                assert hold_file.exists() == (unit in {"heartbeat", "mariadb", "opennebula"})
        down_marker = ha_site.put("node2", "down")
        operation = startup(running_site, (), 0.01)
        operation.perform()
        assert operation.problems[0] == "no answer from node2" and not running_units(ha_site)
        down_marker.unlink()
        run_replanning_each_step(lambda: startup(running_site, (), 60))
        perform_successfully(startup(running_site, (), 60))
        assert not running_site.record.read().entries
    assert {
        unit_file for unit_file in running_units(ha_site) if "opennebula-" not in unit_file
    } == before[0]
    assert (ha_site.stage.vm_placements(), ha_site.stage.host_statuses()) == (before[1], {})
    order = [line.split()[-1] for line in log_lines_with(ha_site, "starts coro", "starts pace")]
    assert order == ["corosync"] * 3 + ["pacemaker"] * 3
    assert not log_lines_with(ha_site, "!") and log_lines_with(ha_site, "bootstraps") == [
        "control2 bootstraps"
    ]
    assert not [*ha_site.nodes.glob("*/units/*/*")]


def interrupt_rotation(bench, secret, files):
    """Record an unfinished rotation with these files; make the key folders in /etc writable."""
    ssh = bench.nodes.parent / "bin/ssh"
    mount_etc = (
        "for one in corosync ha.d b2ct drbd.d; do mount -n --bind etc/$one /etc/$one; done && "
    )
    ssh.write_text(ssh.read_text().replace("PATH=", f"{mount_etc}PATH="))
    for name in bench.data["nodes"]:
        for folder in ("corosync", "ha.d", "b2ct", "drbd.d"):
            bench.put(name, f"etc/{folder}/.keep")
    for file, text in files.items():
        bench.put(".", file, text)
    with bench.running() as running_site:
        running_site.job("rotate", secret).at("Write the key")


def run_first_startup_step(bench, skipped_nodes=()):
    """Run only the first startup step, assert that no service started, and return the work."""
    with bench.running() as running_site:
        operation = startup(running_site, skipped_nodes, 60)
        del operation.steps[1:]
        operation.perform()
    assert not log_lines_with(bench, "starts")
    return operation


@pytest.mark.slow
@pytest.mark.parametrize(("updated_nodes", "expected"), [(HYPERVISORS[:2], "new"), ((), "old")])
def test_corosync_starts_with_one_key_after_an_interrupted_rotation(
    ha_site, updated_nodes, expected
):
    """If any member has the new key, the startup gives it to all; otherwise all keep the old."""
    key_files = {
        f"{node}/etc/corosync/authkey": "new" if node in updated_nodes else "old"
        for node in HYPERVISORS
    }
    next_key_files = {f"{name}/var/lib/b2ct/next-key/cluster": "new" for name in HYPERVISORS}
    interrupt_rotation(ha_site, "cluster", key_files | next_key_files)
    ha_site.program(ha_site.nodes / "bin/corosync-cmapctl", "#!/bin/sh\nexit 1\n")
    for command in ("shutdown", "startup"):
        assert "note: rotate cluster is not finished" in ha_site.b2ct(command, "--dry-run").stdout
    operation = run_first_startup_step(ha_site)
    assert operation.good and "rotate cluster is not finished" in operation.notes[0]
    assert {(ha_site.nodes / file).read_text() for file in key_files} == {expected}
    assert all((ha_site.nodes / file).exists() for file in next_key_files), (
        "b2ct rotate ends the change"
    )


@pytest.mark.slow
def test_ha_pair_starts_with_same_keys_after_interrupted_rotation(ha_site):
    """Only control1 has the new Heartbeat and DRBD keys; aligning them needs both nodes up."""
    files = {"control1/etc/ha.d/authkeys": "auth 1\n1 sha1 new\n"}
    files["control2/etc/ha.d/authkeys.held"] = "auth 1\n1 sha1 old\n"
    for name, secret in (("control1", "new"), ("control2", "old")):
        files[f"{name}/var/lib/b2ct/next-key/pair_heartbeat"] = "new"
        files[f"{name}/var/lib/b2ct/next-key/drbd"] = "new"
        files[f"{name}/etc/b2ct/ha/drbd.secret"] = f"{secret}\n"
        files[f"{name}/etc/drbd.d/one.res"] = f'shared-secret "{secret}";\n'
    interrupt_rotation(ha_site, "pair", files)
    down_marker = ha_site.put("control1", "down")
    assert "needs both nodes" in run_first_startup_step(ha_site, ["control1"]).problems[0]
    down_marker.unlink()
    assert run_first_startup_step(ha_site).good
    for name in ("control1", "control2"):
        assert (ha_site.nodes / name / "etc/ha.d/authkeys").read_text() == "auth 1\n1 sha1 new\n"
        assert (ha_site.nodes / name / "etc/drbd.d/one.res").read_text() == 'shared-secret "new";\n'


def test_shutdown_lists_all_obstacles_before_stopping_anything(ha_site):
    """node2 is down but has a VM, the zone is disabled, and node1 runs a guest unknown to oned."""
    ha_site.stage.add_vm("node2")
    ha_site.put("node1", "guests", "by-hand\n")
    ha_site.put("node2", "down")
    ha_site.oned.world.data["closed"] = True
    assert "add --consent" in ha_site.b2ct("shutdown", code=2).stderr
    obstacles = json.loads(ha_site.b2ct("shutdown", "--consent", "--json", code=2).stdout)[
        "obstacles"
    ]
    fragments = ("add --is-off node2", "zone is disabled", "runs by-hand", "runs on node2")
    assert all(fragment in line for fragment, line in zip(fragments, obstacles, strict=True))
    assert not ha_site.log() and not ha_site.oned.changes()


def test_node_running_b2ct_powers_off_last_and_rerun_continues(ha_site):
    """control2 gets this host's boot ID, so b2ct takes it for the node that it runs on."""
    ha_site.put("control2", "boot_id", Path(BOOT_ID).read_text())
    ha_site.b2ct("shutdown", "--consent")
    assert ha_site.log()[-2:] == ["control1 poweroff", "control2 shutdown --poweroff +1"]
    ha_site.b2ct("shutdown", "--consent")
    ha_site.put("control2", "down")
    assert "no node answers" in ha_site.b2ct("shutdown", "--consent").stdout
    plan = ha_site.b2ct("startup", "--is-off", "node2", "--dry-run").stdout
    assert "Start Corosync (node1 and node3)" in plan and "when node2 can start" in plan
    # control1 is seen running again, and then becomes unreachable: it no longer counts as off.
    (ha_site.nodes / "control1/down").unlink()
    ha_site.b2ct("status", code=1)
    ha_site.put("control1", "down")
    assert "no node answers" in ha_site.b2ct("shutdown", "--consent", code=1).stderr


@pytest.mark.parametrize(
    ("members", "off_nodes", "cancels_wait"),
    [
        (HYPERVISORS[:2], ["node2"], True),
        (HYPERVISORS[:2], [], False),
        (HYPERVISORS, ["node2"], False),
    ],
)
def test_two_node_cluster_does_not_wait_for_member_that_is_off(
    ha_site, members, off_nodes, cancels_wait
):
    """Corosync's wait_for_all is cancelled only with two members, one of which stays off."""
    ha_site.data["cluster"]["nodes"] = list(members)
    ha_site.save()
    ha_site.program(ha_site.nodes / "bin/corosync-cmapctl", '#!/bin/sh\necho "$*" >>$NODES/log\n')
    with ha_site.running() as running_site:
        power = PowerControl(
            running_site, [name for name in HYPERVISORS if name not in off_nodes], 60
        )
        for step in power.start_steps([part for part in BEFORE_VMS if part.group == "cluster"]):
            assert not step.do()
    assert (
        log_lines_with(ha_site, "quorum") == ["-s quorum.cancel_wait_for_all u8 1"] * cancels_wait
    )


def test_ha_node_starts_without_its_peer_only_with_consent(ha_site):
    ha_site.put("control1", "down")
    arguments = ("startup", "--is-off", "control1", "--dry-run")
    plan = ha_site.b2ct(*arguments).stdout
    assert "add --consent" in plan and "Fence control1" not in plan
    assert "Fence control1" in ha_site.b2ct(*arguments, "--consent").stdout


def test_node_unreachable_before_its_poweroff_may_still_be_on(ha_site):
    """node2 drops out after planning; only the steps that record and power off are run."""
    with ha_site.running() as running_site:
        operation = shutdown(running_site, (), DEFAULT_POLICY, 60)
        operation.steps = [
            step for step in operation.steps if step.title.startswith(("Switch", "Note here"))
        ]
        ha_site.put("node2", "down")
        operation.perform()
    assert "node2 may still be on" in operation.problems[0] and "control1 poweroff" in ha_site.log()


def test_node_refusing_ssh_after_poweroff_is_reported_as_on(ha_site):
    systemctl = ha_site.nodes / "bin/systemctl"
    systemctl.write_text(systemctl.read_text().replace(": >$NODE/down;", ": >$NODE/refuses;"))
    with ha_site.running() as running_site:
        operation = shutdown(running_site, (), DEFAULT_POLICY, 0)
        operation.steps = [step for step in operation.steps if step.title.startswith("Switch")]
        operation.perform()
    assert "node1 still answers" in operation.problems


def test_rerun_assumes_off_only_nodes_that_first_run_powered_off(ha_site):
    """The first run powers off the hypervisors but cannot reach node2, which needs ``--is-off``."""
    with ha_site.running() as running_site:
        operation = shutdown(running_site, (), DEFAULT_POLICY, 60)
        operation.steps = [
            step for step in operation.steps if step.title.startswith(("Note on", "Switch off n"))
        ]
        ha_site.put("node2", "down")
        operation.perform()
    (obstacle,) = json.loads(ha_site.b2ct("shutdown", "--consent", "--json", code=2).stdout)[
        "obstacles"
    ]
    assert obstacle.endswith("add --is-off node2") and "node1 poweroff" in ha_site.log()


def test_galera_is_not_bootstrapped_if_running_or_unsafe(ha_site):
    """First control2 still runs MariaDB; then no node's grastate.dat is safe to bootstrap."""
    with ha_site.running() as running_site:
        bootstrap = next(
            PowerControl(running_site, ["control1", "control2"], 9).start_steps(BEFORE_VMS)
        )
        ha_site.put("control1", "var/lib/mysql/grastate.dat", "safe_to_bootstrap: 1\n")
        (ha_site.nodes / "control1/on.mariadb").unlink()
        assert not bootstrap.do() and not ha_site.log()
        ha_site.put("control1", "var/lib/mysql/grastate.dat", "safe_to_bootstrap: 0\n")
        (ha_site.nodes / "control2/on.mariadb").unlink()
        with pytest.raises(B2ctError, match="which of control1 and control2 has the newest"):
            bootstrap.do()


@pytest.mark.slow
def test_a_member_leaves_its_cluster_before_its_packages_are_updated(ha_site):
    ha_site.put("node1", "pending", "corosync\n")
    with ha_site.running() as running_site:
        perform_successfully(update(running_site, ["node1"], MIGRATION_OPTIONS))
    expected_events = ["stops pacemaker", "stops corosync", "updates", "reboot"]
    expected_events += ["starts corosync", "starts pacemaker"]
    assert ha_site.log() == [f"node1 {event}" for event in expected_events]


def test_update_stops_if_another_member_dies_during_the_drain(ha_site):
    """node3 goes down while node1's VM migrates, so the cluster cannot spare node1 any more."""
    ha_site.put("node1", "pending", "corosync\n")
    ha_site.stage.add_vm("node1")
    ha_site.oned.entered = lambda _: ha_site.put("node3", "down")
    assert (
        "node1 is needed: node3 is not in the cluster"
        in ha_site.b2ct("update", "node1", code=1).stdout
    )
    assert not ha_site.log()


def test_offline_member_absent_from_site_yml_still_counts(ha_site):
    """Pacemaker still lists an offline node4, so the cluster cannot spare node1."""
    program = ha_site.nodes / "bin/crm_mon"
    program.write_text(program.read_text().replace("node3;", "node3 node4;"))
    with ha_site.running() as running_site:
        assert reasons_node_is_needed(running_site, "node1") == [
            "node1 is needed: node4 is not in the cluster"
        ]


def test_arbitrator_is_not_updated_while_galera_is_not_synced(ha_site):
    ha_site.program(ha_site.nodes / "bin/mariadb", "#!/bin/sh\nprintf 'state\\tDonor/Desynced'")
    ha_site.put("node3", "pending", "galera\n")
    assert "control1 is not in step with Galera" in ha_site.b2ct("update", "node3", code=1).stdout
    assert not ha_site.log()


@pytest.mark.slow
def test_unfinished_shutdown_blocks_other_commands_until_startup(ha_site):
    """The shutdown stops at a VM that ignores its power button (``shutdown=None``)."""
    ha_site.stage.add_vm("node1", shutdown=None)
    with ha_site.running() as running_site:
        operation = shutdown(running_site, (), ShutdownPolicy(0.01, ()), 60)
        operation.perform()
    assert "still running" in operation.problems[0]
    assert "shutdown is not finished" in ha_site.b2ct("status", code=1).stdout
    for command in ("deploy", "update", "give-up"):
        assert "b2ct startup" in ha_site.b2ct(command, code=2).output
    ha_site.b2ct("startup")
    assert not ha_site.unfinished() and not ha_site.stage.host_statuses()


def test_shutdown_fails_if_no_node_is_reachable(ha_site):
    for name in ha_site.data["nodes"]:
        ha_site.put(name, "down")
    report = json.loads(ha_site.b2ct("shutdown", "--consent", "--json", code=1).stdout)
    assert not report["good"] and "no node answers" in report["problems"][0]


@pytest.mark.parametrize("command_line", ["shutdown --consent", "startup"])
def test_is_off_is_refused_for_a_node_that_answers(ha_site, command_line):
    command, *options = command_line.split()
    assert "node2 answers" in ha_site.b2ct(command, *options, "--is-off", "node2", code=2).stdout


def test_worker_missing_from_plan_is_shut_down_not_terminated(bench, oned_client):
    """The admin has agreed only to terminating the workers that the plan announced."""
    bench.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    vm_shutdown = VmShutdown(
        oned_client,
        lambda guests: press_power_button(bench, guests.get("node1", ())),
        DEFAULT_POLICY,
        announced_workers=(),
    )
    assert not vm_shutdown.run(60) and vm_states(bench) == {0: "POWEROFF"}


@pytest.mark.main_path
def test_alerts_stop_first_and_start_last_and_nfs_is_mounted_first(ha_site):
    ha_site.data["monitoring"] = {"enabled": True, "webhook": "https://chat.example.org/hook"}
    ha_site.data["nfs"] = {"datastores": {"source": "filer.example.org:/one"}}
    drivers = {name: {"tm_mad": "qcow2"} for name in ("system", "default")}
    ha_site.data.setdefault("opennebula", {})["datastores"] = drivers
    ha_site.save()
    ha_site.put("control1", "on.prometheus-alertmanager")
    ha_site.b2ct("shutdown", "--consent")
    assert ha_site.log()[0] == "control1 stops prometheus-alertmanager"
    for name in ha_site.data["nodes"]:
        (ha_site.nodes / name / "down").unlink()
    ha_site.b2ct("startup")
    started = [line.split()[-1] for line in log_lines_with(ha_site, "starts")]
    assert (started[0], started[-1]) == ("var-lib-one-datastores.mount", "prometheus-alertmanager")


@pytest.mark.slow
def test_serveradmin_password_reaches_standby_that_was_down(ha_site):
    """The auth files differ, as after a rotation that was killed between writing two files."""
    passwords = {"onegate_auth": "newer", "sunstone_auth": "old"}
    files = [
        ha_site.put(node, f"var/lib/one/.one/{name}", f"serveradmin:{old_password}\n")
        for node in ("control1", "control2")
        for name, old_password in passwords.items()
    ]
    ha_site.put("control1", "var/lib/one/.one/sunstone_auth.part", "servera")
    down_marker = ha_site.put("control2", "down")
    assert "control2 lacks the new password" in ha_site.b2ct("rotate", "serveradmin").stdout
    down_marker.unlink()
    output = ha_site.b2ct("rotate", "serveradmin").output
    (password,) = {file.read_text().removeprefix("serveradmin:").strip() for file in files}
    stored_hash = ha_site.oned.world.named("user", "serveradmin")["password"]
    assert stored_hash == hashlib.sha256(password.encode()).hexdigest() and password not in output
    assert {file.stat().st_mode & 0o777 for file in files} == {0o600}
    assert files[0].with_name("one_auth").read_text() == "oneadmin:correct-horse\n"


def test_slurm_workers_are_reset_only_on_first_start(ha_site):
    """Slurm still has w-1 allocated, so starting slurmctld powers it down; a rerun does not."""
    ha_site.put("node1", "on.slurmctld")
    with ha_site.running() as running_site:
        for verb in ("stop", "start", "start"):
            assert not PowerControl(running_site, (), 60).run("batch", {"node1": [verb]})
    assert log_lines_with(ha_site, "slurmctld", "nodename") == [
        "node1 stops slurmctld",
        "node1 starts slurmctld",
        "node1 nodename=w-1 state=power_down_force",
    ]


@pytest.mark.slow
def test_startup_powers_on_nodes_via_bmc_and_lists_the_rest(
    bench, failing_checks, tmp_path, capsys, monkeypatch
):
    """node1's BMC works, node2's rejects the password, and node3 has none."""

    def poll_three_times(problems, _limit_s):
        return [problems() for _ in range(3)][-1]

    monkeypatch.setattr("b2ct.maintain.switching.startup.wait_until_ok", poll_three_times)
    nodes = bench.data["nodes"]
    macs = {name: nodes[name]["macs"]["eno1"] for name in ("node1", "node2")}
    passwords = {"vault_board_passwords": {"node1": PASSWORD, "node2": "wrong-password"}}
    vault_text = VaultLib().encrypt(json.dumps(passwords), VaultSecret(b"test"))
    (bench.folder / "vault.yml").write_bytes(vault_text)
    with emulated_bmcs(tmp_path / "boards", macs) as bmcs:
        bmcs.on_power = lambda name, *_: (bench.nodes / name / "down").unlink()
        for name in macs:
            nodes[name]["board"] = {"url": bmcs.url, "user": USER}
            nodes[name]["board"]["fingerprint"] = bmcs.fingerprint
        bench.save()
        for name in ("node1", "node2", "node3"):
            bench.put(name, "down")
        vault = VaultOptions(password_files=(str(bench.write(tmp_path / "password", "test")),))
        with bench.running(vault) as running_site:
            operation = startup(running_site, (), 1)
            assert operation.steps[0].details[1].endswith("network and storage: node3")
            operation.perform()
        assert bmcs.system("node1")["power_state"] == "On" and len(bmcs.changes) == 1
    assert operation.problems[0] == "no answer from node2 and node3"
    assert capsys.readouterr().err.count("switch node2 on yourself") == 1
