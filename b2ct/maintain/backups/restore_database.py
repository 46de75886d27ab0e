"""Fit a restored OpenNebula to today's nodes: to their release, and to what they have done."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any

from b2ct.derived.datastore_folders import datastore_location
from b2ct.maintain.backups.dumps import may_be_lost
from b2ct.maintain.backups.restore_files import ASK_S, feed, program
from b2ct.maintain.backups.stores import SiteStore
from b2ct.maintain.site import RunningSite, step_of
from b2ct.model import Role
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.remote.hosts import CommandResult
from b2ct.remote.liveness import not_asked


def silent(running: RunningSite, name: str, answer: CommandResult) -> str:
    """Say that a node cannot be asked."""
    return not_asked(name, answer, f"--is-off {name}" if name in may_be_lost(running.site) else "")


def survey(running: RunningSite, lost: Collection[str]) -> tuple[dict[str, Any], list[str]]:
    """Return what the nodes have of machines and images, and why some cannot tell."""
    scripts = {}
    for name in running.site.with_role(Role.CONTROL, Role.HYPERVISOR):
        own = running.targets[name].variables
        if name not in lost:
            ceph = own["ceph_client_user"], *own["ceph_client_pools"]
            scripts[name] = program(
                "survey", "--datastores", datastore_location(running.site), *ceph
            )
    inventories: dict[str, Any] = {}
    problems = []
    for name, result in running.hosts.run_each(scripts, ASK_S).items():
        if result.code:
            problems.append(silent(running, name, result))
        else:
            inventories[name] = json.loads(result.text)
    return inventories | dict.fromkeys(lost), problems


def reconcile(running: RunningSite, database: SiteStore, nodes: dict[str, Any]) -> list[str]:
    """Change the database after a :func:`survey`, and return the findings."""
    name = database.nodes_now(running)[0]
    which = f"{ONEADMIN_HOME}/one.db"
    if database.role == "mariadb":
        which = running.targets[name].variables["mariadb_database"]
    script = program("reconcile", which)
    given = [json.dumps(nodes).encode()]
    return feed(running, name, "change the database", script, given).splitlines()


def migrate(running: RunningSite, name: str, what: str, *words: str) -> list[str]:
    """Bring ``configuration`` or ``database`` to the installed release on a node; return notes."""
    packages = running.site.opennebula.line.migration_packages
    install = step_of("opennebula_repository", "packages.sh", "add", *packages)
    script = step_of("opennebula_frontend", "upgrade.sh", f"restored-{what}", *words)
    said = feed(running, name, f"migrate the {what}", f"{install} >&2 && {script}", ())
    return [f"{name}: {line}" for line in said.splitlines()]
