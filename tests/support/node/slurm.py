"""Debian's Slurm, started from the files of the role ``batch``."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from b2ct.shared.node.packing import inline
from tests.support.ansible import role_settings
from tests.support.ansible.templates import evaluate, load
from tests.support.waiting import until

ROLE = Path(__file__).parents[3] / "roles/batch"
SHARES_PROGRAM = (
    f"{inline('programs.batch_shares')}\nfrom b2ct_node.programs.batch_shares import main\nmain()"
)
#: An account that exists on every Debian system.
PHYS_ACCOUNT = "games"

AS_SLURM = "setpriv --reuid slurm --regid slurm --init-groups"
NAMESPACE_INIT = """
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


def render_batch_file(path, shares):
    """Render a template of the ``batch`` role for a single-node pool with these shares.

    ``shares`` are the fair-share weights, the role's ``batch_shares``.
    """
    variables = load(ROLE / "defaults/main.yml") | load(ROLE / "vars/main.yml")
    variables |= {
        "ansible_managed": "test",
        "ansible_facts": {"hostname": "localhost"},
        "batch_shares": shares,
        "batch_pools": [
            {"name": "jobs", "nodes": "jobs", "number": 1, "cpus": 1, "memory": 64}
            | {"lifetime_hours": 2}
        ],
        # The worker is a process that always runs, so nothing needs to start or stop it.
        "batch_settings": dict.fromkeys(("Prolog", "ResumeProgram", "SuspendProgram"), "/bin/true")
        | {"ProctrackType": "proctrack/linuxproc", "TaskPlugin": "task/none"},
    }
    return evaluate((ROLE / f"templates/{path}.j2").read_text(), variables)


class Slurm:
    """Runs real Slurm daemons and commands in the namespaces of the process ``pid``."""

    def __init__(self, pid):
        self.nsenter = [
            "nsenter",
            f"-t{pid}",
            "-m",
            "-n",
            "-u",
            f"-p/proc/{pid}/ns/pid_for_children",
        ]

    def run(self, command, stdin="", check=True):
        """Run a shell command in the namespaces; return its stdout and stderr together."""
        argv = [*self.nsenter, "sh", "-ec", command]
        result = subprocess.run(argv, input=stdin, text=True, capture_output=True, check=False)
        assert not (check and result.returncode), result.stdout + result.stderr
        return (result.stdout + result.stderr).strip()

    def wait(self, command, pattern):
        """Repeat a command until its output matches a regular expression."""
        until(command, lambda: re.search(pattern, self.run(command, check=False)), pause_s=0.3)

    def start_controller(self, shares):
        """Start or restart slurmctld with these fair shares, and wait until it answers.

        A restart first waits until slurmctld's port, 6817, is free. The worker becomes a static
        local node.
        """
        self.run("test ! -s /run/slurmctld.pid || scontrol shutdown slurmctld")
        self.wait("ss -Hltn sport 6817", "^$")
        slurm_conf = render_batch_file("etc/slurm/slurm.conf", shares).replace(
            "State=CLOUD", "NodeAddr=127.0.0.1"
        )
        self.run(
            "cat >/etc/slurm/slurm.conf; slurmctld -L /var/lib/slurm/slurmctld/log", slurm_conf
        )
        self.wait("scontrol ping", "UP")

    def start_accounting(self):
        """Start the accounting database as its systemd unit does, then slurmdbd (port 6819)."""
        names = ("b2ct-batch-database.service", "slurmdbd.service.d/b2ct.conf")
        text = "\n".join(render_batch_file(f"etc/systemd/system/{name}", {}) for name in names)
        unit = dict(re.findall(r"(?m)^(\w+)=(.*)", text.replace("\\\n", " ")))
        as_slurm_user = (
            f"cd {unit['WorkingDirectory']}; TMPDIR=$PWD {unit['Environment']} {AS_SLURM}"
        )
        self.run(
            f"{as_slurm_user} {unit['ExecStartPre']}; {as_slurm_user} {unit['ExecStart']}"
            " >log 2>&1 &"
        )
        self.wait("cat /var/lib/b2ct-batch-database/log", "ready for connections")
        text = render_batch_file("etc/slurm/slurmdbd.conf", {})
        self.run("install -o slurm -m 600 /dev/stdin /etc/slurm/slurmdbd.conf", text)
        self.run(f"{as_slurm_user} slurmdbd")
        self.wait("ss -Hltn", ":6819")

    def apply_shares(self, shares, groups, option=""):
        """Run the batch_shares program with these shares and user groups; return its output."""
        settings = role_settings.settings_text(
            "batch/shares", batch_shares=shares, batch_user_groups=groups
        )
        self.run("cat >/run/shares.py", SHARES_PROGRAM)
        program = f"/usr/bin/python3 -I /run/shares.py {option}"
        return self.run(f"cat >/etc/b2ct/batch/shares.json; {program}", settings)

    def submit(self, user, options="", command="true"):
        """Submit a job as a user, and return the job ID."""
        sbatch = f"sbatch --parsable --output /dev/null {options} --wrap '{command}'"
        return self.run(f"setpriv --reuid {user} --regid {user} --init-groups {sbatch}")

    def job_order(self, *users):
        """Queue a job for each user, then release them; return the users in the order run.

        The partition is down while the jobs are submitted, so they all wait and priority decides
        their order.
        """
        # slurmctld computes the fair shares at startup, and then only every five minutes.
        self.start_controller({"any": 1})
        self.run("scontrol update partition=jobs state=down; install -m 666 /dev/null /run/order")
        for user in users:
            self.submit(user, command="id -un >>/run/order")
        self.run("scontrol update partition=jobs state=up")
        self.wait("squeue --noheader", "^$")
        return self.run("cat /run/order").split()


@pytest.fixture
def slurm():
    """New namespaces with munged running, in which a test can start Slurm."""
    argv = ["unshare", "-mnup", "--mount-proc", "--kill-child", "bash", "-ec", NAMESPACE_INIT]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(argv, text=True, **pipes) as init_process:
        assert init_process.stdout.readline() == "ready\n"
        yield Slurm(init_process.pid)
