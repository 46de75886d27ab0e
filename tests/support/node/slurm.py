"""Debian's Slurm, started from the files of the role ``batch``."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from b2ct.node.packing import inline
from tests.support.ansible import role_settings
from tests.support.ansible.templates import evaluate, load
from tests.support.waiting import until

ROLE = Path(__file__).parents[3] / "roles/batch"
SHARES = (
    f"{inline('programs.batch_shares')}\nfrom b2ct_node.programs.batch_shares import main\nmain()"
)
#: Accounts that each Debian has.
PHYS = "games"

AS_SLURM = "setpriv --reuid slurm --regid slurm --init-groups"
START = """
hostname localhost
ip link set lo up
ip address add 127.0.0.2/8 dev lo  # without a second address, getaddrinfo offers no IPv4
for folder in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 none $folder; done
mkdir /run/upper /run/work
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
mungekey --force
install -d -o slurm /var/lib/slurm/slurmctld /var/lib/b2ct-batch-database /run/b2ct-batch-database
mkdir -p /run/munge /var/log/munge /var/lib/munge /etc/b2ct/batch
munged --force
echo ready
read -r end
"""


def rendered(path, shares):
    variables = load(ROLE / "defaults/main.yml") | load(ROLE / "vars/main.yml")
    variables |= {
        "ansible_managed": "test",
        "ansible_facts": {"hostname": "localhost"},
        "batch_shares": shares,
        "batch_pools": [
            {"name": "jobs", "nodes": "jobs", "number": 1, "cpus": 1, "memory": 64}
            | {"lifetime_hours": 2}
        ],
        # The worker is a process that is always there.
        "batch_settings": dict.fromkeys(("Prolog", "ResumeProgram", "SuspendProgram"), "/bin/true")
        | {"ProctrackType": "proctrack/linuxproc", "TaskPlugin": "task/none"},
    }
    return evaluate((ROLE / f"templates/{path}.j2").read_text(), variables)


class Slurm:
    def __init__(self, pid):
        self.enter = ["nsenter", f"-t{pid}", "-m", "-n", "-u", f"-p/proc/{pid}/ns/pid_for_children"]

    def run(self, command, text="", check=True):
        argv = [*self.enter, "sh", "-ec", command]
        done = subprocess.run(argv, input=text, text=True, capture_output=True, check=False)
        assert not (check and done.returncode), done.stdout + done.stderr
        return (done.stdout + done.stderr).strip()

    def wait(self, command, expected):
        until(command, lambda: re.search(expected, self.run(command, check=False)), pause_s=0.3)

    def start_controller(self, shares):
        self.run("test ! -s /run/slurmctld.pid || scontrol shutdown slurmctld")
        self.wait("ss -Hltn sport 6817", "^$")
        text = rendered("etc/slurm/slurm.conf", shares).replace("State=CLOUD", "NodeAddr=127.0.0.1")
        self.run("cat >/etc/slurm/slurm.conf; slurmctld -L /var/lib/slurm/slurmctld/log", text)
        self.wait("scontrol ping", "UP")

    def start_accounting(self):
        names = ("b2ct-batch-database.service", "slurmdbd.service.d/b2ct.conf")
        text = "\n".join(rendered(f"etc/systemd/system/{name}", {}) for name in names)
        unit = dict(re.findall(r"(?m)^(\w+)=(.*)", text.replace("\\\n", " ")))
        start = f"cd {unit['WorkingDirectory']}; TMPDIR=$PWD {unit['Environment']} {AS_SLURM}"
        self.run(f"{start} {unit['ExecStartPre']}; {start} {unit['ExecStart']} >log 2>&1 &")
        self.wait("cat /var/lib/b2ct-batch-database/log", "ready for connections")
        text = rendered("etc/slurm/slurmdbd.conf", {})
        self.run("install -o slurm -m 600 /dev/stdin /etc/slurm/slurmdbd.conf", text)
        self.run(f"{start} slurmdbd")
        self.wait("ss -Hltn", ":6819")

    def share(self, shares, groups, option=""):
        text = role_settings.settings_text(
            "batch/shares", batch_shares=shares, batch_user_groups=groups
        )
        self.run("cat >/run/shares.py", SHARES)
        program = f"/usr/bin/python3 -I /run/shares.py {option}"
        return self.run(f"cat >/etc/b2ct/batch/shares.json; {program}", text)

    def submit(self, user, options="", command="true"):
        sbatch = f"sbatch --parsable --output /dev/null {options} --wrap '{command}'"
        return self.run(f"setpriv --reuid {user} --regid {user} --init-groups {sbatch}")

    def order(self, *users):
        """Return in which order the jobs of these users run, when all of them wait."""
        # It computes the shares at its start, and then only every five minutes.
        self.start_controller({"any": 1})
        self.run("scontrol update partition=jobs state=down; install -m 666 /dev/null /run/order")
        for user in users:
            self.submit(user, command="id -un >>/run/order")
        self.run("scontrol update partition=jobs state=up")
        self.wait("squeue --noheader", "^$")
        return self.run("cat /run/order").split()


@pytest.fixture
def slurm():
    argv = ["unshare", "-mnup", "--mount-proc", "--kill-child", "bash", "-ec", START]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, text=True, **pipes) as first:
        assert first.stdout.readline() == "ready\n"
        yield Slurm(first.pid)
