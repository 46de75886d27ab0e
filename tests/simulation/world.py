"""The nodes as they really are, whatever b2ct believes: power, services, cluster and pair."""

from __future__ import annotations

from dataclasses import dataclass, field

from tests.simulation.cloud import Cloud
from tests.simulation.repository import Repository
from tests.simulation.sites import HYPERVISORS

HOLD = "/etc/systemd/system/{}.service.d/b2ct-hold.conf"
MASKS = "/var/lib/b2ct/opennebula-stopped"
AUTHORITY = "/etc/b2ct/ca/key.pem"
ONE = "/var/lib/one"
KEY = f"{ONE}/.one/one_key"
VERSION = f"{ONE}/remotes/VERSION"


@dataclass
class Node:
    """``fault`` is dead, burnt (with its board), cut off, without sshd, or without libvirt."""

    name: str
    #: The release line of OpenNebula's packages, and that of their repository.
    line: str = ""
    repository: str = ""
    #: The units that start at boot, and those that run.
    enabled: set[str] = field(default_factory=set)
    active: set[str] = field(default_factory=set)
    files: dict[str, str] = field(default_factory=dict)
    guests: set[str] = field(default_factory=set)
    on: bool = True
    fault: str = ""
    boots: int = 0
    updates: bool = False

    @property
    def silence(self):
        """What ssh says if it cannot log in."""
        if not self.on or self.fault == "cut off":
            return "No route to host"
        return "Connection refused" if self.fault == "without sshd" else ""


