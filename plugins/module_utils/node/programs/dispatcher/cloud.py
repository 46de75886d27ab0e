"""The dispatcher's calls to oned, and its rate-limited logging."""

import sys
import time
from collections.abc import Iterable, Iterator

from ...client import BadAnswerError, Client, RefusedError
from ...user_text import printable
from ...vms import ALL, NOT_DONE, Vm, read_vm, read_vms

#: The same warning is logged again only after this many seconds.
_REPEAT_AFTER_S = 600


class DispatcherClient:
    """The dispatcher's access to oned, as oneadmin."""

    oned: Client

    def __init__(self) -> None:
        self._logged_at: dict[str, float] = {}  # novermin

    def warn(self, message: str) -> None:
        """Write a message to the journal, unless the same message was written recently."""
        now = time.monotonic()
        self._logged_at = {
            text: logged_at
            for text, logged_at in self._logged_at.items()
            if now - logged_at < _REPEAT_AFTER_S
        }
        if message not in self._logged_at:
            self._logged_at[message] = now
            print(printable(message), file=sys.stderr)

    def list_vms(
        self, *, state: int = NOT_DONE, owner: int = ALL, extended: bool = False
    ) -> "list[Vm]":
        """Return the VMs that match the filters, oldest first."""
        pool = read_vms(
            self.oned,
            lambda _, message: self.warn(message),
            extended=extended,
            owner=owner,
            state=state,
        )
        return sorted(pool, key=lambda vm: vm.vm_id)

    def with_details(self, vms: "Iterable[Vm]") -> "Iterator[Vm]":
        """Yield each VM again with its full description; warn about unreadable VMs."""
        for vm in vms:
            try:
                yield read_vm(self.oned, vm.vm_id)
            except (BadAnswerError, RefusedError) as error:
                self.warn(f"{vm} is left out: {error.reason}")

    def act(self, action: str, vm: Vm) -> bool:
        """Unlock a VM if necessary, run an action on it, and return whether oned accepted.

        Oned refuses the action if the VM's state has changed in the meantime.
        """
        try:
            if vm.locked:
                self.oned.call("one.vm.unlock", vm.vm_id)
            self.oned.call("one.vm.action", action, vm.vm_id)
        except RefusedError as error:
            self.warn(f"{vm}: {error.reason}")
            return False
        return True
