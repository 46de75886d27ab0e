"""Follow the page "Your first year" on real OpenNebula, then restore a pre-upgrade backup.

The tests run in file order, on one site. The commands come from the page.
"""

from __future__ import annotations

import re
import secrets
import shlex
from collections.abc import Iterator
from xml.etree import ElementTree

import pytest

from b2ct.model.opennebula.lines import NEWEST
from tests.opennebula import first_site, which
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, SITE, oneadmin, run, run_unchecked
from tests.opennebula.reader import (
    TutorialStep,
    accept_host_key,
    configure_ssh,
    recreate_control_node,
    run_commands,
    run_watching_containers,
    start_commands,
)
from tests.support.waiting import until

NODES = {"control1": FRONTEND_IP, "node1": "10.89.0.21", "node2": "10.89.0.22"}
COUNTER_LOG = FOLDER / "count"
#: The XML of a VM that was created after all backups.
NEWER_VM_XML = FOLDER / "newer.xml"
#: An oned.conf line that is not in site.yml, so only onecfg can carry it to the next release.
MANUAL_SETTING = "MAX_BACKUPS_HOST = 3"


@pytest.fixture
def tutorial_step(request: pytest.FixtureRequest) -> Iterator[TutorialStep]:
    """Yield the tutorial step whose number N is in the test's name, ``test_N_...``.

    The test must run all commands of that step.
    """
    reader = TutorialStep("your-first-year.md", int(request.node.name.split("_")[1]))
    yield reader
    assert request.session.testsfailed or not reader.blocks, "the page has further commands"


@pytest.fixture(autouse=True)
def skip_after_failure(request: pytest.FixtureRequest) -> None:
    if request.session.testsfailed:
        pytest.skip("an earlier step has failed")


def vm_field(vm: str, path: str) -> str:
    return ElementTree.fromstring(oneadmin(f"onevm show --xml {vm}")).findtext(path, "")


def host_of(vm: str) -> str:
    return vm_field(vm, "HISTORY_RECORDS/HISTORY[last()]/HOSTNAME")


def wait_until_running(vm: str) -> None:
    def is_running() -> bool:
        assert not (error := vm_field(vm, "USER_TEMPLATE/ERROR")), error
        return vm_field(vm, "LCM_STATE") == "3"

    until(f"{vm} runs", is_running, pause_s=3)


def on(node: str, command: str) -> str:
    return run("podman", "exec", node, "sh", "-c", command).strip()


def nodes_by_guest() -> dict[str, str]:
    """Return the node of each running libvirt guest; fail if a guest runs on two nodes."""
    placements = [
        (guest, node) for node in list(NODES)[1:] for guest in on(node, "virsh list --name").split()
    ]
    assert len(dict(placements)) == len(placements), f"a guest runs twice: {placements}"
    return dict(placements)


def on_each_node(command: str) -> list[str]:
    return [on(node, command) for node in NODES]


def replace_in_site_yml(old: str, new: str) -> None:
    text = (SITE / "site.yml").read_text()
    assert text.count(old) == 1
    (SITE / "site.yml").write_text(text.replace(old, new))


def start_counter() -> None:
    """Run the tutorial's step 1: log the time from the VM "hello" over one ssh connection."""
    page = TutorialStep("your-first-year.md", 1)
    (address,) = re.findall(r'ETH0_IP="(.*)"', page.run_next_block())
    accept_host_key(address)
    until(
        "ssh takes the key",
        lambda: not run_unchecked("ssh", f"debian@{address}", "true").returncode,
    )
    start_commands(page.next_block().replace("ADDRESS", address), COUNTER_LOG)
    assert not page.blocks
    assert_guest_still_counts()


def assert_guest_still_counts() -> None:
    """Wait for new lines in the counter log, which prove that the guest was not restarted.

    A single ssh connection writes the log, and would not survive a restart.
    """
    before = COUNTER_LOG.read_text().count(" UTC ")
    until("hello counts", lambda: COUNTER_LOG.read_text().count(" UTC ") > before + 1, pause_s=1)


