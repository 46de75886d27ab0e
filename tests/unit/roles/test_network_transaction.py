"""Tests of the real network-transaction script, on a change staged by the real module.

The node is a set of namespaces with one NIC. systemd is simulated: the tests fire the timers, and
``networkctl reconfigure`` replaces a NIC's addresses with those in its files. The scenario
``network`` uses the real services.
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
#: The path of the script on the simulated node.
COMMAND = f"/usr/sbin/{PROGRAM.name}"
RESTORE_UNIT = ROOT / "roles/network/templates/etc/systemd/system/b2ct-network-restore.service.j2"
NETWORK_FILE = "[Match]\nName=eth0\n[Network]\nAddress={}\n"
OLD_FILES = {"30-eth0.network": NETWORK_FILE.format("192.0.2.1/24"), "30-stale.link": "[Link]\n"}
NEW_FILES = {"30-eth0.network": NETWORK_FILE.format("198.51.100.1/24"), "30-added.link": "[Link]\n"}
KILLED = -9

NAMESPACE_SETUP = f"""
mount -t sysfs sysfs /sys
{keeping_checkout('mount --bind "$1/lib" /var/lib')}
mount --bind "$1/log" /var/log; mount --bind "$1/etc" /etc/systemd
ip link add eth0 type veth peer name switch; ip link set eth0 up; ip link set switch up
mount --bind "$1/sbin" /usr/sbin
echo ready; exec cat
"""
#: Replaces each program that changes something. It logs the call, and call number KILL_AT kills the
#: caller instead.
FAKE_PROGRAM = r"""#!/bin/sh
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


