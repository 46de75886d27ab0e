"""Runs commands on a hypervisor over SSH as oneadmin, for root or oneadmin on the front-end."""

import os

from .commands import capture
from .user_text import printable

_AS_ONEADMIN = ("setpriv", "--reuid=oneadmin", "--regid=oneadmin", "--init-groups")
#: No SSH multiplexing: a shared connection would end with this program, and cut off the OpenNebula
#: drivers that use it.
_SSH = (
    *("ssh", "-oControlMaster=no", "-oControlPath=none"),
    *("-oForwardAgent=no", "-oBatchMode=yes", "-oConnectTimeout=10", "--"),
)
#: How many hypervisors are queried in parallel.
MAX_PARALLEL_HOSTS = 8


class HostError(Exception):
    """A command on a hypervisor has failed; it may have done its work or not."""


def run_on(host: str, command: str, stdin: str, limit_s: int = 30) -> str:
    """Run a command on a hypervisor over SSH, and return its output.

    Pass secrets in ``stdin``: the command is visible in the process list.
    """
    ssh = (*_AS_ONEADMIN, *_SSH) if os.geteuid() == 0 else _SSH
    result = capture(["timeout", "--kill-after=5", str(limit_s), *ssh, host, command], input=stdin)
    if result.returncode:
        reason = result.stderr.strip().rpartition("\n")[2] or "no answer in time"
        raise HostError(f"{host}: {printable(reason, 300)}")
    return result.stdout
