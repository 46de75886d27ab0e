"""An ordinary admin's workstation, on which nothing was prepared for b2ct.

Its locale is not installed, its paths contain a space, its SSH agent holds other keys, and sudo on
the nodes asks for a password. extensions/molecule/shared/ordinary.yml is the nodes' part.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from b2ct.system.ssh_keys import new_key
from tests.support.waiting import until

SUDO_PASSWORD = "it's a pa$$word"
#: More than the six keys after which sshd rejects a login.
_UNRELATED_KEY_COUNT = 7


@contextlib.contextmanager
def workstation(ssh_config: str) -> Iterator[dict[str, str]]:
    """Yield the environment of a workstation that was not prepared for b2ct.

    Its locale is not installed, its TMPDIR contains a space, and its SSH agent holds only unrelated
    keys. ``ssh_config`` is the text of the admin's ssh configuration.
    """
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        # ssh passes this path on to ProxyJump's shell without quotes, so it has no space.
        (folder / "ssh_config").write_text(ssh_config)
        (folder / "temporary files").mkdir()
        with _ssh_agent(folder / "agent"):
            yield {
                "ANSIBLE_SSH_COMMON_ARGS": f"-F {folder / 'ssh_config'}",
                # A lab's inventory replaces the common arguments.
                "ANSIBLE_SSH_EXTRA_ARGS": f"-F {folder / 'ssh_config'}",
                "LANG": "nn_NO.UTF-8",
                "LC_ALL": "nn_NO.UTF-8",
                "SSH_AUTH_SOCK": str(folder / "agent"),
                "TMPDIR": str(folder / "temporary files"),
            }


@contextlib.contextmanager
def _ssh_agent(socket: Path) -> Iterator[None]:
    """Run an ssh-agent that holds only unrelated keys during a block."""
    keys = [new_key(f"other{number}").private for number in range(_UNRELATED_KEY_COUNT)]
    environment = os.environ | {"SSH_AUTH_SOCK": str(socket)}
    with subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.DEVNULL) as agent:
        try:
            until("the agent listens", socket.exists, pause_s=0.01)
            for private_key in keys:
                ssh_add = ["ssh-add", "-q", "-"]
                subprocess.run(ssh_add, input=private_key, text=True, env=environment, check=True)
            yield
        finally:
            agent.terminate()


def run_with_sudo_password(
    argv: Sequence[str | Path], environment: Mapping[str, str], **options
) -> subprocess.CompletedProcess[str]:
    """Run a b2ct command with -K, and answer its prompt for the sudo password."""
    return subprocess.run(
        [*argv, "-K"],
        input=f"{SUDO_PASSWORD}\n",
        env=os.environ | dict(environment),
        # Without a terminal, b2ct reads the password from its input.
        start_new_session=True,
        text=True,
        check=False,
        **options,
    )
