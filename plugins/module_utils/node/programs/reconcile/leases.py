"""The leases of a network, which oned keeps in its ranges (AddressRange.cc)."""

from ...user_text import number_of, text_of
from .database import element_spans, parse_body

#: The owner of a lease is its kind and its ID; that of a held one is machine -1.
MACHINE = 1 << 36
HELD = MACHINE | 0xFFFFFFFF


def _number(mac: str) -> int:
    return int(mac.replace(":", ""), 16)


class Holds:
    """What must change in a network, so that no address that a machine has is given out again.

    :param takers: the machines that have each MAC address.
    :raises ValueError: the network's XML cannot be read.
    """

    def __init__(self, text: bytes, takers: "dict[str, set[int]]") -> None:
        #: The addresses of the takers that are in its ranges, and those of them that are held now.
        self.inside: set[str] = set()  # novermin
        self.held: list[str] = []  # novermin
        #: For machines whose address another one has now, that one.
        self.displaced: dict[int, int] = {}  # novermin
        self.edits: list[tuple[int, int, str]] = []  # novermin
        parse_body(text)
        for start, end in element_spans(text, "AR_POOL", "AR"):
            self._hold(text[start:end], start, takers)

    def _hold(self, text: bytes, offset: int, takers: "dict[str, set[int]]") -> None:
        part = parse_body(text)
        before = len(self.held)
        first = _number(text_of(part, "MAC", "0"))
        size = number_of(part, "SIZE", 0)
        words = [int(word) for word in text_of(part, "ALLOCATED").split()]
        leases = dict(zip(words[::2], words[1::2]))
        for mac, numbers in takers.items():
            place = _number(mac) - first
            if not 0 <= place < size:
                continue
            self.inside.add(mac)
            owner = leases.get(place)
            if owner is not None:
                # Reservations and routers keep theirs.
                if owner >> 36 != 1 or owner == HELD or owner - MACHINE in numbers:
                    continue
                # Terminating that machine must not free the address.
                self.displaced[owner - MACHINE] = min(numbers)
            leases[place] = HELD
            self.held.append(mac)
        if len(self.held) > before:
            pairs = "".join(f" {place} {owner}" for place, owner in sorted(leases.items()))
            start, end = (element_spans(text, "ALLOCATED") or [(len("<AR>"), len("<AR>"))])[0]
            new = f"<ALLOCATED><![CDATA[{pairs}]]></ALLOCATED>"
            self.edits.append((offset + start, offset + end, new))
