"""What the roles' shell programs do to a node. Their own tests run the real ones.

Each function has the name of role and program, and returns the output.
"""

from __future__ import annotations

import json

from tests.simulation.world import HOLD, MASKS, ONE, VERSION

MARKS = "/var/lib/b2ct/upgrade"
KEPT = "/var/backups/b2ct/upgrade"
DUMP = "/var/backups/b2ct/database/one.sql"


class FailedError(Exception):
    """A command ends with an exit code other than 0."""

    def __init__(self, text="", code=1):
        self.text = text
        self.code = code


def need(condition, text="", code=1):
    if not condition:
        raise FailedError(text, code)


def _stop(world, node, unit):
    node.files[HOLD.format(unit)] = ""
    world.stop(node, unit)


def _start(world, node, unit):
    node.files.pop(HOLD.format(unit), None)
    need(world.start(node, unit), f"Failed to start {unit}")


def go_down(world, node, *, restart):
    if node.guests:
        world.blame(f"b2ct has stopped guests: {node.name} goes down under them")
    for unit in sorted(node.active):
        world.stop(node, unit)
    world.switch_off(node)
    if restart:
        world.switch_on(node)


def _has_database(world, node):
    need(node is world.front and world.cloud.exists, "unable to open database file")


def base_updates(_, node, verb):
    if verb == "install":
        node.updates = False
        node.files["/run/reboot-required"] = ""
    said = {"list": node.updates, "restart-needed": "/run/reboot-required" in node.files}
    return "libc6" if said.get(verb) else ""


def base_power(world, node, verb):
    if verb == "off":
        go_down(world, node, restart=False)


def cluster_power(world, node, verb):
    what, _, unit = verb.partition("-")
    if verb == "stop-pacemaker":
        node.files[HOLD.format("corosync")] = ""
    if unit != "resources":
        (_stop if what == "stop" else _start)(world, node, unit)
    need(verb != "start-resources" or "pacemaker" in node.active, "the cluster is still forming")


def cluster_member(world, node, verb, name=""):
    for unit in ("pacemaker", "corosync") if verb == "leave" else ():
        node.enabled.discard(unit)
        world.stop(node, unit)
    need(verb != "expel" or name not in world.members, f"Corosync still has {name}")


def pair_heartbeat_power(world, node, verb, _address):
    if verb == "start":
        node.files.pop(HOLD.format("heartbeat"), None)
        if "heartbeat" in node.enabled:
            world.start(node, "heartbeat")
    elif "heartbeat" in node.enabled and (verb == "stop" or node is not world.holder):
        _stop(world, node, "heartbeat")


def opennebula_frontend_power(world, node, verb, *_):
    if node.line:
        (_stop if verb == "stop" else _start)(world, node, "opennebula")


def opennebula_node_power(_, node, _verb, *guests):
    if not node.fault:
        node.guests -= set(guests)


def opennebula_frontend_services(world, node, verb, part, *_):
    if verb == "stop":
        node.files[MASKS] = ""
        node.active.discard("opennebula")
        return
    node.files.pop(MASKS, None)
    if part == "active":
        need(node is world.front and world.start(node, "opennebula"), "Failed to start opennebula")


def opennebula_frontend_sqlite(world, node, verb, file=DUMP):
    if verb == "dump":
        _has_database(world, node)
        node.files[file] = json.dumps(world.cloud.data)
        return file
    need(node is world.front, f"{ONE} is not mounted")
    if world.serves:
        world.blame("b2ct has replaced the database under a running oned")
    world.cloud.load(node.files[file])
    return ""


def opennebula_frontend_upgrade_sqlite(world, node, verb, file=f"{KEPT}/one.db"):
    if verb == "tables":
        _has_database(world, node)
        return "old_history" if world.cloud.data["line"] == "half" else "history"
    need(verb == "dump" or file in node.files, f"no file {file}")
    return opennebula_frontend_sqlite(world, node, verb, file)


def _migrate(world, node):
    _has_database(world, node)
    need(world.cloud.data["line"] != "half" and not world.serves, "onedb upgrade has failed")
    boots = node.boots
    world.cloud.data["line"] = "half"
    world.meanwhile(node)
    need(node.on and node.boots == boots, code=255)
    world.cloud.data["line"] = node.line


def opennebula_frontend_upgrade(world, node, verb, *_):
    if verb in ("version", "check"):
        _has_database(world, node)
        need(world.cloud.data["line"] == node.line, "the database does not fit the packages")
    elif verb == "migrate" and f"{MARKS}/migrated" not in node.files:
        need(f"{MARKS}/migrating" not in node.files, code=75)
        node.files[f"{MARKS}/migrating"] = "yes"
        _migrate(world, node)
        node.files[f"{MARKS}/migrated"] = "0"
    elif verb == "restored-database":
        _migrate(world, node)
    return "0" if verb == "check" else ""


def opennebula_repository_packages(world, node, verb, line="", *_):
    files = node.files
    if verb == "keep":
        files.pop(f"{KEPT}/one.db", None)
        files[f"{KEPT}/installed"] = node.line
        files[f"{KEPT}/repository"] = node.repository
    elif verb not in ("newer", "add"):
        need(f"{KEPT}/installed" in files, f"{KEPT} is missing")
    if verb in ("fetch", "install"):
        need(node.repository == line, f"the repository has no opennebula {line}")
    if verb == "old-repository":
        node.repository = files[f"{KEPT}/repository"]
    if verb in ("install", "old-packages"):
        node.line = line or files[f"{KEPT}/installed"]
        if node in world.control:
            files[VERSION] = f"{node.line}.0"
    return f"{node.repository}.0" if verb == "newer" and node.repository > node.line else ""


def opennebula_repository_installed(_, node, line=None):
    if line is None:
        return node.line and f"{node.line}.0"
    other = f"OpenNebula {node.line}.0 is installed, and site.yml has {line}"
    need(not line or node.line in ("", line), other, 3)
    return ""


def _nothing(*_):
    pass


drbd_power = mariadb_member = opennebula_node_upgrade = opennebula_frontend_leave = _nothing
known_hosts_edit = _nothing
