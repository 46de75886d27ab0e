"""VM quarantine: the controller's rounds against the oned mock, and its rules in real nftables."""

from __future__ import annotations

import base64
import json
import subprocess
import sys

import pytest
import yaml

from b2ct.shared.node import client
from b2ct.shared.node.pools import JAIL_TYPE
from b2ct.shared.node.programs.guard.values import check_text
from b2ct.shared.node.programs.jail import controller, gate, script
from b2ct.shared.node.programs.jail.controller import NOTE
from b2ct.shared.node.user_text import read_xml
from b2ct.shared.node.vms import ACTIVE, POWEROFF, read_vms
from tests.support.node.quarantine import DAY, QuarantineSite
from tests.support.opennebula.fixtures import make_oned
from tests.support.pages import section

__all__ = ["make_oned"]  # for pytest

pytestmark = pytest.mark.integration


@pytest.fixture
def site(make_oned, monkeypatch):
    with make_oned() as oned:
        yield QuarantineSite(oned, monkeypatch)


def test_new_vm_is_quarantined_until_its_check_passes_but_existing_vm_is_not(site):
    """VM 0 runs before the controller's first round, and VM 1 starts after it.

    ``free`` lists the released NICs as ``one-VM-NIC``, and ``held`` the blocked ones. A release
    survives a restart of the controller, even if the check would now fail.
    """
    site.start()
    site.run_rounds(1)
    new_vm = site.start()
    vm_on_open_network = site.start(1)
    site.settings["check"] = 'echo "port 23 of $ADDRESS ]]>"; exit 1'
    assert site.run_rounds() == []
    assert (site.free, site.sent_to_host["node0"]["held"]) == (
        ["one-0-0"],
        [["one-1-0", "10.0.0.3"]],
    )
    assert site.note(new_vm).startswith("shut: the check has failed: port 23 of 10.0.0.3")
    site.settings["check"] = 'test "$OWNER $MACHINE_ID" = "ada 1"'
    site.run_rounds()
    site.settings["check"] = "false"
    site.restart()
    site.run_rounds()
    assert site.free == ["one-0-0", "one-1-0"]
    assert site.note(new_vm).startswith("free") and site.note(vm_on_open_network) is None


@pytest.mark.parametrize("output", ["ports [[23]]", "a ]]$B ]]]> c", "a@^_^@B=1 ^_"])
def test_check_output_is_sanitized_into_a_note_that_the_guard_accepts(site, output):
    site.run_rounds(1)
    site.settings["check"] = f"echo '{output}'; exit 1"
    vm_id = site.start()
    site.run_rounds()
    check_text("the note", site.note(vm_id))
    assert site.note(vm_id).replace(" ", "").endswith(output.replace(" ", ""))


def test_owner_cannot_release_a_quarantined_vm(site):
    """The owner forges the VM's note, tries to delete the controller's record, and locks the VM."""
    site.run_rounds(1)
    vm_id = site.start(extra_template=f'{NOTE}="free: it has passed the check"')
    record = site.own.info("one.documentpool.info", -2, -1, -1, JAIL_TYPE)[0]
    assert "Not authorized" in site.ada("one.document.delete", int(record.findtext("ID")))
    site.ada("one.vm.lock", vm_id, 1)
    assert site.run_rounds() == [] and site.free == []


@pytest.mark.parametrize(
    ("check", "note_text", "problem_count"),
    [
        ("no-such-scanner", "cannot run", 1),
        ("sleep 60", "not ended in time", 0),
        ("kill -9 $$", "", 0),
    ],
)
def test_broken_check_keeps_the_vm_blocked_and_mails_the_owner(
    site, monkeypatch, check, note_text, problem_count
):
    """The check script is missing, times out or is killed.

    Only a script that cannot run is also a problem for the admin. A note that starts with ``shut``
    means that the VM is blocked.
    """
    mails = []
    monkeypatch.setattr(controller.Mailer, "send", lambda _, *mail: mails.append(mail))
    monkeypatch.setattr(controller, "_MAIL_AFTER_FAILURES", 2)
    site.settings |= {"check": check, "mail": {"domain": "example.org"}}
    site.settings["check_minutes"] = 0.002 if "sleep" in check else 1
    site.run_rounds(1)
    vm_id = site.start()
    assert len(site.run_rounds(4)) == problem_count and site.free == []
    assert site.note(vm_id).startswith("shut: the check") and note_text in site.note(vm_id)
    assert [sent_mail[0] for sent_mail in mails] == ["ada@example.org"]


