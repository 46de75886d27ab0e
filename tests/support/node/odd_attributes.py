"""Random attributes that the allow list must refuse, each with a harmless marker."""

from __future__ import annotations

import random

from b2ct.shared.node.programs.guard.table import Table

MARKER = "B2CTMARK"
#: A character that means something to XML or to a shell, or a path, beside the marker.
_ODD_VALUES = (
    *(f"1'{MARKER}", f'1"{MARKER}', f"1<{MARKER}/>", f"1&{MARKER}", f"1\n{MARKER}"),
    *(f"1;{MARKER}", f"1|{MARKER}", f"1${MARKER}", f"1`{MARKER}", f"1\\{MARKER}"),
)
#: These forms are for values that reach no shell, and that the domain XML has only as CDATA or in
#: quotes that they cannot close.
_WIDE_FORMS = ("text", "one line", "ASCII without")
#: A valid section of each kind that a VM needs more than one key of.
_VALID_SECTIONS = {
    "DISK": {"TYPE": "fs", "SIZE": "1"},
    "NIC": {"NETWORK_ID": "0"},
    "GRAPHICS": {"TYPE": "spice"},
    "VIDEO": {"TYPE": "vga"},
    "INPUT": {"TYPE": "mouse"},
    "FEATURES": {"HYPERV": "yes"},
    "CPU_MODEL": {"MODEL": "qemu64"},
    "SCHED_ACTION": {"ACTION": "reboot", "TIME": "+99999"},
}


def odd_attribute(rng: random.Random, table: Table, place: str) -> tuple[str, dict]:
    """Return the path and the attributes of a template with one value that users may not send.

    That is a key that its section lacks, a name for admins or oned, or an odd value of a user's.
    """
    while True:
        section_place = rng.choice([name for name in table.places if name.split("/")[0] == place])
        section = section_place.partition("/")[2]
        names = [name for name in table.places[section_place] if name != "*"]
        name = rng.choice([*names, *names[:1], f"UNKNOWN_{rng.randrange(99)}"])
        path = f"{section}/{name}" if section else name
        entry = table.entry(place, path)
        if section != "*" and not (entry and entry.form and _is_wide(entry.form.description)):
            break
    values = _ODD_VALUES if entry and entry.form else (*_ODD_VALUES, MARKER, f"/{MARKER}")
    attribute = {rng.choice((name, name.lower())): rng.choice(values)}
    if not section:
        return path, attribute
    valid = {key: value for key, value in _VALID_SECTIONS.get(section, {}).items() if key != name}
    return path, {rng.choice((section, section.lower())): valid | attribute}


def _is_wide(description: str) -> bool:
    return description.startswith(_WIDE_FORMS)
