"""Report changed settings to the admin, each with its line, change class and procedure."""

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
from b2ct.shared.node.programs.deployed.rules import PROCEDURES, Edit


@dataclass(frozen=True)
class ChangedSetting:
    """A change that is refused or needs consent. The fields are keys of a plan's JSON."""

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
        """Whether the change is refused even with ``--consent``."""
        return self.change_class is ChangeClass.FIXED

    @property
    def problem(self) -> Problem:
        """The change as a problem of site.yml."""
        action = "this is fixed while in use" if self.is_fixed else "deploy needs --consent"
        return Problem(self.file, self.line, self.message, f"{action}: see {self.procedure}")


def setting_location(loaded: LoadedSite, *setting: str) -> str:
    """Return a setting's file and line, such as ``site.yml:12``."""
    return f"{loaded.path}:{_line_lookup(loaded)(setting)}"


def _line_lookup(loaded: LoadedSite) -> Callable[[tuple[str, ...]], int]:
    """Return a function that maps a setting's path to its line number in site.yml."""
    file = str(loaded.path)
    return parse_site(decode(read_bytes(loaded.path), file), file).line


def changed_settings(loaded: LoadedSite, edits: Sequence[Edit]) -> tuple[ChangedSetting, ...]:
    """Merge edits that differ only in ``used_by`` into changed settings, sorted by line."""
    if not edits:
        return ()
    line_of = _line_lookup(loaded)
    users_by_edit: dict[Edit, list[str]] = {}
    for edit in dict.fromkeys(edits):
        users_by_edit.setdefault(edit._replace(used_by=""), []).append(edit.used_by)
    settings = []
    for edit, used_by in users_by_edit.items():
        change_rule = on_change(edit.setting)
        assert change_rule is not None, edit.setting
        changed = ChangedSetting(
            file=str(loaded.path),
            line=line_of(_source_setting(loaded.site, edit.setting)),
            setting=".".join(edit.setting),
            old=edit.old,
            new=edit.new,
            used_by=tuple(used_by),
            change_class=change_rule.change_class,
            risk=change_rule.risk,
            message=str(edit._replace(used_by=short_list(used_by))),
            procedure=f"{PROCEDURES}, {change_rule.procedure}",
        )
        settings.append(changed)
    return tuple(sorted(settings, key=lambda changed: changed.line))


def _source_setting(site: Site, setting: tuple[str, ...]) -> tuple[str, ...]:
    """Return the setting in site.yml that an implicit setting derives from, else itself."""
    match setting:
        case ("opennebula", "virtual_networks", name, *_):
            if name not in site.opennebula.virtual_networks:
                return ("networks", name)
        case ("mariadb", "nodes") if not site.mariadb.nodes:
            return ("nodes", site.database_nodes[0])
    return setting


def refuse_unsafe_changes(settings: Iterable[ChangedSetting], *, consent: bool) -> None:
    """Raise ProblemsError with the changes that a deployment must not apply."""
    problems = [changed.problem for changed in settings if changed.is_fixed or not consent]
    if problems:
        raise ProblemsError(problems)
