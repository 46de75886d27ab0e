"""The stages of a deployment: the playbooks that playbooks/site.yml imports, in their order."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import Any, Final

import yaml

from b2ct.data import collection_folder
from b2ct.errors import B2ctError
from b2ct.text.suggest import did_you_mean

#: The stage that only checks the nodes.
PRECHECK: Final = "precheck"
#: The stages with the site's own playbooks, and the name under which those count as one role.
BEFORE: Final = "before"
AFTER: Final = "after"
OWN_ROLE: Final = "site.playbooks"
OWN_STAGES: Final = {
    BEFORE: "Run site.playbooks.before, right after the precheck",
    AFTER: "Run site.playbooks.after",
}


def playbook(stage: str) -> Path:
    """Return the playbook of a stage."""
    return collection_folder("playbooks") / f"{stage}.yml"


def read(plays: Path | str) -> list[dict[str, Any]]:
    """Return the plays in a file or a text."""
    text = plays if isinstance(plays, str) else plays.read_text(encoding="utf-8")
    found: list[dict[str, Any]] = yaml.load(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))  # noqa: S506 - a safe loader
    return found


#: Every stage with what it does.
STAGES: Final[dict[str, str]] = {
    Path(play["ansible.builtin.import_playbook"]).stem: play["name"]
    for play in read(playbook("site"))
}


def select_stages(names: Iterable[str], own: Collection[str] = ()) -> tuple[str, ...]:
    """Return the named stages in the order in which they run; every stage without names.

    :param own: the stages for which the site has playbooks.
    """
    selected = set(names)
    first, *rest = STAGES
    known = [one for one in (first, BEFORE, *rest, AFTER) if one in STAGES or one in own]
    for name in sorted(selected - set(known)):
        if name in OWN_STAGES:
            hint = f"list them in site.yml under site.playbooks.{name}"
            raise B2ctError(f"the site has no playbooks for the stage {name!r}", hint)
        raise B2ctError(f"unknown stage {name!r}", did_you_mean(name, known))
    return tuple(stage for stage in known if stage in selected or not selected)


@dataclass(frozen=True)
class StageRole:
    """A role of a stage. ``play`` is the number of its play, ``pattern`` selects its hosts."""

    stage: str
    name: str
    play: int
    pattern: str

    def __str__(self) -> str:
        return f"{self.stage}/{self.name}"


def stage_roles(stage: str) -> tuple[StageRole, ...]:
    """Return the roles of a stage, in the order in which they run."""
    if stage in OWN_STAGES:
        return (StageRole(stage, OWN_ROLE, 0, "all"),)
    return _roles_in(stage, playbook(stage).read_text(encoding="utf-8"))


@cache
def _roles_in(stage: str, plays: str) -> tuple[StageRole, ...]:
    return tuple(
        StageRole(stage, _role_name(role), number, play["hosts"])
        for number, play in enumerate(read(plays))
        for role in play.get("roles", ())
    )


def is_guard(play: Mapping[str, Any]) -> bool:
    """Whether a play only refuses what a deployment has refused before its first stage."""
    return bool(play.get("vars", {}).get("b2ct_guard"))


def plays_for(
    stage: str,
    without: Collection[str],
    hosts: Mapping[str, Collection[str]] | None = None,
    steps: Mapping[tuple[str, str], Collection[str]] | None = None,
    *,
    empty: Collection[int] = (),
) -> str:
    """Return the playbook of a stage without some hosts.

    :param hosts: the only roles to run, each with its hosts. A play without roles prepares the
        others: it stays, or with the variable ``b2ct_only_with`` keeps the hosts of those roles.
    :param steps: further hosts, by role and by the one file of its tasks that runs there.
    :param empty: the numbers of plays that have no hosts.
    """
    plays = []
    for number, play in enumerate(read(playbook(stage))):
        if is_guard(play) or number in empty:
            continue
        if hosts is not None and (roles := play.get("vars", {}).get("b2ct_only_with")):
            whole = {name for role in roles for name in hosts.get(role, ())}
            for (step_role, _), step_hosts in (steps or {}).items():
                if step_role in roles:
                    whole.update(step_hosts)
            if whole:
                plays.append({**play, "hosts": ",".join(sorted(whole))})
            continue
        if hosts is None or "roles" not in play:
            plays.append({**play, "hosts": [play["hosts"], *(f"!{name}" for name in without)]})
            continue
        # Roles for the same hosts stay in one play.
        for selected, roles in groupby(
            play["roles"], key=lambda role: sorted(hosts.get(_role_name(role), ()))
        ):
            if selected:
                plays.append({**play, "hosts": ",".join(selected), "roles": list(roles)})
        for (role, file), names in (steps or {}).items():
            for entry in play["roles"]:
                if _role_name(entry) != role:
                    continue
                step = {"name": _full_name(entry), "tasks_from": file}
                tasks = [{"name": f"Run {file} of {role}", "ansible.builtin.import_role": step}]
                plays.append({**play, "hosts": ",".join(names), "roles": [], "tasks": tasks})
    return yaml.safe_dump(plays, sort_keys=False)


def with_mitogen(plays: Path | str) -> Path | str:
    """Return a playbook in which the plays that name a strategy have Mitogen's kind of it."""
    found = read(plays)
    named = [play for play in found if "strategy" in play]
    for play in named:
        play["strategy"] = f"mitogen_{play['strategy']}"
    return yaml.safe_dump(found, sort_keys=False) if named else plays


def importing(files: Iterable[Path]) -> str:
    """Return a playbook that runs some others."""
    return yaml.safe_dump([{"ansible.builtin.import_playbook": str(f.absolute())} for f in files])


def ran_to_its_end(plays: Path | str, begun: int) -> bool:
    """Whether the failure of a host has surely not ended a playbook for the other hosts.

    :param plays: its file, or its text.
    :param begun: how many of its plays began.
    """
    found = read(plays)
    return begun == len(found) and not any(play.get("any_errors_fatal") for play in found)


def role_names(play: Mapping[str, Any]) -> list[str]:
    """Return the roles that a play lists."""
    return [_role_name(role) for role in play.get("roles", ())]


def _full_name(role: str | Mapping[str, Any]) -> str:
    return role if isinstance(role, str) else str(role["role"])


def _role_name(role: str | Mapping[str, Any]) -> str:
    return _full_name(role).rpartition(".")[2]
