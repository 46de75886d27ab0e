"""The true state of the nodes, whatever b2ct believes: power, services, cluster and HA pair."""

from __future__ import annotations

from dataclasses import dataclass, field

from tests.simulation.cloud import SimulatedCloud
from tests.simulation.repository import FakeRestic
from tests.simulation.sites import HYPERVISORS

HOLD_DROP_IN = "/etc/systemd/system/{}.service.d/b2ct-hold.conf"
MASKED_MARKER = "/var/lib/b2ct/opennebula-stopped"
CA_KEY_FILE = "/etc/b2ct/ca/key.pem"
ONE_HOME = "/var/lib/one"
ONE_KEY_FILE = f"{ONE_HOME}/.one/one_key"
VERSION_FILE = f"{ONE_HOME}/remotes/VERSION"


@dataclass
class Node:
    """A simulated node.

    ``fault`` is "", "dead", "burnt" (its BMC is dead too), "cut off", "without sshd" or "without
    libvirt".
    """

    name: str
    #: The release line of the installed OpenNebula packages, and that of the configured repository.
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
    def ssh_error(self):
        """The error with which ssh fails to reach this node, or "" if it works."""
        if not self.on or self.fault == "cut off":
            return "No route to host"
        return "Connection refused" if self.fault == "without sshd" else ""


