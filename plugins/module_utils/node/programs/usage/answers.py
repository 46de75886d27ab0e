"""Oned's answers about all machines, read in parts if users have made them too large.

History and samples can be asked for user by user, but not by ID.
"""

import sys
from collections.abc import Iterator
from typing import NamedTuple
from xml.etree.ElementTree import Element, SubElement

from ...client import NO_EXISTS, BadAnswerError, Client, RefusedError, TooLargeError
from ...user_text import number_of
from ...vms import ALL, ANY_STATE, NOT_DONE, Vm, read_vm, read_vms, skip_message

#: Machines in a page of the pool.
PAGE = 1000


class Life(NamedTuple):
    """When a machine was made, and when it ended or 0."""

    vm: int
    created: int
    ended: int


class Answers:
    """Asks oned, and names what is left out."""

    def __init__(self, oned: Client) -> None:
        self.oned = oned
        #: A sentence for each loss, and the IDs of the machines among them.
        self.losses: set[str] = set()  # novermin
        self.left_out: set[int] = set()  # novermin
        self._lives: dict[tuple[int, str], set[Life]] = {}  # novermin

    def _lose(self, sentence: str) -> None:
        if sentence not in self.losses:
            print(sentence, file=sys.stderr)
        self.losses.add(sentence)

    def _leave_out(self, number: int, sentence: str) -> None:
        self.left_out.add(number)
        self._lose(sentence)

    def listed(self, state: int = NOT_DONE) -> "Iterator[Vm]":
        """Yield the machines of a state, in their short form."""
        return read_vms(self.oned, self._leave_out, extended=False, state=state)

    def paged(self, state: int) -> "Iterator[Vm]":
        """Do the same with little memory. A machine may come twice."""
        offset = 0
        full = True
        try:
            while full:
                page = self.oned.info("one.vmpool.info", ALL, offset, -PAGE, state)
                yield from map(Vm, page)
                offset, full = offset + PAGE, len(page) == PAGE
        except TooLargeError:
            yield from self.listed(state)

    def beginning(self, now: int) -> int:
        """Return when the oldest machine was made. The order of a page is a setting of oned."""
        try:
            some = number_of(self.oned.info("one.vmpool.info", ALL, 0, -2, ANY_STATE), "VM/ID")
            for first in range(0, some + 1, PAGE):
                pool = self.oned.info("one.vmpool.info", ALL, first, first + PAGE - 1, ANY_STATE)
                if len(pool):
                    return min(number_of(one, "STIME") for one in pool)
        except TooLargeError:
            return min(
                (one.created for some in self._owners().values() for one in some), default=now
            )
        return now

    def _owners(self) -> "dict[tuple[int, str], set[Life]]":
        """Return the machines by ID and name of their owner, who may have been deleted."""
        if not self._lives:
            for one in self.paged(ANY_STATE):
                life = Life(one.vm_id, *(number_of(one.element, it) for it in ("STIME", "ETIME")))
                self._lives.setdefault((one.owner, one.owner_name), set()).add(life)
        return self._lives

    def _active(self, start: int, end: int) -> "Iterator[tuple[int, str, list[int]]]":
        """Yield ID, label and machines of each user who had some in a period."""
        for (owner, name), lives in sorted(self._owners().items()):
            some = sorted(
                one.vm for one in lives if one.created < end and not 0 < one.ended < start
            )
            if some:
                yield owner, f"user {owner} ({name})", some

    def _if_readable(self, method: str, *arguments: int) -> "Element | None":
        try:
            return self.oned.info(method, *arguments)
        except TooLargeError:
            return None

    def history(self, start: int, end: int) -> "Iterator[Element]":
        """Yield the history records of a period, in parts that have all of their machines'."""
        records = self._if_readable("one.vmpool.accounting", ALL, start, end)
        if records is not None:
            yield records
            return
        for owner, label, numbers in self._active(start, end):
            records = self._if_readable("one.vmpool.accounting", owner, start, end)
            if records is not None:
                yield records
                continue
            print(f"the history of {label} is too large: it is read by machine", file=sys.stderr)
            for number in numbers:
                yield self._history_of(number, start, end)

    def _history_of(self, number: int, start: int, end: int) -> Element:
        """Return a machine's records. They get its present size, for lack of the earlier ones."""
        records = Element("HISTORY_RECORDS")
        facts = Element("VM")
        try:
            machine = read_vm(self.oned, number)
        except BadAnswerError as error:
            self._leave_out(number, skip_message("machine", number, error))
            return records
        except RefusedError as error:
            if error.code != NO_EXISTS:
                raise  # the next run reads this period again
            self._leave_out(number, f"machine {number} is left out: it no longer exists")
            return records
        for key in ("STIME", "UID", "UNAME", "GID", "GNAME"):
            SubElement(facts, key).text = machine.element.findtext(key)
        template = SubElement(facts, "TEMPLATE")
        for key in ("VCPU", "MEMORY"):
            SubElement(template, key).text = machine.element.findtext(f"TEMPLATE/{key}")
        for one in machine.records:
            if 0 <= number_of(one, "STIME") < end and not 0 < number_of(one, "ETIME") <= start:
                SubElement(records, "HISTORY").extend([*one, facts])
        return records

    def samples(self, seconds: int, now: int) -> "Iterator[Element]":
        """Yield the samples of the last seconds; with 0, the last one of each machine."""
        samples = self._if_readable("one.vmpool.monitoring", ALL, seconds)
        if samples is not None:
            yield from samples
            return
        for owner, label, _ in self._active(now - seconds, now + 1):
            samples = self._if_readable("one.vmpool.monitoring", owner, seconds)
            if samples is None:
                self._lose(f"the CPU time of {label} is left out: the samples are too large")
            else:
                yield from samples
