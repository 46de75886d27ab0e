"""Load and check a site.yml: the result is a Site, or all problems of the file at once."""

from __future__ import annotations

import stat
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from b2ct.check import Report, check
from b2ct.check.report import merge_notes
from b2ct.errors import B2ctError, Fault, Hazard, InstallFault, Note, Problem, ProblemsError
from b2ct.load.document import Document
from b2ct.load.explain import explain
from b2ct.load.other_files import PLAIN_INVENTORY_HINT, other_file_problem
from b2ct.load.own_steps import own_step_faults
from b2ct.load.repair import without_faults
from b2ct.load.requirement_overrides import read_overrides
from b2ct.load.text import decode
from b2ct.load.trust import with_ca_certificates
from b2ct.load.typed import read_document
from b2ct.model import Site
from b2ct.shared.suggest import nearest

SITE_FILE: Final = "site.yml"
MAX_BYTES: Final = 32 << 20
_NAME_A_SITE_HINT: Final = "name a site's folder or its site.yml"


@dataclass(frozen=True)
class LoadedSite:
    """A site without problems, the file it came from, and advice about it."""

    site: Site
    path: Path
    notes: tuple[Note, ...]

    @property
    def hazards(self) -> list[Problem]:
        """The unsafe choices that the site has not accepted."""
        return [Problem(*astuple(note)) for note in self.notes if isinstance(note, Hazard)]

    def refuse_hazards(self) -> None:
        """Raise :class:`ProblemsError` if the site must not be deployed as it is."""
        if self.hazards:
            raise ProblemsError(self.hazards)

    def refuse_install_faults(self) -> None:
        """Raise :class:`ProblemsError` if no node must be installed from the site as it is."""
        faults = [Problem(*astuple(note)) for note in self.notes if isinstance(note, InstallFault)]
        if faults:
            raise ProblemsError(faults)


def load_site(path: Path) -> Site:
    """Load and check a site.

    :param path: the site's folder or its site.yml.
    :raises ProblemsError: with every problem of the file, each with its line.
    :raises B2ctError: the file does not exist, or cannot be read.
    """
    return read_site(path).site


def load_site_to_install(path: Path) -> Site:
    """Load a site like :func:`load_site`, and also refuse what an installer cannot use."""
    loaded = read_site(path)
    loaded.refuse_install_faults()
    return loaded.site


def read_site(path: Path) -> LoadedSite:
    """Load and check a site, with the advice that :func:`load_site` leaves out."""
    file = site_file(path)
    raw = read_bytes(file)
    try:
        return check_document(parse_site(decode(raw, str(file)), str(file)), file)
    except ProblemsError:
        if problem := other_file_problem(raw, file):
            raise ProblemsError([problem]) from None
        raise


def check_text(text: str, file: Path) -> Site:
    """Check the text of a site file before it is written, and return its site."""
    return check_document(parse_site(text, str(file)), file).site


def parse_site(text: str, file: str) -> Document:
    """Parse a site file's text, converting each value to the type that its key expects."""
    return with_ca_certificates(read_document(text, file, Site))


def check_document(document: Document, file: Path) -> LoadedSite:
    """Validate a parsed site file and return its site, or raise all its problems at once.

    If the model refuses some values, the cross-checks still run on the valid rest, so that one run
    reports everything. They are told the ``broken_paths``, to avoid follow-up errors there.
    """
    problems = list(document.problems)
    if not isinstance(document.data, dict):
        if document.data is None:
            hint = "create a site with: b2ct new SITE"
            problem = Problem(document.file, 0, "the file is empty", hint)
        else:
            hint = "begin with 'plugin: b2ct.cloud.site'"
            problem = Problem(document.file, 1, "this is not a site file: it has no sections", hint)
        raise ProblemsError([*problems, problem])
    notes: tuple[Note, ...] = ()
    site: Site | None = None
    try:
        site = Site.model_validate(document.data, context={"folder": file.parent})
        broken_paths: frozenset[tuple[str | int, ...]] = frozenset()
    except ValidationError as error:
        problems += explain(error.errors(include_url=False), document)
        valid_part = without_faults(document.data, error)
        if valid_part is not None:
            site, broken_paths = valid_part
    if site is not None:
        report = Report(site, document.file, document, broken_paths | document.reported)
        check(report)
        problems += report.problems
        notes = merge_notes((*document.notes, *report.notes), site.nodes)
    if problems or site is None:
        raise ProblemsError(problems, (note for note in notes if isinstance(note, Fault)))
    site.override_requirements(read_overrides(file.parent, site))
    return LoadedSite(site, file, (*notes, *own_step_faults(site, document)))


def site_file(path: Path) -> Path:
    """Return the site.yml of a folder, or the file itself; raise B2ctError if there is none."""
    try:
        if path.is_dir():
            path = path / SITE_FILE
        mode = path.stat().st_mode
    except FileNotFoundError:
        raise B2ctError(f"{path} does not exist", _missing_site_hint(path)) from None
    except (OSError, ValueError) as error:
        raise _unreadable_error(path, error, _NAME_A_SITE_HINT) from None
    if not stat.S_ISREG(mode):
        raise B2ctError(f"{path} is not a regular file", _NAME_A_SITE_HINT)
    return path


def read_bytes(file: Path, limit: int = MAX_BYTES, hint: str = _NAME_A_SITE_HINT) -> bytes:
    """Read a file of at most ``limit`` bytes; ``hint`` goes into the error if that fails."""
    try:
        with file.open("rb") as stream:
            raw = stream.read(limit + 1)
    except OSError as error:
        raise _unreadable_error(file, error, hint) from None
    if len(raw) > limit:
        raise B2ctError(f"{file} is larger than {limit >> 20} MiB", hint)
    return raw


def _unreadable_error(path: Path, error: OSError | ValueError, hint: str) -> B2ctError:
    reason = (error.strerror if isinstance(error, OSError) else None) or str(error)
    return B2ctError(f"cannot read {path}: {reason}", hint)


def _missing_site_hint(path: Path) -> str:
    """Return a hint for a site path that does not exist, such as a similar folder's name."""
    folder = path.parent if path.name == SITE_FILE else path
    try:
        if path.name == SITE_FILE and folder.is_dir():
            if (folder / "site.yaml").is_file():
                return f"rename {folder / 'site.yaml'} to {SITE_FILE}"
            if inventory := min(folder.glob("hosts*"), default=None):
                return PLAIN_INVENTORY_HINT.format(file=inventory)
            return f"the folder has no {SITE_FILE}; create one with: b2ct new {folder.name}"
        sibling_sites = [
            item.name for item in folder.parent.iterdir() if (item / SITE_FILE).is_file()
        ]
    except OSError:
        sibling_sites = []
    closest = nearest(folder.name, sibling_sites)
    if closest is not None:
        return f"did you mean {folder.parent / closest}?"
    return f"create a new site with: b2ct new {folder.name}"