def test_vm_is_not_checked_while_its_hypervisor_is_unreachable(site):
    site.run_rounds(1)
    site.settings["check"] = "true"
    site.unreachable_hosts = {"node0"}
    site.start()
    assert site.run_rounds(3) == ["node0: no answer"] and site.sent_to_host["node1"]["free"] == []
    site.unreachable_hosts = set()
    site.run_rounds()
    assert site.free == ["one-0-0"]


@pytest.fixture
def set_gateway(site, monkeypatch, tmp_path):
    """Start a VM behind NAT, with a passing check and no gateway yet.

    Return a function that sets the gateway interface's index and state.
    """
    monkeypatch.setattr(controller, "GATEWAY", str(tmp_path))
    site.settings |= {"nat_bridge": "jailed", "check": "true"}
    site.run_rounds(1)
    site.start()

    def write(index: int, state: str) -> None:
        (tmp_path / "ifindex").write_text(f"{index}\n")
        (tmp_path / "operstate").write_text(f"{state}\n")

    return write


def test_no_check_runs_before_a_failover_has_started_the_gateway(site, set_gateway):
    """The NAT gateway's interface (index 7) is missing, then down, then up.

    The VM's check would pass at any time, but its NIC is released (``free``) only at the end.
    """
    problems = site.run_rounds()
    assert site.free == []
    assert "b2ct-vm-gateway does not run" in problems[0]
    set_gateway(7, "down")
    site.run_rounds()
    assert site.free == []
    set_gateway(7, "up")
    assert site.run_rounds() == []
    assert site.free == ["one-0-0"]


@pytest.mark.parametrize(("index", "state"), [(7, "down"), (9, "up")])
def test_check_result_is_discarded_if_the_gateway_stopped_meanwhile(
    site, set_gateway, index, state
):
    """A passing check has run, but the next round finds the NAT gateway down or recreated.

    A recreated interface has a new index. Later checks fail, so only the discarded result could
    release the VM.
    """
    set_gateway(7, "up")
    site.run_rounds(1)
    site.settings["check"] = "false"
    set_gateway(index, state)
    site.run_rounds()
    assert site.free == []


def test_check_result_is_discarded_if_the_vm_was_restarted_meanwhile(site):
    """A passing check has run, but the VM restarts before the next round reads the result.

    Later checks fail, so only the discarded result could release the VM.
    """
    site.run_rounds(1)
    site.settings["check"] = "true"
    vm_id = site.start()
    site.run_rounds(1)
    site.settings["check"] = "false"
    for action, state in (("poweroff", (POWEROFF,)), ("resume", (ACTIVE, 3))):
        site.ada("one.vm.action", action, vm_id)
        site.wait_for_state(vm_id, *state)
    site.run_rounds()
    assert site.free == []


@pytest.mark.parametrize(("days_off", "released_nics"), [(29, ["one-0-0"]), (31, [])])
@pytest.mark.parametrize("is_resumed", [True, False])
def test_vm_that_was_off_for_over_30_days_is_quarantined_again(
    site, days_off, released_nics, is_resumed
):
    """The VM starts out released, as it runs before the controller's first round."""
    vm_id = site.start()
    site.run_rounds(1)
    site.ada("one.vm.action", "poweroff", vm_id)
    site.wait_for_state(vm_id, POWEROFF)
    site.now += days_off * DAY
    if is_resumed:  # resumed before any round has seen the VM powered off
        site.ada("one.vm.action", "resume", vm_id)
        site.wait_for_state(vm_id, ACTIVE, 3)
        site.oned.world.get("vm", vm_id)["history"][-1]["RSTIME"] = site.now
    site.run_rounds(1)
    assert site.free == released_nics


