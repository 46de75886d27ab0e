"""The stages of a deployment: the playbooks that playbooks/site.yml imports, in their order."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import Any, Final

import yaml

from b2ct.data import collection_folder
from b2ct.errors import B2ctError
from b2ct.shared.suggest import did_you_mean

#: The stage that only checks the nodes.
PRECHECK: Final = "precheck"
#: The stages that run the site's own playbooks, and the role name under which those are counted.
BEFORE_STAGE: Final = "before"
AFTER_STAGE: Final = "after"
OWN_ROLE: Final = "site.playbooks"
OWN_STAGES: Final = {
    BEFORE_STAGE: "Run site.playbooks.before, right after the precheck",
    AFTER_STAGE: "Run site.playbooks.after",
}
#: The ``hosts`` of the collection's plays, with the quoted groups as its first match.
_NODES_LOOKUP: Final = re.compile(r"\{\{ query\('b2ct\.cloud\.nodes'(.*)\) \}\}")


def playbook(stage: str) -> Path:
    """Return the playbook of a stage."""
    return collection_folder("playbooks") / f"{stage}.yml"


def read_plays(source: Path | str) -> list[dict[str, Any]]:
    """Parse a playbook, given as a file or as YAML text, into plays with plain host patterns."""
    text = source if isinstance(source, str) else source.read_text(encoding="utf-8")
    parsed_plays: list[dict[str, Any]] = yaml.load(
        text,
        getattr(yaml, "CSafeLoader", yaml.SafeLoader),  # noqa: S506 - a safe loader
    )
    for play in parsed_plays:
        if lookup := _NODES_LOOKUP.fullmatch(str(play.get("hosts"))):
            play["hosts"] = _host_pattern(re.findall(r"[&\w]+", lookup[1]))
    return parsed_plays


def _host_pattern(groups: list[str]) -> str:
    """Return the pattern that equals the lookup ``b2ct.cloud.nodes`` in a site's own inventory."""
    if not groups:
        return "all"
    if len(groups) > 1 and not groups[1].startswith("&"):
        return ":".join(groups)
    # Ansible would take the bare name of an unused group for a node of that name.
    return "all:&" + ":".join(groups)


#: The description of each stage, by name.
STAGES: Final[dict[str, str]] = {
    Path(play["ansible.builtin.import_playbook"]).stem: play["name"]
    for play in read_plays(playbook("site"))
}


def select_stages(names: Iterable[str], own: Collection[str] = ()) -> tuple[str, ...]:
    """Return the named stages in the order in which they run; all stages if none is named.

    :param own: the stages for which the site has its own playbooks.
    """
    selected = set(names)
    first_stage, *later_stages = STAGES
    available = [
        stage
        for stage in (first_stage, BEFORE_STAGE, *later_stages, AFTER_STAGE)
        if stage in STAGES or stage in own
    ]
    for name in sorted(selected - set(available)):
        if name in OWN_STAGES:
            hint = f"list them in site.yml under site.playbooks.{name}"
            raise B2ctError(f"the site has no playbooks for the stage {name!r}", hint)
        raise B2ctError(f"unknown stage {name!r}", did_you_mean(name, available))
    return tuple(stage for stage in available if stage in selected or not selected)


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
def _roles_in(stage: str, playbook_text: str) -> tuple[StageRole, ...]:
    """Return the roles that a stage's playbook text lists, in order."""
    return tuple(
        StageRole(stage, _role_name(role), play_index, play["hosts"])
        for play_index, play in enumerate(read_plays(playbook_text))
        for role in play.get("roles", ())
    )


def is_guard(play: Mapping[str, Any]) -> bool:
    """Return whether a play is a safety check that `b2ct deploy` skips.

    Such a play only refuses what the command has already refused before its first stage.
    """
    return bool(play.get("vars", {}).get("b2ct_guard"))


def restricted_playbook(
    stage: str,
    without: Collection[str],
    hosts: Mapping[str, Collection[str]] | None = None,
    steps: Mapping[tuple[str, str], Collection[str]] | None = None,
    *,
    empty: Collection[int] = (),
) -> str:
    """Return a stage's playbook as YAML, restricted to the hosts and roles that must run.

    :param without: the hosts to exclude.

    :param hosts: the only roles to run, each with its hosts. A play without roles prepares the
    others, so it is kept; with the variable ``b2ct_only_with``, only for the hosts of those roles.

    :param steps: further hosts, by role and by the single tasks file that runs on them.

    :param empty: the indexes of plays that have no hosts.
    """
    plays = []
    for play_index, play in enumerate(read_plays(playbook(stage))):
        if is_guard(play) or play_index in empty:
            continue
        if hosts is not None and (roles := play.get("vars", {}).get("b2ct_only_with")):
            play_hosts = {name for role in roles for name in hosts.get(role, ())}
            for (step_role, _), step_hosts in (steps or {}).items():
                if step_role in roles:
                    play_hosts.update(step_hosts)
            if play_hosts:
                plays.append({**play, "hosts": ",".join(sorted(play_hosts))})
            continue
        if hosts is None or "roles" not in play:
            plays.append({**play, "hosts": [play["hosts"], *(f"!{name}" for name in without)]})
            continue
        # Roles for the same hosts stay in one play.
        for role_hosts, roles in groupby(
            play["roles"], key=lambda role: sorted(hosts.get(_role_name(role), ()))
        ):
            if role_hosts:
                plays.append({**play, "hosts": ",".join(role_hosts), "roles": list(roles)})
        for (role, file), host_names in (steps or {}).items():
            for entry in play["roles"]:
                if _role_name(entry) != role:
                    continue
                step = {"name": _full_name(entry), "tasks_from": file}
                tasks = [{"name": f"Run {file} of {role}", "ansible.builtin.import_role": step}]
                plays.append({**play, "hosts": ",".join(host_names), "roles": [], "tasks": tasks})
    return yaml.safe_dump(plays, sort_keys=False)


def with_mitogen(source: Path | str) -> Path | str:
    """Return a playbook with each explicit strategy replaced by its Mitogen variant."""
    parsed_plays = read_plays(source)
    with_strategy = [play for play in parsed_plays if "strategy" in play]
    for play in with_strategy:
        play["strategy"] = f"mitogen_{play['strategy']}"
    return yaml.safe_dump(parsed_plays, sort_keys=False) if with_strategy else source


def playbook_importing(files: Iterable[Path]) -> str:
    """Return the YAML of a playbook that imports the given playbook files."""
    return yaml.safe_dump(
        [{"ansible.builtin.import_playbook": str(file.absolute())} for file in files]
    )


def ran_all_plays(source: Path | str, plays_started: int) -> bool:
    """Return whether all plays of a playbook surely ran, even if a host has failed.

    That needs every play to have started, and none to have ``any_errors_fatal``, with which one
    host's failure ends it for the others.

    :param source: the playbook's file, or its text.

    :param plays_started: how many of its plays were started.
    """
    parsed_plays = read_plays(source)
    return plays_started == len(parsed_plays) and not any(
        play.get("any_errors_fatal") for play in parsed_plays
    )


def role_names(play: Mapping[str, Any]) -> list[str]:
    """Return the roles that a play lists."""
    return [_role_name(role) for role in play.get("roles", ())]


def _full_name(role: str | Mapping[str, Any]) -> str:
    """Return a role's name as a play lists it, with its collection prefix."""
    return role if isinstance(role, str) else str(role["role"])


def _role_name(role: str | Mapping[str, Any]) -> str:
    """Return the name of a play's role without its collection prefix."""
    return _full_name(role).rpartition(".")[2]
