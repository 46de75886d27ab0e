"""``b2ct vm try`` against the oned mock, with a real SSH server at the VM's address."""

from __future__ import annotations

import ast
import contextlib
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.errors import B2ctError
from b2ct.opennebula.trial.report import VmReport
from b2ct.opennebula.trial.vm import STEPS, try_vm
from b2ct.shared.node import packing
from b2ct.system.ssh_keys import new_key
from tests.support.doubles.oned import Fault, VmBehaviour
from tests.support.doubles.oned import attributes as attrs
from tests.support.doubles.ssh_vms import (
    USER,
    SmallCloud,
    find_or_unpack_sshd,
    passwd_with_sshd_user,
    small_cloud,
)
from tests.support.sites.site_texts import BASE
from tests.support.waiting import LONG_TIMEOUT_S, until

pytestmark = pytest.mark.slow

HYPERVISOR_PROGRAM = Path(packing.__file__).parent / "programs/trial_hypervisor.py"
EXAMPLE = Path(__file__).parents[3] / "inventories/example"


@pytest.fixture(scope="module")
def sshd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


@pytest.fixture
def cloud(sshd: Path, tmp_path: Path) -> Iterator[SmallCloud]:
    with small_cloud(sshd, tmp_path) as mock_cloud:
        yield mock_cloud


def try_small_vm(cloud: SmallCloud, **options: Any) -> VmReport:
    """Run a trial with the template ``small``, and return its report."""
    options.setdefault("limit_s", LONG_TIMEOUT_S)
    return try_vm(cloud.hosts, cloud.frontend, "small", port=cloud.ssh.port, **options)


def test_trial_times_every_step_and_removes_its_vm_and_key(cloud: SmallCloud) -> None:
    """``VmBehaviour`` gives the seconds that the mock takes to place, copy and boot the VM."""
    shm_before = sorted(Path("/dev/shm").iterdir())
    cloud.oned.fate = lambda _: VmBehaviour(placed=1.0, copied=1.5, booted=0.5)
    report = try_small_vm(cloud)
    assert report.good, report.explanation
    assert [step.title for step in report.steps] == [title for title, _, _ in STEPS]
    placing_s, copying_s, starting_s, *_ = [step.seconds for step in report.steps]
    assert placing_s >= 0.9
    assert copying_s >= 1.0
    assert starting_s >= 0.2
    assert (report.host, report.address, report.client) == ("node1", "127.0.7.1", "front")
    assert cloud.vms == cloud.ssh.running == []
    assert not {*Path("/dev/shm").glob("b2ct-*")} - {*shm_before}, "a key is left"
    text = report.as_text()
    assert "image copied" in text
    assert "Reachable over ssh at 127.0.7.1 after" in text


def test_script_runs_on_the_trial_vm_and_its_output_is_returned(cloud: SmallCloud) -> None:
    report = try_small_vm(cloud, script='echo "$SSH_CONNECTION" | cut -d " " -f 3')
    assert (report.output, cloud.vms) == ("127.0.7.1\n", [])
    assert "output" not in report.as_json()


def test_trial_vm_keeps_the_template_context_and_expires_unless_kept(cloud: SmallCloud) -> None:
    """Without ``keep``, a scheduled action terminates the VM in case b2ct does not."""
    try_small_vm(cloud, keep=True)
    [kept_vm] = cloud.vms
    context = attrs.get(kept_vm["machine"], "CONTEXT")
    assert context["MOTD"] == 'it\'s "mine"'
    assert context["SSH_PUBLIC_KEY"].startswith("ssh-ed25519 ")
    assert kept_vm["scheduled"] == []
    assert attrs.get(kept_vm["template"], "B2CT_TEST_MACHINE") == "kept"
    cloud.oned.fate = lambda vm: VmBehaviour(placed=None)
    thread = threading.Thread(target=lambda: try_small_vm(cloud, limit_s=3))
    thread.start()
    until("the other machine is there", lambda: len(cloud.vms) == 2)
    [action] = cloud.vms[1]["scheduled"]
    assert (action["ACTION"], action["TIME"] > time.time()) == ("terminate-hard", True)
    thread.join()
    # The second trial has not removed the kept VM.
    assert [vm["id"] for vm in cloud.vms] == [kept_vm["id"]]