def test_outdated_record_does_not_quarantine_a_running_vm_again(site):
    """The record is 90 days old, as after the restore of an old backup."""
    site.start()
    site.run_rounds(1)
    site.now += 90 * DAY
    site.restart()
    site.run_rounds(1)
    assert site.free == ["one-0-0"]


def test_unversioned_record_is_read_and_newer_format_is_left_alone(site):
    """The controller keeps its state as base64 JSON in an oned document, now in format 1."""

    def store_record(record: dict) -> None:
        site(
            "one.document.update",
            0,
            f'RECORD="{base64.b64encode(json.dumps(record).encode()).decode()}"',
            1,
        )

    site.start()
    site.run_rounds(1)
    (document,) = site.own.info("one.documentpool.info", -2, -1, -1, JAIL_TYPE)
    record = json.loads(base64.b64decode(document.findtext("TEMPLATE/RECORD")))
    assert record.pop("format") == 1
    store_record(record)
    assert site.run_rounds(1) == [] and site.free == ["one-0-0"]
    store_record({"format": 2})
    changes_before = site.oned.changes()
    with pytest.raises(client.OneError, match="newer b2ct: it has format 2"):
        site.run_rounds(1)
    assert site.oned.changes() == changes_before


def test_problem_is_reported_if_no_vm_passes_the_check_for_an_hour(site):
    """The default check always fails. Once VM 1 passes, the blocked VM 0 is no problem."""
    site.run_rounds(1)
    site.start()
    assert site.run_rounds() == []
    site.now += 3600
    (problem,) = site.run_rounds(1)
    assert problem.startswith("no VM on jailed has passed the check for an hour")
    site.settings["check"] = 'test "$MACHINE_ID" = 1'
    site.start()
    site.run_rounds(3)
    site.now += 3600
    assert site.run_rounds(1) == [] and site.free == ["one-1-0"]


@pytest.mark.parametrize(
    ("check", "verdict"),
    [
        ("#!/bin/bash\nif [[ 23 != 22 ]]; then echo open; exit 1; fi", "has failed: open"),
        ("\n#!/usr/bin/env bash\n[[ $ADDRESS == 192.* ]]", ""),
        (f"#!{sys.executable}\nimport sys; sys.exit('open')", "has failed: open"),
        ("#!/bin/sh -\nfalse\ntrue", "has failed: exit code 1"),
        ("#!/no/such/shell\ntrue", "cannot run"),
        ("#!/bin/sh no-such-scanner $ADDRESS", "cannot run: it has only comments"),
        ('test -z "$(no-such-scanner | grep open)"; seq 9999', "cannot run: check: "),
        ("#!/bin/bash\nif no-such-scanner; then exit 1; fi", "cannot run: check: line 2"),
        ("if [ x -gt 1 ]; then exit 1; fi", "cannot run"),
        ("echo 'sh: 1: a guest: not found'", ""),
    ],
)
def test_check_script_uses_its_shebang_and_a_broken_script_never_passes(check, verdict):
    """An empty ``verdict`` is a pass. A shell error fails the check even with exit code 0."""
    failure = script.run_script(check, {"ADDRESS": "192.0.2.8"}, 60)
    assert failure.startswith(f"the check {verdict}") if verdict else failure == ""


def test_documented_check_scans_all_ports_and_detects_a_broken_nmap(tmp_path):
    """The example check from the docs runs with a fake nmap, and allows only port 22.

    The second fake shows port 6379 only if it is asked to scan all ports (``-p-``).
    """

    def run_check_with(nmap_script: str) -> str:
        (tmp_path / "nmap").write_text(f"#!/bin/sh\n{nmap_script}\n")
        (tmp_path / "nmap").chmod(0o755)
        return script.run_script(check, {"PATH": f"{tmp_path}:/usr/bin:/bin"}, 60)

    page = section("optional/protect-vms.md", "Quarantine new VMs")
    check = yaml.safe_load(page.split("```")[1].removeprefix("yaml"))["jail"]["check"]
    assert run_check_with("echo 22/open") == ""
    assert "22 6379" in run_check_with('echo 22/open; case "$*" in *-p-*) echo 6379/open; esac')
    assert isinstance(run_check_with("echo 22/open; exit 127"), script.CannotRun)


