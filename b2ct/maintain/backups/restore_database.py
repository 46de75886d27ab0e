"""Adapt a restored OpenNebula to the nodes: to their release, and to their VMs and images."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any

from b2ct.derived.datastore_folders import datastore_location
from b2ct.maintain.backups.dumps import expendable_nodes
from b2ct.maintain.backups.restore_files import QUERY_TIMEOUT_S, program_command, run_with_input
from b2ct.maintain.backups.stores import SiteStore
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.model import Role
from b2ct.model.paths import ONEADMIN_HOME
from b2ct.remote.hosts import CommandResult
from b2ct.remote.liveness import query_failure_message


def unreachable_message(running: RunningSite, name: str, result: CommandResult) -> str:
    """Return the message for a node that cannot be queried, with --is-off where allowed."""
    return query_failure_message(
        name, result, f"--is-off {name}" if name in expendable_nodes(running.site) else ""
    )


def survey_nodes(running: RunningSite, lost: Collection[str]) -> tuple[dict[str, Any], list[str]]:
    """Return each node's inventory of VMs and images, and the errors of failed queries.

    The inventory of a ``lost`` node is None.
    """
    scripts = {}
    for name in running.site.with_role(Role.CONTROL, Role.HYPERVISOR):
        variables = running.targets[name].variables
        if name not in lost:
            ceph_args = variables["ceph_client_user"], *variables["ceph_client_pools"]
            scripts[name] = program_command(
                "survey", "--datastores", datastore_location(running.site), *ceph_args
            )
    inventories: dict[str, Any] = {}
    problems = []
    for name, result in running.hosts.run_each(scripts, QUERY_TIMEOUT_S).items():
        if result.code:
            problems.append(unreachable_message(running, name, result))
        else:
            inventories[name] = json.loads(result.text)
    return inventories | dict.fromkeys(lost), problems


def reconcile(running: RunningSite, database: SiteStore, inventories: dict[str, Any]) -> list[str]:
    """Make the database match the results of :func:`survey_nodes`; return the findings.

    The findings are lines for the admin. The node program ``reconcile`` takes the path of an SQLite
    file, or the name of a MariaDB database.
    """
    node = database.current_nodes(running)[0]
    path_or_name = f"{ONEADMIN_HOME}/one.db"
    if database.role == "mariadb":
        path_or_name = running.targets[node].variables["mariadb_database"]
    script = program_command("reconcile", path_or_name)
    stdin_chunks = [json.dumps(inventories).encode()]
    return run_with_input(running, node, "change the database", script, stdin_chunks).splitlines()


def migrate(running: RunningSite, node: str, component: str, *args: str) -> list[str]:
    """Migrate ``configuration`` or ``database`` to a node's installed release; return notes."""
    packages = running.site.opennebula.line.migration_packages
    install = role_script_command("opennebula_repository", "packages.sh", "add", *packages)
    script = role_script_command(
        "opennebula_frontend", "upgrade.sh", f"restored-{component}", *args
    )
    output = run_with_input(
        running, node, f"migrate the {component}", f"{install} >&2 && {script}", ()
    )
    return [f"{node}: {line}" for line in output.splitlines()]
