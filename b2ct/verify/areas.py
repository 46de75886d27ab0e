"""Find the check files (areas), and the host groups that each file applies to.

A file ``test_<area>.py`` declares constants: the host groups that it checks, the systemd units
whose journal explains a failure, and the roles that `b2ct deploy` runs after a failure (by default,
the role with the area's name)::

    GROUPS = ("cache",)
    UNITS = ("squid",)
    ROLES = ("squid",)

`b2ct deploy` checks an area only if it would otherwise skip one of these roles. ``ALSO`` lists the
further roles that may be needed to repair a check, as in ``ALSO = ("test_port base",)``.

If the check still fails after those roles have run, the deployment fails, unless ``LATER`` or
``OF_OTHERS`` names it. ``LATER`` lists the checks that no deployment can make pass at once, and
``OF_OTHERS`` those that need nodes which a deployment may leave out. ``OF_HYPERVISORS`` lists the
checks that fail while a hypervisor is down; such a failure runs no role.

A failure means that the site is broken, unless the check is listed in ``OUTSIDE`` (an outside party
has failed) or ``LIMIT`` (a configured limit is reached), or reports another cause with
:mod:`b2ct.verify.failure`. Only a broken site reruns roles, and stops deployments and maintenance.
``NOT_NEEDED`` lists the checks on which no maintenance step depends. ``ROOT_CAUSES`` lists the
checks whose failure makes others fail; reports show them first.

The constants are read without importing the file: only the process that runs the checks imports it.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from b2ct.data import BUILTIN_CHECKS as BUILTIN_CHECKS  # noqa: PLC0414 - exported
from b2ct.data import SITE_CHECKS as SITE_CHECKS  # noqa: PLC0414 - exported
from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.shared import retired
from b2ct.shared.node.causes import Cause
from b2ct.shared.suggest import did_you_mean

_CAUSE_CONSTANTS = ("OUTSIDE", "LIMIT", "NOT_NEEDED", "ROOT_CAUSES")
_CHECK_LIST_CONSTANTS = ("LATER", "OF_OTHERS", "ALSO", "OF_HYPERVISORS", *_CAUSE_CONSTANTS)
_CONSTANTS = frozenset({"GROUPS", "UNITS", "ROLES", *_CHECK_LIST_CONSTANTS})


@dataclass(frozen=True)
class Area:
    """A check file, ``test_<name>.py``, with the values of its upper-case constants.

    ``groups`` are the inventory groups that it checks, ``units`` the systemd units whose journal
    explains a failure, and ``roles`` the Ansible roles that are rerun after one. The fields from
    ``later`` to ``root_causes`` list checks with special handling; see the module docstring.
    """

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
    #: The names of the file's test functions.
    checks: tuple[str, ...] = ()

    def cause(self, check: str) -> Cause:
        """Return the cause of a check's failure: an outside party, a limit, or the site.

        The site counts as broken unless the file lists the check in ``OUTSIDE`` or ``LIMIT``, with
        or without its pytest parameters.
        """
        names = {check, check.partition("[")[0]}
        if names.intersection(self.outside):
            return Cause.OUTSIDE
        return Cause.LIMIT if names.intersection(self.limit) else Cause.SITE

    def repair_roles(self, check: str) -> tuple[str, ...]:
        """Return the roles to rerun for a failed check: the area's, and those in its ``ALSO``."""
        function = check.partition("[")[0]
        roles = list(self.roles)
        for line in self.also:
            # Each line is a check's name, followed by roles.
            names = line.split()
            if names[:1] == [function]:
                roles += names[1:]
        return tuple(roles)

    def concerns(self, groups: Iterable[str]) -> bool:
        """Return whether the area applies to a host in any of these groups."""
        return not set(self.groups).isdisjoint(groups)


def areas(folders: Iterable[Path]) -> tuple[Area, ...]:
    """Return the check files (areas) in folders; refuse duplicate names or missing ``GROUPS``."""
    all_areas = [
        _read_area(file)
        for folder in folders
        if folder.is_dir()
        for file in sorted(folder.glob("test_*.py"))
    ]
    areas_by_name: dict[str, Area] = {}
    for area in all_areas:
        first_area = areas_by_name.setdefault(area.name, area)
        if first_area is not area:
            raise B2ctError(
                f"{area.file} and {first_area.file} have the same name",
                "rename one of them",
            )
    return tuple(all_areas)