class World:
    """The state of a simulated site. ``violations`` lists the invariants that have failed."""

    def __init__(self, shape, oned, empty_dump):
        self.shape = shape
        self.violations = []
        self.now = 1.8e9
        self.no_route = False
        self.nodes = {name: Node(name) for name in (*shape.control, *HYPERVISORS)}
        #: The nodes listed in site.yml, and the members of the Corosync cluster.
        self.listed = list(self.nodes)
        self.members = list(HYPERVISORS) * shape.cluster
        #: In an HA pair: the node that runs the services, and the nodes whose DRBD copy is
        #: outdated.
        self.active_control = None
        self.outdated = set()
        #: Whether a mishap has occurred during the current step, after b2ct checked its
        #: precondition.
        self.is_disturbed = False
        self.cloud, self.repository, self.keys_made = (
            SimulatedCloud(self, oned, empty_dump),
            FakeRestic(self),
            0,
        )

    @property
    def control(self):
        return [self.nodes[name] for name in self.shape.control]

    @property
    def frontend(self):
        """The control node that has the database now, if any."""
        return self.active_control if self.shape.pair else self.control[0]

    @property
    def oned_runs(self):
        return bool(self.frontend and "opennebula" in self.frontend.active)

    def blame_b2ct(self, violation):
        """Record a violation, unless a fault injected during this step excuses b2ct."""
        if not self.is_disturbed:
            self.violations.append(violation)

    def start(self, node, unit):
        """Start a unit, and return False if that fails. A held unit is skipped without error."""
        if unit in node.active or HOLD_DROP_IN.format(unit) in node.files:
            return True
        if unit == "opennebula" and (MASKED_MARKER in node.files or not self.cloud.start(node)):
            return False
        node.active.add(unit)
        self._fail_over()
        return True

    def stop(self, node, unit):
        """Stop a unit on b2ct's request.

        While guests run, it is a violation if this breaks the quorum, or if it leaves the HA pair
        without a running oned.
        """
        before = self.has_quorum(), self.oned_runs
        node.active.discard(unit)
        self._fail_over()
        if any(other.guests for other in self.nodes.values()):
            if before[0] and not self.has_quorum():
                self.blame_b2ct(f"b2ct has broken the quorum: {node.name} has left, and guests run")
            if unit == "heartbeat" and before[1] and not self.oned_runs:
                self.blame_b2ct(
                    f"b2ct has stopped the pair: nobody has taken over from {node.name}"
                )

    def has_quorum(self):
        """Return whether Corosync has quorum: a majority, or one node of two."""
        votes = sum("corosync" in self.nodes[name].active for name in self.members)
        return 2 * votes > len(self.members) or (votes, len(self.members)) == (1, 2)

    def _fail_over(self):
        """Model how Heartbeat chooses the active control node after a unit starts or stops.

        After a cold start, it waits until both nodes are up. A node that was down while its peer
        was active has an outdated DRBD copy, and cannot take over until both are up again.
        """
        nodes_up = [node for node in self.control if "heartbeat" in node.active]
        previous = self.active_control
        if len(nodes_up) == 2:
            self.outdated.clear()
        if previous and previous not in nodes_up:
            previous.active.discard("opennebula")
            self.active_control = None
        if not self.active_control and (previous or len(nodes_up) == 2):
            self.hand_over(
                next((node for node in nodes_up if node.name not in self.outdated), None)
            )
        if self.active_control:
            self.outdated = {node.name for node in self.control if node not in nodes_up}

    def hand_over(self, node):
        """Move the HA pair's services to ``node``, or just stop them if it is None."""
        if self.active_control:
            self.active_control.active.discard("opennebula")
        self.active_control = node
        if node:
            self.start(node, "opennebula")

    def switch_off(self, node):
        node.on = False
        node.guests.clear()
        node.active.clear()
        node.files.pop("/run/reboot-required", None)
        self._fail_over()

    def switch_on(self, node):
        """Clear a node's fault, and boot the node if it is off."""
        node.fault = ""
        if not node.on:
            node.on, node.boots = True, node.boots + 1
            for unit in sorted(node.enabled):
                self.start(node, unit)

    def lose_control_nodes(self):
        """Simulate that the control nodes lose their disks and are reinstalled."""
        for node in self.control:
            self.switch_off(node)
            self.nodes[node.name] = Node(node.name, boots=node.boots + 1)
        self.cloud.lose_database()

    def expected_units(self, name):
        """Return the simulated units that must run on a node."""
        if name in self.shape.control:
            return ["heartbeat" if self.shape.pair else "opennebula"]
        return ["corosync", "pacemaker"] * self.shape.cluster

    def install(self, node, line):
        """Install OpenNebula on a node as the front-end or node role does, without starting it."""
        node.repository, node.line = line, node.line or line
        if node in self.control:
            node.files.setdefault(VERSION_FILE, f"{node.line}.0")
            for file in ("/etc/one/oned.conf", f"{ONE_HOME}/.ssh/id_rsa.pub"):
                node.files.setdefault(file, "")

    def new_key(self):
        self.keys_made += 1
        return f"key {self.keys_made}"

    def deploy(self, stages, names, line):
        """Apply the stages' roles to the named, reachable nodes, and return the failures."""
        nodes = [self.nodes[name] for name in names]
        if "base" in stages and self.control[0] in nodes:
            self.control[0].files.setdefault(CA_KEY_FILE, self.new_key())
        if "storage" in stages:
            self.members = [name for name in self.members if name in self.listed]
        for stage, units in (("storage", ("corosync", "pacemaker")), ("ha", ("heartbeat",))):
            for node in nodes if stage in stages else ():
                for unit in (
                    candidate for candidate in units if candidate in self.expected_units(node.name)
                ):
                    node.enabled.add(unit)
                    node.files[f"/etc/{unit}/{unit}.conf"] = ""
                    if not self.start(node, unit) or unit not in node.active:
                        return [f"{node.name}: {unit} does not start"]
        if "opennebula" not in stages:
            return []
        for node in nodes:
            self.install(node, line)
        if self.frontend in nodes:
            self.frontend.enabled.update(self.expected_units(self.frontend.name))
            if not self.start(self.frontend, "opennebula") or not self.oned_runs:
                return [f"{self.frontend.name}: oned does not start"]
            for node in (control for control in self.control if control in nodes):
                node.files |= {
                    path: text for path, text in self.frontend.files.items() if "/.one/" in path
                }
            return self.cloud.add_hosts([host for host in HYPERVISORS if host in self.listed])
        return (
            ["no control node is active"]
            if any(control in nodes for control in self.control)
            else []
        )

    def failing_checks(self, names):
        """Return the failures that `b2ct verify` would report for the named nodes."""
        failures = []
        for node in (self.nodes[name] for name in names):
            stopped_units = [
                unit for unit in self.expected_units(node.name) if unit not in node.active
            ]
            reason = (
                node.ssh_error
                or node.fault
                or (stopped_units and f"{stopped_units[0]} does not run")
            )
            if node in self.control and not self.oned_runs:
                reason = reason or "oned does not run"
            failures += [f"{node.name}: {reason}"] if reason else []
        return failures

    def health_problems(self):
        """Return the reasons why the site is not healthy."""
        problems = self.failing_checks(self.listed)
        problems += ["the zone is disabled"] * bool(self.cloud.data.get("closed"))
        for node in (self.nodes[name] for name in self.listed):
            problems += [
                f"{node.name} has {path}"
                for path in node.files
                if path == MASKED_MARKER or "-hold" in path
            ]
        return problems
