"""Read VMs, history and monitoring data from oned, splitting responses that are too large.

History and monitoring samples can be requested per user, but not per VM ID.
"""

import sys
from collections.abc import Iterator
from typing import NamedTuple
from xml.etree.ElementTree import Element, SubElement

from ...client import NO_EXISTS, BadAnswerError, Client, RefusedError, TooLargeError
from ...user_text import number_of
from ...vms import ALL, ANY_STATE, NOT_DONE, Vm, read_vm, read_vms, skip_message

#: Number of VMs in a page of the pool.
PAGE_SIZE = 1000


class Lifetime(NamedTuple):
    """A VM's ID with its creation time and end time; ``ended`` is 0 until it is terminated."""

    vm: int
    created: int
    ended: int


class UsageReader:
    """Queries oned for usage data, and records the data that had to be skipped."""

    def __init__(self, oned: Client) -> None:
        self.oned = oned
        #: A message for each piece of skipped data, and the IDs of the skipped VMs.
        self.skip_messages: set[str] = set()  # novermin
        self.left_out: set[int] = set()  # novermin
        self._lifetimes: dict[tuple[int, str], set[Lifetime]] = {}  # novermin

    def _report_skipped(self, message: str) -> None:
        """Record a message about skipped data, and print it the first time."""
        if message not in self.skip_messages:
            print(message, file=sys.stderr)
        self.skip_messages.add(message)

    def _skip_vm(self, vm_id: int, message: str) -> None:
        self.left_out.add(vm_id)
        self._report_skipped(message)

    def list_vms(self, state: int = NOT_DONE) -> "Iterator[Vm]":
        """Yield the VMs in a state, without their extended information."""
        return read_vms(self.oned, self._skip_vm, extended=False, state=state)

    def list_vms_paged(self, state: int) -> "Iterator[Vm]":
        """Yield the VMs in a state page by page, to save memory.

        If a page is too large, start again with ``list_vms``, so a VM may appear twice. A negative
        end ID tells oned the page size.
        """
        offset = 0
        page_is_full = True
        try:
            while page_is_full:
                page = self.oned.info("one.vmpool.info", ALL, offset, -PAGE_SIZE, state)
                yield from map(Vm, page)
                offset, page_is_full = offset + PAGE_SIZE, len(page) == PAGE_SIZE
        except TooLargeError:
            yield from self.list_vms(state)

    def earliest_creation(self, now: int) -> int:
        """Return the creation time of the oldest VM, or ``now`` if there is no VM.

        The order within a page is a setting of oned. So take any VM's ID from a tiny page, and
        search ID ranges upwards from 0 to that ID. If a response is too large, read all VMs
        instead.
        """
        try:
            any_vm_id = number_of(self.oned.info("one.vmpool.info", ALL, 0, -2, ANY_STATE), "VM/ID")
            for first_id in range(0, any_vm_id + 1, PAGE_SIZE):
                pool = self.oned.info(
                    "one.vmpool.info", ALL, first_id, first_id + PAGE_SIZE - 1, ANY_STATE
                )
                if len(pool):
                    return min(number_of(vm, "STIME") for vm in pool)
        except TooLargeError:
            return min(
                (
                    lifetime.created
                    for lifetimes in self._lifetimes_by_owner().values()
                    for lifetime in lifetimes
                ),
                default=now,
            )
        return now

    def _lifetimes_by_owner(self) -> "dict[tuple[int, str], set[Lifetime]]":
        """Return the VMs' lifetimes by (ID, name) of their owner, who may have been deleted."""
        if not self._lifetimes:
            for vm in self.list_vms_paged(ANY_STATE):
                lifetime = Lifetime(
                    vm.vm_id, *(number_of(vm.element, tag) for tag in ("STIME", "ETIME"))
                )
                self._lifetimes.setdefault((vm.owner, vm.owner_name), set()).add(lifetime)
        return self._lifetimes

    def _active_owners(self, start: int, end: int) -> "Iterator[tuple[int, str, list[int]]]":
        """Yield (user ID, label, VM IDs) for each user who had VMs during a period."""
        for (owner_id, name), lifetimes in sorted(self._lifetimes_by_owner().items()):
            vm_ids = sorted(
                lifetime.vm
                for lifetime in lifetimes
                if lifetime.created < end and not 0 < lifetime.ended < start
            )
            if vm_ids:
                yield owner_id, f"user {owner_id} ({name})", vm_ids

    def _query_if_small(self, method: str, *arguments: int) -> "Element | None":
        """Call an XML-RPC method; return None if the response is too large."""
        try:
            return self.oned.info(method, *arguments)
        except TooLargeError:
            return None

    def history(self, start: int, end: int) -> "Iterator[Element]":
        """Yield the history records of a period in batches; a VM's records are never split.

        Ask for all users at once. If the response is too large, ask per user, and then per VM.
        """
        records = self._query_if_small("one.vmpool.accounting", ALL, start, end)
        if records is not None:
            yield records
            return
        for owner_id, label, vm_ids in self._active_owners(start, end):
            records = self._query_if_small("one.vmpool.accounting", owner_id, start, end)
            if records is not None:
                yield records
                continue
            print(f"the history of {label} is too large: it is read by machine", file=sys.stderr)
            for vm_id in vm_ids:
                yield self._history_of(vm_id, start, end)

    def _history_of(self, vm_id: int, start: int, end: int) -> Element:
        """Return one VM's history records for a period, in the form of the accounting API.

        All records get the VM's current size, because its earlier sizes are not available.
        """
        records = Element("HISTORY_RECORDS")
        vm_summary = Element("VM")
        try:
            vm = read_vm(self.oned, vm_id)
        except BadAnswerError as error:
            self._skip_vm(vm_id, skip_message("machine", vm_id, error))
            return records
        except RefusedError as error:
            if error.code != NO_EXISTS:
                raise  # the next run reads this period again
            self._skip_vm(vm_id, f"machine {vm_id} is left out: it no longer exists")
            return records
        for key in ("STIME", "UID", "UNAME", "GID", "GNAME"):
            SubElement(vm_summary, key).text = vm.element.findtext(key)
        template = SubElement(vm_summary, "TEMPLATE")
        for key in ("VCPU", "MEMORY"):
            SubElement(template, key).text = vm.element.findtext(f"TEMPLATE/{key}")
        for record in vm.records:
            if (
                0 <= number_of(record, "STIME") < end
                and not 0 < number_of(record, "ETIME") <= start
            ):
                SubElement(records, "HISTORY").extend([*record, vm_summary])
        return records

    def samples(self, seconds: int, now: int) -> "Iterator[Element]":
        """Yield the monitoring samples of the last ``seconds``; with 0, each VM's latest one."""
        samples = self._query_if_small("one.vmpool.monitoring", ALL, seconds)
        if samples is not None:
            yield from samples
            return
        for owner_id, label, _ in self._active_owners(now - seconds, now + 1):
            samples = self._query_if_small("one.vmpool.monitoring", owner_id, seconds)
            if samples is None:
                self._report_skipped(
                    f"the CPU time of {label} is left out: the samples are too large"
                )
            else:
                yield from samples