def select_areas(available: tuple[Area, ...], names: Iterable[str]) -> tuple[Area, ...]:
    """Return the named areas, or all if ``names`` is empty; refuse an unknown name."""
    selected_names = list(names)
    available_names = [area.name for area in available]
    for name in selected_names:
        if name not in available_names:
            hint = (
                did_you_mean(name, available_names)
                or f"there are: {', '.join(available_names) or 'none'}"
            )
            raise B2ctError(f"unknown area of checks {name!r}", hint)
    return tuple(area for area in available if not selected_names or area.name in selected_names)


def _read_area(file: Path) -> Area:
    """Build an Area from a check file's constants and functions, without importing it."""
    try:
        text = file.read_text(encoding="utf-8")
        tree = ast.parse(text, str(file))
    except (OSError, ValueError, SyntaxError) as error:
        raise B2ctError(f"cannot read the checks {file}: {error}") from None
    name = file.stem.removeprefix("test_")
    declared = _read_constants(tree)
    constants = {"GROUPS": (), "UNITS": (), "ROLES": (name,)} | declared
    groups = _string_tuple(file, "GROUPS", constants["GROUPS"])
    if not groups:
        raise B2ctError(
            f"{file} does not name the groups that it checks",
            'add a line such as: GROUPS = ("all",)',
        )
    units = _string_tuple(file, "UNITS", constants["UNITS"])
    roles = _string_tuple(file, "ROLES", constants["ROLES"])
    if file.parent != BUILTIN_CHECKS:
        _refuse_retired_names(file, tree, roles if "ROLES" in declared else ())
    # A site's own check file may use one of these names for something else, as in LIMIT = 90.
    constants |= {
        constant: () for constant in _CAUSE_CONSTANTS if "test" not in repr(constants.get(constant))
    }
    check_lists = (
        _string_tuple(file, constant, constants.get(constant, ()))
        for constant in _CHECK_LIST_CONSTANTS
    )
    area = Area(name, file, groups, units, roles, *check_lists)
    return replace(area, checks=tuple(re.findall(r"(?m)^[ \t]*def (test\w*)", text)))


def _refuse_retired_names(file: Path, tree: ast.Module, roles: tuple[str, ...]) -> None:
    """Refuse each string that names a retired group or variable, or a retired one of ``roles``."""
    names = {*retired.GROUPS, *retired.VARIABLES, *retired.ROLES.keys() & roles}
    problems = [
        Problem(str(file), node.lineno, *retired.refusal(str(node.value)))
        for node in ast.walk(tree)
        if isinstance(node, ast.Constant) and node.value in names
    ]
    if problems:
        raise ProblemsError(problems)


def _read_constants(tree: ast.Module) -> dict[str, object]:
    """Return a check file's settings, such as ``GROUPS``, by name from its syntax tree.

    A value that is not a literal is returned as None.
    """
    constants: dict[str, object] = {}
    for statement in tree.body:
        targets = statement.targets if isinstance(statement, ast.Assign) else []
        if isinstance(statement, ast.AnnAssign):
            targets = [statement.target]
        for target in targets:
            if isinstance(target, ast.Name) and target.id in _CONSTANTS:
                assert isinstance(statement, ast.Assign | ast.AnnAssign)
                try:
                    constants[target.id] = (
                        ast.literal_eval(statement.value) if statement.value else ()
                    )
                except ValueError:
                    constants[target.id] = None
    return constants


def _string_tuple(file: Path, constant: str, value: object) -> tuple[str, ...]:
    """Return a constant's value as a tuple of strings, or raise B2ctError."""
    if isinstance(value, tuple | list) and all(isinstance(name, str) for name in value):
        return tuple(value)
    raise B2ctError(
        f"{file}: {constant} must be a tuple of strings", f'write: {constant} = ("cache",)'
    )
