"""`b2ct check`: validate a site's files, and report all problems in one run."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import astuple, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import click

from b2ct.commands._options import json_option, site_argument, vault_options
from b2ct.data import SITE_CHECKS
from b2ct.errors import B2ctError, Fault, NewerFormatError, Note, Problem, ProblemsError
from b2ct.image.age import age_notes
from b2ct.lab.settings import check_settings
from b2ct.load import LoadedSite, VaultOptions, check_vault, read_site, site_file
from b2ct.load.site import SITE_FILE
from b2ct.load.variable_files import variable_notes
from b2ct.text.console import human_count

EXIT_PROBLEMS = 2


@dataclass
class _Findings:
    """The site, if it could be read, with its problems and notes."""

    loaded: LoadedSite | None = None
    problems: list[Problem] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)

    def add(self, notes: Iterable[Note]) -> None:
        """Record the notes, but count each ``Fault`` among them as a problem.

        A ``Fault`` is a part of the cloud that cannot work as configured. Other commands tolerate
        it.
        """
        for note in notes:
            if isinstance(note, Fault):
                self.problems.append(Problem(*astuple(note)))
            else:
                self.notes.append(note)


@click.command()
@site_argument
@json_option("Report as one JSON object.")
@vault_options
def command(site: Path, *, as_json: bool, vault: VaultOptions) -> None:
    """Validate site.yml, vault.yml and lab.yml, and report all problems in one run.

    Each problem is reported with its file, line, cause and remedy. Notes are advice, for example
    about an outdated system image, and do not fail the check. vault.yml is checked only if you
    supply the vault password.

    A template or worker that no hypervisor can run counts as a problem here, but blocks no other
    command.

    The exit code is 0 if the site has no problems, otherwise 2.

    \b
    Example:
      b2ct check torino
      b2ct check inventories/torino/site.yml --json
    """
    if not as_json:
        checked_site(site, vault)
        return
    findings = _check_site(site, vault)
    click.echo(json.dumps(_findings_as_json(findings), indent=2, ensure_ascii=False))
    if findings.problems:
        click.get_current_context().exit(EXIT_PROBLEMS)


def checked_site(site: Path, vault: VaultOptions) -> LoadedSite:
    """Check a site's files, print the notes and a summary, and return the site.

    :raises ProblemsError: with every problem.
    """
    findings = _check_site(site, vault)
    for note in findings.notes:
        click.echo(str(note))
    if findings.problems:
        raise ProblemsError(findings.problems)
    assert findings.loaded is not None
    model = findings.loaded.site
    counts = (
        f"{human_count(len(model.nodes), 'node')} on {human_count(len(model.networks), 'network')}"
    )
    notes_count = f", {human_count(len(findings.notes), 'note')}" if findings.notes else ""
    click.echo(f"{findings.loaded.path}: {counts}, no problems{notes_count}.")
    return findings.loaded


def _check_site(site: Path, vault: VaultOptions) -> _Findings:
    """Validate site.yml, vault.yml and lab.yml, and return their problems and notes.

    The other two files are checked even if site.yml is invalid, unless its format is too new for
    this b2ct.
    """
    findings = _Findings()
    path = site_file(site)
    try:
        findings.loaded = read_site(path)
        findings.add(findings.loaded.notes)
        findings.notes += age_notes(findings.loaded.site)
        findings.add(variable_notes(path.parent, findings.loaded.site, vault))
    except NewerFormatError as error:
        return _Findings(problems=list(error.problems))
    except ProblemsError as error:
        findings.problems += error.problems
        findings.add(error.faults)
    model = findings.loaded.site if findings.loaded else None
    sibling_checks: list[Callable[[], Iterable[Note]]] = [
        partial(check_vault, path.parent, model, vault),
        partial(_check_own_checks, path.parent / SITE_CHECKS),
    ]
    # A site file that is not named site.yml may be a draft, which lab.yml need not match.
    if path.name == SITE_FILE:
        sibling_checks.append(partial(check_settings, path, model))
    for check_file in sibling_checks:
        try:
            findings.add(check_file())
        except ProblemsError as error:
            findings.problems += error.problems
    return findings


def _check_own_checks(folder: Path) -> list[Note]:
    """Refuse retired names in the site's own checks, and note why a file cannot be used."""
    if not folder.is_dir():
        return []
    from b2ct.verify.areas import areas

    try:
        areas([folder])
    except ProblemsError:
        raise
    except B2ctError as error:
        return [Note(str(folder), 0, error.message, error.hint)]
    return []


def _findings_as_json(findings: _Findings) -> dict[str, Any]:
    return {
        "site": findings.loaded.site.site.name if findings.loaded else None,
        "problems": [_as_json(problem) for problem in sorted(findings.problems)],
        "notes": [_as_json(note) for note in sorted(findings.notes)],
    }


def _as_json(problem: Problem) -> dict[str, Any]:
    return {key: getattr(problem, key) for key in ("file", "line", "message", "hint")}
