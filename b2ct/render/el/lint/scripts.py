"""Script lint rules: a failure stops the installation, and %pre writes every included file."""

from __future__ import annotations

import re

from b2ct.render.el.parse import ParsedKickstart, Section
from b2ct.render.fragments import FOLDER, Findings

_SCRIPT_SECTIONS = frozenset({"%pre", "%post", "%pre-install"})
_JINJA_MARKER = re.compile(r"\{\{|\{%[-+ ]|[-+ ]%\}")
_UNSAFE = re.compile(
    r"(?P<gpg>\bgpgcheck\s*=\s*0|--nogpgcheck\b)"
    r"|(?P<tls>\bsslverify\s*=\s*(?:0|false)|\bcurl\b[^|;]*\s(?:-k|--insecure)\b"
    r"|\bwget\b[^|;]*--no-check-certificate)"
    r"|(?P<selinux>\bsetenforce\s+0|\bSELINUX=(?:disabled|permissive))"
    r"|(?P<plain>\bbaseurl=http://)"
)
_UNSAFE_KEYWORDS = ("gpgcheck", "sslverify", "curl", "wget", "setenforce", "SELINUX=", "baseurl=")
_UNSAFE_MESSAGES = {
    "gpg": ("a script switches the signature check of packages off", "leave gpgcheck=1"),
    "tls": ("a script switches the check of certificates off", "leave certificates checked"),
    "selinux": ("a script switches SELinux off", "leave it enforcing, and allow what is needed"),
    "plain": ("a script adds a repository without encryption", "use https://"),
}


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each unsafe script or %include in a kickstart.

    Scripts must stop the installation if they fail, keep security checks on, and remove the
    installer's copies of the kickstart. No Jinja markup may be left.
    """
    for section in parsed.sections:
        if section.name not in _SCRIPT_SECTIONS:
            continue
        if "--erroronfail" not in section.header.split():
            yield (
                section.number,
                f"the installation continues when {section.name} fails",
                f"write {section.header.strip()} --erroronfail",
            )
        yield from _check_unsafe_commands(section)
    yield from _check_includes(parsed)
    yield from _check_jinja_markers(parsed)
    yield from _check_copies_removed(parsed)


def _check_unsafe_commands(section: Section) -> Findings:
    """Yield a finding for each script line that disables signature checks, TLS or SELinux."""
    # Most scripts have none of these keywords, so one search of the whole text saves time.
    text = "\n".join(section.body)
    if not any(keyword in text for keyword in _UNSAFE_KEYWORDS):
        return
    for offset, line in enumerate(section.body, 1):
        match = _UNSAFE.search(line)
        if match and match.lastgroup and not line.lstrip().startswith("#"):
            message, hint = _UNSAFE_MESSAGES[match.lastgroup]
            yield section.number + offset, message, hint


def _check_includes(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each %include of a URL, or of a file that %pre does not write."""
    for include in parsed.includes:
        path = include.text
        if path.startswith(("http://", "https://", "ftp://")):
            yield (
                include.number,
                f"%include takes {path} from the network: that server decides what runs here",
                "put it into this kickstart",
            )
        elif not _is_written_by_pre(parsed, path):
            yield (
                include.number,
                f"%include {path}: no %pre script writes this file",
                "write it in %pre, for every server that may boot this",
            )


def _is_written_by_pre(parsed: ParsedKickstart, path: str) -> bool:
    """Return whether a %pre script writes the file ``path``.

    In b2ct's kickstarts, %pre writes one set of files (fragments) per node into ``FOLDER``, and
    every set must have the file. Otherwise a redirection, ``tee`` or ``dd`` to the path counts.
    """
    name = path.removeprefix(FOLDER)
    if parsed.sets and path.startswith(FOLDER):
        return all(name in fragment_set.fragments for fragment_set in parsed.sets)
    write_pattern = re.compile(
        rf"(?:>>?\s*|\btee\s+(?:-a\s+)?|\bof=)[\"']?{re.escape(path)}[\"']?(?:\s|$)"
    )
    return any(
        write_pattern.search(line)
        for section in parsed.sections
        if section.name == "%pre"
        for line in section.body
    )


def _check_jinja_markers(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each line that still has Jinja markup."""
    for line_number, line in enumerate(parsed.lines, 1):
        if "{" in line and _JINJA_MARKER.search(line):
            yield (
                line_number,
                "a template's marker is left in the text",
                "this text was not rendered to its end: render it again",
            )


def _check_copies_removed(parsed: ParsedKickstart) -> Findings:
    """Yield a finding unless a %post script deals with the installer's copy of the kickstart."""
    post_sections = [section for section in parsed.sections if section.name == "%post"]
    if not any(
        "/root/anaconda-ks.cfg" in line for section in post_sections for line in section.body
    ):
        yield (
            0,
            "no %post script removes the copies of this kickstart that the installer leaves",
            "remove /root/anaconda-ks.cfg and /root/original-ks.cfg",
        )
