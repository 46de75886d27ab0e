"""A test site whose nodes are mount namespaces on this host, with the fake oned.

A fake ssh runs each command in its node's namespace. There, the node has its own /boot, /run, /srv,
/var and boot ID, and its files are overlaid on /etc.
"""

from __future__ import annotations

import contextlib
import json
import os
import uuid
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner, Result

from b2ct.cli import main
from b2ct.load import VaultOptions, read_site
from b2ct.maintain.evacuation.drain import MigrationOptions
from b2ct.maintain.site import RunningSite, open_site
from b2ct.maintain.work import Work
from b2ct.opennebula.oned import Oned as Relay
from b2ct.opennebula.vms.placement import Consents
from b2ct.remote.fleet import Login
from b2ct.remote.hosts import RemoteHosts
from tests.support.doubles.oned import Oned
from tests.support.doubles.oned.stage import OnedStage
from tests.support.sites.site_texts import BASE

HYPERVISORS = ("node1", "node2", "node3")
MIGRATION_OPTIONS = MigrationOptions(Consents(), 2, 60)
FAKE_SSH = r"""#!/bin/sh
for word; do host=$command; command=$word; done
export NODE=$NODES/$host
[ ! -e "$NODE/refuses" ] || { echo "$host: Permission denied (publickey)." >&2; exit 255; }
[ ! -e "$NODE/down" ] || { echo "ssh: connect to host $host: No route to host" >&2; exit 255; }
exec unshare --mount sh -c 'cd "$NODE" && mount -n --all --fstab "$NODES/../fstab" &&
    mount -n -t overlay -o "lowerdir=$NODE/etc:/etc" etc /etc &&
    PATH=$NODE/bin:$NODES/bin:/usr/bin:/usr/sbin eval "$0"' "$command"
"""
#: Paths are relative to a node's folder. A single mount call for all of them halves the time of a
#: short command.
FSTAB = """\
./boot /boot none bind
./run /run none bind
./srv /srv none bind
./var /var none bind
./boot_id /proc/sys/kernel/random/boot_id none bind
"""
#: ``systemctl show``: every unit is active, unless the node's file ``stopped`` lists it. A stopped
#: unit that the file ``missing`` also lists is not installed.
SHOW_UNITS = """for unit; do case $unit in *.service | *.socket)
            grep -qsx $unit $NODE/stopped && state=inactive || state=active
            grep -qsx $unit $NODE/missing && load=not-found || load=loaded
            printf 'Id=%s\\nLoadState=%s\\nActiveState=%s\\n\\n' $unit $load $state ;; esac; done"""
#: Fake programs for the nodes; they record their actions in the file ``log``.
PROGRAMS = {
    "systemctl": f"""case $1 in
        show) [ "$2" = --all ] || exit 64; {SHOW_UNITS} ;;
        list-units) cat $NODE/failed 2>/dev/null || : ;;
        reboot) echo "$HOST restarts" >>$NODES/log; rm -f /run/reboot-required
            python3 -ISc 'import uuid; print(uuid.uuid4())' >$NODE/boot_id; exit 255 ;;
        *) exit 64 ;; esac""",
    # systemd replaces variables in the arguments of a unit, and $$ with $ (systemd.service).
    "systemd-run": """while case $1 in --*) shift ;; *) false ;; esac; do :; done
        exec python3 -ISc 'import os, re, sys
words = [re.sub(r"\\$(\\$)|\\$\\{\\w+\\}", r"\\1", one) for one in sys.argv[1:]]
os.execvp(words[0], words)' "$@" >$NODE/journal 2>&1""",
    "journalctl": "tail -n 200 $NODE/journal",
    "dpkg": "",
    "dpkg-query": "cat $NODE/opennebula",
    "apt-get": """case $* in
        update*) touch /var/lib/apt/lists ;;
        *--simulate) sed 's/.*/Inst & [1] (2 Debian)/' $NODE/pending ;;
        *) ! cat $NODE/broken 2>/dev/null && echo "$HOST updates" >>$NODES/log &&
            : >$NODE/pending && touch /var/lib/dpkg/status /run/reboot-required ;; esac""",
    "virsh": "cat $NODE/guests",
    "df": "echo Use% Mounted; case $* in *ipcent*) cat $NODE/inodes ;; *) cat $NODE/disks ;; esac",
}


