"""A site whose nodes are mount namespaces of this machine, with the double of oned.

A stand-in for ssh runs each command in its node's namespace. There, /boot, /run, /srv, /var and the
ID of the start are the node's own, and /etc has its files on top.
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
from tests.support.doubles.oned.stage import Stage
from tests.support.sites.site_texts import BASE

HYPERVISORS = ("node1", "node2", "node3")
MOVING = MigrationOptions(Consents(), 2, 60)
SSH = r"""#!/bin/sh
for word; do host=$command; command=$word; done
export NODE=$NODES/$host
[ ! -e "$NODE/refuses" ] || { echo "$host: Permission denied (publickey)." >&2; exit 255; }
[ ! -e "$NODE/down" ] || { echo "ssh: connect to host $host: No route to host" >&2; exit 255; }
exec unshare --mount sh -c 'cd "$NODE" && mount -n --all --fstab "$NODES/../fstab" &&
    mount -n -t overlay -o "lowerdir=$NODE/etc:/etc" etc /etc &&
    PATH=$NODE/bin:$NODES/bin:/usr/bin:/usr/sbin eval "$0"' "$command"
"""
#: Relative to a node's folder. One start of mount for all halves the cost of a short command.
FSTAB = """\
./boot /boot none bind
./run /run none bind
./srv /srv none bind
./var /var none bind
./boot_id /proc/sys/kernel/random/boot_id none bind
"""
#: ``systemctl show``: each unit runs, unless the node's file ``stopped`` lists it.
SHOW_UNITS = """for unit; do case $unit in *.service | *.socket)
            grep -qsx $unit $NODE/stopped && state=inactive || state=active
            printf 'Id=%s\\nLoadState=loaded\\nActiveState=%s\\n\\n' $unit $state ;; esac; done"""
#: Each says what it does in the file ``log``.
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
    """b2ct is gone; it cleans nothing up."""


class Bench:
    """The site, its nodes and its cloud."""

    def __init__(self, folder: Path, oned: Oned) -> None:
        self.folder = folder / "site"
        self.nodes = folder / "nodes"
        self.oned = oned
        self.stage = Stage(oned, *HYPERVISORS)
        self.data = yaml.safe_load(BASE)
        self.data["install"]["release"] = "debian-12"
        self.data["opennebula"] = {"version": "7.4"}
        like = self.data["nodes"]["node1"]
        for number, name in enumerate(HYPERVISORS, 1):
            macs = {card: mac.replace(":01:", f":0{number}:") for card, mac in like["macs"].items()}
            own = {"serial": name, "macs": macs, "addresses": {"service": f"10.20.0.2{number}"}}
            self.data["nodes"][name] = like | own
        self.write(
            self.folder / "group_vars/all.yml",
            json.dumps({"ansible_become": False, "opennebula_objects_endpoint": oned.endpoint}),
        )
        self.save()
        self.program(folder / "bin/ssh", SSH)
        self.write(folder / "fstab", FSTAB)
        for name, script in PROGRAMS.items():
            self.program(
                self.nodes / "bin" / name, f"#!/bin/sh\nHOST=$(cat $NODE/name)\n{script}\n"
            )
        for name, node in self.data["nodes"].items():
            self._add(name, node["addresses"]["service"])
        self.put("control1", "var/lib/one/.one/one_auth", (folder / "one_auth").read_text())

    def _add(self, name: str, address: str) -> None:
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
        self.write(file, text).chmod(0o755)

    def put(self, node: str, file: str, text: str = "") -> Path:
        return self.write(self.nodes / node / file, text)

    def save(self) -> None:
        text = yaml.safe_dump(json.loads(json.dumps(self.data)), sort_keys=False)
        self.write(self.folder / "site.yml", text)

    def log(self) -> list[str]:
        file = self.nodes / "log"
        return file.read_text().splitlines() if file.exists() else []

    def b2ct(self, command: str, *words: str, code: int = 0) -> Result:
        argv = [*command.split(), str(self.folder), *words]
        done = CliRunner().invoke(main, argv, catch_exceptions=False)
        assert done.exit_code == code, done.output
        return done

    def unfinished(self) -> list[str]:
        with self.running() as running:
            return [one.name for one in running.record.entries.values()]

    def running(self, vault: VaultOptions | None = None) -> Any:
        return open_site(read_site(self.folder), vault or VaultOptions(), Login())


@pytest.fixture
def failing_checks(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The nodes that fail `b2ct verify`, which needs real services."""
    failing: set[str] = set()

    def check(_self, nodes, _needs=()):
        return [f"{name}: a check fails" for name in nodes if name in failing]

    monkeypatch.setattr(RunningSite, "check", check)
    return failing


@pytest.fixture
def bench(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bench]:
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
    # These nodes have no nginx, and share the network of this machine.
    monkeypatch.setattr("b2ct.maintain.user_access.unusable_services", lambda *_: [])
    with Oned(tmp_path / "one_auth") as oned:
        yield Bench(tmp_path, oned)


def finish(work: Work) -> Work:
    """Do work that must succeed."""
    assert not work.obstacles
    work.perform()
    assert not work.problems
    return work


@contextlib.contextmanager
def killed_after(changes: int) -> Iterator[list[str]]:
    """End the block after so many calls of oned or commands on nodes that change something."""
    made: list[str] = []

    def counting(real: Callable[..., Any], is_change: Callable[[str], bool], place: int) -> Any:
        def call(*words: Any, **options: Any) -> Any:
            answer = real(*words, **options)
            # Of the record's copies, one stands for all; and so does its first writing.
            is_record = "unfinished.json" in words[place]
            is_note = is_record and (words[1] != "control1" or words[place] in made)
            if is_change(words[place]) and not is_note:
                made.append(words[place])
                if len(made) == changes:
                    raise Killed
            return answer

        return call

    changing = (
        "systemctl reboot",
        "systemd-run",
        "begun=",
        "test -s",
        "rm -f",
        "/usr/local",
        "mkdir",
    )
    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
        patch.setattr(Relay, "call", counting(Relay.call, lambda it: ".info" not in it, 1))
        run = counting(RemoteHosts.run, lambda it: it.startswith(changing), 2)
        patch.setattr(RemoteHosts, "run", run)
        yield made


def with_kills(plan: Callable[[], Work], undo: Callable[[], None]) -> Iterator[int]:
    """Kill the work after its first change, finish it, and yield; then after its second, …"""
    for changes in count(1):
        undo()
        with killed_after(changes) as made:
            finish(plan())
        if len(made) < changes:
            assert changes > 2, "it has changed too little to be killed"
            return
        finish(plan())
        yield changes
