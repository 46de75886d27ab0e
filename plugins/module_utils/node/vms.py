"""A virtual machine as oned describes it, and the pools, whose size is up to the users."""

from collections.abc import Callable, Iterator
from xml.etree.ElementTree import Element

from .client import BadAnswerError, Client, TooLargeError
from .user_text import amount_of, merged_vector, number_of, printable, text_of

#: Whose objects a pool has; a user's ID is possible, too.
ALL = -2
MINE = -3
#: Filters for the state of machines; a ``STATE`` is possible, too.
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
#: Values of ``LCM_STATE``, which is 0 unless a machine is active.
RUNNING = 3
UNKNOWN = 16
FAILURES = frozenset((*range(36, 43), 44, *range(46, 51), 61))
#: EPILOG, SHUTDOWN and CLEANUP_DELETE: these machines are on their way out.
ENDING = frozenset((11, 12, 23))
#: How many workers may be pending. Each round of the scheduler reads and writes them all.
MOST_PENDING = 128
#: The attribute of a drained host: its status before, and the IDs of the machines that it had.
DRAINED = "B2CT_DRAINED"
#: Attributes that are YES for a worker, and for a machine that leaves a dead host.
EPHEMERAL = "B2CT_EPHEMERAL"
RELAUNCH = "B2CT_RELAUNCH"
#: Greater than any real size in MiB or number of processors; sums and products stay finite.
LARGEST = 1 << 40
_LAST_ID = (1 << 31) - 1


def size_of(element: Element, path: str) -> int:
    """Return a size that a user has chosen; it is 0 if it is unreadable or negative."""
    return min(max(number_of(element, path), 0), LARGEST)


class Machine:
    """A virtual machine. Its owner can write anything into its name, sizes and attributes.

    Oned's short description lacks the attributes, and parts of the disks.
    """

    def __init__(self, element: Element) -> None:
        self.element = element
        self.number = number_of(element, "ID")
        self.state = number_of(element, "STATE")
        self.lcm = number_of(element, "LCM_STATE")

    def __str__(self) -> str:
        return f"VM {self.number} ({self.name})"

    @property
    def name(self) -> str:
        """Its name, fit for printing."""
        return printable(text_of(self.element, "NAME"))

    @property
    def owner(self) -> int:
        """The ID of its owner."""
        return number_of(self.element, "UID")

    @property
    def owner_name(self) -> str:
        """The name of its owner, fit for printing."""
        return printable(text_of(self.element, "UNAME"))

    @property
    def locked(self) -> bool:
        """Whether somebody has locked it."""
        return number_of(self.element, "LOCK/LOCKED") > 0

    @property
    def records(self) -> "list[Element]":
        """Its history, or one empty record. A pool has only the last record."""
        # Oned does not escape the attributes, which come before its own history.
        histories = self.element.findall("HISTORY_RECORDS")
        return (histories[-1].findall("HISTORY") if histories else []) or [Element("HISTORY")]

    @property
    def last(self) -> Element:
        """The last record of its history, with ``HID`` and ``DS_ID``."""
        return max(reversed(self.records), key=lambda one: number_of(one, "SEQ"))

    @property
    def cpu(self) -> float:
        """How many processors are reserved for it."""
        return min(amount_of(self.element, "TEMPLATE/CPU"), LARGEST)

    @property
    def memory(self) -> int:
        """Its memory in MiB."""
        return size_of(self.element, "TEMPLATE/MEMORY")

    @property
    def files(self) -> "list[Element]":
        """Its disks that are files in the system datastore; see :func:`size_of`."""
        disks = self.element.findall("TEMPLATE/DISK")
        return [one for one in disks if text_of(one, "DISK_TYPE", "FILE") == "FILE"]

    def attribute(self, name: str) -> str:
        """Return an attribute of the owner's, which is not fit for printing."""
        return text_of(self.element, f"USER_TEMPLATE/{name}").strip()

    def flag(self, name: str) -> bool:
        """Return whether an attribute is YES."""
        return self.attribute(name).upper() == "YES"


def disks_with(template: Element, image: Element) -> "list[Element]":
    """Return the disks of a template, with another image in the first."""
    disks = template.findall("TEMPLATE/DISK")
    new = {"IMAGE_ID": text_of(image, "ID")}
    first = merged_vector("DISK", next(iter(disks), None), new, "IMAGE", "IMAGE_UNAME", "IMAGE_UID")
    return [first, *disks[1:]]


def left_out(kind: str, number: int, error: BadAnswerError) -> str:
    """Return the sentence about an object that cannot be read."""
    fault = "too large" if isinstance(error, TooLargeError) else "not XML"
    return f"{kind} {number} is left out: its description is {fault}"


def read_machine(oned: Client, number: int) -> Machine:
    """Return a machine with all of its history.

    :raises BadAnswerError: its description is too large, or ill-formed.
    """
    return Machine(oned.info("one.vm.info", number, False))


def read_machines(
    oned: Client,
    leave_out: "Callable[[int, str], object]",
    *,
    extended: bool = True,
    owner: int = ALL,
    state: int = NOT_DONE,
    first: int = -1,
    last: int = -1,
) -> "Iterator[Machine]":
    """Yield the machines, in no certain order.

    :param leave_out: gets the ID of each machine that cannot be read, and a sentence about it.
    :param extended: whether the attributes and whole disks are needed.
    """
    method = "one.vmpool.infoextended" if extended else "one.vmpool.info"

    def ask(low: int, high: int) -> Element:
        return oned.info(method, owner, low, high, state)

    return map(Machine, in_parts("machine", ask, leave_out, first, last))


def in_parts(
    kind: str,
    ask: "Callable[[int, int], Element]",
    leave_out: "Callable[[int, str], object]",
    first: int = -1,
    last: int = -1,
) -> "Iterator[Element]":
    """Yield the objects of a pool; a range of IDs with too large an answer is read in parts.

    :param ask: returns the objects from one ID to another; -1 is no limit.
    """
    ranges = [(first, last)]
    while ranges:
        first, last = ranges.pop()
        try:
            part = ask(first, last)
        except TooLargeError as error:
            first = max(first, 0)
            if first == last:
                leave_out(first, left_out(kind, first, error))
                continue
            if last < 0:
                ask(_LAST_ID, _LAST_ID)  # if even this is too large, no part will help
            last = _LAST_ID if last < 0 else last
            middle = min(first * 4 + 1023, (first + last) // 2)
            ranges += [(middle + 1, last), (first, middle)]
        else:
            yield from part
