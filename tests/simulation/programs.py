"""Models of what the roles' shell scripts do to a node. Other tests run the real scripts.

Each function is named ``ROLE_SCRIPT``, and returns the script's output.
"""

from __future__ import annotations

import json

from tests.simulation.world import HOLD_DROP_IN, MASKED_MARKER, ONE_HOME, VERSION_FILE

UPGRADE_MARKS = "/var/lib/b2ct/upgrade"
UPGRADE_BACKUP = "/var/backups/b2ct/upgrade"
DATABASE_DUMP = "/var/backups/b2ct/database/one.sql"


class CommandFailedError(Exception):
    """A simulated command exits with a code other than 0."""

    def __init__(self, text="", code=1):
        self.text = text
        self.code = code


def require(condition, text="", code=1):
    """Unless ``condition`` holds, make the simulated command fail with this output and code."""
    if not condition:
        raise CommandFailedError(text, code)


def _stop_and_hold(world, node, unit):
    """Stop a unit, and add the drop-in that keeps it from starting again."""
    node.files[HOLD_DROP_IN.format(unit)] = ""
    world.stop(node, unit)


def _release_and_start(world, node, unit):
    """Remove the drop-in that holds a unit back, and start the unit or fail the command."""
    node.files.pop(HOLD_DROP_IN.format(unit), None)
    require(world.start(node, unit), f"Failed to start {unit}")


def shut_down(world, node, *, restart):
    """Power off or reboot a node for b2ct; record a violation if guests still run on it."""
    if node.guests:
        world.blame_b2ct(f"b2ct has stopped guests: {node.name} goes down under them")
    for unit in sorted(node.active):
        world.stop(node, unit)
    world.switch_off(node)
    if restart:
        world.switch_on(node)


def _require_database(world, node):
    """Fail the command unless this node is the active front-end and has a database."""
    require(node is world.frontend and world.cloud.exists, "unable to open database file")


def base_updates(_, node, verb):
    """Model listing and installing updates; installing them makes a reboot necessary."""
    if verb == "install":
        node.updates = False
        node.files["/run/reboot-required"] = ""
    has_output = {"list": node.updates, "restart-needed": "/run/reboot-required" in node.files}
    return "libc6" if has_output.get(verb) else ""


def base_power(world, node, verb):
    """Model the power script of the role base: only ``off`` has an effect."""
    if verb == "off":
        shut_down(world, node, restart=False)


def cluster_power(world, node, verb):
    """Model the cluster's power script, with a ``verb`` such as ``stop-pacemaker``.

    Stopping Pacemaker also keeps Corosync from starting again. ``resources`` is not a unit:
    starting them only requires that Pacemaker runs.
    """
    action, _, unit = verb.partition("-")
    if verb == "stop-pacemaker":
        node.files[HOLD_DROP_IN.format("corosync")] = ""
    if unit != "resources":
        (_stop_and_hold if action == "stop" else _release_and_start)(world, node, unit)
    require(verb != "start-resources" or "pacemaker" in node.active, "the cluster is still forming")


def cluster_member(world, node, verb, name=""):
    """Model a node leaving the cluster; ``expel`` fails while Corosync still lists the node."""
    for unit in ("pacemaker", "corosync") if verb == "leave" else ():
        node.enabled.discard(unit)
        world.stop(node, unit)
    require(verb != "expel" or name not in world.members, f"Corosync still has {name}")


def pair_heartbeat_power(world, node, verb, _address):
    """Model the script that starts or stops Heartbeat on a node of the HA pair.

    The verb ``stop`` stops it on any node. Other verbs, except ``start``, stop it only on the
    standby.
    """
    if verb == "start":
        node.files.pop(HOLD_DROP_IN.format("heartbeat"), None)
        if "heartbeat" in node.enabled:
            world.start(node, "heartbeat")
    elif "heartbeat" in node.enabled and (verb == "stop" or node is not world.active_control):
        _stop_and_hold(world, node, "heartbeat")


def opennebula_frontend_power(world, node, verb, *_):
    """Model stopping or starting oned, if OpenNebula is installed on the node."""
    if node.line:
        (_stop_and_hold if verb == "stop" else _release_and_start)(world, node, "opennebula")


def opennebula_node_power(_, node, _verb, *guests):
    """Model shutting down guests; it has no effect on a faulty node."""
    if not node.fault:
        node.guests -= set(guests)