class World:
    """A site. ``broken`` are the invariants that have failed."""

    def __init__(self, shape, oned, empty):
        self.shape = shape
        self.broken = []
        self.now = 1.8e9
        self.no_route = False
        self.nodes = {name: Node(name) for name in (*shape.control, *HYPERVISORS)}
        #: The nodes that site.yml has, and those that Corosync counts.
        self.listed = list(self.nodes)
        self.members = list(HYPERVISORS) * shape.cluster
        #: In a pair: who has the services, and whose copy of the volume is outdated.
        self.holder = None
        self.outdated = set()
        #: Whether something has happened since the step began, too late for its condition.
        self.surprised = False
        self.cloud, self.repository, self.keys = Cloud(self, oned, empty), Repository(self), 0

    @property
    def control(self):
        return [self.nodes[name] for name in self.shape.control]

    @property
    def front(self):
        """The node that has the database now, if any."""
        return self.holder if self.shape.pair else self.control[0]

    @property
    def serves(self):
        return bool(self.front and "opennebula" in self.front.active)

    def blame(self, what):
        if not self.surprised:
            self.broken.append(what)

    def start(self, node, unit):
        """Return False if it fails. One that is held is skipped without an error."""
        if unit in node.active or HOLD.format(unit) in node.files:
            return True
        if unit == "opennebula" and (MASKS in node.files or not self.cloud.start(node)):
            return False
        node.active.add(unit)
        self._fail_over()
        return True

    def stop(self, node, unit):
        """Stop a unit for b2ct."""
        before = self.has_quorum(), self.serves
        node.active.discard(unit)
        self._fail_over()
        if any(one.guests for one in self.nodes.values()):
            if before[0] and not self.has_quorum():
                self.blame(f"b2ct has broken the quorum: {node.name} has left, and guests run")
            if unit == "heartbeat" and before[1] and not self.serves:
                self.blame(f"b2ct has stopped the pair: nobody has taken over from {node.name}")

    def has_quorum(self):
        votes = sum("corosync" in self.nodes[name].active for name in self.members)
        return 2 * votes > len(self.members) or (votes, len(self.members)) == (1, 2)

    def _fail_over(self):
        """Heartbeat: after a start it waits for the other node, and an old copy never serves."""
        up = [one for one in self.control if "heartbeat" in one.active]
        had = self.holder
        if len(up) == 2:
            self.outdated.clear()
        if had and had not in up:
            had.active.discard("opennebula")
            self.holder = None
        if not self.holder and (had or len(up) == 2):
            self.hand_over(next((one for one in up if one.name not in self.outdated), None))
        if self.holder:
            self.outdated = {one.name for one in self.control if one not in up}

    def hand_over(self, node):
        if self.holder:
            self.holder.active.discard("opennebula")
        self.holder = node
        if node:
            self.start(node, "opennebula")

    def switch_off(self, node):
        node.on = False
        node.guests.clear()
        node.active.clear()
        node.files.pop("/run/reboot-required", None)
        self._fail_over()

    def switch_on(self, node):
        """Also mend it."""
        node.fault = ""
        if not node.on:
            node.on, node.boots = True, node.boots + 1
            for unit in sorted(node.enabled):
                self.start(node, unit)

    def lose_control(self):
        """The control nodes lose their disks, and are installed again."""
        for node in self.control:
            self.switch_off(node)
            self.nodes[node.name] = Node(node.name, boots=node.boots + 1)
        self.cloud.lose()

    def units(self, name):
        if name in self.shape.control:
            return ["heartbeat" if self.shape.pair else "opennebula"]
        return ["corosync", "pacemaker"] * self.shape.cluster

    def install(self, node, line):
        """Do what the role opennebula_frontend or opennebula_node does before it starts a unit."""
        node.repository, node.line = line, node.line or line
        if node in self.control:
            node.files.setdefault(VERSION, f"{node.line}.0")
            for file in ("/etc/one/oned.conf", f"{ONE}/.ssh/id_rsa.pub"):
                node.files.setdefault(file, "")

    def new_key(self):
        self.keys += 1
        return f"key {self.keys}"

    def deploy(self, stages, names, line):
        """Do what the roles do to nodes that answer, and return the failures."""
        nodes = [self.nodes[name] for name in names]
        if "base" in stages and self.control[0] in nodes:
            self.control[0].files.setdefault(AUTHORITY, self.new_key())
        if "storage" in stages:
            self.members = [name for name in self.members if name in self.listed]
        for stage, units in (("storage", ("corosync", "pacemaker")), ("ha", ("heartbeat",))):
            for node in nodes if stage in stages else ():
                for unit in (one for one in units if one in self.units(node.name)):
                    node.enabled.add(unit)
                    node.files[f"/etc/{unit}/{unit}.conf"] = ""
                    if not self.start(node, unit) or unit not in node.active:
                        return [f"{node.name}: {unit} does not start"]
        if "opennebula" not in stages:
            return []
        for node in nodes:
            self.install(node, line)
        if self.front in nodes:
            self.front.enabled.update(self.units(self.front.name))
            if not self.start(self.front, "opennebula") or not self.serves:
                return [f"{self.front.name}: oned does not start"]
            for node in (one for one in self.control if one in nodes):
                node.files |= {it: text for it, text in self.front.files.items() if "/.one/" in it}
            return self.cloud.add_hosts([one for one in HYPERVISORS if one in self.listed])
        return ["no control node is active"] if any(one in nodes for one in self.control) else []

    def failing_checks(self, names):
        """Return what `b2ct verify` would find on some nodes."""
        found = []
        for node in (self.nodes[name] for name in names):
            lacks = [unit for unit in self.units(node.name) if unit not in node.active]
            why = node.silence or node.fault or (lacks and f"{lacks[0]} does not run")
            if node in self.control and not self.serves:
                why = why or "oned does not run"
            found += [f"{node.name}: {why}"] if why else []
        return found

    def ailments(self):
        """Return why the site is not well."""
        found = self.failing_checks(self.listed)
        found += ["the zone is disabled"] * bool(self.cloud.data.get("closed"))
        for node in (self.nodes[name] for name in self.listed):
            found += [f"{node.name} has {it}" for it in node.files if it == MASKS or "-hold" in it]
        return found
