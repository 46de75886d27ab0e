"""Read and validate a kickstart that the admin has written, for a medium that starts it."""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pykickstart.constants import KS_SCRIPT_PRE

from b2ct.errors import B2ctError, Note, Problem, ProblemsError
from b2ct.render.el import own_disks
from b2ct.render.el.lint import secrets
from b2ct.render.el.parse import Reading, read_lines
from b2ct.render.fragments import Findings

#: The most that `b2ct iso inspect` and `b2ct usb inspect` read.
_MAX_BYTES = 4 << 20
_PRESEED_LINE = re.compile(r"^d-i\s+\S+/", re.MULTILINE)
_INCLUDE = re.compile(r"\s*(?P<directive>%include|%ksappend)\s+['\"]?(?P<source>[^\s'\"]+)")
_URL = re.compile(r"(?:https?|ftp)://")
_SERIAL_CONSOLE = re.compile(r"ttyS\d+(?:,\d+[noe]?[5-8]?r?)?")
#: Where Anaconda mounts its source; an anaconda-ks.cfg names the DVD's AppStream there.
_MOUNTED_SOURCE = re.compile(r"file:///run/install/(?:repo|sources)\b")
#: Commands that mount a source other than the medium.
_MOUNTING_COMMANDS = ("harddrive", "nfs")
_STOP_COMMANDS = ("halt", "poweroff", "shutdown")


@dataclass(frozen=True)
class Target:
    """The medium that a kickstart must suit: its EL release, its kind, and how its menu starts."""

    major: int
    is_usb_key: bool
    is_unattended: bool
    has_packages: bool


@dataclass(frozen=True)
class OwnKickstart:
    """What a valid kickstart does. ``erases`` has sentences for the admin.

    ``serial_console`` is that of the installed system, if it has one.
    """

    erases: tuple[str, ...]
    notes: tuple[Note, ...]
    serial_console: str | None


def read_kickstart(file: Path) -> str:
    """Return a kickstart's text, which encodes to the file's bytes; refuse any other file."""
    try:
        with file.open("rb") as stream:
            raw = stream.read(_MAX_BYTES + 1)
    except OSError as error:
        raise B2ctError(f"cannot read {file}: {error.strerror}", "name a kickstart file") from None
    if len(raw) > _MAX_BYTES:
        hint = "name the text file with --kickstart, and an ISO with --base"
        raise B2ctError(f"{file} is larger than {_MAX_BYTES >> 20} MiB", hint)

    def refusal(line: int, message: str, hint: str) -> ProblemsError:
        return ProblemsError([Problem(str(file), line, message, hint)])

    save_hint = "save it as UTF-8, without a byte order mark (BOM)"
    if raw.startswith(codecs.BOM_UTF8) or b"\0" in raw:
        raise refusal(1, "Anaconda cannot read this encoding", save_hint)
    try:
        text = raw.decode()
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise refusal(line, "Anaconda cannot read this line's encoding", save_hint) from None
    if preseed_line := _PRESEED_LINE.search(text):
        raise refusal(
            text.count("\n", 0, preseed_line.start()) + 1,
            "this is a preseed for Debian, not a kickstart",
            "for Debian, describe the servers with b2ct new, and leave out --kickstart",
        )
    return text


def validate_kickstart(file: Path, text: str, target: Target) -> OwnKickstart:
    """Validate a kickstart for a medium. What pykickstart only warns about becomes a note.

    :raises ProblemsError: everything that would stop the installer, or that is unsafe.
    """
    lines = text.splitlines()
    reading = read_lines(f"RHEL{target.major}", lines)
    handler = reading.handler
    pre_scripts = "".join(item.script for item in handler.scripts if item.type == KS_SCRIPT_PRE)
    includes = {
        number: match for number, line in enumerate(lines, 1) if (match := _INCLUDE.match(line))
    }
    syntax_hint = f"correct it for Enterprise Linux {target.major}"
    findings = {line: (message, syntax_hint) for line, message in reading.errors}
    # A secret replaces the syntax error of its line, which might quote it.
    findings |= {line: (message, hint) for line, message, hint in _secrets(reading, lines)}
    problems = [Problem(str(file), line, *finding) for line, finding in findings.items()]
    if not reading.errors:
        further_findings = [
            *_line_ends(handler, text),
            *_missing_includes(includes, pre_scripts),
            *_missing_packages(reading, target),
            *_restart(reading, target, last_include=max(includes, default=0)),
            *(own_disks.usb_key_problems(handler, pre_scripts) if target.is_usb_key else ()),
        ]
        if not reading.commands and not includes:
            further_findings.append((0, "it has no kickstart command", "name a whole kickstart"))
        problems += [Problem(str(file), *finding) for finding in further_findings]
    if problems:
        raise ProblemsError(problems)
    notes = [Note(str(file), line, message) for line, message in reading.warnings]
    notes += [
        Note(str(file), line, "the installer gets this part later, so it is not validated")
        for line in includes
    ]
    erases = own_disks.erased_disks(handler, has_includes=bool(includes))
    return OwnKickstart(tuple(erases), tuple(sorted(notes)), _serial_console(handler))