def opennebula_frontend_services(world, node, verb, part, *_):
    """Model stopping and masking OpenNebula's services, or unmasking them.

    After unmasking, oned is started only if ``part`` is ``active``, as on the active front-end.
    """
    if verb == "stop":
        node.files[MASKED_MARKER] = ""
        node.active.discard("opennebula")
        return
    node.files.pop(MASKED_MARKER, None)
    if part == "active":
        require(
            node is world.frontend and world.start(node, "opennebula"), "Failed to start opennebula"
        )


def opennebula_frontend_sqlite(world, node, verb, file=DATABASE_DUMP):
    """Model the script that dumps the database to ``file``, or restores it from there.

    Restoring while oned runs is recorded as a bug of b2ct.
    """
    if verb == "dump":
        _require_database(world, node)
        node.files[file] = json.dumps(world.cloud.data)
        return file
    require(node is world.frontend, f"{ONE_HOME} is not mounted")
    if world.oned_runs:
        world.blame_b2ct("b2ct has replaced the database under a running oned")
    world.cloud.load(node.files[file])
    return ""


def opennebula_frontend_upgrade_sqlite(world, node, verb, file=f"{UPGRADE_BACKUP}/one.db"):
    """Model an upgrade's database script: list the tables, or dump or restore a copy."""
    if verb == "tables":
        _require_database(world, node)
        return "old_history" if world.cloud.data["line"] == "half" else "history"
    require(verb == "dump" or file in node.files, f"no file {file}")
    return opennebula_frontend_sqlite(world, node, verb, file)


def _migrate_database(world, node):
    """Model ``onedb upgrade``; a reboot in the middle leaves the database half migrated."""
    _require_database(world, node)
    require(world.cloud.data["line"] != "half" and not world.oned_runs, "onedb upgrade has failed")
    boots = node.boots
    world.cloud.data["line"] = "half"
    world.meanwhile(node)
    require(node.on and node.boots == boots, code=255)
    world.cloud.data["line"] = node.line


def opennebula_frontend_upgrade(world, node, verb, *_):
    """Model the upgrade script: check the database's version, or migrate it at most once.

    Marker files track the migration. Exit code 75 means that an earlier one was interrupted.
    """
    if verb in ("version", "check"):
        _require_database(world, node)
        require(world.cloud.data["line"] == node.line, "the database does not fit the packages")
    elif verb == "migrate" and f"{UPGRADE_MARKS}/migrated" not in node.files:
        require(f"{UPGRADE_MARKS}/migrating" not in node.files, code=75)
        node.files[f"{UPGRADE_MARKS}/migrating"] = "yes"
        _migrate_database(world, node)
        node.files[f"{UPGRADE_MARKS}/migrated"] = "0"
    elif verb == "restored-database":
        _migrate_database(world, node)
    return "0" if verb == "check" else ""


def opennebula_repository_packages(world, node, verb, line="", *_):
    """Model the package script of an upgrade to the release line ``line``.

    ``keep`` saves the installed line and the repository, which ``old-packages`` and
    ``old-repository`` restore. ``newer`` returns the repository's version if it is newer than the
    installed one.
    """
    files = node.files
    if verb == "keep":
        files.pop(f"{UPGRADE_BACKUP}/one.db", None)
        files[f"{UPGRADE_BACKUP}/installed"] = node.line
        files[f"{UPGRADE_BACKUP}/repository"] = node.repository
    elif verb not in ("newer", "add"):
        require(f"{UPGRADE_BACKUP}/installed" in files, f"{UPGRADE_BACKUP} is missing")
    if verb in ("fetch", "install"):
        require(node.repository == line, f"the repository has no opennebula {line}")
    if verb == "old-repository":
        node.repository = files[f"{UPGRADE_BACKUP}/repository"]
    if verb in ("install", "old-packages"):
        node.line = line or files[f"{UPGRADE_BACKUP}/installed"]
        if node in world.control:
            files[VERSION_FILE] = f"{node.line}.0"
    return f"{node.repository}.0" if verb == "newer" and node.repository > node.line else ""


def opennebula_repository_installed(_, node, line=None):
    """Model the script that reports or checks the installed OpenNebula version.

    Without ``line``, return the version. With it, exit with code 3 if another release line is
    installed.
    """
    if line is None:
        return node.line and f"{node.line}.0"
    mismatch_message = f"OpenNebula {node.line}.0 is installed, and site.yml has {line}"
    require(not line or node.line in ("", line), mismatch_message, 3)
    return ""


def _no_op(*_):
    pass


drbd_power = mariadb_member = opennebula_node_upgrade = opennebula_frontend_leave = _no_op
known_hosts_edit = _no_op
