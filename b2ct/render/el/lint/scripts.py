"""Scripts: a failure stops the installation, and %pre writes every included file."""

from __future__ import annotations

import re

from b2ct.render.el.parse import ParsedKickstart, Section
from b2ct.render.fragments import FOLDER, Findings

_SCRIPTS = frozenset({"%pre", "%post", "%pre-install"})
_MARKER = re.compile(r"\{\{|\{%[-+ ]|[-+ ]%\}")
_UNSAFE = re.compile(
    r"(?P<gpg>\bgpgcheck\s*=\s*0|--nogpgcheck\b)"
    r"|(?P<tls>\bsslverify\s*=\s*(?:0|false)|\bcurl\b[^|;]*\s(?:-k|--insecure)\b"
    r"|\bwget\b[^|;]*--no-check-certificate)"
    r"|(?P<selinux>\bsetenforce\s+0|\bSELINUX=(?:disabled|permissive))"
    r"|(?P<plain>\bbaseurl=http://)"
)
_UNSAFE_WORDS = ("gpgcheck", "sslverify", "curl", "wget", "setenforce", "SELINUX=", "baseurl=")
_PROBLEMS = {
    "gpg": ("a script switches the signature check of packages off", "leave gpgcheck=1"),
    "tls": ("a script switches the check of certificates off", "leave certificates checked"),
    "selinux": ("a script switches SELinux off", "leave it enforcing, and allow what is needed"),
    "plain": ("a script adds a repository without encryption", "use https://"),
}


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of script headers, includes, left template markers and disabled checks."""
    for section in parsed.sections:
        if section.name not in _SCRIPTS:
            continue
        if "--erroronfail" not in section.header.split():
            yield (
                section.number,
                f"the installation continues when {section.name} fails",
                f"write {section.header.strip()} --erroronfail",
            )
        yield from _lines(section)
    yield from _includes(parsed)
    yield from _leftovers(parsed)
    yield from _scrub(parsed)


def _lines(section: Section) -> Findings:
    # Most scripts have none of these words: searching the whole text first saves time.
    text = "\n".join(section.body)
    if not any(word in text for word in _UNSAFE_WORDS):
        return
    for offset, line in enumerate(section.body, 1):
        match = _UNSAFE.search(line)
        if match and match.lastgroup and not line.lstrip().startswith("#"):
            message, hint = _PROBLEMS[match.lastgroup]
            yield section.number + offset, message, hint


def _includes(parsed: ParsedKickstart) -> Findings:
    for include in parsed.includes:
        path = include.text
        if path.startswith(("http://", "https://", "ftp://")):
            yield (
                include.number,
                f"%include takes {path} from the network: that server decides what runs here",
                "put it into this kickstart",
            )
        elif not _written(parsed, path):
            yield (
                include.number,
                f"%include {path}: no %pre script writes this file",
                "write it in %pre, for every server that may boot this",
            )


def _written(parsed: ParsedKickstart, path: str) -> bool:
    name = path.removeprefix(FOLDER)
    if parsed.sets and path.startswith(FOLDER):
        return all(name in fragments.fragments for fragments in parsed.sets)
    writes = re.compile(
        rf"(?:>>?\s*|\btee\s+(?:-a\s+)?|\bof=)[\"']?{re.escape(path)}[\"']?(?:\s|$)"
    )
    return any(
        writes.search(line)
        for section in parsed.sections
        if section.name == "%pre"
        for line in section.body
    )


def _leftovers(parsed: ParsedKickstart) -> Findings:
    for number, line in enumerate(parsed.lines, 1):
        if "{" in line and _MARKER.search(line):
            yield (
                number,
                "a template's marker is left in the text",
                "this text was not rendered to its end: render it again",
            )


def _scrub(parsed: ParsedKickstart) -> Findings:
    post = [section for section in parsed.sections if section.name == "%post"]
    if not any("/root/anaconda-ks.cfg" in line for part in post for line in part.body):
        yield (
            0,
            "no %post script removes the copies of this kickstart that the installer leaves",
            "remove /root/anaconda-ks.cfg and /root/original-ks.cfg",
        )
