"""Commands that root or oneadmin on the front-end runs on a hypervisor, with oneadmin's login."""

import os
import subprocess

from .user_text import printable

_AS_ONEADMIN = ("setpriv", "--reuid=oneadmin", "--regid=oneadmin", "--init-groups")
#: A shared connection would end with this program, and cut off the drivers that use it.
_SSH = (
    *("ssh", "-oControlMaster=no", "-oControlPath=none"),
    *("-oForwardAgent=no", "-oBatchMode=yes", "-oConnectTimeout=10", "--"),
)
#: So many hypervisors are asked at a time.
AT_ONCE = 8


class HostError(Exception):
    """A command on a hypervisor has failed; it may have done its work or not."""


def run_on(host: str, command: str, feed: str, limit_s: int = 30) -> str:
    """Return the output of a command. Only ``feed`` is hidden from the process list."""
    ssh = (*_AS_ONEADMIN, *_SSH) if os.geteuid() == 0 else _SSH
    done = subprocess.run(
        ["timeout", "--kill-after=5", str(limit_s), *ssh, host, command],
        input=feed,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    if done.returncode:
        why = done.stderr.strip().rpartition("\n")[2] or "no answer in time"
        raise HostError(f"{host}: {printable(why, 300)}")
    return done.stdout