def assert_cloud_is_upgraded() -> None:
    """Assert that oned and the drivers have the newest version and kept the manual setting."""
    assert f"OpenNebula {NEWEST.name}." in oneadmin("oned --version")
    assert MANUAL_SETTING in on("control1", "cat /etc/one/oned.conf").splitlines()

    def driver_versions() -> list[str]:
        hosts = ElementTree.fromstring(oneadmin("onehost list --xml"))
        return [host.findtext("TEMPLATE/VERSION", "")[:3] for host in hosts]

    # A host reports its drivers' version every ten minutes (SYSTEM_HOST in monitord.conf).
    until(
        "the hosts have the new drivers",
        lambda: driver_versions() == [NEWEST.name] * 2,
        1200,
        pause_s=3,
    )


def assert_cloud_is_restored(output: str) -> None:
    """Assert that the restored cloud works, given the output of `b2ct restore`.

    The output must report the VM that is newer than the backup. A new VM must not reuse its ID or
    address.
    """
    newer_vm = ElementTree.parse(NEWER_VM_XML)
    node = nodes_by_guest()[f"one-{newer_vm.findtext('ID')}"]
    assert f"VM {newer_vm.findtext('ID')} is unknown to OpenNebula: it runs on {node}" in output
    assert_guest_still_counts()
    assert vm_field("hello", "LCM_STATE") == "3"
    # The restored front-end has the image, the ssh key and the drivers needed to start a VM.
    vm_id = oneadmin("onetemplate instantiate debian-13 --memory 256").split()[-1]
    wait_until_running(vm_id)
    assert int(vm_id) > int(newer_vm.findtext("ID", ""))
    assert vm_field(vm_id, "TEMPLATE/NIC/IP") != newer_vm.findtext("TEMPLATE/NIC/IP")
    oneadmin(f"onevm terminate --hard {vm_id}")
    until("it is gone", lambda: vm_field(vm_id, "STATE") == "6", pause_s=3)
    assert_cloud_is_upgraded()


def test_site_is_created_with_oldest_opennebula_version() -> None:
    first_site.create_site("10.89.0.200-10.89.0.249", hypervisors=2)
    replace_in_site_yml(f'version: "{NEWEST.name}"', f'version: "{which.oldest_line()}"')
    # Debian's own image has this user.
    replace_in_site_yml("CONTEXT: {", "CONTEXT: {USERNAME: debian, ")
    first_site.add_image()
    configure_ssh()
    for address in NODES.values():
        accept_host_key(address)


def test_node_containers_have_separate_cgroups() -> None:
    """With shared cgroups, one node's systemd would remove the cgroups of another's units."""
    cgroup_files = run("podman", "inspect", "--format=/proc/{{.State.Pid}}/cgroup", *NODES).split()
    cgroups = run("grep", "--no-filename", "^0::", *cgroup_files).split()
    assert len(set(cgroups)) == len(NODES), cgroups


def test_oldest_version_deploys_and_runs_a_vm() -> None:
    """Also edit oned.conf by hand; later tests check that the upgrade keeps the edit."""
    run_commands("b2ct deploy torino")
    assert f"OpenNebula {which.oldest_line()}." in oneadmin("oned --version")
    assert which.oldest_line() != NEWEST.name
    name = MANUAL_SETTING.partition(" ")[0]
    on("control1", f"sed -i 's/^{name} .*/{MANUAL_SETTING}/' /etc/one/oned.conf")
    oneadmin("onetemplate instantiate debian-13 --name hello --hold && onevm deploy hello node1")
    wait_until_running("hello")


def test_1_vm_prints_counter_over_ssh() -> None:
    """Tutorial step 1: start the counter, by which later tests see that the VM keeps running."""
    start_counter()


def test_2_status_reports_healthy_site(tutorial_step: TutorialStep) -> None:
    output = tutorial_step.run_next_block()
    assert output.splitlines()[-1] == tutorial_step.inline_code("torino is healthy.")
    assert "backup" in output


def test_3_first_backup_records_opennebula_version(tutorial_step: TutorialStep) -> None:
    """Tutorial step 3: add the backup setting and its password, with sed as the vault's editor."""
    with (SITE / "site.yml").open("a") as file:
        file.write(tutorial_step.next_block())
    line = f"{tutorial_step.inline_code('vault_backup_password')}: {secrets.token_hex(8)}x"
    editor = shlex.join(["sed", "-i", f"$a {line}"])
    run_commands(
        f"EDITOR={shlex.quote(editor)} {tutorial_step.inline_code('b2ct vault edit torino')}"
    )
    assert f"OpenNebula {which.oldest_line()}." in tutorial_step.run_next_block()


