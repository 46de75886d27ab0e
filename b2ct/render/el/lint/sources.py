"""Packages: encrypted sources, and groups that exist in the release."""

from __future__ import annotations

from difflib import get_close_matches

from b2ct.render.el.facts import ENVIRONMENTS, FACTS, GROUPS
from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings

_ADDRESSES = ("--url", "--baseurl", "--mirrorlist", "--metalink")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of the install source and of %packages."""
    for command in parsed.commands:
        if command.name not in {"url", "repo"}:
            continue
        if "--noverifyssl" in command.words:
            yield (
                command.number,
                "--noverifyssl accepts packages from any server that answers",
                "remove it; give the mirror a certificate that the installer knows",
            )
        for name in _ADDRESSES:
            yield from _address(parsed, command.number, command.option(name) or "")
    yield from _groups(parsed)


def _address(parsed: ParsedKickstart, number: int, address: str) -> Findings:
    facts = FACTS[parsed.major]
    if facts.https_mirror and address.startswith(("http://", "ftp://")):
        yield (
            number,
            f"{address} is not encrypted, and the installer checks no package signature",
            "use an https:// mirror",
        )
    if not facts.https_mirror and address.startswith("https://") and address:
        yield (
            number,
            f"the installer of EL {parsed.major} opens the network by itself for http:// only, "
            f"not for {address}",
            f"give a http:// mirror in your own network: install.mirrors.centos-{parsed.major}",
        )


def _groups(parsed: ParsedKickstart) -> Findings:
    groups = GROUPS[parsed.major]
    environments = ENVIRONMENTS[parsed.major]
    for section in parsed.sections:
        if section.name != "%packages":
            continue
        for offset, line in enumerate(section.body, 1):
            without_comment = line.split("#")[0].strip()
            name, _, _ = without_comment.partition(" --")
            if not name.startswith(("@", "-@")):
                continue
            name = name.lstrip("-").removeprefix("@")
            known = environments if name.startswith("^") else groups
            name = name.removeprefix("^")
            if name in known:
                continue
            close = get_close_matches(name, known, n=1)
            if not close:
                close = get_close_matches(name, groups | environments, n=1)
            guess = f"did you mean {close[0]}?" if close else f"known: {', '.join(sorted(known))}"
            kind = "environment" if known is environments else "package group"
            yield (
                section.number + offset,
                f"EL {parsed.major} has no {kind} {name}",
                guess,
            )
