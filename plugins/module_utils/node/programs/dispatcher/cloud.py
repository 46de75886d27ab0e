"""The dispatcher's calls of oned, and its journal."""

import sys
import time
from collections.abc import Iterable, Iterator

from ...client import BadAnswerError, Client, RefusedError
from ...user_text import printable
from ...vms import ALL, NOT_DONE, Machine, read_machine, read_machines

#: A complaint is repeated after this many seconds.
_AGAIN_S = 600


class Cloud:
    """Oned, as oneadmin."""

    oned: Client

    def __init__(self) -> None:
        self._said: dict[str, float] = {}  # novermin

    def complain(self, message: str) -> None:
        """Write a message to the journal, unless it is there from one of the last rounds."""
        now = time.monotonic()
        self._said = {text: at for text, at in self._said.items() if now - at < _AGAIN_S}
        if message not in self._said:
            self._said[message] = now
            print(printable(message), file=sys.stderr)

    def machines(
        self, *, state: int = NOT_DONE, owner: int = ALL, extended: bool = False
    ) -> "list[Machine]":
        """Return machines, the oldest first."""
        pool = read_machines(
            self.oned,
            lambda _, why: self.complain(why),
            extended=extended,
            owner=owner,
            state=state,
        )
        return sorted(pool, key=lambda one: one.number)

    def whole(self, machines: "Iterable[Machine]") -> "Iterator[Machine]":
        """Yield the whole descriptions of some machines."""
        for one in machines:
            try:
                yield read_machine(self.oned, one.number)
            except (BadAnswerError, RefusedError) as error:
                self.complain(f"{one} is left out: {error.reason}")

    def act(self, action: str, machine: Machine) -> bool:
        """Do an action; oned refuses it if the machine's state has changed meanwhile."""
        try:
            if machine.locked:
                self.oned.call("one.vm.unlock", machine.number)
            self.oned.call("one.vm.action", action, machine.number)
        except RefusedError as error:
            self.complain(f"{machine}: {error.reason}")
            return False
        return True
