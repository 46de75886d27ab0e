"""Package lint rules: sources are encrypted, and package groups exist in the release."""

from __future__ import annotations

from difflib import get_close_matches

from b2ct.render.el.facts import ENVIRONMENTS, FACTS, GROUPS
from b2ct.render.el.parse import ParsedKickstart
from b2ct.render.fragments import Findings

_URL_OPTIONS = ("--url", "--baseurl", "--mirrorlist", "--metalink")


def problems(parsed: ParsedKickstart) -> Findings:
    """Yield the problems of the install source and of %packages."""
    for command in parsed.commands:
        if command.name not in {"url", "repo"}:
            continue
        if "--noverifyssl" in command.tokens:
            yield (
                command.number,
                "--noverifyssl accepts packages from any server that answers",
                "remove it; give the mirror a certificate that the installer knows",
            )
        for option in _URL_OPTIONS:
            yield from _check_url_scheme(parsed, command.number, command.option(option) or "")
    yield from _check_package_groups(parsed)


def _check_url_scheme(parsed: ParsedKickstart, line_number: int, url: str) -> Findings:
    """Yield a finding if a URL is unencrypted, or uses https on a release that needs http."""
    facts = FACTS[parsed.major]
    if facts.https_mirror and url.startswith(("http://", "ftp://")):
        yield (
            line_number,
            f"{url} is not encrypted, and the installer checks no package signature",
            "use an https:// mirror",
        )
    if not facts.https_mirror and url.startswith("https://") and url:
        yield (
            line_number,
            f"the installer of EL {parsed.major} opens the network by itself for http:// only, "
            f"not for {url}",
            f"give a http:// mirror in your own network: install.mirrors.centos-{parsed.major}",
        )


def _check_package_groups(parsed: ParsedKickstart) -> Findings:
    """Yield a finding for each group or environment in %packages that the release lacks."""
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
            valid_names = environments if name.startswith("^") else groups
            name = name.removeprefix("^")
            if name in valid_names:
                continue
            close_matches = get_close_matches(name, valid_names, n=1)
            if not close_matches:
                close_matches = get_close_matches(name, groups | environments, n=1)
            hint = (
                f"did you mean {close_matches[0]}?"
                if close_matches
                else f"known: {', '.join(sorted(valid_names))}"
            )
            kind = "environment" if valid_names is environments else "package group"
            yield (
                section.number + offset,
                f"EL {parsed.major} has no {kind} {name}",
                hint,
            )
