"""Changed settings as the admin sees them: with line, class and procedure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from b2ct.check.report import short_list
from b2ct.errors import Problem, ProblemsError
from b2ct.load import LoadedSite
from b2ct.load.site import parse_site, read_bytes
from b2ct.load.text import decode
from b2ct.model import Site
from b2ct.model.changes import ChangeClass, RiskWord, on_change
from b2ct.node.programs.deployed.rules import PROCEDURES, Edit


@dataclass(frozen=True)
class ChangedSetting:
    """A change that is refused, or that needs a consent. The fields are those of a plan's JSON."""

    file: str
    line: int
    setting: str
    old: str
    new: str
    used_by: tuple[str, ...]
    change_class: ChangeClass
    risk: RiskWord
    message: str
    procedure: str

    @property
    def is_fixed(self) -> bool:
        """Whether no consent allows it."""
        return self.change_class is ChangeClass.FIXED

    @property
    def problem(self) -> Problem:
        """The change as a problem of site.yml."""
        action = "this is fixed while in use" if self.is_fixed else "deploy needs --consent"
        return Problem(self.file, self.line, self.message, f"{action}: see {self.procedure}")


def place(loaded: LoadedSite, *setting: str) -> str:
    """Return a setting's file and line, such as ``site.yml:12``."""
    return f"{loaded.path}:{_lines(loaded)(setting)}"


def _lines(loaded: LoadedSite) -> Callable[[tuple[str, ...]], int]:
    file = str(loaded.path)
    return parse_site(decode(read_bytes(loaded.path), file), file).line


def located(loaded: LoadedSite, edits: Sequence[Edit]) -> tuple[ChangedSetting, ...]:
    """Return each change once, with all that uses it, in the order of the file."""
    if not edits:
        return ()
    line_of = _lines(loaded)
    users: dict[Edit, list[str]] = {}
    for edit in dict.fromkeys(edits):
        users.setdefault(edit._replace(used_by=""), []).append(edit.used_by)
    settings = []
    for edit, used_by in users.items():
        declared = on_change(edit.setting)
        assert declared is not None, edit.setting
        changed = ChangedSetting(
            file=str(loaded.path),
            line=line_of(_written_at(loaded.site, edit.setting)),
            setting=".".join(edit.setting),
            old=edit.old,
            new=edit.new,
            used_by=tuple(used_by),
            change_class=declared.change_class,
            risk=declared.risk,
            message=str(edit._replace(used_by=short_list(used_by))),
            procedure=f"{PROCEDURES}, {declared.procedure}",
        )
        settings.append(changed)
    return tuple(sorted(settings, key=lambda changed: changed.line))


def _written_at(site: Site, setting: tuple[str, ...]) -> tuple[str, ...]:
    """Return the place in site.yml from which a setting follows, if it is not written itself."""
    match setting:
        case ("opennebula", "virtual_networks", name, *_):
            if name not in site.opennebula.virtual_networks:
                return ("networks", name)
        case ("mariadb", "nodes") if not site.mariadb.nodes:
            return ("nodes", site.database_nodes[0])
    return setting


def refuse(settings: Iterable[ChangedSetting], *, consent: bool) -> None:
    """Raise ProblemsError with the changes that a deployment must not apply."""
    problems = [changed.problem for changed in settings if changed.is_fixed or not consent]
    if problems:
        raise ProblemsError(problems)
