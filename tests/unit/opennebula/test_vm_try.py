"""`b2ct vm try` against the double of oned, with a real ssh server behind the machine's address."""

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
from b2ct.node import packing
from b2ct.opennebula.trial.report import TrialReport
from b2ct.opennebula.trial.vm import STEPS, try_vm
from b2ct.system.ssh_keys import new_key
from tests.support.doubles.oned import Fault, VmBehaviour
from tests.support.doubles.oned import attributes as at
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

PROGRAM = Path(packing.__file__).parent / "programs/trial_hypervisor.py"
EXAMPLE = Path(__file__).parents[3] / "inventories/example"


@pytest.fixture(scope="module")
def sshd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return find_or_unpack_sshd(tmp_path_factory.mktemp("sshd"))


@pytest.fixture
def cloud(sshd: Path, tmp_path: Path) -> Iterator[SmallCloud]:
    with small_cloud(sshd, tmp_path) as one:
        yield one


def try_small(cloud: SmallCloud, **options: Any) -> TrialReport:
    options.setdefault("limit_s", LONG_TIMEOUT_S)
    return try_vm(cloud.hosts, cloud.frontend, "small", port=cloud.ssh.port, **options)


def test_every_step_is_measured_and_the_machine_removed(cloud: SmallCloud) -> None:
    in_memory = sorted(Path("/dev/shm").iterdir())
    cloud.oned.fate = lambda _: VmBehaviour(placed=1.0, copied=1.5, booted=0.5)
    report = try_small(cloud)
    assert report.good, report.explanation
    assert [step.title for step in report.steps] == [title for title, _, _ in STEPS]
    placed, copied, started, *_ = [step.seconds for step in report.steps]
    assert placed >= 0.9
    assert copied >= 1.0
    assert started >= 0.2
    assert (report.host, report.address, report.client) == ("node1", "127.0.7.1", "front")
    assert cloud.vms == cloud.ssh.running == []
    assert not {*Path("/dev/shm").glob("b2ct-*")} - {*in_memory}, "a key is left"
    text = report.as_text()
    assert "image copied" in text
    assert "Reachable over ssh at 127.0.7.1 after" in text


def test_a_script_runs_on_the_machine(cloud: SmallCloud) -> None:
    report = try_small(cloud, script='echo "$SSH_CONNECTION" | cut -d " " -f 3')
    assert (report.output, cloud.vms) == ("127.0.7.1\n", [])
    assert "output" not in report.as_json()


def test_the_machine_is_that_of_the_template(cloud: SmallCloud) -> None:
    """Its context is whole, and OpenNebula ends it if nobody else does."""
    try_small(cloud, keep=True)
    [kept] = cloud.vms
    context = at.get(kept["machine"], "CONTEXT")
    assert context["MOTD"] == 'it\'s "mine"'
    assert context["SSH_PUBLIC_KEY"].startswith("ssh-ed25519 ")
    assert kept["scheduled"] == []
    assert at.get(kept["template"], "B2CT_TEST_MACHINE") == "kept"
    cloud.oned.fate = lambda one: VmBehaviour(placed=None)
    thread = threading.Thread(target=lambda: try_small(cloud, limit_s=3))
    thread.start()
    until("the other machine is there", lambda: len(cloud.vms) == 2)
    [action] = cloud.vms[1]["scheduled"]
    assert (action["ACTION"], action["TIME"] > time.time()) == ("terminate-hard", True)
    thread.join()
    # The one that was kept is still there.
    assert [one["id"] for one in cloud.vms] == [kept["id"]]