@pytest.mark.parametrize(
    ("fate", "completed_steps", "message", "hint"),
    [
        (VmBehaviour(placed=None), 0, "the scheduler does not place it: ", "onehost list"),
        (
            VmBehaviour(copied=None),
            1,
            "its image is not copied: OpenNebula gives no reason",
            "datastore",
        ),
        (VmBehaviour(fails="copy"), 1, "its image is not copied: ", "onedatastore list"),
        (
            VmBehaviour(fails="boot", words="no KVM"),
            2,
            "the hypervisor does not start it: ",
            "one-0.log",
        ),
        (VmBehaviour(off=0.5), 3, "no longer sees it running (state POWEROFF)", "console"),
    ],
)
def test_failed_step_is_reported_with_a_hint_and_the_vm_is_removed(
    cloud: SmallCloud, fate: VmBehaviour, completed_steps: int, message: str, hint: str
) -> None:
    """In ``VmBehaviour``, ``None`` makes a step hang, and ``fails`` makes it fail.

    The VM that powers itself off gets no SSH server, so that the trial cannot succeed first.
    """
    cloud.oned.fate = lambda _: fate
    if fate.off is not None:
        cloud.ssh.entered = cloud.oned.entered = lambda _: None
    report = try_small_vm(cloud, limit_s=4)
    assert not report.good
    assert len(report.steps) == completed_steps
    assert message in report.problem
    assert hint in report.hint
    if fate.fails:
        assert fate.words in report.problem
    assert cloud.vms == []


