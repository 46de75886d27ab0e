"""Helpers for the tests of `b2ct rotate` and `b2ct node remove`."""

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
from tests.support.maintain.fixtures import FAKE_SSH, Bench, Killed

REAL_SSH = shutil.which("ssh")
FENCE = [{"agent": "fence_ipmilan", "options": {"ip": "{node}-board.example.org"}}]
#: The part of crm_mon's output that b2ct reads. Members listed in the file ``offline`` are offline.
CRM_MON = r"""#!/bin/sh
echo '<crm_mon><summary><current_dc with_quorum="true"/></summary><nodes>'
for name in $(cat $NODES/members); do
    grep -qsx $name $NODES/offline && online=false || online=true
    echo "<node name=\"$name\" online=\"$online\"/>"
done
echo '</nodes></crm_mon>'
"""


def make_etc_writable(bench: Bench) -> Path:
    """Let the nodes write to their folders in /etc; return the workstation's known_hosts.

    The fake ssh is replaced by one that bind-mounts each of a node's /etc subfolders. It passes
    ``ssh -G``, which only prints the configuration, to the real ssh with a private known_hosts
    file.
    """
    known_hosts = bench.write(bench.folder / "known_hosts", "")
    ssh_options = (
        f"-F /dev/null -o UserKnownHostsFile={known_hosts} -o GlobalKnownHostsFile=/dev/null"
    )
    bind_etc_folders = (
        "for one in etc/*/; do [ ! -d $one ] || mount -n --bind $one /$one; done && PATH="
    )
    config_query = (
        f'#!/bin/sh\ncase " $* " in *" -G "*) exec {REAL_SSH} {ssh_options} "$@" ;; esac\n'
    )
    # Use a PID namespace, so that a node does not mistake this host's processes for its own.
    isolated_ssh = FAKE_SSH.replace("--mount ", "--mount --pid --kill-child --mount-proc ")
    bench.program(
        bench.folder.parent / "bin/ssh",
        config_query + isolated_ssh.replace("PATH=", bind_etc_folders),
    )
    for name in bench.data["nodes"]:
        bench.put(name, "etc/passwd", "root:x:0:0::/var/root:/bin/sh\n")
        bench.put(name, "etc/hosts", "")
        for folder in ("ssh", "systemd", "b2ct", "apt", "corosync"):
            (bench.nodes / name / "etc" / folder).mkdir(exist_ok=True)
    return known_hosts


def add_cluster(bench: Bench) -> None:
    """Declare a cluster of the three hypervisors with fencing, and install a fake crm_mon."""
    bench.data["cluster"] = {"name": "unit"}
    bench.data["hardware"]["box"]["fence"] = FENCE
    bench.save()
    bench.write(bench.nodes / "members", "node1 node2 node3")
    bench.program(bench.nodes / "bin/crm_mon", CRM_MON)


def generate_ssh_key(file: Path, kind: str = "ed25519") -> str:
    """Generate an SSH key, and return its public key without the comment."""
    file.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", "", "-f", file], check=True)
    return read_public_key(file)


def read_public_key(file: Path) -> str:
    return " ".join(Path(f"{file}.pub").read_text().split()[:2])


def kill_and_resume(
    plan: Callable[[], Work], transcript: list[str], first_limit: int = 1, stride: int = 1
) -> Iterator[Work]:
    """Plan and perform the operation repeatedly, killing it later each time; yield each run.

    The first run may execute ``first_limit`` commands, and each later run ``stride`` more, until a
    run completes. ``transcript`` collects all commands and all output for the admin.
    """
    original_run = RemoteHosts.run
    lock = threading.Lock()
    for limit in count(first_limit, stride):
        work = plan()
        command_counter = count(1)
        assert not work.obstacles

        def run(hosts, name, command, *, limit=limit, command_counter=command_counter, **options):
            """Run and record a node command, or raise ``Killed`` once the limit is used up."""
            with lock:
                if next(command_counter) > limit:
                    raise Killed
                transcript.append(command)
                return original_run(hosts, name, command, **options)

        with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
            patch.setattr(RemoteHosts, "run", run)
            work.perform()
        transcript.extend([work.as_text(), json.dumps(work.as_json())])
        assert not work.problems
        yield work
        if work.done == len(work.steps):
            assert limit > 2, "it has done too little to be killed"
            return
