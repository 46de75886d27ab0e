"""Read each role's declarations from meta/argument_specs.yml and meta/b2ct.yml."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, Final, Literal

import yaml
from pydantic import Field, ValidationError

from b2ct.data import collection_folder
from b2ct.errors import B2ctError
from b2ct.model.types import Model
from b2ct.shared.suggest import did_you_mean

#: The variables of the inventory that a role may read although no role declares them.
INVENTORY_VARIABLES: Final = frozenset(
    {"ansible_connection", "ansible_host", "ansible_port", "ansible_user"}
    | {"b2ct_fqdn", "b2ct_site", "groups"}
)


class Store(Model):
    """A role's data that cannot be rebuilt: one part of the backup, and how it is restored.

    ``what`` describes it in plans. ``group``, ``when`` and ``node`` select its nodes, and ``alike``
    means that they all have the same data. ``files`` is a command that prints the paths to save,
    which may change meanwhile if ``busy``.

    ``restore`` is the point of a deployment at which ``user`` unpacks it, and ``room`` the
    directory that needs the space. The command ``found`` succeeds if a node still has the data,
    ``keep`` prints files not to overwrite, and ``load`` receives the first file. Restoring the part
    that ``follows`` names restores this one too.
    """

    what: str
    group: str
    when: dict[str, str] = Field(default_factory=dict)
    node: Literal["active", "first", "each", "member"] = "active"
    alike: bool = False
    files: str
    busy: bool = False
    restore: Literal["first", "stopped", "last"] = "stopped"
    found: str = ""
    keep: str = ""
    user: str = "root"
    load: str = ""
    room: str = ""
    follows: str = ""


class Feature(Model):
    """A role's on/off variables (``switch``), and the files that show an earlier use (``traces``).

    While the feature is off, the role only cleans up.
    """

    switch: str | tuple[str, ...]
    traces: tuple[str, ...]

    @property
    def switches(self) -> tuple[str, ...]:
        """The variables that turn the feature on; any one of them is enough."""
        return (self.switch,) if isinstance(self.switch, str) else self.switch


class Declaration(Model):
    """The file meta/b2ct.yml of a role. docs/developers/add-a-service.md explains its keys."""

    hosts: Literal["alone", "control", "others", "together"]
    includes: tuple[str, ...] = ()
    reads: tuple[str, ...] = ()
    steps: dict[str, tuple[str, ...]] = Field(default_factory=dict)
    packages: dict[str, bool | str] = Field(default_factory=dict)
    backup: dict[str, Store] = Field(default_factory=dict)
    feature: Feature | None = None


@cache
def arguments_by_role() -> dict[str, frozenset[str]]:
    """Return the variables in each role's argument specs, by role name."""
    variables_by_role = {}
    for file in collection_folder("roles").glob("*/meta/argument_specs.yml"):
        role = file.parents[1].name
        entry_points = read_yaml(file)["argument_specs"].values()
        variables_by_role[role] = frozenset(
            name for entry_point in entry_points for name in entry_point.get("options", ())
        )
    return variables_by_role


@cache
def role_declaration(role: str) -> Declaration | None:
    """Return a role's validated meta/b2ct.yml, or None if it has none.

    :raises B2ctError: the file has a wrong key, value, role or variable.
    """
    file = collection_folder("roles") / role / "meta" / "b2ct.yml"
    if not file.is_file():
        return None
    data = read_yaml(file)
    _refuse_unknown(file, "key", data if isinstance(data, dict) else (), Declaration.model_fields)
    try:
        declared = Declaration.model_validate(data)
    except ValidationError as error:
        first_error = error.errors()[0]
        message = ": ".join(map(str, (file, *first_error["loc"][:1], first_error["msg"])))
        raise B2ctError(message, "see docs/developers/add-a-service.md") from None
    _refuse_unknown(file, "role", declared.includes, arguments_by_role())
    _refuse_unknown(
        file, "variable", declared.reads, INVENTORY_VARIABLES.union(*arguments_by_role().values())
    )
    inputs = list(declared.reads)
    for name in (role, *declared.includes):
        inputs += arguments_by_role().get(name, ())
    for tasks_file, names in declared.steps.items():
        _refuse_unknown(
            file,
            "file",
            [tasks_file],
            [task_file.name for task_file in file.parents[1].glob("tasks/*")],
        )
        _refuse_unknown(file, "variable", names, inputs)
    if declared.feature:
        _refuse_unknown(file, "variable", declared.feature.switches, arguments_by_role()[role])
    return declared


def role_inputs(role: str) -> frozenset[str]:
    """Return the variables that a role reads: its arguments and ``reads``.

    ``reads``, in the role's meta/b2ct.yml, lists the variables that it reads besides its own
    arguments.
    """
    declared = role_declaration(role)
    return frozenset({*arguments_by_role().get(role, ()), *(declared.reads if declared else ())})


@cache
def role_variables(role: str, file: str) -> dict[str, Any]:
    """Return the variables of a role in one of its files, such as ``defaults/main``."""
    path = collection_folder("roles") / role / f"{file}.yml"
    return read_yaml(path) or {} if path.is_file() else {}


def declared_packages(role: str, major: int) -> Iterator[tuple[list[str], str]]:
    """Yield each package list that a role declares for a Debian release, with its condition.

    Each key of ``packages`` in meta/b2ct.yml is a package, or a dotted path to a list in the role's
    ``vars``. The condition is ``True`` or a Jinja expression on the role's variables.

    :raises B2ctError: the declaration names a variable that the role does not have.
    """
    file = collection_folder("roles") / role / "meta" / "b2ct.yml"
    declared = role_declaration(role)
    if not declared:
        return
    for name, condition in declared.packages.items():
        _refuse_unknown(file, "variable", re.findall(r"\w+_\w+", str(condition)), role_inputs(role))
        value: Any = {}
        for vars_file in ("main", "Debian", f"Debian_{major}"):
            value |= role_variables(role, f"vars/{vars_file}")
        if "_" not in name:  # no underscore: a Debian package name, not a variable
            value = [name]
        else:
            for key in name.split("."):
                _refuse_unknown(file, "variable", [key], value)
                value = value[key]
        yield value, str(condition)


def _refuse_unknown(
    file: Path, kind: str, names: Iterable[str], known_names: Collection[str]
) -> None:
    """Raise an error, with a suggestion, for the first name that is not in ``known_names``."""
    for name in names:
        if name not in known_names:
            hint = did_you_mean(str(name), sorted(known_names)) or "correct or remove it"
            raise B2ctError(f"{file}: unknown {kind} {name!r}", hint)


def read_yaml(file: Path) -> Any:  # noqa: ANN401 - raw YAML
    """Return the data of a role's YAML file."""
    try:
        return yaml.load(file.read_bytes(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))  # noqa: S506 - a safe loader
    except yaml.YAMLError as error:
        raise B2ctError(f"{file} is not valid YAML", " ".join(str(error).split())) from None