def test_boot_failure_without_a_message_points_to_the_vm_log(
    cloud: SmallCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If oned cannot write the deployment file, only the VM's log has the reason."""
    monkeypatch.setattr("tests.support.doubles.oned.lifecycle._set_error", lambda *_: None)
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot")
    report = try_small_vm(cloud)
    assert "BOOT_FAILURE" in report.problem and "ended" not in report.problem
    assert "/var/log/one/0.log on front" in report.hint and "libvirt" not in report.hint


def test_refused_ssh_key_is_reported_with_a_hint_about_cloud_init(cloud: SmallCloud) -> None:
    cloud.ssh.take_keys = False
    report = try_small_vm(cloud, limit_s=6)
    assert len(report.steps) == 4
    assert "ssh does not accept the key" in report.problem
    assert "Permission denied" in report.problem
    assert "cloud-init" in report.hint
    assert cloud.vms == []


def test_missing_image_or_template_is_an_error_and_leaves_no_vm(cloud: SmallCloud) -> None:
    cloud.call("one.image.delete", 0)
    with pytest.raises(B2ctError, match="does not own an image with name: debian"):
        try_small_vm(cloud)
    with pytest.raises(B2ctError, match="no template 'tiny'; there are: small"):
        try_vm(cloud.hosts, cloud.frontend, "tiny")
    assert cloud.vms == []


def test_lost_instantiate_response_leaves_no_vm(cloud: SmallCloud) -> None:
    cloud.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    with pytest.raises(B2ctError, match=r"broke during one\.template\.instantiate"):
        try_small_vm(cloud, keep=True)
    assert (len(cloud.oned.world.pool("vm")), cloud.vms) == (1, [])


def test_concurrent_trials_do_not_remove_each_others_vms(cloud: SmallCloud) -> None:
    """The second trial starts while the VM of the first exists."""
    cloud.oned.fate = lambda _: VmBehaviour(copied=1.0)
    reports: list[VmReport] = []
    threads = [
        threading.Thread(target=lambda: reports.append(try_small_vm(cloud))) for _ in range(2)
    ]
    threads[0].start()
    until("the first machine is there", lambda: cloud.vms)
    threads[1].start()
    for thread in threads:
        thread.join()
    assert [report.good for report in reports] == [True, True]
    assert [report.leftovers for report in reports] == [(), ()]
    assert cloud.vms == []


@contextlib.contextmanager
def dropping_ports(*ports: int) -> Iterator[None]:
    """Make the kernel drop connections to these ports of the first VM, by filling the backlogs."""
    with contextlib.ExitStack() as stack:
        for port in ports:
            stack.enter_context(socket.create_server(("127.0.7.1", port), backlog=0))
            stack.enter_context(socket.create_connection(("127.0.7.1", port)))
        yield


def enable_security_groups(cloud: SmallCloud, rule: str = "") -> list[list[dict[str, str]]]:
    """Switch the network to the ``fw`` driver, with the default group or one for ``rule``.

    Return a list that collects the security rules of each VM when it starts to run.
    """
    group_id = 0
    if rule:
        cloud.call("one.secgroup.allocate", f'NAME="site"\nRULE=[RULE_TYPE="inbound",{rule}]')
        group_id = 100
    cloud.call("one.vn.update", 0, f'VN_MAD="fw"\nSECURITY_GROUPS="{group_id}"', 1)
    rules_per_vm = []

    def record_rules(vm: dict[str, Any]) -> None:
        if (vm["state"], vm["lcm"]) == (3, 3):
            group_ids = attrs.get(vm["machine"], "NIC")["SECURITY_GROUPS"].split(",")
            vm_groups = [
                cloud.oned.world.get("secgroup", int(secgroup_id)) for secgroup_id in group_ids
            ]
            rules_per_vm.append(
                [rule for group in vm_groups for rule in attrs.get_all(group["template"], "RULE")]
            )
        cloud.ssh.entered(vm)

    cloud.oned.entered = record_rules
    return rules_per_vm


def security_group_names(cloud: SmallCloud) -> list[str]:
    return [group["name"] for group in cloud.oned.world.pool("secgroup").values()]


def test_allow_all_security_group_is_replaced_for_the_trial(cloud: SmallCloud) -> None:
    """The trial's own group closes port 65000, to prove that security groups filter.

    It opens only SSH and the control port 65001, for the one client address, and is removed
    afterwards.
    """
    rules_per_vm = enable_security_groups(cloud)
    with dropping_ports(65000):
        report = try_small_vm(cloud)
    assert (report.good, report.closed_port) == (True, 65000), report.explanation
    assert "Security groups: port 65000 is dropped" in report.as_text()
    assert "it was open" not in report.filtering
    [[outbound, inbound]] = rules_per_vm
    assert (outbound["PROTOCOL"], outbound["RULE_TYPE"]) == ("ALL", "OUTBOUND")
    assert (inbound["RANGE"], inbound["SIZE"]) == (f"{cloud.ssh.port},65001", "1")
    assert inbound["IP"].startswith("127.")
    assert security_group_names(cloud) == ["default"]


def test_trial_keeps_the_site_security_groups_and_adds_one_for_ssh(cloud: SmallCloud) -> None:
    """The site's group opens the ports from 64991, so the trial probes the closed 64990.

    Its own group opens SSH and the next port, as a control.
    """
    rules_per_vm = enable_security_groups(cloud, 'PROTOCOL="tcp",RANGE="80,64991:65535"')
    with dropping_ports(64990):
        assert try_small_vm(cloud).closed_port == 64990
    assert [rule["RANGE"] for rule in rules_per_vm[0]] == [
        "80,64991:65535",
        f"{cloud.ssh.port},64991",
    ]
    assert security_group_names(cloud) == ["default", "site"]


def test_refused_instead_of_dropped_port_means_security_groups_fail(cloud: SmallCloud) -> None:
    """A refused connection to the closed port 65000 shows that the packet reached the VM."""
    enable_security_groups(cloud)
    report = try_small_vm(cloud)
    assert (report.good, report.closed_port) == (False, 0)
    assert "its security groups do not filter: no rule opens port 65000" in report.problem
    assert (cloud.vms, security_group_names(cloud)) == ([], ["default"])


@pytest.mark.parametrize(("keep", "port"), [(False, 64980), (True, 64950)])
def test_trial_waits_for_security_groups_that_apply_after_the_login(
    cloud: SmallCloud, keep: bool, port: int
) -> None:
    """On a slow host, oned reports RUNNING while the network driver is still adding its rules.

    The backlog of the closed port has room for two connections, so the third probe is dropped.
    """
    enable_security_groups(cloud, f'PROTOCOL="tcp",RANGE="{port + 1}:65535"')
    cloud.oned.fate = lambda _: VmBehaviour(booted=8.0)
    with socket.create_server(("127.0.7.1", port), backlog=1):
        report = try_small_vm(cloud, keep=keep)
    assert (report.good, report.closed_port) == (True, port), report.explanation
    assert report.filtering.endswith("; it was open while the VM started")


def test_late_guest_firewall_does_not_excuse_a_port_that_was_open(cloud: SmallCloud) -> None:
    """The closed port and the control port both answer once, and then drop all requests."""
    enable_security_groups(cloud, 'PROTOCOL="tcp",RANGE="64971:65535"')
    cloud.oned.fate = lambda _: VmBehaviour(booted=2.0)
    with (
        socket.create_server(("127.0.7.1", 64970), backlog=0),
        socket.create_server(("127.0.7.1", 64971), backlog=0),
    ):
        report = try_small_vm(cloud)
    assert "its security groups do not filter: no rule opens port 64970" in report.problem


def test_filter_check_is_inconclusive_if_the_guest_firewall_drops_ports(cloud: SmallCloud) -> None:
    """The control port 65001, which the trial's security group opens, is dropped too."""
    enable_security_groups(cloud)
    with dropping_ports(65000, 65001):
        report = try_small_vm(cloud)
    assert (report.good, report.closed_port) == (True, 0)
    assert "the VM's own firewall" in report.filtering


def test_kept_vm_gets_no_temporary_security_group(cloud: SmallCloud) -> None:
    """The VM stays in the default group 0, which allows everything, so no port is probed."""
    enable_security_groups(cloud)
    report = try_small_vm(cloud, keep=True)
    assert report.good
    assert "they leave no port closed" in report.filtering
    assert attrs.get(cloud.vms[0]["machine"], "NIC")["SECURITY_GROUPS"] == "0"


# A background process, as in CI, starts with SIGINT ignored.
TRIAL_SCRIPT = """
import signal
import sys
signal.signal(signal.SIGINT, signal.default_int_handler)
from pathlib import Path
from b2ct.load import load_site
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.vm import try_vm
from b2ct.remote.connection import Connection
from b2ct.remote.hosts import RemoteHosts
site, endpoint, auth_file, sockets = sys.argv[1:]
here = {"front": Connection("front", local=True, become=False)}
hosts = RemoteHosts(load_site(Path(site)), here, Path(sockets))
try_vm(hosts, Frontend("front", endpoint, auth_file, ""), "small")
"""


def _start_trial_until_boot(cloud: SmallCloud, tmp_path: Path) -> subprocess.Popen[str]:
    """Start a trial in a separate process, wait until its VM boots, and return the process."""
    cloud.oned.fate = lambda _: VmBehaviour(booted=None)
    arguments = [str(EXAMPLE), cloud.oned.endpoint, str(cloud.auth_file), str(tmp_path)]
    process = subprocess.Popen(
        [sys.executable, "-c", TRIAL_SCRIPT, *arguments], stderr=subprocess.PIPE, text=True
    )
    until("it boots", lambda: any(vm["lcm"] == 2 for vm in cloud.vms) or process.poll())
    return process


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGKILL])
def test_vm_is_removed_if_the_trial_is_interrupted_or_killed(
    cloud: SmallCloud, tmp_path: Path, signal_number: signal.Signals
) -> None:
    """After Ctrl-C, b2ct removes the VM; after SIGKILL, the program on the front-end does."""
    process = _start_trial_until_boot(cloud, tmp_path)
    process.send_signal(signal_number)
    process.communicate()
    if signal_number is signal.SIGINT:
        assert cloud.vms == []
    until("the machine is gone", lambda: cloud.vms == [])


