"""Lists of names and IDs in messages."""

from collections.abc import Iterable, Sequence

#: How many objects a message names if the admin has to deal with each.
MOST_LISTED = 10


def short_list(names: "Sequence[str]", most: int = 2) -> str:
    """Return the first names, and how many more there are."""
    shown = list(names[:most])
    others = len(names) - most
    if others > 0:
        shown.append(f"{others} other{'s' if others > 1 else ''}")
    if len(shown) < 2:
        return "".join(shown)
    return f"{', '.join(shown[:-1])} and {shown[-1]}"


def numbered(noun: str, numbers: "Iterable[int | str]") -> str:
    """Return a text such as ``VMs 3 and 4``; an empty one without IDs."""
    ids = sorted(set(map(str, numbers)), key=int)
    if not ids:
        return ""
    return f"{noun}{'s' if len(ids) > 1 else ''} {short_list(ids, MOST_LISTED)}"
