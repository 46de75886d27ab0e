"""Marker files on a node that indicate unfinished operations, in addition to the record.

Earlier releases kept a separate marker file for each command. These are read as record entries, and
deleted when the record is written. Files that the roles' programs need (a new key, or the note
about a dump being loaded) stay until their operation ends, and count as entries even if the record
has none.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from b2ct.model import Role, Site
from b2ct.model.paths import DUMP_NOTE

_FOLDER: Final = "/var/lib/b2ct"
_UPGRADE_MARKS: Final = ("plan", "hosts", "stopped", "dump", "ready", "opened", "serving", "back")
#: The marker files whose lines become facts of the entry.
_MARKS_WITH_CONTENT: Final = " ".join(
    [
        "update restore/choice restore/loaded removed/*",
        *(f"upgrade/{mark}" for mark in _UPGRADE_MARKS),
    ]
)
_ROLE_MARKS: Final = "next-key/*"
READ_MARKS_COMMAND: Final = (
    f"! test -e {DUMP_NOTE} || echo {DUMP_NOTE}:\n"
    f"(cd {_FOLDER} && for file in {_MARKS_WITH_CONTENT} shutdown {_ROLE_MARKS}; do"
    f" ! test -e $file || echo $file:; done; grep -H '' {_MARKS_WITH_CONTENT}) 2>/dev/null"
)
REMOVE_MARKS_COMMAND: Final = f"cd {_FOLDER} && rm -f {_MARKS_WITH_CONTENT} shutdown"
#: An operation with this fact is reported, but does not block other commands.
HARMLESS: Final = "harmless"


def is_untracked_restore(facts: Mapping[str, str]) -> bool:
    """Return whether b2ct 0.3.0 began a restore: it did not record which parts it has replaced."""
    return "choice" in facts and "living" not in facts


def parse_marks(site: Site, node: str, output: str) -> Iterator[tuple[str, str, dict[str, str]]]:
    """Yield the unfinished operations that a node's marker files indicate.

    ``output`` comes from :data:`READ_MARKS_COMMAND`, as ``PATH:CONTENT`` lines. Earlier b2ct
    releases tracked operations in such files, and some roles still write them.

    Each operation is ``(command, subject, facts)``, as in an entry of today's record: the b2ct
    command, what it acts on (such as a node), and the state that a rerun needs.
    """
    files: dict[str, str] = {}
    for line in output.splitlines():
        path, _, content = line.partition(":")
        files[path] = f"{files.get(path, '')}\n{content}".lstrip()
    if "update" in files:
        # The padding supplies fields that the file lacks.
        action, boot_id, *_ = *files["update"].split(), "", ""
        resume = {"resume": "yes"} if action == "resume" else {}
        yield "update", node, {"boot": boot_id, **resume}
    if "restore/choice" in files:
        loaded = {"loaded": files["restore/loaded"]} if "restore/loaded" in files else {}
        yield "restore", "", {"choice": files["restore/choice"], **loaded}
    if DUMP_NOTE in files:
        yield "database restore", "", {}
    if "upgrade/plan" in files:
        facts = {
            mark: files[f"upgrade/{mark}"] for mark in _UPGRADE_MARKS if f"upgrade/{mark}" in files
        }
        if "serving" in facts:
            facts[HARMLESS] = "yes"
        yield "upgrade", "", facts
    if "shutdown" in files and node in site.with_role(Role.CONTROL):
        yield "shutdown", "", {"stopped": "yes"}
    elif "shutdown" in files:
        yield "startup", node, {}
    for file in files:
        if file.endswith(".part"):
            continue
        folder, _, name = file.partition("/")
        if folder == "removed":
            yield "node remove", name, {"names": files[f"removed/{name}"]}
        elif folder == "next-key":
            is_ha_pair_key = name != "batch" and node in site.ha_nodes
            yield "rotate", "pair" if is_ha_pair_key else name, {}
