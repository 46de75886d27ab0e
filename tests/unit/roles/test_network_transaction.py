"""The real network-transaction, with a change that the real module has prepared.

The node is a set of namespaces with one card. systemd is simulated: a test fires the timers, and
``networkctl reconfigure`` replaces the addresses of a card by those of its files. The scenario
``network`` has the real services.
"""

from __future__ import annotations

import itertools
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.checkout import keeping_checkout

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[3]
PROGRAM = ROOT / "roles/network/files/network-transaction"
#: Its copy on the node.
COMMAND = f"/usr/sbin/{PROGRAM.name}"
AT_BOOT = ROOT / "roles/network/templates/etc/systemd/system/b2ct-network-restore.service.j2"
CARD = "[Match]\nName=eth0\n[Network]\nAddress={}\n"
OLD = {"30-eth0.network": CARD.format("192.0.2.1/24"), "30-stale.link": "[Link]\n"}
NEW = {"30-eth0.network": CARD.format("198.51.100.1/24"), "30-added.link": "[Link]\n"}
KILLED = -9

NAMESPACES = f"""
mount -t sysfs sysfs /sys
{keeping_checkout('mount --bind "$1/lib" /var/lib')}
mount --bind "$1/log" /var/log; mount --bind "$1/etc" /etc/systemd
ip link add eth0 type veth peer name switch; ip link set eth0 up; ip link set switch up
mount --bind "$1/sbin" /usr/sbin
echo ready; exec cat
"""
#: The programs that change something; the one with the number KILL_AT kills its caller instead.
STEP = r"""#!/bin/sh
echo "${0##*/} $*" >>"$NODE/steps"
[ -z "$KILL_AT" ] || [ "$(wc -l <"$NODE/steps")" != "$KILL_AT" ] || kill -9 0
case "${0##*/} $1" in
mv* | rm*) exec "/bin/${0##*/}" "$@" ;;
systemd-run*)
    for word; do
        case $word in --unit=*) unit=${word#*=} ;; --*) ;; *) break ;; esac
        shift
    done
    set -C; echo "$@" >"$NODE/timers/$unit.timer" ;;
"systemctl stop") shift; cd "$NODE/timers" && /bin/rm -f "$@" ;;
"systemctl is-active") [ "$2" = systemd-networkd.service ] && echo active ;;
"systemctl is-enabled") [ "$2" != NetworkManager.service ] && echo enabled ;;
"networkctl reconfigure")
    ip address flush dev "$2"
    sed -n 's/^Address=//p' /etc/systemd/network/*.network | xargs -rI@ ip address add @ dev "$2" ;;
esac
"""