def test_vms_stay_connected_when_their_network_leaves_quarantine(site):
    """VM 0 is released and VM 1 is blocked, when the settings switch to another network."""
    site.start()
    site.run_rounds(1)
    site.start()
    site.settings |= {"bridges": ["open"], "networks": ["open"]}
    site.run_rounds()
    assert site.free == ["one-0-0", "one-1-0"]
    # The release is not permanent: a standby with older settings may have caused it.
    site.settings |= {"bridges": ["jailed"], "networks": ["jailed"]}
    site.run_rounds()
    assert site.free == ["one-0-0"]


@pytest.mark.parametrize("order", [1, -1])
def test_changing_the_bridge_of_a_network_keeps_the_quarantine_states(site, order):
    """VM 0 stays released, and VM 1 stays blocked.

    The settings and oned may learn of the new bridge in either order.
    """
    site.start()
    site.run_rounds(1)
    site.start()
    steps = [
        lambda: site.settings.update(bridges=["new"]),
        lambda: site("one.vn.update", 0, "BRIDGE=new", 1),
    ]
    for step in steps[::order]:
        step()
        site.run_rounds()
        assert site.free == ["one-0-0"]


def test_nic_added_with_an_unleased_address_stays_blocked(site, monkeypatch):
    """Both VMs get forged NICs on the quarantine network, with an address that is not theirs.

    The check would pass, but only VM 0's real NIC is released. The forged NIC with an absurd ID is
    ignored.
    """
    site.run_rounds(1)
    site.settings["check"] = "true"
    site.start()
    site.start(1)
    site.run_rounds()
    decoy_nic_xml = "<NIC><NIC_ID>{}</NIC_ID><NETWORK_ID>0</NETWORK_ID><IP>192.0.2.8</IP></NIC>"

    def with_decoys(*arguments, **options):
        for vm in read_vms(*arguments, **options):
            vm.element.find("TEMPLATE").extend(
                [read_xml(decoy_nic_xml.format(nic_id)) for nic_id in (1, 10**12)]
            )
            yield vm

    monkeypatch.setattr(controller, "read_vms", with_decoys)
    site.run_rounds(3)
    assert site.free == ["one-0-0"]
    assert [name for name, _ in site.sent_to_host["node0"]["held"]] == ["one-0-1", "one-1-1"]
    assert site.note(0) == "shut: a card has an address without a lease"


def test_new_nic_without_ipv4_address_stays_blocked_until_quarantine_ends(site):
    """VM 0 predates the quarantine, and is released. The new VM 1 has no address to check.

    ``unfit`` tells the hosts about such NICs, while ``held`` lists those that await a check.
    """
    mac_only_network = site(
        "one.vn.allocate", "NAME=mac\nVN_MAD=fw\nBRIDGE=jailed\nAR=[TYPE=ETHER,SIZE=9]", -1
    )
    site("one.vn.chmod", mac_only_network, *[1] * 9)
    site.settings["check"] = "true"
    site.start(mac_only_network)
    site.run_rounds(1)
    new_vm = site.start(mac_only_network)
    assert site.run_rounds(3) == []
    assert (site.free, site.sent_to_host["node0"]["held"]) == (["one-0-0"], [])
    assert site.sent_to_host["node0"]["unfit"] == ["one-1-0"]
    assert site.note(new_vm) == "shut: a card without an IPv4 address cannot be checked"
    site.settings |= {"bridges": ["open"], "networks": ["open"]}
    site.run_rounds()
    assert site.free == ["one-0-0", "one-1-0"]


