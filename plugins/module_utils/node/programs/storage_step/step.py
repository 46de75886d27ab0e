"""A call of a driver's script, and the commands that prepare it on a host."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

from ...client import DEFAULT_AUTH_FILE, DEFAULT_ENDPOINT, Client
from ...user_text import printable

#: A shared connection to a host that has died would hang without a time limit.
_SSH = (
    *("ssh", "-n", "-oControlMaster=no", "-oControlPath=none", "-oForwardAgent=no"),
    *("-oBatchMode=yes", "-oConnectTimeout=30", "-oServerAliveInterval=30", "--"),
)
#: The scripts of the driver lvm that need lvm_fixes.rb. They are written in Ruby.
_FIXED_LVM_ACTIONS = ("cp", "clone", "mkfs", "cpds", "mvds", "delete")


class StepError(Exception):
    """A step must not run, or could not be prepared."""


class Step:
    """A script such as ``…/remotes/tm/qcow2/delete``, with its arguments."""

    def __init__(self, script: str, arguments: "list[str]") -> None:
        path = Path(script)
        self.script = script
        self.arguments = arguments
        self.action = path.stem
        self.driver = path.parent.name
        self.is_of_datastore = path.parent.parent.name == "datastore"

    def run(
        self, *, host: str = "", feed: "bytes | None" = None, bridge: str = "", staging: str = ""
    ) -> int:
        """Run the script, and return its exit code.

        :param host: replaces the host in the first argument, ``HOST:PATH``.
        :param feed: its standard input, if this program has read that.
        :param bridge: the host that the driver lvm uses in place of a random one.
        :param staging: the folder that the driver lvm uses in place of /var/tmp.
        """
        arguments = list(self.arguments)
        if host:
            arguments[0] = f"{host}:{location(arguments[0])[1]}"
        command = [self.script, *arguments]
        if self.driver == "lvm" and self.action in _FIXED_LVM_ACTIONS:
            fixes = ["lvm_fixes.rb", "lvm_staging.rb"] if staging else ["lvm_fixes.rb"]
            options = [f"-r{Path(sys.argv[0]).with_name(file)}" for file in fixes]
            command = ["ruby", *options, *command]
        environment = dict(os.environ, B2CT_BRIDGE=bridge, B2CT_STAGING=staging)
        if (self.driver, self.action) == ("fs_lvm_ssh", "mvds"):
            # Otherwise it removes the volume although it could not read it.
            environment["SHELLOPTS"] = "pipefail"
            environment["DD"] = "set -e; dd"  # on the host, another command follows it
        return subprocess.run(command, input=feed, env=environment, check=False).returncode


def location(argument: str) -> "tuple[str, Path]":
    """Return the host and the path of an argument ``HOST:PATH``."""
    host, _, path = argument.partition(":/")
    return host, Path("/", path)


def oned() -> Client:
    """Return a client with the login that the drivers' scripts use."""
    endpoint = os.environ.get("ONE_XMLRPC", DEFAULT_ENDPOINT)
    return Client(endpoint, os.environ.get("ONE_AUTH", DEFAULT_AUTH_FILE))


def run_on(host: str, *command: object) -> str:
    """Run a command on a host, and return its output."""
    done = _ssh(host, command)
    if done.returncode:
        raise _failure(host, done)
    return done.stdout.strip()


def is_true_on(host: str, *condition: object) -> bool:
    """Evaluate the arguments of ``test`` on a host. An unreachable host is an error."""
    done = _ssh(host, ("test", *condition))
    if done.returncode not in (0, 1):
        raise _failure(host, done)
    return done.returncode == 0


def _ssh(host: str, command: "tuple[object, ...]") -> "subprocess.CompletedProcess[str]":
    words = " ".join(shlex.quote(str(word)) for word in command)
    return subprocess.run(
        [*_SSH, host, f"PATH=$PATH:/usr/sbin:/sbin; {words}"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
        check=False,
    )


def _failure(host: str, done: "subprocess.CompletedProcess[str]") -> StepError:
    reason = done.stderr.strip().rpartition("\n")[2] or f"exit code {done.returncode}"
    return StepError(f"{host}: {printable(reason, 300)}")