class Node:
    """A node with the files ``OLD``, on which the change to ``NEW`` is prepared."""

    def __init__(self, folder: Path, pid: int) -> None:
        self.folder = folder
        self.pid = pid
        self.network = folder / "etc/network"
        self.reset()
        files = [
            {"path": f"/etc/systemd/network/{name}", "content": text, "mode": "0644"}
            for name, text in NEW.items()
        ]
        arguments = {"backend": "networkd", "files": files, "owned": ["/etc/systemd/network/30-*"]}
        (folder / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
        module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
        done = self.run(f"{sys.executable} -m {module} {folder}/arguments")
        assert done.returncode == 0, done.stdout + done.stderr
        self.id = json.loads(done.stdout)["id"]
        shutil.copytree(folder / "lib/b2ct", folder / "prepared")

    def reset(self) -> None:
        for path in (self.network, self.folder / "lib/b2ct"):
            shutil.rmtree(path, ignore_errors=True)
        self.network.mkdir()
        for name, text in OLD.items():
            (self.network / name).write_text(text)
        if (self.folder / "prepared").exists():
            shutil.copytree(self.folder / "prepared", self.folder / "lib/b2ct")
        self.restart(restore=False)

    def run(self, command: str, kill_at: int | str = "") -> subprocess.CompletedProcess[str]:
        (self.folder / "steps").write_text("")
        enter = ["nsenter", f"--target={self.pid}", "-U", "-n", "-m", "--preserve-credentials"]
        environment = {"PATH": "/usr/sbin:/usr/bin", "NODE": self.folder, "KILL_AT": str(kill_at)}
        return subprocess.run(
            [*enter, *shlex.split(command)],
            env=os.environ | environment,
            capture_output=True,
            text=True,
            start_new_session=True,
            check=False,
        )

    def do(self, action: str, kill_at: int | str = "") -> int:
        """Run a command of the controller, or fire a timer if it is set; return the exit code."""
        if action in ("begin", "confirm"):
            return self.run(f"{COMMAND} {action} {self.id} 60", kill_at).returncode
        timer = self.folder / f"timers/b2ct-network-{action}.timer"
        if not timer.exists():
            return 0
        command = timer.read_text()
        timer.unlink()
        return self.run(command, kill_at).returncode

    def restart(self, *, restore: bool = True) -> None:
        for timer in (self.folder / "timers").iterdir():
            timer.unlink()
        if restore:
            unit = AT_BOOT.read_text()
            (arguments,) = re.findall(rf"^ExecStart=\S+/{PROGRAM.name} (.*)", unit, re.M)
            assert self.run(f"{COMMAND} {arguments}").returncode == 0
        self.run("networkctl reconfigure eth0")

    @property
    def state(self) -> str:
        return self.run(f"{COMMAND} state").stdout.split()[0]

    @property
    def addresses(self) -> set[str]:
        return set(re.findall(r"inet (\S+)", self.run("ip -4 address show dev eth0").stdout))

    def assert_has(self, files: dict[str, str]) -> None:
        assert {path.name: path.read_text() for path in self.network.glob("30-*")} == files
        assert self.addresses == set(re.findall("Address=(.*)", "".join(files.values())))


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    for name in ("lib", "log", "etc", "sbin", "timers"):
        (tmp_path / name).mkdir()
    programs = dict.fromkeys(("mv", "rm", "systemctl", "systemd-run", "networkctl"), STEP)
    # To save time: no pauses, no flush of all the host's disks, no announcements to neighbours.
    programs |= dict.fromkeys(("sleep", "sync", "python3"), "#!/bin/sh\n")
    for file in (PROGRAM, PROGRAM.with_name("network-runtime")):
        programs[file.name] = file.read_text()
    for name, text in programs.items():
        (tmp_path / "sbin" / name).write_text(text)
        (tmp_path / "sbin" / name).chmod(0o755)
    argv = ["unshare", "--map-root-user", "--net", "--mount", "sh", "-ec", NAMESPACES, "sh"]
    with subprocess.Popen([*argv, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as held:
        assert held.stdout.readline() == b"ready\n"
        yield Node(tmp_path, held.pid)


def test_a_confirmed_change_stays(node: Node) -> None:
    assert node.do("begin") == 0
    assert node.do("confirm") == 75, "a connection from before the change proves nothing"
    node.assert_has(OLD)
    node.do("apply")
    assert (node.do("confirm"), node.do("confirm")) == (0, 0)
    assert not list((node.folder / "timers").iterdir())
    node.run(f"{COMMAND} undo {node.id}")
    node.restart()
    node.assert_has(NEW)
    assert node.state == "confirmed"


def test_without_confirmation_even_what_was_set_by_hand_comes_back(node: Node) -> None:
    node.run("ip address add 203.0.113.1/24 dev eth0")
    node.run("ip route add default via 203.0.113.254")
    node.do("begin")
    node.do("apply")
    node.assert_has(NEW)
    node.do("undo")
    assert node.addresses == {"192.0.2.1/24", "203.0.113.1/24"}
    assert "default via 203.0.113.254 dev eth0" in node.run("ip route").stdout
    assert (node.state, node.do("confirm")) == ("undone", 3)
    node.restart()
    node.assert_has(OLD)


def test_a_vip_does_not_stay_on_a_device_that_has_lost_its_subnet(node: Node) -> None:
    for address in ("198.51.100.2/24", "198.51.100.5/24"):
        node.run(f"ip address add {address} dev switch")
    (node.folder / "lib/b2ct/network/pending/touched").write_text("eth0\nswitch\n")
    node.do("begin")
    node.do("apply")
    assert node.addresses == {"198.51.100.1/24", "198.51.100.5/24"}
    assert "198.51.100.5" not in node.run("ip address show dev switch").stdout


def test_a_restart_before_the_confirmation_undoes_the_change(node: Node) -> None:
    node.do("begin")
    node.do("apply")
    node.restart()
    node.assert_has(OLD)
    assert (node.state, node.do("confirm")) == ("undone", 3)


def test_nothing_changes_without_a_timer_for_the_undo(node: Node) -> None:
    (node.folder / "timers/b2ct-network-undo.timer").write_text("true")
    assert node.do("begin") == 1
    node.do("apply")
    node.assert_has(OLD)
    assert node.state == "none"


def kills(node: Node, *actions: str) -> Iterator[None]:
    """Run actions again and again; the last one is killed before each of its steps in turn."""
    for step in itertools.count(1):
        node.reset()
        for action in actions[:-1]:
            assert node.do(action) == 0
        if node.do(actions[-1], kill_at=step) != KILLED:
            assert step > 3
            return
        print("killed before", (node.folder / "steps").read_text().splitlines()[-1])
        yield


@pytest.mark.slow
@pytest.mark.parametrize("actions", ["begin", "begin apply"])
def test_the_timer_undoes_a_change_that_was_killed(node: Node, actions: str) -> None:
    for _ in kills(node, *actions.split()):
        node.do("undo")
        node.assert_has(OLD)
        assert not (node.folder / "lib/b2ct/network/pending/state").exists(), "it blocks the next"


@pytest.mark.slow
def test_the_timer_ends_a_confirmation_that_was_killed(node: Node) -> None:
    for _ in kills(node, "begin", "apply", "confirm"):
        node.do("undo")
        node.assert_has({"confirmed": NEW, "undone": OLD}[node.state])


@pytest.mark.slow
@pytest.mark.parametrize("actions", ["begin apply", "begin apply undo"])
def test_a_restart_undoes_what_a_kill_has_left(node: Node, actions: str) -> None:
    for _ in kills(node, *actions.split()):
        if {path.name: path.read_text() for path in node.network.glob("30-*")} != NEW:
            assert node.do("confirm") != 0, "half a change must not stay"
        node.restart()
        node.assert_has(OLD)
        assert node.state == "undone"