class NamespaceNode:
    """A simulated node with ``OLD_FILES``, on which the change to ``NEW_FILES`` is staged."""

    def __init__(self, folder: Path, pid: int) -> None:
        self.folder = folder
        self.pid = pid
        self.network = folder / "etc/network"
        self.reset()
        files = [
            {"path": f"/etc/systemd/network/{name}", "content": text, "mode": "0644"}
            for name, text in NEW_FILES.items()
        ]
        arguments = {"backend": "networkd", "files": files, "owned": ["/etc/systemd/network/30-*"]}
        (folder / "arguments").write_text(json.dumps({"ANSIBLE_MODULE_ARGS": arguments}))
        module = "ansible_collections.b2ct.cloud.plugins.modules.network_stage"
        result = self.run(f"{sys.executable} -m {module} {folder}/arguments")
        assert result.returncode == 0, result.stdout + result.stderr
        self.id = json.loads(result.stdout)["id"]
        shutil.copytree(folder / "lib/b2ct", folder / "prepared")

    def reset(self) -> None:
        """Return the node to its initial state: old files, with the change only staged."""
        for path in (self.network, self.folder / "lib/b2ct"):
            shutil.rmtree(path, ignore_errors=True)
        self.network.mkdir()
        for name, text in OLD_FILES.items():
            (self.network / name).write_text(text)
        if (self.folder / "prepared").exists():
            shutil.copytree(self.folder / "prepared", self.folder / "lib/b2ct")
        self.reboot(restore=False)

    def run(self, command: str, kill_at: int | str = "") -> subprocess.CompletedProcess[str]:
        """Run a command in the node's namespaces, and kill it at step ``kill_at`` if given."""
        (self.folder / "steps").write_text("")
        nsenter_argv = [
            "nsenter",
            f"--target={self.pid}",
            "-U",
            "-n",
            "-m",
            "--preserve-credentials",
        ]
        environment = {"PATH": "/usr/sbin:/usr/bin", "NODE": self.folder, "KILL_AT": str(kill_at)}
        return subprocess.run(
            [*nsenter_argv, *shlex.split(command)],
            env=os.environ | environment,
            capture_output=True,
            text=True,
            start_new_session=True,
            check=False,
        )

    def trigger(self, action: str, kill_at: int | str = "") -> int:
        """Run ``begin`` or ``confirm``, or fire the named timer if set; return the exit code."""
        if action in ("begin", "confirm"):
            return self.run(f"{COMMAND} {action} {self.id} 60", kill_at).returncode
        timer = self.folder / f"timers/b2ct-network-{action}.timer"
        if not timer.exists():
            return 0
        command = timer.read_text()
        timer.unlink()
        return self.run(command, kill_at).returncode

    def reboot(self, *, restore: bool = True) -> None:
        """Simulate a reboot: drop the timers, run the restore unit, and configure eth0."""
        for timer in (self.folder / "timers").iterdir():
            timer.unlink()
        if restore:
            unit = RESTORE_UNIT.read_text()
            (arguments,) = re.findall(rf"^ExecStart=\S+/{PROGRAM.name} (.*)", unit, re.M)
            assert self.run(f"{COMMAND} {arguments}").returncode == 0
        self.run("networkctl reconfigure eth0")

    @property
    def state(self) -> str:
        return self.run(f"{COMMAND} state").stdout.split()[0]

    @property
    def addresses(self) -> set[str]:
        return set(re.findall(r"inet (\S+)", self.run("ip -4 address show dev eth0").stdout))

    def assert_configured(self, files: dict[str, str]) -> None:
        """Assert that the node has exactly these network files, and eth0 their addresses."""
        assert {path.name: path.read_text() for path in self.network.glob("30-*")} == files
        assert self.addresses == set(re.findall("Address=(.*)", "".join(files.values())))


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NamespaceNode]:
    for name in ("lib", "log", "etc", "sbin", "timers"):
        (tmp_path / name).mkdir()
    programs = dict.fromkeys(("mv", "rm", "systemctl", "systemd-run", "networkctl"), FAKE_PROGRAM)
    # To save time, skip sleeps, disk syncs on the test host, and announcements to neighbours.
    programs |= dict.fromkeys(("sleep", "sync", "python3"), "#!/bin/sh\n")
    for file in (PROGRAM, PROGRAM.with_name("network-runtime")):
        programs[file.name] = file.read_text()
    for name, text in programs.items():
        (tmp_path / "sbin" / name).write_text(text)
        (tmp_path / "sbin" / name).chmod(0o755)
    argv = ["unshare", "--map-root-user", "--net", "--mount", "sh", "-ec", NAMESPACE_SETUP, "sh"]
    with subprocess.Popen(
        [*argv, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as namespace_holder:
        assert namespace_holder.stdout.readline() == b"ready\n"
        yield NamespaceNode(tmp_path, namespace_holder.pid)


def test_confirmed_change_survives_undo_and_reboot(node: NamespaceNode) -> None:
    """``begin`` sets the timers ``apply`` and ``undo``, and ``confirm`` cancels the undo.

    Before ``apply`` has fired, ``confirm`` exits with 75 (try again later).
    """
    assert node.trigger("begin") == 0
    assert node.trigger("confirm") == 75, "a connection from before the change proves nothing"
    node.assert_configured(OLD_FILES)
    node.trigger("apply")
    assert (node.trigger("confirm"), node.trigger("confirm")) == (0, 0)
    assert not list((node.folder / "timers").iterdir())
    node.run(f"{COMMAND} undo {node.id}")
    node.reboot()
    node.assert_configured(NEW_FILES)
    assert node.state == "confirmed"


def test_undo_restores_old_config_and_manual_addresses_and_routes(node: NamespaceNode) -> None:
    """The undo timer fires because nobody confirmed. A late ``confirm`` then exits with 3."""
    node.run("ip address add 203.0.113.1/24 dev eth0")
    node.run("ip route add default via 203.0.113.254")
    node.trigger("begin")
    node.trigger("apply")
    node.assert_configured(NEW_FILES)
    node.trigger("undo")
    assert node.addresses == {"192.0.2.1/24", "203.0.113.1/24"}
    assert "default via 203.0.113.254 dev eth0" in node.run("ip route").stdout
    assert (node.state, node.trigger("confirm")) == ("undone", 3)
    node.reboot()
    node.assert_configured(OLD_FILES)


def test_vip_moves_to_the_device_that_now_has_its_subnet(node: NamespaceNode) -> None:
    """The VIP is 198.51.100.5, a secondary address on the device ``switch``.

    The change gives eth0 that subnet. The file ``touched`` lists the devices that the change
    affects.
    """
    for address in ("198.51.100.2/24", "198.51.100.5/24"):
        node.run(f"ip address add {address} dev switch")
    (node.folder / "lib/b2ct/network/pending/touched").write_text("eth0\nswitch\n")
    node.trigger("begin")
    node.trigger("apply")
    assert node.addresses == {"198.51.100.1/24", "198.51.100.5/24"}
    assert "198.51.100.5" not in node.run("ip address show dev switch").stdout


def test_reboot_before_confirmation_undoes_the_change(node: NamespaceNode) -> None:
    """A late ``confirm`` exits with 3, because the change is already undone."""
    node.trigger("begin")
    node.trigger("apply")
    node.reboot()
    node.assert_configured(OLD_FILES)
    assert (node.state, node.trigger("confirm")) == ("undone", 3)


def test_nothing_changes_if_undo_timer_cannot_be_created(node: NamespaceNode) -> None:
    """The fake systemd-run fails because a timer of that name already exists."""
    (node.folder / "timers/b2ct-network-undo.timer").write_text("true")
    assert node.trigger("begin") == 1
    node.trigger("apply")
    node.assert_configured(OLD_FILES)
    assert node.state == "none"


def kill_at_each_step(node: NamespaceNode, *actions: str) -> Iterator[None]:
    """Repeat the actions, killing the last one at each step in turn; yield after each kill."""
    for step in itertools.count(1):
        node.reset()
        for action in actions[:-1]:
            assert node.trigger(action) == 0
        if node.trigger(actions[-1], kill_at=step) != KILLED:
            assert step > 3
            return
        print("killed before", (node.folder / "steps").read_text().splitlines()[-1])
        yield


@pytest.mark.slow
@pytest.mark.parametrize("actions", ["begin", "begin apply"])
def test_undo_timer_reverts_change_killed_at_any_step(node: NamespaceNode, actions: str) -> None:
    for _ in kill_at_each_step(node, *actions.split()):
        node.trigger("undo")
        node.assert_configured(OLD_FILES)
        assert not (node.folder / "lib/b2ct/network/pending/state").exists(), "it blocks the next"


@pytest.mark.slow
def test_undo_timer_leaves_consistent_state_after_killed_confirm(node: NamespaceNode) -> None:
    for _ in kill_at_each_step(node, "begin", "apply", "confirm"):
        node.trigger("undo")
        node.assert_configured({"confirmed": NEW_FILES, "undone": OLD_FILES}[node.state])


@pytest.mark.slow
@pytest.mark.parametrize("actions", ["begin apply", "begin apply undo"])
def test_reboot_restores_old_config_after_killed_apply_or_undo(
    node: NamespaceNode, actions: str
) -> None:
    """The last action is killed at each step in turn. Half a change cannot be confirmed."""
    for _ in kill_at_each_step(node, *actions.split()):
        if {path.name: path.read_text() for path in node.network.glob("30-*")} != NEW_FILES:
            assert node.trigger("confirm") != 0, "half a change must not stay"
        node.reboot()
        node.assert_configured(OLD_FILES)
        assert node.state == "undone"
