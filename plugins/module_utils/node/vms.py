"""VMs as oned describes them, and the reading of pools that users can make arbitrarily large."""

from collections.abc import Callable, Iterator
from xml.etree.ElementTree import Element

from .client import BadAnswerError, Client, TooLargeError
from .user_text import amount_of, merged_vector, number_of, printable, text_of

#: Owner filters of a pool query; a user's ID is also valid.
ALL = -2
MINE = -3
#: State filters of a VM pool query; a ``STATE`` value is also valid.
ANY_STATE = -2
NOT_DONE = -1
#: Values of ``STATE`` (include/VirtualMachine.h).
PENDING = 1
HOLD = 2
ACTIVE = 3
STOPPED = 4
SUSPENDED = 5
DONE = 6
POWEROFF = 8
UNDEPLOYED = 9
CLONING = 10
CLONING_FAILURE = 11
#: Values of ``LCM_STATE``, which is 0 unless a VM is active.
RUNNING = 3
UNKNOWN = 16
FAILURES = frozenset((*range(36, 43), 44, *range(46, 51), 61))
#: EPILOG, SHUTDOWN and CLEANUP_DELETE: the VM is being terminated.
ENDING = frozenset((11, 12, 23))
#: How many workers may be pending. Each scheduler cycle reads and writes all pending VMs.
MAX_PENDING = 128
#: The attribute of a drained host: its previous status, and the IDs of the VMs that it ran.
DRAINED = "B2CT_DRAINED"
#: VM attributes: YES for a worker, and YES for a VM that is relaunched when its host dies.
EPHEMERAL = "B2CT_EPHEMERAL"
RELAUNCH = "B2CT_RELAUNCH"
#: Greater than any real size in MiB or CPU count; keeps sums and products finite.
MAX_SIZE = 1 << 40
_MAX_ID = (1 << 31) - 1


def size_of(element: Element, path: str) -> int:
    """Return a user-supplied size, capped at ``MAX_SIZE``; 0 if unreadable or negative."""
    return min(max(number_of(element, path), 0), MAX_SIZE)


class Vm:
    """A VM as oned describes it. Its name, sizes and attributes are untrusted user input.

    The non-extended pool listing lacks the attributes, and parts of the disks.
    """

    def __init__(self, element: Element) -> None:
        self.element = element
        self.vm_id = number_of(element, "ID")
        self.state = number_of(element, "STATE")
        self.lcm = number_of(element, "LCM_STATE")

    def __str__(self) -> str:
        return f"VM {self.vm_id} ({self.name})"

    @property
    def name(self) -> str:
        """The VM's name, sanitized for printing."""
        return printable(text_of(self.element, "NAME"))

    @property
    def owner(self) -> int:
        """The user ID of the VM's owner."""
        return number_of(self.element, "UID")

    @property
    def owner_name(self) -> str:
        """The name of the VM's owner, sanitized for printing."""
        return printable(text_of(self.element, "UNAME"))

    @property
    def locked(self) -> bool:
        """Whether the VM is locked."""
        return number_of(self.element, "LOCK/LOCKED") > 0

    @property
    def records(self) -> "list[Element]":
        """The VM's history records, or one empty record. A pool has only the last record."""
        # Take the last match: oned does not escape the user's attributes, which precede the real
        # history.
        histories = self.element.findall("HISTORY_RECORDS")
        return (histories[-1].findall("HISTORY") if histories else []) or [Element("HISTORY")]

    @property
    def last(self) -> Element:
        """The VM's latest history record, with ``HID`` and ``DS_ID``."""
        return max(reversed(self.records), key=lambda record: number_of(record, "SEQ"))

    @property
    def cpu(self) -> float:
        """The number of CPUs that are reserved for the VM."""
        return min(amount_of(self.element, "TEMPLATE/CPU"), MAX_SIZE)

    @property
    def memory(self) -> int:
        """The VM's memory in MiB."""
        return size_of(self.element, "TEMPLATE/MEMORY")

    @property
    def files(self) -> "list[Element]":
        """The VM's disks that are files in the system datastore.

        Their sizes are user input, so read them with :func:`size_of`.
        """
        disks = self.element.findall("TEMPLATE/DISK")
        return [disk for disk in disks if text_of(disk, "DISK_TYPE", "FILE") == "FILE"]

    def attribute(self, name: str) -> str:
        """Return an attribute of the user template. It is not sanitized for printing."""
        return text_of(self.element, f"USER_TEMPLATE/{name}").strip()

    def flag(self, name: str) -> bool:
        """Return whether an attribute of the user template is YES."""
        return self.attribute(name).upper() == "YES"


def disks_with_image(template: Element, image: Element) -> "list[Element]":
    """Return a template's disks, with the first disk's image replaced by ``image``."""
    disks = template.findall("TEMPLATE/DISK")
    image_reference = {"IMAGE_ID": text_of(image, "ID")}
    first_disk = merged_vector(
        "DISK", next(iter(disks), None), image_reference, "IMAGE", "IMAGE_UNAME", "IMAGE_UID"
    )
    return [first_disk, *disks[1:]]


def skip_message(kind: str, object_id: int, error: BadAnswerError) -> str:
    """Return the message that an object was skipped because it cannot be read."""
    fault = "too large" if isinstance(error, TooLargeError) else "not XML"
    return f"{kind} {object_id} is left out: its description is {fault}"


def read_vm(oned: Client, vm_id: int) -> Vm:
    """Return a VM with its full history.

    :raises BadAnswerError: the VM's XML is too large, or malformed.
    """
    return Vm(oned.info("one.vm.info", vm_id, False))


def read_vms(
    oned: Client,
    on_skip: "Callable[[int, str], object]",
    *,
    extended: bool = True,
    owner: int = ALL,
    state: int = NOT_DONE,
) -> "Iterator[Vm]":
    """Yield the VMs of the pool, in no particular order.

    :param on_skip: is called with the ID of each unreadable VM, and a message.
    :param extended: whether to include the user attributes and the complete disks.
    """
    method = "one.vmpool.infoextended" if extended else "one.vmpool.info"

    def query_range(low: int, high: int) -> Element:
        return oned.info(method, owner, low, high, state)

    return map(Vm, read_in_ranges("machine", query_range, on_skip))


def read_in_ranges(
    kind: str,
    query_range: "Callable[[int, int], Element]",
    on_skip: "Callable[[int, str], object]",
    first_id: int = -1,
    last_id: int = -1,
) -> "Iterator[Element]":
    """Yield a pool's objects, splitting any range of IDs whose response is too large.

    Real IDs are small, so a huge range is split near its start instead of in the middle. A single
    object that is too large is reported to ``on_skip`` with its ID and a message.

    :param query_range: returns the objects between two IDs; -1 means no limit.
    """
    ranges = [(first_id, last_id)]
    while ranges:
        first_id, last_id = ranges.pop()
        try:
            part = query_range(first_id, last_id)
        except TooLargeError as error:
            first_id = max(first_id, 0)
            if first_id == last_id:
                on_skip(first_id, skip_message(kind, first_id, error))
                continue
            if last_id < 0:
                query_range(_MAX_ID, _MAX_ID)  # raises if even an empty range is too large
            last_id = _MAX_ID if last_id < 0 else last_id
            middle = min(first_id * 4 + 1023, (first_id + last_id) // 2)
            ranges += [(middle + 1, last_id), (first_id, middle)]
        else:
            yield from part
