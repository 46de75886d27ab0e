"""`b2ct shutdown` and `b2ct startup`, with stand-ins that say what the real services would mind."""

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
from b2ct.maintain.switching import power_vms as machines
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

PATIENT = ShutdownPolicy(60, ())
UNITS = ("corosync", "pacemaker", "heartbeat", "mariadb", "garb", "opennebula")
#: A service runs while its node has the file on.UNIT. Lines of the log with ! are accidents.
PROGRAMS = {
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
def cloud(bench, monkeypatch):
    monkeypatch.setattr(Oned, "call", DirectOned.call)
    return Oned("control1", bench.oned)


def close(bench, cloud, patience=PATIENT):
    def buttons(guests):
        press_power_button(bench, [guest for own in guests.values() for guest in own])

    return VmShutdown(cloud, buttons, patience).run(60)


def reopen(cloud, without=()):
    machines.reenable_zone(cloud)
    return machines.start_noted_vms(cloud, without, 60, HYPERVISORS)


def states(bench):
    return {number: state for number, (_, state) in bench.stage.vm_placements().items()}


def notes(cloud):
    found = {
        one.name: machines.shutdown_note(one)
        for one in machines.read_hosts_and_vms(cloud)[0].values()
    }
    return {name: note for name, note in found.items() if note[0]}


def once(function):
    """Make work of a function, for `with_kills`."""
    return lambda: Work([Step("all", function)])


def test_the_same_machines_run_afterwards_wherever_it_is_killed(bench, cloud):
    for host, state in (("node1", "running"), ("node1", "off"), ("node2", "running")):
        bench.stage.add_vm(host, state=state)
    bench.stage.add_vm("node3", state="suspended")
    cloud.call("one.host.status", 1, 1)
    before = bench.stage.vm_placements()

    def is_down():
        assert states(bench) == {0: "POWEROFF", 1: "POWEROFF", 2: "POWEROFF", 3: "SUSPENDED"}
        assert bench.stage.host_statuses() == {"node1": 1, "node2": 1, "node3": 1}
        with pytest.raises(RefusedError, match="zone disabled"):
            cloud.call("one.vm.action", "resume", 1)

    def is_up():
        assert (bench.stage.vm_placements(), bench.stage.host_statuses()) == (before, {"node2": 1})
        assert not notes(cloud) and not machines.is_zone_disabled(cloud)

    for _ in kill_at_each_change(once(lambda: close(bench, cloud)), lambda: reopen(cloud)):
        is_down()
        assert not reopen(cloud)
        is_up()
    for _ in kill_at_each_change(once(lambda: reopen(cloud)), lambda: close(bench, cloud)):
        is_up()


def test_a_machine_that_is_started_at_the_last_moment_is_shut_down_too(bench, cloud, monkeypatch):
    late = bench.stage.add_vm("node1", state="off")
    ended = []

    def call(oned, method, *arguments):
        if (method, arguments) == ("one.zone.enable", (0, False)) and not ended:
            ended.append(DirectOned.call(oned, "one.vm.action", "resume", late))
        return DirectOned.call(oned, method, *arguments)

    monkeypatch.setattr(Oned, "call", call)
    assert not close(bench, cloud) and states(bench) == {late: "POWEROFF"}
    assert machines.is_zone_disabled(cloud) and notes(cloud)["node1"] == ("enable", {late})


def test_workers_are_terminated_unless_they_are_locked(bench, cloud):
    for _ in range(2):
        bench.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    cloud.call("one.vm.lock", 1, 3)
    assert not close(bench, cloud) and not reopen(cloud)
    assert states(bench) == {1: "RUNNING"}


def test_a_machine_with_a_tpm_is_shut_down_by_opennebula(bench, cloud):
    bench.stage.add_vm("node1", 1, 'TPM=[MODEL="tpm-crb"]')
    pressed = []
    assert not VmShutdown(cloud, lambda guests: pressed.extend(guests.values()), PATIENT).run(60)
    assert states(bench) == {0: "POWEROFF"} and not any(pressed)


def test_a_guest_that_ignores_its_button_needs_a_consent(bench, cloud):
    bench.stage.add_vm("node1")
    bench.stage.add_vm("node1", shutdown=None)
    bench.stage.add_vm("node2", shutdown=None, fails="save")
    with pytest.raises(B2ctError, match=r"still running after .*VM 2 .*VM 1"):
        close(bench, cloud, ShutdownPolicy(0.1, ()))
    # OpenNebula's poweroff would have destroyed them.
    assert "one.vm.action" not in bench.oned.changes()
    assert not close(bench, cloud, ShutdownPolicy(0.01, ("suspend", "poweroff-hard")))
    assert states(bench) == {0: "POWEROFF", 1: "SUSPENDED", 2: "POWEROFF"}
    assert not reopen(cloud) and set(states(bench).values()) == {"RUNNING"}


def test_a_machine_that_may_have_secrets_is_never_suspended(bench, cloud):
    cloud.call("one.user.update", 0, 'VM_ADMIN_OPERATIONS="suspend,stop"', 1)
    bench.stage.add_vm("node1", shutdown=None)
    with pytest.raises(B2ctError, match="still running") as caught:
        close(bench, cloud, ShutdownPolicy(0.01, ("suspend",)))
    assert caught.value.hint.endswith("add --force-off") and states(bench) == {0: "RUNNING"}
    assert not close(bench, cloud, ShutdownPolicy(0.01, ("suspend", "poweroff-hard")))
    assert states(bench) == {0: "POWEROFF"}


def test_what_cannot_start_stays_noted_and_its_host_disabled(bench, cloud):
    bench.stage.add_vm("node1")
    broken = bench.stage.add_vm("node1", fails="boot")
    bench.stage.add_vm("node2")
    close(bench, cloud)
    failed = reopen(cloud, ["node2"])
    assert "VM 1 " in failed[0] and "no space left" in failed[0] and len(failed) == 1
    assert bench.stage.host_statuses() == {"node2": 1}, "the hook would fence it"
    cloud.call("one.vm.action", "poweroff", 0)
    bench.oned.world.get("vm", broken)["fate"]["fails"] = ""
    assert not reopen(cloud) and not notes(cloud)
    assert states(bench) == {0: "POWEROFF", 1: "RUNNING", 2: "RUNNING"}


def test_an_owners_lock_is_lifted_for_the_start_and_that_of_a_restore_is_not(bench, cloud):
    own, held = (bench.oned.world.get("vm", bench.stage.add_vm("node1")) for _ in range(2))
    own["lock"] = 2
    assert "is locked" in machines.locked_vm_notes(machines.read_hosts_and_vms(cloud)[1])[0]
    for _ in kill_at_each_change(once(lambda: reopen(cloud)), lambda: close(bench, cloud)):
        assert (states(bench)[0], own["lock"]) == ("RUNNING", 2)
    held.update(lock=1, locker=[0, -1])
    close(bench, cloud)
    (failed,) = reopen(cloud)
    assert "a restore has locked it" in failed and states(bench) == {0: "RUNNING", 1: "POWEROFF"}


def test_one_host_does_not_keep_the_machines_of_the_others_off(bench, cloud):
    things.host_allocate(bench.oned, bench.stage.admin, "broken-trial", "kvm", "kvm", -1)
    for host in HYPERVISORS:
        bench.stage.add_vm(host)
    close(bench, cloud)
    bench.stage.host("node2")["lost"] = True
    bench.stage.host("node3")["status"] = 2
    machines.reenable_zone(cloud)
    failed = " ".join(machines.start_noted_vms(cloud, (), 1, HYPERVISORS))
    assert states(bench) == {0: "RUNNING", 1: "POWEROFF", 2: "POWEROFF"}
    assert "has not measured node2" in failed and "node3 is offline" in failed
    assert "broken" not in failed and bench.stage.host_statuses() == {"node2": 1, "node3": 2}
    bench.stage.host("node2")["lost"] = False
    cloud.call("one.host.status", 2, 0)
    assert not reopen(cloud) and set(states(bench).values()) == {"RUNNING"} and not notes(cloud)


@pytest.fixture
def site(bench, failing_checks, monkeypatch):
    """A pair with Heartbeat, Galera with an arbitrator, and three members of a cluster."""
    data = bench.data
    control = data["nodes"]["control1"]
    macs = {card: mac.replace(":00:1", ":09:1") for card, mac in control["macs"].items()}
    own = {"serial": "control2", "macs": macs, "addresses": {"service": "10.20.0.12"}}
    data["nodes"]["control2"] = control | own
    bench._add_node("control2", "10.20.0.12")
    bench.put("control2", "var/lib/one/.one/one_auth", "oneadmin:correct-horse\n")
    data["hardware"]["box"]["fence"] = [{"agent": "fence_b2ctlab"}]
    data["hardware"]["box"]["volumes"] |= {"one": {"purpose": "drbd", "size": "1GiB"}}
    volumes = {"one": {"mount": "/srv/pair"}}
    data["ha"] = {"address": "control", "volumes": volumes, "services": []}
    data["mariadb"] = {"mode": "galera", "arbitrator": "node3"}
    data["cluster"] = {"name": "test"}
    bench.save()
    units = "mount -n --bind units /etc/systemd/system &&\n    PATH="
    bench.program(bench.nodes.parent / "bin/ssh", FAKE_SSH.replace("PATH=", units))
    start = '#!/bin/sh\nread HOST <$NODE/name\nsay() { echo "$HOST $*" >>$NODES/log; }\n'
    for name, text in PROGRAMS.items():
        bench.program(bench.nodes / "bin" / name, f"{start}{text}\n")
    for name in data["nodes"]:
        is_control = name.startswith("control")
        for file in ("units/.keep", "etc/systemd/system/.keep", "var/lib/mysql/grastate.dat"):
            bench.put(name, file)
        for unit in ("heartbeat", "mariadb") if is_control else ("corosync", "pacemaker"):
            bench.put(name, f"on.{unit}")
    bench.put("node3", "on.garb")
    bench.put("control1", "on.opennebula")
    bench.put("control1", "address", "2: eno1 inet 10.20.0.5/24\n")
    real = RemoteHosts.run
    pressed = bench.put(".", "pressed")

    def run(hosts, node, command, **options):
        answer = real(hosts, node, command, **options)
        if node == "node1":
            press_power_button(bench, pressed.read_text().split())
            pressed.write_text("")
        return answer

    monkeypatch.setattr(RemoteHosts, "run", run)
    return bench


def running_units(bench):
    return {f"{file.parent.name} {file.name}" for file in bench.nodes.glob("[cn]*/on.*")}


def lines(bench, *words):
    return [line for line in bench.log() if any(word in line for word in words)]


def with_a_kill_after_each_step(plan):
    """Plan anew after each step. A run repeats what was done; the last step stands for that."""
    done = set()
    last = []
    work = plan()
    while todo := [step for step in work.steps if step.title not in done]:
        for step in [*(one for one in work.steps if one.title in last), todo[0]]:
            assert not step.do(), step.title
        last = [todo[0].title]
        work = plan()
        done.update(last)
        assert not work.obstacles


@pytest.mark.slow
def test_a_whole_site_goes_down_and_up_with_a_kill_after_each_step(site):
    site.stage.add_vm("node1")
    before = running_units(site), site.stage.vm_placements()

    with site.running() as running:
        with_a_kill_after_each_step(lambda: shutdown(running, (), PATIENT, 60))
        assert not running_units(site) and states(site) == {0: "POWEROFF"}
        assert sorted(lines(site, "poweroff")[3:]) == ["control1 poweroff", "control2 poweroff"]
        order = [line.split()[-1] for line in lines(site, "--update", "stops coro", "stops pace")]
        assert order[0] == "true" and order[-6:] == ["pacemaker"] * 3 + ["corosync"] * 3
        for name in site.data["nodes"]:
            (site.nodes / name / "down").unlink()
            for unit in UNITS if name == "control1" else ():
                held = site.nodes / name / f"units/{unit}.service.d/b2ct-hold.conf"
                assert held.exists() == (unit in {"heartbeat", "mariadb", "opennebula"})
        late = site.put("node2", "down")
        work = startup(running, (), 0.01)
        work.perform()
        assert work.problems[0] == "no answer from node2" and not running_units(site)
        late.unlink()
        with_a_kill_after_each_step(lambda: startup(running, (), 60))
        perform_successfully(startup(running, (), 60))
        assert not running.record.read().entries
    assert {one for one in running_units(site) if "opennebula-" not in one} == before[0]
    assert (site.stage.vm_placements(), site.stage.host_statuses()) == (before[1], {})
    order = [line.split()[-1] for line in lines(site, "starts coro", "starts pace")]
    assert order == ["corosync"] * 3 + ["pacemaker"] * 3
    assert not lines(site, "!") and lines(site, "bootstraps") == ["control2 bootstraps"]
    assert not [*site.nodes.glob("*/units/*/*")]


def interrupt_rotation(site, what, files):
    """Leave the files of a rotation on the nodes, whose folders in /etc become writable."""
    ssh = site.nodes.parent / "bin/ssh"
    own = "for one in corosync ha.d b2ct drbd.d; do mount -n --bind etc/$one /etc/$one; done && "
    ssh.write_text(ssh.read_text().replace("PATH=", f"{own}PATH="))
    for name in site.data["nodes"]:
        for folder in ("corosync", "ha.d", "b2ct", "drbd.d"):
            site.put(name, f"etc/{folder}/.keep")
    for file, text in files.items():
        site.put(".", file, text)
    with site.running() as running:
        running.job("rotate", what).at("Write the key")


def first_step_of_startup(site, without=()):
    with site.running() as running:
        work = startup(running, without, 60)
        del work.steps[1:]
        work.perform()
    assert not lines(site, "starts")
    return work


@pytest.mark.slow
@pytest.mark.parametrize(("written", "expected"), [(HYPERVISORS[:2], "new"), ((), "old")])
def test_corosync_starts_with_one_key_after_an_interrupted_rotation(site, written, expected):
    keys = {f"{it}/etc/corosync/authkey": "new" if it in written else "old" for it in HYPERVISORS}
    begun = {f"{name}/var/lib/b2ct/next-key/cluster": "new" for name in HYPERVISORS}
    interrupt_rotation(site, "cluster", keys | begun)
    site.program(site.nodes / "bin/corosync-cmapctl", "#!/bin/sh\nexit 1\n")
    for command in ("shutdown", "startup"):
        assert "note: rotate cluster is not finished" in site.b2ct(command, "--dry-run").stdout
    work = first_step_of_startup(site)
    assert work.good and "rotate cluster is not finished" in work.notes[0]
    assert {(site.nodes / file).read_text() for file in keys} == {expected}
    assert all((site.nodes / file).exists() for file in begun), "b2ct rotate ends the change"


@pytest.mark.slow
def test_the_pair_starts_with_one_key_after_an_interrupted_rotation(site):
    files = {"control1/etc/ha.d/authkeys": "auth 1\n1 sha1 new\n"}
    files["control2/etc/ha.d/authkeys.held"] = "auth 1\n1 sha1 old\n"
    for name, secret in (("control1", "new"), ("control2", "old")):
        files[f"{name}/var/lib/b2ct/next-key/pair_heartbeat"] = "new"
        files[f"{name}/var/lib/b2ct/next-key/drbd"] = "new"
        files[f"{name}/etc/b2ct/ha/drbd.secret"] = f"{secret}\n"
        files[f"{name}/etc/drbd.d/one.res"] = f'shared-secret "{secret}";\n'
    interrupt_rotation(site, "pair", files)
    down = site.put("control1", "down")
    assert "needs both nodes" in first_step_of_startup(site, ["control1"]).problems[0]
    down.unlink()
    assert first_step_of_startup(site).good
    for name in ("control1", "control2"):
        assert (site.nodes / name / "etc/ha.d/authkeys").read_text() == "auth 1\n1 sha1 new\n"
        assert (site.nodes / name / "etc/drbd.d/one.res").read_text() == 'shared-secret "new";\n'


def test_what_is_in_the_way_is_named_before_anything_stops(site):
    site.stage.add_vm("node2")
    site.put("node1", "guests", "by-hand\n")
    site.put("node2", "down")
    site.oned.world.data["closed"] = True
    assert "add --consent" in site.b2ct("shutdown", code=2).stderr
    found = json.loads(site.b2ct("shutdown", "--consent", "--json", code=2).stdout)["obstacles"]
    words = ("add --is-off node2", "zone is disabled", "runs by-hand", "runs on node2")
    assert all(word in line for word, line in zip(words, found, strict=True))
    assert not site.log() and not site.oned.changes()


def test_the_workstation_goes_last_and_a_second_run_goes_on(site):
    site.put("control2", "boot_id", Path(BOOT_ID).read_text())
    site.b2ct("shutdown", "--consent")
    assert site.log()[-2:] == ["control1 poweroff", "control2 shutdown --poweroff +1"]
    site.b2ct("shutdown", "--consent")
    site.put("control2", "down")
    assert "no node answers" in site.b2ct("shutdown", "--consent").stdout
    plan = site.b2ct("startup", "--is-off", "node2", "--dry-run").stdout
    assert "Start Corosync (node1 and node3)" in plan and "when node2 can start" in plan
    # The power was back for a while, and then the route is gone.
    (site.nodes / "control1/down").unlink()
    site.b2ct("status", code=1)
    site.put("control1", "down")
    assert "no node answers" in site.b2ct("shutdown", "--consent", code=1).stderr


@pytest.mark.parametrize(
    ("members", "off", "goes_on_alone"),
    [
        (HYPERVISORS[:2], ["node2"], True),
        (HYPERVISORS[:2], [], False),
        (HYPERVISORS, ["node2"], False),
    ],
)
def test_one_of_two_members_does_not_wait_for_one_that_is_off(site, members, off, goes_on_alone):
    site.data["cluster"]["nodes"] = list(members)
    site.save()
    site.program(site.nodes / "bin/corosync-cmapctl", '#!/bin/sh\necho "$*" >>$NODES/log\n')
    with site.running() as running:
        power = PowerControl(running, [name for name in HYPERVISORS if name not in off], 60)
        for step in power.start_steps([part for part in BEFORE_VMS if part.group == "cluster"]):
            assert not step.do()
    assert lines(site, "quorum") == ["-s quorum.cancel_wait_for_all u8 1"] * goes_on_alone


def test_one_node_of_the_pair_starts_alone_only_with_consent(site):
    site.put("control1", "down")
    arguments = ("startup", "--is-off", "control1", "--dry-run")
    plan = site.b2ct(*arguments).stdout
    assert "add --consent" in plan and "Fence control1" not in plan
    assert "Fence control1" in site.b2ct(*arguments, "--consent").stdout


def test_a_node_that_is_silent_before_its_turn_does_not_count_as_switched_off(site):
    with site.running() as running:
        work = shutdown(running, (), PATIENT, 60)
        work.steps = [one for one in work.steps if one.title.startswith(("Switch", "Note here"))]
        site.put("node2", "down")
        work.perform()
    assert "node2 may still be on" in work.problems[0] and "control1 poweroff" in site.log()


def test_a_node_that_refuses_after_its_poweroff_is_not_off(site):
    file = site.nodes / "bin/systemctl"
    file.write_text(file.read_text().replace(": >$NODE/down;", ": >$NODE/refuses;"))
    with site.running() as running:
        work = shutdown(running, (), PATIENT, 0)
        work.steps = [one for one in work.steps if one.title.startswith("Switch")]
        work.perform()
    assert "node1 still answers" in work.problems


def test_a_second_run_takes_silence_for_off_only_where_the_first_has_switched_off(site):
    with site.running() as running:
        work = shutdown(running, (), PATIENT, 60)
        work.steps = [
            one for one in work.steps if one.title.startswith(("Note on", "Switch off n"))
        ]
        site.put("node2", "down")
        work.perform()
    (found,) = json.loads(site.b2ct("shutdown", "--consent", "--json", code=2).stdout)["obstacles"]
    assert found.endswith("add --is-off node2") and "node1 poweroff" in site.log()


def test_no_second_database_cluster_is_made(site):
    with site.running() as running:
        bootstrap = next(PowerControl(running, ["control1", "control2"], 9).start_steps(BEFORE_VMS))
        site.put("control1", "var/lib/mysql/grastate.dat", "safe_to_bootstrap: 1\n")
        (site.nodes / "control1/on.mariadb").unlink()
        assert not bootstrap.do() and not site.log()
        site.put("control1", "var/lib/mysql/grastate.dat", "safe_to_bootstrap: 0\n")
        (site.nodes / "control2/on.mariadb").unlink()
        with pytest.raises(B2ctError, match="which of control1 and control2 has the newest"):
            bootstrap.do()


@pytest.mark.slow
def test_a_member_leaves_its_cluster_before_its_packages_are_updated(site):
    site.put("node1", "pending", "corosync\n")
    with site.running() as running:
        perform_successfully(update(running, ["node1"], MIGRATION_OPTIONS))
    done = ["stops pacemaker", "stops corosync", "updates", "reboot"]
    done += ["starts corosync", "starts pacemaker"]
    assert site.log() == [f"node1 {one}" for one in done]


def test_a_member_stays_if_another_has_died_during_its_drain(site):
    site.put("node1", "pending", "corosync\n")
    site.stage.add_vm("node1")
    site.oned.entered = lambda _: site.put("node3", "down")
    assert (
        "node1 is needed: node3 is not in the cluster"
        in site.b2ct("update", "node1", code=1).stdout
    )
    assert not site.log()


def test_a_member_that_only_site_yml_has_lost_still_counts(site):
    program = site.nodes / "bin/crm_mon"
    program.write_text(program.read_text().replace("node3;", "node3 node4;"))
    with site.running() as running:
        assert reasons_node_is_needed(running, "node1") == [
            "node1 is needed: node4 is not in the cluster"
        ]


def test_the_arbitrator_stays_while_a_database_server_is_not_in_step(site):
    site.program(site.nodes / "bin/mariadb", "#!/bin/sh\nprintf 'state\\tDonor/Desynced'")
    site.put("node3", "pending", "galera\n")
    assert "control1 is not in step with Galera" in site.b2ct("update", "node3", code=1).stdout
    assert not site.log()


@pytest.mark.slow
def test_a_shutdown_that_stops_half_way_is_known_to_all(site):
    site.stage.add_vm("node1", shutdown=None)
    with site.running() as running:
        work = shutdown(running, (), ShutdownPolicy(0.01, ()), 60)
        work.perform()
    assert "still running" in work.problems[0]
    assert "shutdown is not finished" in site.b2ct("status", code=1).stdout
    for command in ("deploy", "update", "give-up"):
        assert "b2ct startup" in site.b2ct(command, code=2).output
    site.b2ct("startup")
    assert not site.unfinished() and not site.stage.host_statuses()


def test_a_shutdown_that_reaches_no_node_is_no_success(site):
    for name in site.data["nodes"]:
        site.put(name, "down")
    report = json.loads(site.b2ct("shutdown", "--consent", "--json", code=1).stdout)
    assert not report["good"] and "no node answers" in report["problems"][0]


@pytest.mark.parametrize("words", ["shutdown --consent", "startup"])
def test_a_node_that_answers_is_not_left_out(site, words):
    command, *rest = words.split()
    assert "node2 answers" in site.b2ct(command, *rest, "--is-off", "node2", code=2).stdout


def test_a_worker_that_the_plan_has_not_named_is_only_shut_down(bench, cloud):
    bench.stage.add_vm("node1", extra_template='B2CT_EPHEMERAL="YES"')
    closer = VmShutdown(
        cloud,
        lambda it: press_power_button(bench, it.get("node1", ())),
        PATIENT,
        announced_workers=(),
    )
    assert not closer.run(60) and states(bench) == {0: "POWEROFF"}


@pytest.mark.main_path
def test_alerts_stop_first_and_start_last_and_nfs_is_mounted_first(site):
    site.data["monitoring"] = {"enabled": True, "webhook": "https://chat.example.org/hook"}
    site.data["nfs"] = {"datastores": {"source": "filer.example.org:/one"}}
    drivers = {name: {"tm_mad": "qcow2"} for name in ("system", "default")}
    site.data.setdefault("opennebula", {})["datastores"] = drivers
    site.save()
    site.put("control1", "on.prometheus-alertmanager")
    site.b2ct("shutdown", "--consent")
    assert site.log()[0] == "control1 stops prometheus-alertmanager"
    for name in site.data["nodes"]:
        (site.nodes / name / "down").unlink()
    site.b2ct("startup")
    started = [line.split()[-1] for line in lines(site, "starts")]
    assert (started[0], started[-1]) == ("var-lib-one-datastores.mount", "prometheus-alertmanager")


@pytest.mark.slow
def test_serveradmin_s_password_reaches_a_standby_that_was_down(site):
    """The active node has what a run leaves that is killed between two files."""
    texts = {"onegate_auth": "newer", "sunstone_auth": "old"}
    files = [
        site.put(node, f"var/lib/one/.one/{name}", f"serveradmin:{text}\n")
        for node in ("control1", "control2")
        for name, text in texts.items()
    ]
    site.put("control1", "var/lib/one/.one/sunstone_auth.part", "servera")
    down = site.put("control2", "down")
    assert "control2 lacks the new password" in site.b2ct("rotate", "serveradmin").stdout
    down.unlink()
    shown = site.b2ct("rotate", "serveradmin").output
    (password,) = {file.read_text().removeprefix("serveradmin:").strip() for file in files}
    known = site.oned.world.named("user", "serveradmin")["password"]
    assert known == hashlib.sha256(password.encode()).hexdigest() and password not in shown
    assert {file.stat().st_mode & 0o777 for file in files} == {0o600}
    assert files[0].with_name("one_auth").read_text() == "oneadmin:correct-horse\n"


def test_the_batch_queue_gets_its_jobs_back_once(site):
    site.put("node1", "on.slurmctld")
    with site.running() as running:
        for verb in ("stop", "start", "start"):
            assert not PowerControl(running, (), 60).run("batch", {"node1": [verb]})
    assert lines(site, "slurmctld", "nodename") == [
        "node1 stops slurmctld",
        "node1 starts slurmctld",
        "node1 nodename=w-1 state=power_down_force",
    ]


@pytest.mark.slow
def test_boards_switch_on_the_nodes_that_have_one(
    bench, failing_checks, tmp_path, capsys, monkeypatch
):
    def thrice(problems, _limit_s):
        return [problems() for _ in range(3)][-1]

    monkeypatch.setattr("b2ct.maintain.switching.startup.wait_until_ok", thrice)
    nodes = bench.data["nodes"]
    macs = {name: nodes[name]["macs"]["eno1"] for name in ("node1", "node2")}
    passwords = {"vault_board_passwords": {"node1": PASSWORD, "node2": "wrong-password"}}
    text = VaultLib().encrypt(json.dumps(passwords), VaultSecret(b"test"))
    (bench.folder / "vault.yml").write_bytes(text)
    with emulated_bmcs(tmp_path / "boards", macs) as boards:
        boards.on_power = lambda name, *_: (bench.nodes / name / "down").unlink()
        for name in macs:
            nodes[name]["board"] = {"url": boards.url, "user": USER}
            nodes[name]["board"]["fingerprint"] = boards.fingerprint
        bench.save()
        for name in ("node1", "node2", "node3"):
            bench.put(name, "down")
        vault = VaultOptions(password_files=(str(bench.write(tmp_path / "password", "test")),))
        with bench.running(vault) as running:
            work = startup(running, (), 1)
            assert work.steps[0].details[1].endswith("network and storage: node3")
            work.perform()
        assert boards.system("node1")["power_state"] == "On" and len(boards.changes) == 1
    assert work.problems[0] == "no answer from node2 and node3"
    assert capsys.readouterr().err.count("switch node2 on yourself") == 1
