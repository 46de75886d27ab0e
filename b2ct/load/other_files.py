"""Recognise a file that is not a site file, and name the command that takes it."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Final

from b2ct.errors import Problem

_HEAD_BYTES: Final = 1 << 16
_SITE_SECTION: Final = re.compile(r"^(?:plugin: *\W?b2ct|(?:site|networks|nodes|install):)", re.M)
PLAIN_INVENTORY_HINT: Final = (
    "b2ct's commands need a site.yml, which b2ct new writes. To use this inventory, run:"
    " ansible-playbook -i {file} PLAYBOOK (docs/guides/use-plain-ansible.md)"
)
_SERVER_LIST_HINT: Final = "add its servers to a site with: b2ct discover {file} SITE"
#: For each kind of file: its suffixes, a pattern in its text, its description, and a hint.
_OTHER_FILE_KINDS: Final = (
    (
        (),
        r"\A\$ANSIBLE_VAULT;",
        "an encrypted vault",
        "name the site's folder; to read this file, run: b2ct vault view {file}",
    ),
    ((".csv", ".tsv", ".xlsx"), r"(?!)", "a list of servers", _SERVER_LIST_HINT),
    (
        (),
        r"^%(?:packages|pre|post)\b|^d-i ",
        "a kickstart or preseed file",
        "to boot a kickstart: b2ct iso build --kickstart {file}; b2ct kickstart SITE writes both"
        " kinds from a site.yml",
    ),
    (
        (".ini",),
        r"^\[[\w-]+(?::vars|:children)?\]\s*$|^[\w.-]+ +ansible_\w+=",
        "an Ansible inventory in INI format",
        PLAIN_INVENTORY_HINT,
    ),
    (
        (),
        r"^- +hosts:|^- +name:.*\n +hosts:|^[- ] +[\w.]*import_playbook:",
        "an Ansible playbook",
        "name the site's folder; to run this playbook: ansible-playbook -i SITE/site.yml {file}",
    ),
    (
        (),
        r"^[\w-]+:\s*\n +(?:hosts|children):",
        "an Ansible inventory in YAML",
        PLAIN_INVENTORY_HINT,
    ),
)


def other_file_problem(raw: bytes, file: Path) -> Problem | None:
    """Return a problem that says what an unloadable file really is, e.g. a playbook.

    Return None if the file may be meant as a site file.
    """
    text = raw[:_HEAD_BYTES].decode("utf-8-sig", "replace")
    if _SITE_SECTION.search(text):
        return None
    for suffixes, pattern, description, hint in _OTHER_FILE_KINDS:
        if file.suffix.lower() in suffixes or re.search(pattern, text, re.MULTILINE):
            remedy = hint.format(file=shlex.quote(str(file)))
            return Problem(str(file), 1, f"this is {description}, not a site file", remedy)
    return None
