"""Deliver secret files to a RAM disk in the VMs that they are granted to.

A VM does not authenticate itself: the files go to the only VM with the granted name and owner,
through its hypervisor and the QEMU guest agent.
"""

import base64
import hashlib
import io
import json
import shlex
import tarfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from ... import rounds
from ...client import BadAnswerError, Client, RefusedError
from ...hypervisors import MAX_PARALLEL_HOSTS, HostError, run_on
from ...ownership import NoteSigner
from ...packing import script_of
from ...user_text import number_of, text_of
from ...vms import RUNNING, Vm, read_vm, read_vms
from .. import machine_secrets_hypervisor
from .access import why_no_secrets

NAME = "machine-secrets"
PAUSE_S = 15
#: A failed delivery is reported only this long after the VM started, migrated or last had its
#: secrets.
GRACE_PERIOD_S = 600


def tar_archive(grant: "dict[str, Any]") -> bytes:
    """Return the secret files of one VM's grant as a tar archive.

    The same files give the same bytes.

    :raises ValueError: a file is not a string, or not base64. The message never quotes it.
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


def _hypervisor_script() -> str:
    return script_of(Path(machine_secrets_hypervisor.__file__))


def _is_named(vm: Vm, name: str, owner: str) -> bool:
    return (text_of(vm.element, "NAME"), text_of(vm.element, "UNAME")) == (name, owner)


class SecretDistributor:
    """Delivers secret files to the VMs that they are granted to.

    ``grants`` maps each VM's name to its ``owner``, ``files`` and ``base64_files``.
    """

    def __init__(self, grants: "dict[str, Any]") -> None:
        self._grants = grants
        #: By grant: when its VM was last confirmed to have the files.
        self._confirmed_at: dict[str, float] = {}  # novermin

    def round(self, oned: Client) -> "Iterator[str]":
        """Deliver the missing secrets of all grants in parallel, and yield the problems."""
        vms = list(read_vms(oned, lambda *_: None, extended=False))

        def deliver(name: str) -> str:
            try:
                return self._deliver_grant(oned, name, vms)
            except (BadAnswerError, RefusedError) as error:
                return error.reason

        with ThreadPoolExecutor(MAX_PARALLEL_HOSTS) as pool:
            for name, problem in zip(self._grants, pool.map(deliver, self._grants)):
                if problem:
                    yield f"{name} lacks its secrets: {problem}"

    def _deliver_grant(self, oned: Client, name: str, vms: "list[Vm]") -> str:
        """Deliver secret files to the running VM with this name and the granted owner.

        Return a problem, or ``""``; it is no problem if no such VM runs. A failed delivery counts
        only ``GRACE_PERIOD_S`` after the VM started or last had its files.
        """
        grant = self._grants[name]
        try:
            files = tar_archive(grant)
        except ValueError as error:
            return str(error)
        matching = [
            candidate
            for candidate in vms
            if _is_named(candidate, name, grant["owner"]) and candidate.lcm > 0
        ]
        if len(matching) > 1:
            return f"{grant['owner']} runs {len(matching)} VMs of this name; rename the others"
        vm = read_vm(oned, matching[0].vm_id) if matching else None
        if not (vm and vm.lcm == RUNNING and _is_named(vm, name, grant["owner"])):
            return ""
        rejection = why_no_secrets(oned, vm)
        if rejection:
            return f"{vm} {rejection}"
        # The guest logs the version, so it is keyed: a plain hash would help to guess the files.
        version = (
            NoteSigner(oned.auth_file).signed(NAME, hashlib.sha256(files).hexdigest()).split()[-1]
        )
        request = {
            "domain": f"one-{vm.vm_id}",  # users can choose name and UUID
            "version": version,
            "files": base64.b64encode(files).decode(),
        }
        command = f"python3 -I -c {shlex.quote(_hypervisor_script())}"
        try:
            if run_on(text_of(vm.last, "HOSTNAME"), command, json.dumps(request)).strip():
                print(f"{vm} has got its secrets")
        except HostError as error:
            since = max(number_of(vm.last, "RSTIME"), self._confirmed_at.get(name, 0))
            return str(error) if time.time() - since >= GRACE_PERIOD_S else ""
        self._confirmed_at[name] = time.time()
        return ""


def main() -> int:
    """Deliver the granted secrets to VMs in rounds, until the service is stopped."""
    distributor = SecretDistributor(rounds.settings_of(NAME))
    rounds.run_forever(NAME, lambda: distributor.round(Client()), PAUSE_S)
