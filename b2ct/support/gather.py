"""Ask the workstation and the nodes for the files of a support bundle. Nothing is changed."""

from __future__ import annotations

import platform
import re
import shlex
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from importlib import metadata
from pathlib import Path
from typing import Final

from b2ct import __version__, verify
from b2ct.deploy.state import state_folder
from b2ct.load.site import parse_site
from b2ct.load.text import decode
from b2ct.load.vault import vault_texts
from b2ct.load.vault_passwords import PASSWORD_HINT
from b2ct.maintain import status
from b2ct.maintain.site import RunningSite
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import AT_ONCE
from b2ct.support.text_filter import TextFilter
from b2ct.verify.denials import ASK_DENIALS
from iso_builder.progress import Progress

_NODE_S: Final = 600.0
_LOGS: Final = 5
_LOG_BYTES: Final = 1_000_000
#: The first starts a VM, and the others are about users' objects.
_NOT_CHECKED: Final = ("vm", "leftovers", "storage_contents")
_PART: Final = re.compile(r"^(state|code|text|words) (?!\S*\.\.)(\S+)\n((?:\|.*\n)*)", re.MULTILINE)


@dataclass
class Gathered:
    """Texts by file name, by their kinds in collect.sh; ``problems`` say what is missing."""

    state: dict[str, str] = field(default_factory=dict)
    code: dict[str, str] = field(default_factory=dict)
    text: dict[str, str] = field(default_factory=dict)
    words: dict[str, str] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


def gather(
    running: RunningSite, targets: Sequence[Target], progress: Progress
) -> tuple[dict[str, str], list[str]]:
    """Return the files without secrets, by name, and the reasons why others are missing."""
    secrets = vault_texts(running.loaded.path.parent, running.vault)
    found = Gathered(state={"versions.txt": _versions()}, text=dict(_own_logs(running)))
    answering = _ask_nodes(running, targets, found, progress)
    if answering:
        progress("status", 0, 0)
        _attempt("status", found, lambda: status.status(running).as_text())
        _attempt("verify", found, lambda: _verify(running, answering, found, progress))
    known = [*(secrets or ()), running.login.become_password or ""]
    known += [secret for target in running.fleet.targets for secret in target.secrets]
    text_filter = TextFilter(known)
    files = {name: text_filter.state(text) for name, text in found.state.items()}
    problems = [text_filter.state(problem) for problem in found.problems]
    if secrets is None:
        return files, [*problems, f"logs and site.yml need the vault password; {PASSWORD_HINT}"]
    files |= {name: text_filter.state(text) for name, text in found.code.items()}
    site = running.site
    names = (site.site.name, site.site.domain, *site.nodes, *site.networks, *site.hardware)
    for text in (*files.values(), *found.words.values(), *names):
        text_filter.learn(text)
    file = str(running.loaded.path)
    document = parse_site(decode(running.loaded.path.read_bytes(), file), file)
    files["site.yml"] = text_filter.site(document.written)
    for done, (name, text) in enumerate(found.text.items(), 1):
        files[name] = text_filter.text(text)
        progress("remove secrets", done, len(found.text))
    return files, problems


def _versions() -> str:
    packages = sorted({f"{package.name} {package.version}" for package in metadata.distributions()})
    python = f"Python {platform.python_version()}"
    return "\n".join([f"b2ct {__version__}", python, platform.platform(), "", *packages, ""])


def _own_logs(running: RunningSite) -> Iterator[tuple[str, str]]:
    folder = state_folder(running.loaded.path, running.site.site.name)
    for log in sorted(folder.glob("*.log"), key=lambda log: log.stat().st_mtime)[-_LOGS:]:
        yield f"logs/{log.name}", last_lines(log.read_bytes(), _LOG_BYTES).decode(errors="replace")


def last_lines(content: bytes, limit: int) -> bytes:
    """Return the whole lines among the last ``limit`` bytes."""
    return content if len(content) <= limit else content[-limit - 1 :].partition(b"\n")[2]


def _ask_nodes(
    running: RunningSite, targets: Sequence[Target], found: Gathered, progress: Progress
) -> tuple[Target, ...]:
    """Add the nodes' files, and return the nodes that have answered."""
    script = Path(__file__).with_name("collect.sh").read_text("utf-8")
    command = shlex.join(["sh", "-c", script, "collect", ASK_DENIALS])
    answering = []
    progress("collect", 0, len(targets))
    with ThreadPoolExecutor(AT_ONCE) as pool:
        answers = pool.map(
            lambda target: running.hosts.run(target.name, command, timeout_s=_NODE_S), targets
        )
        for done, (target, answer) in enumerate(zip(targets, answers, strict=True), 1):
            if answer.error:
                found.problems.append(f"{target.name} does not answer: {answer.error}")
            else:
                answering.append(target)
                if answer.code:
                    found.problems.append(f"{target.name} stopped with exit code {answer.code}")
            for kind, name, lines in _PART.findall(f"{answer.text}\n"):
                if text := re.sub(r"(?m)^\|", "", lines).rstrip():
                    getattr(found, kind)[f"nodes/{target.name}/{name}"] = f"{text}\n"
            progress("collect", done, len(targets))
    return tuple(answering)


def _attempt(command: str, found: Gathered, report: Callable[[], str]) -> None:
    try:
        found.text[f"{command}.txt"] = report()
    except Exception:  # this may be the bug that the admin wants to report
        found.text[f"{command}.txt"] = traceback.format_exc()
        found.problems.append(f"b2ct {command} has stopped with an error")


def _verify(
    running: RunningSite, targets: tuple[Target, ...], found: Gathered, progress: Progress
) -> str:
    every_area = verify.find_areas(running.loaded.path.parent, ())
    areas = tuple(area for area in every_area if area.name not in _NOT_CHECKED)
    fleet = replace(running.fleet, targets=targets)
    limits = verify.Limits(narrow=True, old_checks=False)
    report = verify.verify(
        running.site, fleet, areas, limits, progress, shared=running.hosts.sockets
    )
    found.state["checks.txt"] = "".join(
        f"{check.host} {check.outcome} {check.ident.partition('[')[0]}\n" for check in report.checks
    )
    return verify.text(report, verbose=False, all_details=True)