@pytest.mark.parametrize(
    ("fate", "done", "words", "hint"),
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
def test_a_step_that_fails(
    cloud: SmallCloud, fate: VmBehaviour, done: int, words: str, hint: str
) -> None:
    cloud.oned.fate = lambda _: fate
    if fate.off is not None:
        cloud.ssh.entered = cloud.oned.entered = lambda _: None
    report = try_small(cloud, limit_s=4)
    assert not report.good
    assert len(report.steps) == done
    assert words in report.problem
    assert hint in report.hint
    if fate.fails:
        assert fate.words in report.problem
    assert cloud.vms == []


def test_a_failure_without_a_message(cloud: SmallCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    """If oned cannot write the deployment file, only the machine's log says so."""
    monkeypatch.setattr("tests.support.doubles.oned.lifecycle._set_error", lambda *_: None)
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot")
    report = try_small(cloud)
    assert "BOOT_FAILURE" in report.problem and "ended" not in report.problem
    assert "/var/log/one/0.log on front" in report.hint and "libvirt" not in report.hint


def test_a_refused_key(cloud: SmallCloud) -> None:
    cloud.ssh.take_keys = False
    report = try_small(cloud, limit_s=6)
    assert len(report.steps) == 4
    assert "ssh does not accept the key" in report.problem
    assert "Permission denied" in report.problem
    assert "cloud-init" in report.hint
    assert cloud.vms == []


def test_a_missing_image_and_a_missing_template(cloud: SmallCloud) -> None:
    cloud.call("one.image.delete", 0)
    with pytest.raises(B2ctError, match="does not own an image with name: debian"):
        try_small(cloud)
    with pytest.raises(B2ctError, match="no template 'tiny'; there are: small"):
        try_vm(cloud.hosts, cloud.frontend, "tiny")
    assert cloud.vms == []


def test_an_answer_that_is_lost_leaves_no_machine(cloud: SmallCloud) -> None:
    cloud.oned.faults.append(Fault("one.template.instantiate", "drop-after"))
    with pytest.raises(B2ctError, match=r"broke during one\.template\.instantiate"):
        try_small(cloud, keep=True)
    assert (len(cloud.oned.world.pool("vm")), cloud.vms) == (1, [])


def test_two_admins_at_once(cloud: SmallCloud) -> None:
    """Neither removes the machine of the other."""
    cloud.oned.fate = lambda _: VmBehaviour(copied=1.0)
    reports: list[TrialReport] = []
    threads = [threading.Thread(target=lambda: reports.append(try_small(cloud))) for _ in range(2)]
    threads[0].start()
    until("the first machine is there", lambda: cloud.vms)
    threads[1].start()
    for thread in threads:
        thread.join()
    assert [report.good for report in reports] == [True, True]
    assert [report.leftovers for report in reports] == [(), ()]
    assert cloud.vms == []


@contextlib.contextmanager
def dropped(*ports: int) -> Iterator[None]:
    """Let the kernel drop requests for ports of the first machine: their queues are full."""
    with contextlib.ExitStack() as stack:
        for port in ports:
            stack.enter_context(socket.create_server(("127.0.7.1", port), backlog=0))
            stack.enter_context(socket.create_connection(("127.0.7.1", port)))
        yield


def filtered(cloud: SmallCloud, rule: str = "") -> list[list[dict[str, str]]]:
    """Give the network a driver that filters; return the rules with which each machine runs."""
    groups = 0
    if rule:
        cloud.call("one.secgroup.allocate", f'NAME="site"\nRULE=[RULE_TYPE="inbound",{rule}]')
        groups = 100
    cloud.call("one.vn.update", 0, f'VN_MAD="fw"\nSECURITY_GROUPS="{groups}"', 1)
    seen = []

    def entered(one: dict[str, Any]) -> None:
        if (one["state"], one["lcm"]) == (3, 3):
            numbers = at.get(one["machine"], "NIC")["SECURITY_GROUPS"].split(",")
            found = [cloud.oned.world.get("secgroup", int(number)) for number in numbers]
            seen.append([rule for group in found for rule in at.get_all(group["template"], "RULE")])
        cloud.ssh.entered(one)

    cloud.oned.entered = entered
    return seen


def group_names(cloud: SmallCloud) -> list[str]:
    return [one["name"] for one in cloud.oned.world.pool("secgroup").values()]


def test_groups_that_open_everything_are_replaced_for_the_trial(cloud: SmallCloud) -> None:
    seen = filtered(cloud)
    with dropped(65000):
        report = try_small(cloud)
    assert (report.good, report.closed_port) == (True, 65000), report.explanation
    assert "Security groups: port 65000 is dropped" in report.as_text()
    [[outbound, inbound]] = seen
    assert (outbound["PROTOCOL"], outbound["RULE_TYPE"]) == ("ALL", "OUTBOUND")
    assert (inbound["RANGE"], inbound["SIZE"]) == (f"{cloud.ssh.port},65001", "1")
    assert inbound["IP"].startswith("127.")
    assert group_names(cloud) == ["default"]


def test_the_groups_of_the_site_stay_and_ssh_is_let_in(cloud: SmallCloud) -> None:
    seen = filtered(cloud, 'PROTOCOL="tcp",RANGE="80,64991:65535"')
    with dropped(64990):
        assert try_small(cloud).closed_port == 64990
    assert [rule["RANGE"] for rule in seen[0]] == ["80,64991:65535", f"{cloud.ssh.port},64991"]
    assert group_names(cloud) == ["default", "site"]


def test_a_port_where_nothing_listens_is_not_closed(cloud: SmallCloud) -> None:
    filtered(cloud)
    report = try_small(cloud)
    assert (report.good, report.closed_port) == (False, 0)
    assert "its security groups do not filter: no rule opens port 65000" in report.problem
    assert (cloud.vms, group_names(cloud)) == ([], ["default"])


def test_the_firewall_of_the_machine_proves_nothing(cloud: SmallCloud) -> None:
    filtered(cloud)
    with dropped(65000, 65001):
        report = try_small(cloud)
    assert (report.good, report.closed_port) == (True, 0)
    assert "the VM's own firewall" in report.filtering


def test_a_machine_that_is_kept_has_only_its_own_groups(cloud: SmallCloud) -> None:
    filtered(cloud)
    report = try_small(cloud, keep=True)
    assert report.good
    assert "they leave no port closed" in report.filtering
    assert at.get(cloud.vms[0]["machine"], "NIC")["SECURITY_GROUPS"] == "0"


# A program in the background, as in CI, begins with SIGINT ignored.
RUN = """
import signal
import sys
signal.signal(signal.SIGINT, signal.default_int_handler)
from pathlib import Path
from b2ct.load import load_site
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.machine import try_machine
from b2ct.remote.connection import Connection
from b2ct.remote.hosts import RemoteHosts
site, endpoint, auth_file, sockets = sys.argv[1:]
here = {"front": Connection("front", local=True, become=False)}
hosts = RemoteHosts(load_site(Path(site)), here, Path(sockets))
try_machine(hosts, Frontend("front", endpoint, auth_file, ""), "small")
"""


def _in_the_middle(cloud: SmallCloud, tmp_path: Path) -> subprocess.Popen[str]:
    """Start a run in a process of its own, and wait until its machine boots."""
    cloud.oned.fate = lambda _: VmBehaviour(booted=None)
    where = [str(EXAMPLE), cloud.oned.endpoint, str(cloud.auth_file), str(tmp_path)]
    run = subprocess.Popen([sys.executable, "-c", RUN, *where], stderr=subprocess.PIPE, text=True)
    until("it boots", lambda: any(one["lcm"] == 2 for one in cloud.vms) or run.poll())
    return run


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_run_that_ends_in_the_middle(
    cloud: SmallCloud, tmp_path: Path, number: signal.Signals
) -> None:
    """After Ctrl-C the run removes its machine; after a kill, the program on the front-end."""
    run = _in_the_middle(cloud, tmp_path)
    run.send_signal(number)
    run.communicate()
    if number is signal.SIGINT:
        assert cloud.vms == []
    until("the machine is gone", lambda: cloud.vms == [])


def test_the_next_run_removes_what_a_killed_front_end_left(
    cloud: SmallCloud, tmp_path: Path
) -> None:
    filtered(cloud)
    run = _in_the_middle(cloud, tmp_path)
    [kept] = cloud.vms
    _, pid, _ = at.get(kept["template"], "B2CT_TEST_MACHINE").split()
    os.kill(int(pid), signal.SIGKILL)
    run.communicate()
    assert [one["id"] for one in cloud.vms] == [kept["id"]]
    assert len(group_names(cloud)) == 2
    cloud.oned.fate = lambda _: VmBehaviour()
    cloud.call("one.vn.update", 0, 'VN_MAD="bridge"', 1)
    report = try_small(cloud)
    assert report.good
    assert group_names(cloud) == ["default"]
    assert report.leftovers == (kept["id"],)
    assert cloud.vms == []


def test_ssh_from_a_bridge_without_an_address(sshd: Path, tmp_path: Path) -> None:
    """A hypervisor reaches a machine on its bridge, and nothing is left on the bridge."""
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
    configuration = f"HostKey {tmp_path}/host_key\nAuthorizedKeysFile {tmp_path}/keys\n"
    (tmp_path / "sshd.conf").write_text(f"{configuration}Port 2222\nPidFile none\nStrictModes no\n")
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
        {sys.executable} -c {shlex.quote(packing.script(PROGRAM.stem))} < {tmp_path}/wanted
        kill $server $machine
        sleep 0.5
        ip -oneline link show master br-vms
    """
    done = subprocess.run(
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
    events = [json.loads(line)["event"] for line in done.stdout.splitlines() if line[:1] == "{"]
    assert events[-2:] == ["answers", "in"], done.stdout + done.stderr
    assert "b2ct" not in done.stdout


@pytest.mark.parametrize("program", ["trial_frontend.py", "trial_hypervisor.py"])
def test_the_programs_are_those_of_an_old_python(program: str) -> None:
    """Enterprise Linux 8 has Python 3.6."""
    ast.parse(PROGRAM.with_name(program).read_text(), feature_version=(3, 6))


def test_the_command(cloud: SmallCloud, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(try_vm.__kwdefaults__, "port", cloud.ssh.port)
    site = tmp_path / "site"
    (site / "group_vars").mkdir(parents=True)
    (site / "site.yml").write_text(BASE)
    (site / "group_vars/all.yml").write_text(
        "ansible_connection: local\nansible_become: false\n"
        f"opennebula_objects_endpoint: {cloud.frontend.endpoint}\n"
        f"opennebula_objects_auth_file: {cloud.frontend.auth_file}\n"
    )

    def b2ct(*arguments: str) -> Result:
        return CliRunner().invoke(main, ["vm", "try", str(site), *arguments])

    unnamed = b2ct()
    assert unnamed.exit_code == 2
    assert "add --template NAME, or set opennebula.test_template in site.yml" in unnamed.output
    good = b2ct("--template", "small")
    assert good.exit_code == 0, good.output
    assert "Reachable over ssh at 127.0.7.1" in good.stdout
    cloud.oned.fate = lambda _: VmBehaviour(fails="boot")
    bad = b2ct("--template", "small", "--json")
    assert bad.exit_code == 1
    assert json.loads(bad.stdout)["problem"].startswith("the hypervisor does not start it: ")
    assert cloud.vms == []
