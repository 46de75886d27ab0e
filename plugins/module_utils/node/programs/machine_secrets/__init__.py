"""Keep files in a RAM disk of the virtual machines that they are granted to.

A machine proves nothing: the files go to the one machine that has the granted name and owner,
through its hypervisor and QEMU's guest agent.
"""

import base64
import hashlib
import inspect
import io
import json
import shlex
import tarfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ... import rounds
from ...client import BadAnswerError, Client, RefusedError
from ...hypervisors import AT_ONCE, HostError, run_on
from ...ownership import Notes
from ...user_text import number_of, text_of
from ...vms import RUNNING, Machine, read_machine, read_machines
from . import on_host
from .access import objection

NAME = "machine-secrets"
PAUSE_S = 15
#: For so long after it started, moved or last had its secrets, a guest may lack them.
PATIENCE_S = 600


def archive(grant: "dict[str, Any]") -> bytes:
    """Return the files of a grant; the same files give the same bytes.

    :raises ValueError: one is not a text, or not base64. The message has no part of it.
    """
    for name, text in grant["files"].items():
        if not isinstance(text, str):
            raise ValueError(f"{name} is not a text; add the filter string to its variable")
    files = {name: text.encode() for name, text in grant["files"].items()}
    for name, text in grant["base64_files"].items():
        try:
            files[name] = base64.b64decode("".join(text.split()), validate=True)
        except ValueError:
            problem = "one of its base64_files is not base64; correct it in the vault"
            raise ValueError(problem) from None
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as tar:
        for name in sorted(files):
            entry = tarfile.TarInfo(name)
            entry.size = len(files[name])
            entry.mode = 0o600
            tar.addfile(entry, io.BytesIO(files[name]))
    return stream.getvalue()


def _is_named(machine: Machine, name: str, owner: str) -> bool:
    return (text_of(machine.element, "NAME"), text_of(machine.element, "UNAME")) == (name, owner)


class Courier:
    """Brings the secrets of all grants, which have ``owner``, ``files`` and ``base64_files``."""

    def __init__(self, grants: "dict[str, Any]") -> None:
        self._grants = grants
        #: By grant: when its VM last had the files.
        self._confirmed: dict[str, float] = {}  # novermin

    def round(self, oned: Client) -> "Iterator[str]":
        """Bring what is missing, and yield the problems."""
        machines = list(read_machines(oned, lambda *_: None, extended=False))

        def serve(name: str) -> str:
            try:
                return self._serve(oned, name, machines)
            except (BadAnswerError, RefusedError) as error:
                return error.reason

        with ThreadPoolExecutor(AT_ONCE) as pool:
            for name, problem in zip(self._grants, pool.map(serve, self._grants)):
                if problem:
                    yield f"{name} lacks its secrets: {problem}"

    def _serve(self, oned: Client, name: str, machines: "list[Machine]") -> str:
        grant = self._grants[name]
        try:
            files = archive(grant)
        except ValueError as error:
            return str(error)
        named = [one for one in machines if _is_named(one, name, grant["owner"]) and one.lcm > 0]
        if len(named) > 1:
            return f"{grant['owner']} runs {len(named)} VMs of this name; rename the others"
        machine = read_machine(oned, named[0].number) if named else None
        if not (machine and machine.lcm == RUNNING and _is_named(machine, name, grant["owner"])):
            return ""
        why_not = objection(oned, machine)
        if why_not:
            return f"{machine} {why_not}"
        # The guest logs it, so it must not help to guess the files.
        version = Notes(oned.auth_file).signed(NAME, hashlib.sha256(files).hexdigest()).split()[-1]
        request = {
            "domain": f"one-{machine.number}",  # users can choose name and UUID
            "version": version,
            "files": base64.b64encode(files).decode(),
        }
        command = f"python3 -I -c {shlex.quote(inspect.getsource(on_host))}"
        try:
            if run_on(text_of(machine.last, "HOSTNAME"), command, json.dumps(request)).strip():
                print(f"{machine} has got its secrets")
        except HostError as error:
            since = max(number_of(machine.last, "RSTIME"), self._confirmed.get(name, 0))
            return str(error) if time.time() - since >= PATIENCE_S else ""
        self._confirmed[name] = time.time()
        return ""


def main() -> int:
    """Run the program until it is stopped."""
    courier = Courier(rounds.settings_of(NAME))
    rounds.repeat(NAME, lambda: courier.round(Client()), PAUSE_S)
