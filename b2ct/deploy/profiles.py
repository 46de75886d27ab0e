"""What each role depends on: its code, its variables and other hosts."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Final

from b2ct import __version__
from b2ct.data import collection_folder
from b2ct.declarations.roles import Feature, role_declaration, role_inputs
from b2ct.declarations.stages import OWN_ROLE, STAGES, StageRole, stage_roles
from b2ct.model.opennebula.lines import TABLE

#: The sets of hosts that a role can depend on: two inventory groups, and "near", which is all hosts
#: except the hypervisors that do not run the role.
ALL: Final = "all"
CONTROL: Final = "control"
NEARBY_HOSTS: Final = "near"


@dataclass(frozen=True)
class RoleProfile:
    """The code hash, inputs and host dependencies of a role and the roles that it includes.

    A role with an empty ``hash`` gets no receipt, so it is never skipped. ``inputs`` are the names
    of the variables that it reads. ``together`` means that it runs on all its hosts at once. A step
    is a task file that can run by itself when only its own inputs have changed.
    """

    hash: str = ""
    inputs: frozenset[str] = frozenset()
    together: bool = False
    #: The hosts that the role depends on (all, control, near or empty). Its steps then depend on
    #: all.
    others: str = ""
    #: The role's step files, each with the variables that only it reads; ``inputs`` omits those.
    steps: Mapping[str, frozenset[str]] = field(default_factory=dict)


@cache
def role_profile(role: str) -> RoleProfile:
    """Return what a role depends on, from its meta/b2ct.yml and those of its included roles.

    The profile is empty, so that the role always runs, if one of these files is missing.
    ``OWN_ROLE`` stands for the site's custom playbooks.
    """
    if role == OWN_ROLE:  # custom playbooks may use any role of b2ct
        return RoleProfile(_folder_digest(collection_folder("roles")), together=True, others=ALL)
    roles = [role]
    host_modes = set()
    for name in roles:  # the list grows as included roles are found
        declared = role_declaration(name)
        if declared is None:
            return RoleProfile()
        host_modes.add(declared.hosts)
        roles += [included for included in declared.includes if included not in roles]
    own_declaration = role_declaration(role)
    assert own_declaration is not None
    step_inputs = {file: frozenset(names) for file, names in own_declaration.steps.items()}
    # A role with steps handles the other hosts there, so the rest of it does not need all hosts.
    if "others" in host_modes and not step_inputs:
        required_hosts = ALL
    elif own_declaration.hosts == CONTROL:
        required_hosts = CONTROL
    elif host_modes != {"alone"}:
        required_hosts = NEARBY_HOSTS
    else:
        required_hosts = ""
    return RoleProfile(
        hash="".join(_folder_digest(collection_folder("roles") / name) for name in roles),
        inputs=frozenset[str]().union(*map(role_inputs, roles)).difference(*step_inputs.values()),
        together="together" in host_modes,
        others=required_hosts,
        steps=step_inputs,
    )


def role_features() -> dict[StageRole, Feature]:
    """Return the optional feature of each role that declares one."""
    features = {}
    for stage in STAGES:
        for role in stage_roles(stage):
            declared = role_declaration(role.name)
            if declared and declared.feature:
                features[role] = declared.feature
    return features


@cache
def release_fingerprint() -> list[str]:
    """Return the versions of b2ct and Ansible, and hashes of the code and data that roles use.

    This is part of every receipt's hash, so that any change to them makes all roles run again.
    """
    from ansible.release import __version__ as ansible_version

    return [
        *(__version__, ansible_version, _folder_digest(TABLE.parent, TABLE.name)),
        _folder_digest(Path(__file__).parents[1], "*.py"),
        *(_folder_digest(collection_folder(name)) for name in ("playbooks", "plugins")),
    ]


def _folder_digest(folder: Path, pattern: str = "*") -> str:
    """Return the SHA256 of the names and contents of the matching files below a directory."""
    digest = hashlib.sha256()
    for file in sorted(folder.rglob(pattern)):
        if file.is_file() and file.parent.name != "__pycache__":
            digest.update(f"{file.relative_to(folder)}\0".encode() + file.read_bytes() + b"\0")
    return digest.hexdigest()