def _secrets(reading: Reading, lines: Sequence[str]) -> Findings:
    """Yield a finding for each line with a secret."""
    for number, line in enumerate(lines, 1):
        words = reading.commands.get(number)
        problem = next(secrets.command_problems(words), None) if words else None
        if problem := problem or secrets.line_problem(line):
            yield number, *problem


def _line_ends(handler: Any, text: str) -> Findings:  # noqa: ANN401 - pykickstart has no types
    """Yield a finding if Windows line ends would reach a script; commands tolerate them."""
    if handler.scripts and "\r\n" in text:
        yield (
            handler.scripts[0].lineno,
            "the file has Windows line ends (CRLF), with which this script would fail",
            r"convert it: sed -i 's/\r$//' FILE",
        )


def _missing_includes(includes: dict[int, re.Match[str]], pre_scripts: str) -> Findings:
    """Yield a finding for each included file that the installer would not get."""
    for number, include in includes.items():
        source = include["source"]
        if include["directive"] == "%ksappend":
            yield (
                number,
                "the installer reads %ksappend before it has a network, and the medium has only"
                " this file",
                "paste that text here, or write %include with its URL",
            )
            continue
        path = Path(source)
        is_in_tmp = path.is_relative_to("/tmp")  # noqa: S108 - the installer's folder
        is_from_pre = path.is_absolute() and pre_scripts and (is_in_tmp or path.name in pre_scripts)
        if not is_from_pre and not _URL.match(source):
            yield (
                number,
                f"{source} will not be on the medium, and no %pre script writes it",
                "paste its text here; ksflatten -c FILE does that for every %include",
            )


def _missing_packages(reading: Reading, target: Target) -> Findings:
    """Yield a finding for each line that expects a DVD's packages on a medium without them."""
    if target.has_packages and not target.is_usb_key:
        return
    with_dvd = "or use b2ct iso build with the DVD as --base"
    names = {words[0] for words in reading.commands.values()}
    for number, words in reading.commands.items():
        if words[0] == "cdrom":
            yield (
                number,
                "cdrom installs the packages of a DVD, but this medium is not one",
                f"write url --url=https://MIRROR/…/BaseOS/x86_64/os/, {with_dvd}",
            )
        elif any(map(_MOUNTED_SOURCE.search, words)) and names.isdisjoint(_MOUNTING_COMMANDS):
            yield (
                number,
                "this repository is on a DVD, but this medium is not one",
                f"write the address of a mirror in place of file://…, {with_dvd}",
            )


def _restart(reading: Reading, target: Target, *, last_include: int) -> Findings:
    """Yield a finding if an unattended installation may end with a restart."""
    line_by_command = {words[0]: number for number, words in reading.commands.items()}
    # The last of these commands counts, and an included file may have another one.
    last_restart = max(line_by_command.get("reboot", 0), last_include)
    last_stop = max(line_by_command.get(name, 0) for name in _STOP_COMMANDS)
    if target.is_unattended and last_stop <= last_restart:
        yield (
            last_restart,
            "with --unattended, a server that restarts from the medium is erased again",
            "write poweroff as the file's last line, or leave out --unattended",
        )


def _serial_console(handler: Any) -> str | None:  # noqa: ANN401 - pykickstart has no types
    """Return the last console of ``bootloader --append``, if that is a serial port."""
    consoles = re.findall(r"(?<!\S)console=(\S+)", handler.bootloader.appendLine or "")
    return consoles[-1] if consoles and _SERIAL_CONSOLE.fullmatch(consoles[-1]) else None
