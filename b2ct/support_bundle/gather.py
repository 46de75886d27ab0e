"""Collect the files of a support bundle from the workstation and the nodes. Nothing is changed."""

from __future__ import annotations

import platform
import re
import shlex
import traceback
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from importlib import metadata
from pathlib import Path
from typing import Final

from b2ct import __version__, verify
from b2ct.deploy.state import state_folder
from b2ct.load.site import parse_site
from b2ct.load.text import decode
from b2ct.load.vault_file import site_secrets
from b2ct.load.vault_passwords import PASSWORD_HINT
from b2ct.maintain import status
from b2ct.maintain.site import RunningSite
from b2ct.remote.fleet import Target
from b2ct.remote.hosts import MAX_CONNECTIONS
from b2ct.support_bundle.text_filter import TextFilter, secret_settings
from b2ct.verify.denials import DENIALS_COMMAND
from iso_builder.progress import Progress

_NODE_TIMEOUT_S: Final = 600.0
_MAX_LOG_FILES: Final = 5
_MAX_LOG_BYTES: Final = 1_000_000
#: The area "vm" starts a VM, and the others are about users' objects.
_SKIPPED_AREAS: Final = ("vm", "leftovers", "storage_contents")
_FILE_SECTION: Final = re.compile(
    r"^(state|code|text|words) (?!\S*\.\.)(\S+)\n((?:\|.*\n)*)", re.MULTILINE
)
#: The lines that collect.sh adds to a file.
_CUT_MARK: Final = "(b2ct: cut)"
_TIMEOUT_MARK: Final = "(b2ct: no answer within 20 s)"
#: What no bundle has; its table of contents says so.
OMITTED: Final = (
    "vault.yml, group_vars, host_vars, lab.yml, and the comments of site.yml",
    f"older logs: rotated ones, and all but the newest {_MAX_LOG_FILES} of b2ct's and of the VMs'",
    "debug messages, and the continuation lines of messages in OpenNebula's logs and the journal",
    f"the checks of the areas {', '.join(_SKIPPED_AREAS)}",
)


@dataclass(frozen=True)
class Contents:
    """A bundle's files without secrets, the names of the ``cut`` ones, and what is missing."""

    files: dict[str, str]
    cut: set[str]
    problems: list[str]


@dataclass
class Gathered:
    """The files collected for a support bundle, by name, grouped by how they are filtered.

    ``state`` (a node's status) and ``code`` (text from packages) should have no secrets, so only
    known ones are removed. ``text``, such as logs, may have any secret, so only known words are
    kept. ``words`` only adds to the known words, and is not packed. ``problems`` say what could not
    be collected, and ``cut`` names the files of which only the end was read.
    """

    state: dict[str, str] = field(default_factory=dict)
    code: dict[str, str] = field(default_factory=dict)
    text: dict[str, str] = field(default_factory=dict)
    words: dict[str, str] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    cut: set[str] = field(default_factory=set)


def gather(running: RunningSite, targets: Sequence[Target], progress: Progress) -> Contents:
    """Collect a support bundle's files without secrets.

    Files that describe state only lose the known secrets. Logs and site.yml keep only known words,
    which the filter first learns from the trusted files. Without the vault password its secrets
    cannot be recognised, so only the state files are returned.
    """
    secrets = site_secrets(running.loaded.path.parent, running.vault)
    gathered = Gathered(state={"versions.txt": _versions()})
    _add_workstation_logs(running, gathered)
    answering = _collect_from_nodes(running, targets, gathered, progress)
    if answering:
        progress("status", 0, 0)
        _add_report("status", gathered, lambda: status.status(running).as_text())
        _add_report("verify", gathered, lambda: _run_verify(running, answering, gathered, progress))
    file = str(running.loaded.path)
    document = parse_site(decode(running.loaded.path.read_bytes(), file), file)
    known_secrets = [*(secrets or ()), running.login.become_password or ""]
    known_secrets += secret_settings(document.written)
    known_secrets += [secret for target in running.fleet.targets for secret in target.secrets]
    text_filter = TextFilter(known_secrets)
    files = {name: text_filter.state(text) for name, text in gathered.state.items()}
    problems = [text_filter.state(problem) for problem in gathered.problems]
    if secrets is None:
        problems.append(f"logs and site.yml need the password of every vault; {PASSWORD_HINT}")
        return Contents(files, gathered.cut, problems)
    files |= {name: text_filter.state(text) for name, text in gathered.code.items()}
    site = running.site
    site_names = (site.site.name, site.site.domain, *site.nodes, *site.networks, *site.hardware)
    for text in (*files.values(), *gathered.words.values(), *site_names):
        text_filter.learn(text)
    files["site.yml"] = text_filter.site(document.written)
    for count, (name, text) in enumerate(gathered.text.items(), 1):
        files[name] = text_filter.text(text)
        progress("remove secrets", count, len(gathered.text))
    return Contents(files, gathered.cut, problems)


