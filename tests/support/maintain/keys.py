"""What the tests of `b2ct rotate` and `b2ct node remove` share."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest

from b2ct.maintain.work import Work
from b2ct.remote.hosts import RemoteHosts
from tests.support.maintain.fixtures import SSH, Bench, Killed

REAL_SSH = shutil.which("ssh")
FENCE = [{"agent": "fence_ipmilan", "options": {"ip": "{node}-board.example.org"}}]
#: What crm_mon prints, as far as b2ct reads it. Members in the file ``offline`` are away.
CRM_MON = r"""#!/bin/sh
echo '<crm_mon><summary><current_dc with_quorum="true"/></summary><nodes>'
for name in $(cat $NODES/members); do
    grep -qsx $name $NODES/offline && online=false || online=true
    echo "<node name=\"$name\" online=\"$online\"/>"
done
echo '</nodes></crm_mon>'
"""


def with_own_folders(bench: Bench) -> Path:
    """Let the nodes write to their folders in /etc; return the workstation's known_hosts."""
    known = bench.write(bench.folder / "known_hosts", "")
    settings = f"-F /dev/null -o UserKnownHostsFile={known} -o GlobalKnownHostsFile=/dev/null"
    own = "for one in etc/*/; do [ ! -d $one ] || mount -n --bind $one /$one; done && PATH="
    asks = f'#!/bin/sh\ncase " $* " in *" -G "*) exec {REAL_SSH} {settings} "$@" ;; esac\n'
    # A node must not take this machine's processes for its own.
    alone = SSH.replace("--mount ", "--mount --pid --kill-child --mount-proc ")
    bench.program(bench.folder.parent / "bin/ssh", asks + alone.replace("PATH=", own))
    for name in bench.data["nodes"]:
        bench.put(name, "etc/passwd", "root:x:0:0::/var/root:/bin/sh\n")
        bench.put(name, "etc/hosts", "")
        for folder in ("ssh", "systemd", "b2ct", "apt", "corosync"):
            (bench.nodes / name / "etc" / folder).mkdir(exist_ok=True)
    return known


def with_cluster(bench: Bench) -> None:
    bench.data["cluster"] = {"name": "unit"}
    bench.data["hardware"]["box"]["fence"] = FENCE
    bench.save()
    bench.write(bench.nodes / "members", "node1 node2 node3")
    bench.program(bench.nodes / "bin/crm_mon", CRM_MON)


def new_key(file: Path, kind: str = "ed25519") -> str:
    """Make an ssh key, and return its type and public part."""
    file.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-f", file], check=True)
    return public(file)


def public(file: Path) -> str:
    return " ".join(Path(f"{file}.pub").read_text().split()[:2])


def killed_again_and_again(
    plan: Callable[[], Work], said: list[str], first: int = 1, stride: int = 1
) -> Iterator[Work]:
    """Kill the work after its first commands, and yield; plan anew, kill it a stride later, …

    It ends when the work is done. ``said`` gets all commands, and what the admin is shown.
    """
    real = RemoteHosts.run
    lock = threading.Lock()
    for limit in count(first, stride):
        work = plan()
        begun = count(1)
        assert not work.obstacles

        def run(hosts, name, command, *, limit=limit, begun=begun, **options):
            with lock:
                if next(begun) > limit:
                    raise Killed
                said.append(command)
                return real(hosts, name, command, **options)

        with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
            patch.setattr(RemoteHosts, "run", run)
            work.perform()
        said.extend([work.as_text(), json.dumps(work.as_json())])
        assert not work.problems
        yield work
        if work.done == len(work.steps):
            assert limit > 2, "it has done too little to be killed"
            return
