"""Find the files of checks, and the groups of hosts that each of them checks.

A file ``test_<area>.py`` has constants: the groups of hosts that it checks, the systemd units whose
journal explains a failure, and the roles that `b2ct deploy` runs after one (without it, the role
that has the name of the area)::

    GROUPS = ("cache",)
    UNITS = ("squid",)
    ROLES = ("squid",)

An area is asked only if one of these would be left out. A check that further roles may have to
mend is named with them, as in ``ALSO = ("test_port base",)``.

If the check still fails then, so does the deployment, unless one of two more constants names it.
``LATER`` has the checks that no deployment can make pass at once, and ``OF_OTHERS`` those that need
nodes which ``--limit`` may leave out. ``OF_HYPERVISORS`` has those that fail while a hypervisor is
down, and then run no role.

A failure means that the site is broken, unless ``OUTSIDE`` names the check (an outside party has
failed), or ``LIMIT`` (a configured limit is reached), or the check itself says otherwise, with
:mod:`b2ct.verify.failure`. Only a broken site runs roles, and stops deployments and maintenance.
``NOT_NEEDED`` has the checks of the site on which no step of maintenance depends.
``ROOT_CAUSES`` has those whose failure makes others fail; reports show them first.

They are read without importing the file: only the process that runs the checks imports it.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.compat.old_names import Kind, plain_aliases
from b2ct.data import BUILTIN_CHECKS as BUILTIN_CHECKS  # noqa: PLC0414 - exported
from b2ct.data import SITE_CHECKS as SITE_CHECKS  # noqa: PLC0414 - exported
from b2ct.errors import B2ctError
from b2ct.node.causes import Cause
from b2ct.text.suggest import did_you_mean

_OF_CAUSES = ("OUTSIDE", "LIMIT", "NOT_NEEDED", "ROOT_CAUSES")
_OF_CHECKS = ("LATER", "OF_OTHERS", "ALSO", "OF_HYPERVISORS", *_OF_CAUSES)
_CONSTANTS = frozenset({"GROUPS", "UNITS", "ROLES", *_OF_CHECKS})


@dataclass(frozen=True)
class Area:
    """A file of checks. ``groups`` and ``roles`` are Ansible's; ``units`` are systemd's."""

    name: str
    file: Path
    groups: tuple[str, ...]
    units: tuple[str, ...]
    roles: tuple[str, ...]
    later: tuple[str, ...] = ()
    of_others: tuple[str, ...] = ()
    also: tuple[str, ...] = ()
    of_hypervisors: tuple[str, ...] = ()
    outside: tuple[str, ...] = ()
    limit: tuple[str, ...] = ()
    not_needed: tuple[str, ...] = ()
    root_causes: tuple[str, ...] = ()
    #: The names of its functions.
    checks: tuple[str, ...] = ()

    def cause(self, check: str) -> Cause:
        """Return what the constants say that the failure of a check means."""
        names = {check, check.partition("[")[0]}
        if names.intersection(self.outside):
            return Cause.OUTSIDE
        return Cause.LIMIT if names.intersection(self.limit) else Cause.SITE

    def menders(self, check: str) -> tuple[str, ...]:
        """Return the roles that can make a failed check pass."""
        function = check.partition("[")[0]
        roles = list(self.roles)
        for line in self.also:
            # Each line is a check's name, followed by roles.
            names = line.split()
            if names[:1] == [function]:
                roles += names[1:]
        return tuple(roles)

    def concerns(self, groups: Iterable[str]) -> bool:
        """Whether the area checks a host that is in these groups."""
        return not set(self.groups).isdisjoint(groups)


def areas(folders: Iterable[Path]) -> tuple[Area, ...]:
    """Return the areas of the files in some folders; refuse a file that names no groups."""
    every = [
        _area(file)
        for folder in folders
        if folder.is_dir()
        for file in sorted(folder.glob("test_*.py"))
    ]
    seen: dict[str, Area] = {}
    for area in every:
        other = seen.setdefault(area.name, area)
        if other is not area:
            raise B2ctError(
                f"{area.file} and {other.file} have the same name",
                "rename one of them",
            )
    return tuple(every)


def select_areas(available: tuple[Area, ...], names: Iterable[str]) -> tuple[Area, ...]:
    """Return the named areas, or all without names; refuse an unknown name."""
    selected = list(names)
    known = [area.name for area in available]
    for name in selected:
        if name not in known:
            hint = did_you_mean(name, known) or f"there are: {', '.join(known) or 'none'}"
            raise B2ctError(f"unknown area of checks {name!r}", hint)
    return tuple(area for area in available if not selected or area.name in selected)


def _area(file: Path) -> Area:
    try:
        tree = ast.parse(file.read_text(encoding="utf-8"), str(file))
    except (OSError, ValueError, SyntaxError) as error:
        raise B2ctError(f"cannot read the checks {file}: {error}") from None
    name = file.stem.removeprefix("test_")
    constants = {"GROUPS": (), "UNITS": (), "ROLES": (name,)} | _constants(tree)
    groups = _names(file, "GROUPS", constants["GROUPS"])
    if not groups:
        raise B2ctError(
            f"{file} does not name the groups that it checks",
            'add a line such as: GROUPS = ("all",)',
        )
    units = _names(file, "UNITS", constants["UNITS"])
    roles = _names(file, "ROLES", constants["ROLES"])
    # The site's own checks may have used such a name for something else, as in LIMIT = 90.
    constants |= {it: () for it in _OF_CAUSES if "test" not in repr(constants.get(it))}
    more = (_names(file, it, constants.get(it, ())) for it in _OF_CHECKS)
    area = Area(name, file, _today(Kind.GROUP, groups), units, _today(Kind.ROLE, roles), *more)
    functions = (node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef))
    return replace(area, checks=tuple(name for name in functions if name.startswith("test")))


def _today(kind: Kind, names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(plain_aliases(kind).get(name, name) for name in names)


def _constants(tree: ast.Module) -> dict[str, object]:
    constants: dict[str, object] = {}
    for line in tree.body:
        targets = line.targets if isinstance(line, ast.Assign) else []
        if isinstance(line, ast.AnnAssign):
            targets = [line.target]
        for target in targets:
            if isinstance(target, ast.Name) and target.id in _CONSTANTS:
                assert isinstance(line, ast.Assign | ast.AnnAssign)
                try:
                    constants[target.id] = ast.literal_eval(line.value) if line.value else ()
                except ValueError:
                    constants[target.id] = None
    return constants


def _names(file: Path, what: str, value: object) -> tuple[str, ...]:
    if isinstance(value, tuple | list) and all(isinstance(name, str) for name in value):
        return tuple(value)
    raise B2ctError(f"{file}: {what} must be a tuple of strings", f'write: {what} = ("cache",)')