def _versions() -> str:
    """Return the versions of b2ct, Python, the OS and all installed Python packages."""
    packages = sorted({f"{package.name} {package.version}" for package in metadata.distributions()})
    python = f"Python {platform.python_version()}"
    return "\n".join([f"b2ct {__version__}", python, platform.platform(), "", *packages, ""])


def _add_workstation_logs(running: RunningSite, gathered: Gathered) -> None:
    """Add the last lines of each of the site's newest local logs."""
    folder = state_folder(running.loaded.path, running.site.site.name)
    for log in sorted(folder.glob("*.log"), key=lambda log: log.stat().st_mtime)[-_MAX_LOG_FILES:]:
        name = f"logs/{log.name}"
        content = log.read_bytes()
        gathered.text[name] = last_lines(content, _MAX_LOG_BYTES).decode(errors="replace")
        if len(content) > _MAX_LOG_BYTES:
            gathered.cut.add(name)


def last_lines(content: bytes, limit: int) -> bytes:
    """Return the complete lines within the last ``limit`` bytes."""
    return content if len(content) <= limit else content[-limit - 1 :].partition(b"\n")[2]


def _collect_from_nodes(
    running: RunningSite, targets: Sequence[Target], gathered: Gathered, progress: Progress
) -> tuple[Target, ...]:
    """Run collect.sh on the nodes, add its files to ``gathered``, and return those that answer.

    The script prints each file as a line ``KIND NAME``, followed by its lines, each with the prefix
    ``|``. KIND is a field of ``gathered``.
    """
    script = Path(__file__).with_name("collect.sh").read_text("utf-8")
    command = shlex.join(["sh", "-c", script, "collect", DENIALS_COMMAND])
    answering = []
    progress("collect", 0, len(targets))
    with ThreadPoolExecutor(MAX_CONNECTIONS) as pool:
        results = pool.map(
            lambda target: running.hosts.run(target.name, command, timeout_s=_NODE_TIMEOUT_S),
            targets,
        )
        for count, (target, result) in enumerate(zip(targets, results, strict=True), 1):
            if result.error:
                gathered.problems.append(f"{target.name} does not answer: {result.error}")
            else:
                answering.append(target)
                if result.code:
                    gathered.problems.append(f"{target.name} stopped with exit code {result.code}")
            for kind, name, lines in _FILE_SECTION.findall(f"{result.text}\n"):
                _add_section(gathered, kind, f"nodes/{target.name}/{name}", lines)
            progress("collect", count, len(targets))
    return tuple(answering)


def _add_section(gathered: Gathered, kind: str, name: str, section: str) -> None:
    """Add one file of collect.sh's output, and note whether it is cut or its command hung."""
    lines = [line.removeprefix("|") for line in section.split("\n")]
    if _CUT_MARK in lines:
        gathered.cut.add(name)
    if _TIMEOUT_MARK in lines and kind != "words":
        gathered.problems.append(f"{name}: its command did not end within 20 s")
    text = "\n".join(line for line in lines if line != _CUT_MARK).rstrip()
    if text or name in gathered.cut:
        getattr(gathered, kind)[name] = f"{text}\n"


def _add_report(command: str, gathered: Gathered, report: Callable[[], str]) -> None:
    """Add a command's report to the bundle; if the command crashes, add its traceback."""
    try:
        gathered.text[f"{command}.txt"] = report()
    except Exception:  # this may be the bug that the admin wants to report
        gathered.text[f"{command}.txt"] = traceback.format_exc()
        gathered.problems.append(f"b2ct {command} has stopped with an error")


def _run_verify(
    running: RunningSite, targets: tuple[Target, ...], gathered: Gathered, progress: Progress
) -> str:
    """Run the checks of `b2ct verify`, add their outcomes as checks.txt, and return the report.

    The areas that start a VM or concern users' objects are skipped.
    """
    all_areas = verify.find_areas(running.loaded.path.parent, ())
    areas = tuple(area for area in all_areas if area.name not in _SKIPPED_AREAS)
    fleet = replace(running.fleet, targets=targets)
    limits = verify.Limits(narrow=True)
    report = verify.verify(
        running.site, fleet, areas, limits, progress, shared=running.hosts.sockets
    )
    gathered.state["checks.txt"] = "".join(
        f"{check.host} {check.outcome} {check.ident.partition('[')[0]}\n" for check in report.checks
    )
    return verify.text(report, verbose=False, all_details=True)