def test_nic_that_is_down_is_reported_and_does_not_delay_checks(site, monkeypatch):
    """Each host prints a warning along with its successful update. The VM is still released."""
    site.run_rounds(1)
    site.settings["check"] = "true"
    monkeypatch.setattr(controller, "run_on", lambda *call: site.run_on(*call) + "x is down\n")
    site.start()
    assert sorted(site.run_rounds(3)) == ["node0: x is down", "node1: x is down"]
    assert site.free == ["one-0-0"]


def test_hook_refuses_a_quarantined_nic_with_a_second_target_name():
    """The rules block a NIC by its device name, which a second TARGET could change."""
    nic_xml = "<NIC_ID>0</NIC_ID><BRIDGE>br</BRIDGE><TARGET>one-1-0</TARGET><TARGET>x</TARGET>"
    text = f"<VM><ID>1</ID><TEMPLATE><NIC>{nic_xml}</NIC></TEMPLATE></VM>"
    with pytest.raises(ValueError, match="another TARGET"):
        gate.block_nics(base64.b64encode(text.encode()), ["br"])


#: Runs in its own namespaces: a bridge with guests 1 and 2, the scanner (3) and a mirror (4).
_NETWORK_TEST_SCRIPT = r"""
import base64, json, subprocess
from b2ct.shared.node.programs.jail import gate

def sh(script):
    return subprocess.run(["sh", "-ec", script]).returncode == 0

def hook(number, bridge, more=""):
    card = f"<NIC>{more}<NIC_ID>0</NIC_ID><BRIDGE>{bridge}</BRIDGE>"
    card += f"<TARGET>one-{number}-0</TARGET></NIC>"
    context = "<TEMPLATE><CONTEXT/></TEMPLATE>"  # as in one_vmm_exec.rb's add_element_to_path
    text = f"<VM><ID>{number}</ID>{context}<TEMPLATE>{card}</TEMPLATE></VM>"
    gate.block_nics(base64.b64encode(text.encode()), ["br"])

def paths():
    pairs = [(1, 2, 80), (2, 1, 80), (1, 3, 80), (3, 1, 80),
             (1, 4, 80), (1, 4, 81), (4, 1, 80), (2, 4, 81)]
    sh("for n in 1 2 3 4; do ip -n $n neigh flush all; done")
    knock = "ip netns exec {} timeout 2 busybox nc 10.0.0.{} {} -e true 2>/dev/null"
    begun = [(pair, subprocess.Popen(knock.format(*pair), shell=True)) for pair in pairs]
    return ["{}>{}:{}".format(*pair) for pair, one in begun if one.wait() == 0]

hook(1, "br"); hook(2, "br"); hook(2, "other")
assert sh('''mount -t tmpfs none /run; ip link add br0 type bridge; ip link set br0 up
for n in 1 2 3 4; do
  ip netns add $n; ip link add one-$n-0 type veth peer eth0 netns $n
  ip link set one-$n-0 master br0 up
  ip -n $n address add 10.0.0.$n/24 dev eth0; ip -n $n link set eth0 up
  for port in 80 81; do ip netns exec $n busybox httpd -p $port -h /run >/dev/null; done
done''')
seen = [paths()]
wish = {"near": ["10.0.0.3", "10.0.0.4"], "scanners": ["10.0.0.3"],
        "mirrors": [["10.0.0.4", 6, 80]]}
for free, held in (([], "10.0.0.1"), ([], "10.0.0.9"), (["one-1-0"], "")):
    gate.update(dict(wish, free=free, held=[["one-1-0", held]] * bool(held)), [])
    seen.append(paths())
hook(1, "br", "<ATTACH>YES</ATTACH>")  # a new card with the name of a free one
print(json.dumps([*seen, paths()]))
"""