def test_next_trial_removes_vm_and_group_of_a_killed_front_end_program(
    cloud: SmallCloud, tmp_path: Path
) -> None:
    """The VM's ``B2CT_TEST_MACHINE`` has the PID of the program that would clean up.

    The next trial uses a network without security groups, but must still remove the old group.
    """
    enable_security_groups(cloud)
    process = _start_trial_until_boot(cloud, tmp_path)
    [leftover_vm] = cloud.vms
    _, pid, _ = attrs.get(leftover_vm["template"], "B2CT_TEST_MACHINE").split()
    os.kill(int(pid), signal.SIGKILL)
    process.communicate()
    assert [vm["id"] for vm in cloud.vms] == [leftover_vm["id"]]
    assert len(security_group_names(cloud)) == 2
    cloud.oned.fate = lambda _: VmBehaviour()
    cloud.call("one.vn.update", 0, 'VN_MAD="bridge"', 1)
    report = try_small_vm(cloud)
    assert report.good
    assert security_group_names(cloud) == ["default"]
    assert report.leftovers == (leftover_vm["id"],)
    assert cloud.vms == []


def test_hypervisor_logs_in_to_a_vm_over_a_bridge_without_an_ip_address(
    sshd: Path, tmp_path: Path
) -> None:
    """A network namespace plays the VM. Afterwards no b2ct interface is left on the bridge.

    The program uses the address ``own`` meanwhile. Its events ``answers`` and ``in`` mean that SSH
    answers, and that the login has worked. It may not inspect its parent, as below sudo in a
    container.
    """
    key = new_key("test")
    (tmp_path / "keys").write_text(key.public)
    (tmp_path / "wanted").write_text(
        json.dumps(
            {
                **{"key": key.private, "user": USER, "address": "10.30.1.5", "port": 2222},
                **{"own": "10.30.1.9", "bridge": "br-vms", "limit_s": 60},
            }
        )
        + "\n"
    )
    sshd_config = f"HostKey {tmp_path}/host_key\nAuthorizedKeysFile {tmp_path}/keys\n"
    (tmp_path / "sshd.conf").write_text(f"{sshd_config}Port 2222\nPidFile none\nStrictModes no\n")
    (tmp_path / "passwd").write_text(passwd_with_sshd_user())
    keygen = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(tmp_path / "host_key")]
    subprocess.run(keygen, check=True)
    script = f"""
        set -eu
        mount --bind {tmp_path}/passwd /etc/passwd
        mount -t tmpfs none /run
        mkdir -m 755 /run/sshd
        ip link add br-vms type bridge
        ip link set br-vms up
        unshare --net sleep 100 & machine=$!
        sleep 0.5
        ip link add tap0 type veth peer name eth0 netns $machine
        ip link set tap0 master br-vms up
        nsenter --net=/proc/$machine/ns/net sh -euc '
            ip address add 10.30.1.5/24 dev eth0
            ip link set eth0 up
            {sshd} -D -f {tmp_path}/sshd.conf' & server=$!
        setpriv --bounding-set=-sys_ptrace \
{sys.executable} -c {shlex.quote(packing.script(HYPERVISOR_PROGRAM.stem))} \
< {tmp_path}/wanted
        kill $server $machine
        sleep 0.5
        ip -oneline link show master br-vms
    """
    result = subprocess.run(
        [
            *[
                "unshare",
                "--net",
                "--mount",
                "--pid",
                "--fork",
                "--kill-child",
                "--mount-proc",
                "sh",
                "-c",
            ],
            script,
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    events = [json.loads(line)["event"] for line in result.stdout.splitlines() if line[:1] == "{"]
    assert events[-2:] == ["answers", "in"], result.stdout + result.stderr
    assert "b2ct" not in result.stdout


@pytest.mark.parametrize("program", ["trial_frontend.py", "trial_hypervisor.py"])
def test_trial_programs_parse_as_python_3_6(program: str) -> None:
    """Enterprise Linux 8 has Python 3.6."""
    ast.parse(HYPERVISOR_PROGRAM.with_name(program).read_text(), feature_version=(3, 6))


def test_vm_try_command_exits_0_on_success_1_on_failure_2_without_template(
    cloud: SmallCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(try_vm.__kwdefaults__, "port", cloud.ssh.port)
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    (site / "site.yml").write_text(BASE)
    (site / "group_vars/all.yml").write_text(
        "ansible_connection: local\nansible_become: false\n"
        f"opennebula_objects_endpoint: {cloud.frontend.endpoint}\n"
        f"opennebula_objects_auth_file: {cloud.frontend.auth_file}\n"
    )

    def run_vm_try(*arguments: str) -> Result:
        return CliRunner().invoke(main, ["vm", "try", str(site), *arguments])

    without_template = run_vm_try()
    assert without_template.exit_code == 2
    assert (
        "add --template NAME, or set opennebula.test_template in site.yml"
        in without_template.output
    )
    success = run_vm_try("--template", "small")
    assert success.exit_code == 0, success.output
    assert "Reachable over ssh at 127.0.7.1" in success.stdout
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot")
    failure = run_vm_try("--template", "small", "--json")
    assert failure.exit_code == 1
    assert json.loads(failure.stdout)["problem"].startswith("the hypervisor does not start it: ")
    assert cloud.vms == []
