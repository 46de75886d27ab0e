"""Files on a node that mean unfinished work, beside the record.

Earlier releases kept a mark of its own for each command. These are read as entries, and removed
when the record is written. What the roles' own programs need, a new key or the note of a dump that
is being loaded, stays until its work ends; it counts as an entry even if no record has one.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from b2ct.model import Role, Site
from b2ct.model.paths import DUMP_NOTE

_FOLDER: Final = "/var/lib/b2ct"
_OF_UPGRADE: Final = ("plan", "hosts", "stopped", "dump", "ready", "opened", "serving", "back")
#: Their lines are facts.
_TEXTS: Final = " ".join(
    ["update restore/choice restore/loaded removed/*", *(f"upgrade/{one}" for one in _OF_UPGRADE)]
)
_OF_ROLES: Final = "next-key/*"
QUESTION: Final = (
    f"! test -e {DUMP_NOTE} || echo {DUMP_NOTE}:\n"
    f"(cd {_FOLDER} && for file in {_TEXTS} shutdown {_OF_ROLES}; do"
    f" ! test -e $file || echo $file:; done; grep -H '' {_TEXTS}) 2>/dev/null"
)
REMOVE: Final = f"cd {_FOLDER} && rm -f {_TEXTS} shutdown"
#: With this fact, work is reported and keeps nothing out.
HARMLESS: Final = "harmless"


def read(site: Site, node: str, answer: str) -> Iterator[tuple[str, str, dict[str, str]]]:
    """Iterate over command, subject and facts in a node's answer to :data:`QUESTION`."""
    files: dict[str, str] = {}
    for line in answer.splitlines():
        path, _, content = line.partition(":")
        files[path] = f"{files.get(path, '')}\n{content}".lstrip()
    if "update" in files:
        # The padding supplies fields that the file lacks.
        action, boot, *_ = *files["update"].split(), "", ""
        resume = {"resume": "yes"} if action == "resume" else {}
        yield "update", node, {"boot": boot, **resume}
    if "restore/choice" in files:
        loaded = {"loaded": files["restore/loaded"]} if "restore/loaded" in files else {}
        yield "restore", "", {"choice": files["restore/choice"], **loaded}
    if DUMP_NOTE in files:
        yield "database restore", "", {}
    if "upgrade/plan" in files:
        facts = {one: files[f"upgrade/{one}"] for one in _OF_UPGRADE if f"upgrade/{one}" in files}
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
            of_pair = name != "batch" and node in site.ha_nodes
            yield "rotate", "pair" if of_pair else name, {}
