"""Validate a :class:`~iso_builder.plan.MediaPlan` before anything is built from it.

Titles, paths and arguments are written into the scripts of three boot loaders, so characters that
have a special meaning in any of them are refused.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator

from iso_builder.errors import MediaError
from iso_builder.plan import BootEntry, MediaPlan

#: ISO 9660 volume labels have up to 32 characters. These characters need no escape in any loader.
_VALID_LABEL = re.compile(r"[A-Za-z0-9_.-]{1,32}")
_VALID_IDENT = re.compile(r"[a-z0-9-]+")
_RESERVED_IDENTS = ("local", "title")
_VALID_PATH = re.compile(r"(?:/[A-Za-z0-9_.+-]{1,64})+")
#: Characters without a special meaning on command lines of isolinux, grub 2 and grub legacy.
_VALID_ARGUMENTS = re.compile(r"(?:[A-Za-z0-9 _.,:/=@%+~^!\[\]()-]|\\x[0-9A-Fa-f]{2})*")
_VALID_SERIAL_CONSOLE = re.compile(r"[A-Za-z0-9]+(?:,[0-9]+[noe]?[5-8]?r?)?")
_MAX_TITLE_LENGTH = 120
_MAX_TIMEOUT_S = 3600


def _path_problem(path: str) -> str:
    """Return why a path on the medium is invalid, or "" if it is valid."""
    if not _VALID_PATH.fullmatch(path):
        return "is not an absolute path of letters, digits and _ . + - on the medium"
    if any(part in (".", "..") for part in path.split("/")):
        return "has a . or .. in it"
    return ""


def _title_problem(title: str) -> str:
    """Return why a menu title is invalid, or "" if it is valid."""
    if not title.strip():
        return "is empty"
    if not title.isprintable():
        return "has a control character or a line break in it"
    if len(title) > _MAX_TITLE_LENGTH:
        return f"is longer than {_MAX_TITLE_LENGTH} characters"
    return ""


def _entry_problems(
    entry: BootEntry, added_paths: Container[str], existing_paths: Container[str]
) -> Iterator[str]:
    """Yield what is wrong with a boot entry's ID, title, paths and kernel arguments."""
    name = f"entry {entry.ident!r}"
    if not _VALID_IDENT.fullmatch(entry.ident):
        yield f"{name}: an ident has only a-z, 0-9 and -"
    if entry.ident in _RESERVED_IDENTS:
        yield f"{name}: this ident is reserved for the builder's own entry"
    if problem := _title_problem(entry.title):
        yield f"{name}: the title {entry.title!r} {problem}"
    paths = [entry.kickstart] if entry.kickstart else []
    for path in [*paths, *entry.initrds]:
        if problem := _path_problem(path):
            yield f"{name}: {path!r} {problem}"
        elif path not in added_paths and path not in existing_paths:
            yield f"{name}: {path} is not among the files of the medium"
    if not _VALID_ARGUMENTS.fullmatch(entry.arguments):
        unescaped = re.sub(r"\\x[0-9A-Fa-f]{2}", "", entry.arguments)
        illegal_characters = sorted(
            {character for character in unescaped if not _VALID_ARGUMENTS.fullmatch(character)}
        )
        character_list = " ".join(repr(character) for character in illegal_characters)
        yield (
            f"{name}: the boot loaders would not pass these characters of the arguments:"
            f" {character_list}"
        )


def plan_problems(plan: MediaPlan, existing: Container[str] = ()) -> list[str]:
    """Return the problems of the plan; ``existing`` are the paths that the medium already has."""
    problems = []
    if not _VALID_LABEL.fullmatch(plan.label):
        problems.append(
            f"the volume label {plan.label!r} must have 1 to 32 letters, digits or _ . - characters"
        )
    if problem := _title_problem(plan.title):
        problems.append(f"the title {plan.title!r} {problem}")
    if not plan.entries:
        problems.append("it has no boot entry")
    if plan.timeout_s is not None and not 0 <= plan.timeout_s <= _MAX_TIMEOUT_S:
        problems.append(f"the time-out of {plan.timeout_s} s is not within 0 to 3600 s")
    if plan.serial is not None and not _VALID_SERIAL_CONSOLE.fullmatch(plan.serial):
        problems.append(f"{plan.serial!r} is not a serial console such as ttyS0,115200n8")
    idents = [entry.ident for entry in plan.entries]
    problems += [
        f"the ident {ident!r} occurs twice"
        for ident in sorted(set(idents))
        if idents.count(ident) > 1
    ]
    for path in plan.files:
        parent_folders = [
            path[:position] for position in range(1, len(path)) if path[position] == "/"
        ]
        problems += [
            f"the file {path} would be in {folder}, which is a file"
            for folder in parent_folders
            if folder in plan.files
        ]
        if problem := _path_problem(path):
            problems.append(f"the file {path!r} {problem}")
        elif path in existing:
            problems.append(f"the file {path} is already on the base ISO")

    for entry in plan.entries:
        problems += _entry_problems(entry, plan.files, existing)
    return problems


def check_plan(plan: MediaPlan, existing: Container[str] = ()) -> None:
    """Raise a :class:`MediaError` that names every problem of the plan."""
    problems = plan_problems(plan, existing)
    if problems:
        problem_list = "".join(f"\n  - {problem}" for problem in problems)
        raise MediaError(f"the image cannot be built as planned:{problem_list}")