def test_4_drain_live_migrates_vm_away_and_back(tutorial_step: TutorialStep) -> None:
    """Tutorial step 4: after each block of commands, oned and libvirt agree on the VM's node."""
    for node in ("node2", "node1"):
        tutorial_step.run_next_block()
        assert [host_of("hello"), *nodes_by_guest().values()] == [node, node]
        assert_guest_still_counts()


def test_5_update_reboots_all_nodes_while_vm_keeps_running(tutorial_step: TutorialStep) -> None:
    """Every node must have a new version of the package hello and a new boot ID.

    A container exits with code 1 when it reboots, so the helper starts it again.
    """
    commands = "dpkg-query --show hello", "cat /proc/sys/kernel/random/boot_id"
    before = {output for command in commands for output in on_each_node(command)}
    run_watching_containers(tutorial_step.next_block(), 1, "start")
    assert not before & {output for command in commands for output in on_each_node(command)}
    assert host_of("hello") == "node1"
    assert_guest_still_counts()


def test_6_upgrade_and_key_rotation_keep_vm_running(tutorial_step: TutorialStep) -> None:
    """Tutorial step 6: `b2ct upgrade` does nothing until site.yml names the new version.

    From then on, `b2ct deploy` refuses and points to the upgrade. The rotation must replace
    oneadmin's ssh key and all host keys.
    """
    upgrade_command = tutorial_step.next_block()
    assert "nothing to do" in run_commands(upgrade_command).lower()
    replace_in_site_yml(f'version: "{which.oldest_line()}"', f'version: "{NEWEST.name}"')
    assert "b2ct upgrade" in run_commands(f"! {tutorial_step.inline_code('b2ct deploy')} torino")
    run_commands(upgrade_command)
    assert_cloud_is_upgraded()
    assert_guest_still_counts()

    def public_keys() -> set[str]:
        oneadmin_key = oneadmin("cat .ssh/id_rsa.pub")
        return {oneadmin_key, *on_each_node("cat /etc/ssh/ssh_host_ed25519_key.pub")}

    before = public_keys()
    tutorial_step.run_next_block()
    assert not before & public_keys()
    tutorial_step.run_next_block()
    assert_guest_still_counts()


def test_7_site_and_vm_return_after_shutdown_and_startup(tutorial_step: TutorialStep) -> None:
    """Tutorial step 7: when b2ct asks to switch the nodes on, the test starts their containers."""
    # Until the cleanup, a stopped container's network remains and refuses connections, like a node
    # that is still on.
    run_watching_containers(tutorial_step.next_block(), 0, "container", "cleanup")
    until("all are off", lambda: not {*NODES} & {*run("podman", "ps").split()}, pause_s=2)
    startup_log = FOLDER / "startup"
    startup = start_commands(tutorial_step.next_block(), startup_log)
    until("it asks", lambda: "switch on" in startup_log.read_text() or startup.poll() is not None)
    run("podman", "start", *NODES)
    assert startup.wait() == 0, startup_log.read_text()
    start_counter()


def test_8_lost_control_node_is_restored_from_backup(tutorial_step: TutorialStep) -> None:
    """Tutorial step 8: the VM "newer" is in no backup, so the restore must report it as unknown."""
    tutorial_step.run_next_block()
    wait_until_running("newer")
    NEWER_VM_XML.write_text(oneadmin("onevm show --xml newer"))
    recreate_control_node("first_year")
    assert_cloud_is_restored(tutorial_step.run_next_block())
    run_commands(tutorial_step.inline_code("b2ct backup torino"))


def test_the_backup_from_before_the_upgrade_is_restored() -> None:
    """The backup is of the oldest OpenNebula, but the restored cloud must run the newest."""
    backup_list = run_commands("b2ct backup list torino")
    (backup_id,) = re.findall(rf"(?m)^(\w+) .*\n.*OpenNebula {which.oldest_line()}\.", backup_list)
    recreate_control_node("first_year")
    output = run_commands(f"b2ct restore torino --backup {backup_id}")
    assert "cannot migrate" not in output and "fsck" not in output
    assert_cloud_is_restored(output)


def test_restored_cloud_live_migrates_vm() -> None:
    run_commands("b2ct node drain torino node1")
    assert host_of("hello") == nodes_by_guest()["one-0"] == "node2"
    assert_guest_still_counts()