@pytest.mark.slow
def test_nftables_rules_allow_a_quarantined_vm_only_mirror_and_scanner():
    """Each result lists the open paths, as ``source>target:port``, out of eight tried.

    Guest 1 is quarantined, guest 2 is not, 3 is the scanner, and 4 is the mirror on port 80. In the
    spoofed case, guest 1 uses an address other than its lease.
    """
    unshare_argv = [
        "unshare",
        "--map-root-user",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
    ]
    paths_at_start, paths_quarantined, paths_spoofed, paths_released, paths_reattached = json.loads(
        subprocess.check_output([*unshare_argv, sys.executable, "-c", _NETWORK_TEST_SCRIPT])
    )
    assert paths_at_start == paths_spoofed == paths_reattached == ["2>4:81"]
    assert paths_quarantined == ["3>1:80", "1>4:80", "2>4:81"]
    assert len(paths_released) == 8


def test_nic_that_bypassed_the_network_hook_is_blocked_too(tmp_path):
    """With oned 7.4.0, a user can forge VN_MAD and TARGET. Unrelated guests are left alone.

    VM 1 is added to the blocked set ``shut``. VM 2 uses the device name of the released VM 5, so
    its device is set down. VM 3 is on another bridge, and ``own`` is not OpenNebula's.
    """
    nics_by_domain = {"one-1": ("br", "one-1-0"), "one-2": ("br", "one-5-0"),
                      "one-3": ("other", "one-3-0"),
                      "own": ("br", "vnet0")}  # fmt: skip
    for name, (bridge, device) in nics_by_domain.items():
        nic_xml = f"<interface><source bridge='{bridge}'/><target dev='{device}'/></interface>"
        text = f"<domstatus><domain><devices>{nic_xml}</devices></domain></domstatus>"
        (tmp_path / f"{name}.xml").write_text(f"<!-- generated -->\n{text}")
    desired = {"free": ["one-5-0"], "bridges": ["br"], "held": [], "near": [], "scanners": []}
    update_code = (
        f"from b2ct.shared.node.programs.jail import gate\n"
        f"gate.LIBVIRT_RUN_DIR = {str(tmp_path)!r}\n"
        f"gate.update({desired | {'mirrors': []}}, [])"
    )
    script = """for name in one-1-0 one-5-0 one-3-0 vnet0; do ip link add $name up type bridge; done
        "$0" -c "$1"; nft list set bridge b2ct_jail shut; ip link show up"""
    argv = ["unshare", "--net", "sh", "-ec", script, sys.executable, update_code]
    problem, _, output = subprocess.check_output(argv, text=True).partition("\n")
    assert problem.startswith("NIC 'one-5-0' of one-2 ")
    assert 'elements = { "one-1-0" }' in output
    assert "one-5-0" not in output and "one-3-0" in output and "vnet0" in output


def test_released_nic_unknown_to_oned_stays_released_while_its_guest_runs(tmp_path):
    """The NICs of VMs 1 to 4 are released. Then a restored oned lists none as released.

    Only VM 1, which oned does not know, stays so. VM 2 has ended, 3 and 4 are now listed as
    unchecked, and 5 was never released.
    """
    for vm_id in (1, 3, 4, 5):
        nic_xml = f"<interface><source bridge='br'/><target dev='one-{vm_id}-0'/></interface>"
        text = f"<domstatus><domain><devices>{nic_xml}</devices></domain></domstatus>"
        (tmp_path / f"one-{vm_id}.xml").write_text(text)
    empty = {key: [] for key in ("free", "held", "near", "scanners", "mirrors")}
    before = empty | {"free": [f"one-{vm_id}-0" for vm_id in (1, 2, 3, 4)]}
    after = empty | {"bridges": ["br"], "held": [["one-3-0", "10.0.0.3"]], "unfit": ["one-4-0"]}
    update_code = (
        f"from b2ct.shared.node.programs.jail import gate\n"
        f"gate.LIBVIRT_RUN_DIR = {str(tmp_path)!r}\n"
        f"for wish in {[before, after, after]}: gate.update(wish, [])"
    )
    commands = '"$0" -c "$1"; nft list set bridge b2ct_jail free'
    argv = ["unshare", "--net", "sh", "-ec", commands, sys.executable, update_code]
    assert 'elements = { "one-1-0" }' in subprocess.check_output(argv, text=True)
