"""Lists of names and IDs in messages."""

from collections.abc import Iterable, Sequence

#: How many objects a message lists when the admin has to act on each of them.
MAX_LISTED = 10


def short_list(names: "Sequence[str]", limit: int = 2) -> str:
    """Join the first ``limit`` names and count the rest, as in ``a, b and 3 others``."""
    shown = list(names[:limit])
    omitted = len(names) - limit
    if omitted > 0:
        shown.append(f"{omitted} other{'s' if omitted > 1 else ''}")
    if len(shown) < 2:
        return "".join(shown)
    return f"{', '.join(shown[:-1])} and {shown[-1]}"


def numbered(noun: str, numbers: "Iterable[int | str]") -> str:
    """Return a phrase such as ``VMs 3 and 4``, or an empty string if there are no IDs."""
    ids = sorted(set(map(str, numbers)), key=int)
    if not ids:
        return ""
    return f"{noun}{'s' if len(ids) > 1 else ''} {short_list(ids, MAX_LISTED)}"