class Killed(BaseException):
    """Simulates b2ct being killed: it is no ``Exception``, so b2ct does not clean up."""


class Bench:
    """A test bench: a site folder, fake nodes (a folder each) and the fake oned."""

    def __init__(self, folder: Path, oned: Oned) -> None:
        self.folder = folder / "site"
        self.nodes = folder / "nodes"
        self.oned = oned
        self.stage = OnedStage(oned, *HYPERVISORS)
        self.data = yaml.safe_load(BASE)
        self.data["install"]["release"] = "debian-12"
        self.data["opennebula"] = {"version": "7.4"}
        node1 = self.data["nodes"]["node1"]
        for index, name in enumerate(HYPERVISORS, 1):
            macs = {nic: mac.replace(":01:", f":0{index}:") for nic, mac in node1["macs"].items()}
            overrides = {
                "serial": name,
                "macs": macs,
                "addresses": {"service": f"10.20.0.2{index}"},
            }
            self.data["nodes"][name] = node1 | overrides
        self.write(
            self.folder / "group_vars/all.yml",
            json.dumps({"ansible_become": False, "opennebula_objects_endpoint": oned.endpoint}),
        )
        self.save()
        self.program(folder / "bin/ssh", FAKE_SSH)
        self.write(folder / "fstab", FSTAB)
        for name, script in PROGRAMS.items():
            self.program(
                self.nodes / "bin" / name, f"#!/bin/sh\nHOST=$(cat $NODE/name)\n{script}\n"
            )
        for name, node in self.data["nodes"].items():
            self._add_node(name, node["addresses"]["service"])
        self.put("control1", "var/lib/one/.one/one_auth", (folder / "one_auth").read_text())

    def _add_node(self, name: str, address: str) -> None:
        """Create the folder of a fake Debian 12 node, reachable by name and by address.

        The fake programs answer from its files: ``opennebula`` is the installed version,
        ``pending`` the available updates, ``guests`` the libvirt domains, and ``disks`` and
        ``inodes`` the output of df.
        """
        for folder in ("boot", "run", "srv", "var/cache", "var/lib/dpkg", "var/lib/apt/lists"):
            (self.nodes / name / folder).mkdir(parents=True)
        (self.nodes / address).symlink_to(name)
        files = {
            **{"name": name, "boot_id": f"{uuid.uuid4()}\n", "opennebula": "7.4.0-1\n"},
            **{"pending": "", "guests": "", "disks": " 10% /\n", "etc/debian_version": "12.9\n"},
            "inodes": " 1% /\n",
            "etc/os-release": "ID=debian\nVERSION_ID=12\n",
        }
        for file, text in files.items():
            self.put(name, file, text)

    @staticmethod
    def write(file: Path, text: str) -> Path:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def program(self, file: Path, text: str) -> None:
        """Write an executable script."""
        self.write(file, text).chmod(0o755)

    def put(self, node: str, file: str, text: str = "") -> Path:
        """Write a file into a node's file system."""
        return self.write(self.nodes / node / file, text)

    def save(self) -> None:
        """Write ``data`` to site.yml."""
        text = yaml.safe_dump(json.loads(json.dumps(self.data)), sort_keys=False)
        self.write(self.folder / "site.yml", text)

    def log(self) -> list[str]:
        """Return the lines that the nodes' fake programs have logged."""
        file = self.nodes / "log"
        return file.read_text().splitlines() if file.exists() else []

    def b2ct(self, command: str, *arguments: str, code: int = 0) -> Result:
        """Run a b2ct command on the site, and assert that it exits with ``code``."""
        argv = [*command.split(), str(self.folder), *arguments]
        result = CliRunner().invoke(main, argv, catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result

    def unfinished(self) -> list[str]:
        """Return the names of the site's unfinished operations."""
        with self.running() as running:
            return [entry.name for entry in running.record.entries.values()]

    def running(self, vault: VaultOptions | None = None) -> Any:
        """Return a context manager that connects to the site and yields its ``RunningSite``."""
        return open_site(read_site(self.folder), vault or VaultOptions(), Login())


@pytest.fixture
def failing_checks(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Replace ``b2ct verify``, which needs real services; nodes added to this set fail it."""
    failing: set[str] = set()

    def check(_self, nodes, _needs=()):
        return [f"{name}: a check fails" for name in nodes if name in failing]

    monkeypatch.setattr(RunningSite, "check", check)
    return failing


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
    """A test bench with control1, three hypervisors and a running fake oned; needs root."""
    if os.geteuid():
        pytest.skip("mount namespaces need root")
    (tmp_path / "one_auth").write_text("oneadmin:correct-horse\n")
    (tmp_path / "one_auth").chmod(0o600)
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    monkeypatch.setenv("NODES", str(tmp_path / "nodes"))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.delenv("B2CT_LOCK_FILE", raising=False)
    monkeypatch.setattr("b2ct.opennebula.vms.drain.PAUSE_S", 0.01)
    monkeypatch.setattr("b2ct.maintain.site.PAUSE_S", 0.01)
    # The fake nodes have no nginx, and share this host's network.
    monkeypatch.setattr("b2ct.maintain.user_access.unusable_services", lambda *_: [])
    with Oned(tmp_path / "one_auth") as oned:
        yield Bench(tmp_path, oned)


def perform_successfully(work: Work) -> Work:
    """Perform a planned maintenance operation, assert that it succeeds, and return it.

    ``obstacles`` are the reasons why it may not start, and ``problems`` the failures while it ran.
    """
    assert not work.obstacles
    work.perform()
    assert not work.problems
    return work


@contextlib.contextmanager
def killed_after(change_limit: int) -> Iterator[list[str]]:
    """Simulate killing b2ct right after its Nth change; yield the list of changes made.

    A change is an oned call other than ``info``, or a node command that starts with one of
    ``changing_commands``. At ``change_limit``, ``Killed`` is raised, which silently ends the
    ``with`` block.
    """
    changes_made: list[str] = []

    def count_changes(
        original: Callable[..., Any], is_change: Callable[[str], bool], argument_index: int
    ) -> Any:
        """Wrap a method so that it counts its changing calls and raises ``Killed`` at the limit.

        ``argument_index`` is the position of the oned method name or shell command that
        ``is_change`` tests.
        """

        def call(*words: Any, **options: Any) -> Any:
            """Make the real call, then count it if it is a change.

            The record of unfinished operations is copied to several nodes; one copy stands for all.
            """
            result = original(*words, **options)
            # Count a write of unfinished.json only on control1, and only the first time.
            is_record = "unfinished.json" in words[argument_index]
            is_redundant = is_record and (
                words[1] != "control1" or words[argument_index] in changes_made
            )
            if is_change(words[argument_index]) and not is_redundant:
                changes_made.append(words[argument_index])
                if len(changes_made) == change_limit:
                    raise Killed
            return result

        return call

    changing_commands = (
        "systemctl reboot",
        "systemd-run",
        "begun=",
        "test -s",
        "rm -f",
        "/usr/local",
        "mkdir",
    )
    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
        patch.setattr(
            Relay, "call", count_changes(Relay.call, lambda method: ".info" not in method, 1)
        )
        run = count_changes(
            RemoteHosts.run, lambda command: command.startswith(changing_commands), 2
        )
        patch.setattr(RemoteHosts, "run", run)
        yield changes_made


def kill_at_each_change(plan: Callable[[], Work], undo: Callable[[], None]) -> Iterator[int]:
    """Kill the operation after its Nth change, rerun it to the end, and yield N = 1, 2, …

    ``undo`` resets the site before each round. The loop ends when the operation completes unkilled.
    """
    for change_limit in count(1):
        undo()
        with killed_after(change_limit) as changes_made:
            perform_successfully(plan())
        if len(changes_made) < change_limit:
            assert change_limit > 2, "it has changed too little to be killed"
            return
        perform_successfully(plan())
        yield change_limit
