"""One simulation run: days of commands, kills and failures, then recovery by b2ct's advice."""

from __future__ import annotations

import json
import re
import shutil
from collections import Counter
from random import Random

from click.testing import CliRunner

from b2ct.cli import main
from b2ct.maintain.backups.backup import complete_backups
from tests.simulation.admin import advised_commands, recover_site
from tests.simulation.programs import DATABASE_DUMP
from tests.simulation.repository import unpack_tar
from tests.simulation.services import HelperServices
from tests.simulation.sites import HYPERVISORS, NEW_LINE, OLD_LINE, SiteShape, site_text
from tests.simulation.world import ONE_KEY_FILE, World
from tests.support.maintain.fixtures import Killed

#: The commands, each with its relative chance of being a day's command. The admin may be wrong in
#: claiming that a host is off.
COMMAND_WEIGHTS = {
    "status SITE": 2,
    "deploy SITE": 2,
    "give-up SITE": 3,
    "update SITE NODE": 5,
    "upgrade SITE": 4,
    "restore SITE": 1,
    "restore SITE --consent --backup BACKUP": 3,
    "restore SITE --consent --is-off HOST": 1,
    "node drain SITE HOST": 2,
    "node resume SITE HOST --bring-back": 2,
    "node remove SITE node1": 1,
    "node remove SITE node1 --is-off": 1,
    "evacuate SITE hall-a": 1,
    "evacuate SITE hall-a --back": 1,
    "evacuate SITE hall-a --lost --is-off": 2,
    "shutdown SITE --consent": 3,
    "shutdown SITE --consent --is-off HOST": 1,
    "startup SITE": 2,
    "startup SITE --is-off HOST": 1,
}
FAULTS = ("dead", "burnt", "cut off", "without sshd") * 2 + ("without libvirt", "restarted")
_DAYS = 8
#: The dispatcher runs a round before steps with these titles. A round before every step would be
#: too slow.
_BACKFILL_BEFORE = re.compile(
    "(?i)move |shut down|back into service|disable|deploy opennebula|check"
)
#: With helper services, one of these replaces the update of a single node half of the time.
_SITE_UPDATES = ("update SITE", "update SITE --remove-workers")


class InvariantError(AssertionError):
    """An invariant is violated. The first line names it; the others list the run's events."""


class Simulation:
    """One run of a random site through random events, all determined by ``seed``."""

    def __init__(self, seed, wiring, *, verbose_stream=False, plain=False):
        """Choose a random site from ``seed``, write its site.yml, and deploy it.

        ``wiring`` connects b2ct's commands to this simulation. With ``plain``, the site has no
        helper services. If ``verbose_stream`` is a file, all events are printed to it.
        """
        self.rng = rng = Random(seed)
        self.file = wiring.file
        self.verbose_stream = verbose_stream
        self.events = []
        self.counts = Counter()
        pair, cluster, shared, is_old = (rng.random() < chance for chance in (0.4, 0.6, 0.6, 0.5))
        shape = SiteShape(pair, cluster, shared, OLD_LINE if is_old else NEW_LINE, not plain)
        self.log(f"life {seed}: {shape}")
        self.file.write_text(site_text(shape))
        shutil.rmtree(self.file.parent.parent / "state", ignore_errors=True)
        self.line = ""
        self.pending_mishap = None
        self.countdown = None
        self.next_program_fails = False
        wiring.simulation, self.world = self, World(shape, wiring.oned, wiring.empty_dump)
        self.services = None if plain else HelperServices(self, Random(f"services {seed}"))
        #: The workstation has shut the site down, and has not seen a node since.
        self.believes_it_off = False
        self.killed = False
        self.step = ""
        self.mishap_progress = 0.0
        self.world.meanwhile = self._during_db_migration
        self.world.repository.before_change = self.on_contact
        self.world.deploy(("base", "storage", "ha", "opennebula"), self.world.nodes, shape.line)
        self.original_key = self.world.frontend.files[ONE_KEY_FILE]
        self.good_backups = []
        self._checked_repo_state = None

    def log(self, line):
        """Add a line to the run's event log, and print it in verbose mode."""
        self.events.append(line)
        if self.verbose_stream:
            print(line, file=self.verbose_stream)

    def fail(self, reason):
        raise InvariantError("\n  ".join([reason, *self.events]))

    def run(self):
        """Create VMs and a backup, simulate the days, recover the site, and check invariants."""
        for host in HYPERVISORS:
            self.world.cloud.create_vm(host)
        self.run_b2ct("backup SITE")
        for _ in range(_DAYS):
            self.simulate_day()
        recover_site(self)
        for _ in range(3):
            self.user()
        self.check_invariants()

    def simulate_day(self):
        """Simulate a day: user activity, faults, a random command, and maybe backup and status.

        The numbers are the probabilities of each event. A command with ``--is-off`` is skipped if
        the node still runs and b2ct could not notice that.
        """
        rng = self.rng
        world = self.world
        world.now += rng.choice((600, 86400))
        for _ in range(rng.randint(0, 3)):
            self.user()
        if rng.random() < 0.55:
            self.repair_nodes()
        if self.services:
            self.services.simulate_day()
        if rng.random() < 0.04:
            self.log("the control nodes are lost, and installed again")
            world.lose_control_nodes()
        (command,) = rng.choices(list(COMMAND_WEIGHTS), list(COMMAND_WEIGHTS.values()))
        # Prefer node1: most bugs need two events on the same node.
        host = "node1" if "hall-a" in command else rng.choice(("node1", "node1", *HYPERVISORS))
        node = rng.choice((host, host, *world.shape.control * len(world.control)))
        if "--is-off" in command and rng.random() < 0.9:
            self.break_node("node1" if "node1" in command else host, lasting=True)
        while rng.random() < 0.15:
            self.break_node(rng.choice((host, *world.nodes)))
        if rng.random() < 0.05 and host in world.listed and not world.nodes[host].ssh_error:
            self.log(f"somebody starts a guest on {host} with virsh")
            world.nodes[host].guests.add("by-hand")
        if command.startswith("update"):
            world.nodes[node].updates = True
            if self.services and self.services.rng.random() < 0.5:
                command = self.services.rng.choice(_SITE_UPDATES)
                for name in HYPERVISORS:
                    world.nodes[name].updates = True
        if command.startswith("upgrade"):
            self.set_release_line(rng.choice((NEW_LINE, NEW_LINE, NEW_LINE, OLD_LINE)))
        world.no_route = rng.random() < 0.03
        if world.no_route:
            self.log("the workstation has no route")
        backup = rng.choice(complete_backups(world.repository, "unit")).name
        command = command.replace("HOST", host).replace("NODE", node).replace("BACKUP", backup)
        if not self.is_undetectable_lie(command):
            _, output = self.run_b2ct(command, mishap_chance=0.65)
            if self.services:
                self.check_promises(command, output)
        world.no_route = False
        if rng.random() < 0.4:
            self.run_b2ct("backup SITE", mishap_chance=0.2)
        if rng.random() < 0.45:
            for command in advised_commands(self.run_b2ct("status SITE")[1])[: rng.randint(0, 1)]:
                self.run_b2ct(command, mishap_chance=0.4)

    def check_promises(self, command, output):
        """Fail the simulation if a failed command's output promises something untrue.

        If it suggests `b2ct give-up`, that must not be refused. If it says that the work is
        complete, a rerun must take only one step, the final check.
        """
        if give_up_hint := re.search(r"; or: b2ct (give-up SITE.*)", output):
            give_up_output = self.run_b2ct(f"{give_up_hint[1]} --dry-run")[1]
            if "cannot be given up" in give_up_output and "cannot be asked" not in give_up_output:
                self.fail("b2ct advises a give-up that it refuses")
        elif "is complete; the same command only" in output:
            self.step = ""
            self.run_b2ct(command)
            if self.step and not self.step.startswith("[1/1]"):
                self.fail("finished work is repeated after a failed check")

    def is_undetectable_lie(self, command):
        """Return whether ``--is-off`` names a running node, and b2ct has no way to notice."""
        if not (match := re.search(r"--is-off(?: (node\d))?", command)):
            return False
        node = self.world.nodes[match[1] or "node1"]
        world = self.world
        can_query_bmc = world.shape.has_bmcs and any(
            control.line and not control.ssh_error for control in world.control
        )
        return node.on and (world.no_route or (node.fault == "cut off" and not can_query_bmc))

    def set_release_line(self, line):
        """Set the OpenNebula version in site.yml."""
        text = self.file.read_text()
        if (new_text := re.sub(r"version: '.*'", f"version: '{line}'", text)) != text:
            self.log(f"site.yml gets the version {line}")
            self.file.write_text(new_text)

    def user(self):
        """Let a user create, resume, power off or terminate a random VM.

        Users stay away from a cloud that is down or disabled, or that was deployed by mistake after
        a loss (``birth`` above 1). Only VMs in state 8, POWEROFF, are resumed.
        """
        cloud = self.world.cloud
        rng = self.rng
        if not self.world.oned_runs or cloud.data.get("closed") or cloud.data["birth"] != 1:
            return
        cloud.settle()
        action = rng.choice(("create", "create", "resume", "resume", "poweroff", "terminate"))
        placed = (candidate for candidate in cloud.oned.world.live_vms() if candidate["history"])
        vms = [
            candidate for candidate in placed if (candidate["state"] == 8) == (action == "resume")
        ]
        if action == "create":
            if (vm_id := cloud.create_vm(host := rng.choice(HYPERVISORS))) is not None:
                self.log(f"a user makes machine {vm_id} on {host}")
        elif vms:
            vm = rng.choice(vms)
            is_host_healthy = not self.world.nodes[vm["history"][-1]["HOSTNAME"]].fault
            if (
                is_host_healthy
                and not vm.get("move")
                and cloud.call("one.vm.action", action, vm["id"])[0]
            ):
                self.log(f"a user: onevm {action} {vm['id']}")
                cloud.settle()

    def break_node(self, name, *, lasting=False):
        """Give a healthy node a random fault.

        With ``lasting``, the fault is never a mere restart, which is the last of ``FAULTS``.
        """
        world = self.world
        fault = self.rng.choice(FAULTS[: -1 if lasting else None])
        node = world.nodes[name]
        if not node.on or node.fault or (node in world.control and fault == "without libvirt"):
            return
        self.log(f"{name} is {fault}")
        if fault in ("dead", "burnt", "restarted"):
            world.switch_off(node)
        node.fault = fault
        if fault == "restarted":
            world.switch_on(node)

    def repair_nodes(self, *, only_off=False):
        """Repair all faults, or with ``only_off`` just power on the healthy nodes that are off."""
        if self.services and not only_off:
            self.services.restart_crashed()
        for node in (self.world.nodes[name] for name in self.world.listed):
            if not node.on and not node.fault if only_off else node.fault:
                self.log(f"{node.name} is back")
                self.world.switch_on(node)
            if not only_off:
                node.guests.discard("by-hand")

    # The hooks that wiring.py calls while a b2ct command runs.

    def on_progress(self, text):
        """Handle a progress message of b2ct, where ``[N/TOTAL]`` announces a new step.

        Before some steps, the dispatcher starts workers. Once the command is past the fraction
        ``mishap_progress`` of its steps, a countdown of remote calls starts, after which the
        pending fault (mishap) is injected.
        """
        if step := re.match(r"\[(\d+)/(\d+)\]", text):
            self.world.is_disturbed = False
            self.step = text
            if self.services and _BACKFILL_BEFORE.search(text):
                self.services.backfill()
            if (
                self.pending_mishap
                and self.countdown is None
                and int(step[1]) > self.mishap_progress * int(step[2])
            ):
                self.countdown = self.rng.choice((0, 0, 1, 2, 3, 4, 6, 9, 14, 20))
        if self.verbose_stream:
            print(text, file=self.verbose_stream)

    def on_contact(self, *_):
        """Advance the clock at each remote call of b2ct, and inject the pending fault when due.

        If that fault is a kill, raise ``Killed`` to abort the command.
        """
        self.world.now += 0.25
        if self.pending_mishap and self.countdown is not None:
            self.countdown -= 1
            if self.countdown < 0:
                self._inject_mishap()
        if self.killed:
            raise Killed

    def pause(self, seconds):
        """Advance the clock when b2ct sleeps.

        During `b2ct startup`, also power on the nodes that it waits for, as an admin would. A node
        named last on the command line, after ``--is-off``, stays off.
        """
        self.world.now += seconds
        if self.line.startswith("startup"):
            left_out = self.line.split()[-1]
            for node in (self.world.nodes[name] for name in self.world.listed if name != left_out):
                if not node.on and not node.fault:
                    self.world.switch_on(node)
        self.on_contact()

    def take_program_failure(self):
        """Return whether the program that is about to run must fail, and clear that flag."""
        must_fail = self.next_program_fails
        self.next_program_fails = False
        return must_fail

    def _inject_mishap(self):
        """Inject the fault that ``run_b2ct`` has scheduled to disturb the running command."""
        mishap = self.pending_mishap
        self.pending_mishap = None
        self.world.is_disturbed = True
        self.log(f"  in {self.step}: {mishap}")
        self.killed = mishap == "a kill"
        self.next_program_fails = mishap == "a program fails"
        self.world.no_route |= mishap == "the route is lost"
        if mishap == "a node fails":
            # Prefer a node of the same kind as the one that the command works on.
            kind = "control" if "control" in self.line else "node"
            same_kind = [name for name in self.world.listed if name.startswith(kind)]
            self.break_node(self.rng.choice(self.world.listed + same_kind))
        elif mishap == "a user acts":
            self.user()

    def _during_db_migration(self, node):
        """If a fault is pending, maybe replace it by a reboot in the middle of the migration."""
        if self.pending_mishap and self.rng.random() < 0.6:
            self.log(f"  in the migration, {node.name} restarts")
            self.pending_mishap = None
            self.world.is_disturbed = True
            self.world.switch_off(node)
            self.world.switch_on(node)

    def run_b2ct(self, command, mishap_chance=0.0):
        """Run a b2ct command, check the invariants, and return its exit code and output.

        With the probability ``mishap_chance``, a random mishap is scheduled to disturb it. The exit
        code is "killed" if that kills the command.
        """
        world = self.world
        rng = self.rng
        folder = str(self.file.parent)
        mishap_kinds = (
            "a kill",
            "a node fails",
            "a program fails",
            "the route is lost",
            "a user acts",
        )
        self.pending_mishap = (
            rng.random() < mishap_chance and rng.choices(mishap_kinds, (5, 4, 1, 1, 1))[0]
        )
        self.line = command
        self.mishap_progress = rng.random()
        self.countdown = None
        self.killed = False
        world.is_disturbed = self.next_program_fails = False
        world.cloud.settle()
        self.log(f"b2ct {command}")
        event_index = len(self.events) - 1
        listed_before = world.listed
        try:
            argv = command.replace("SITE", folder).split()
            result = CliRunner().invoke(main, argv, catch_exceptions=False)
            code, output = result.exit_code, result.output.replace(folder, "SITE")
        except Killed:
            code = "killed"
            output = ""
        except Exception as error:
            error.add_note("\n  ".join(self.events))
            raise
        if self.verbose_stream:
            print(output, file=self.verbose_stream)
        self.events[event_index] += f"  -> {code}"
        self.counts[command.partition(" SITE")[0], code] += 1
        self.pending_mishap = None
        self.killed = False
        world.listed = [name for name in world.nodes if f"  {name}:" in self.file.read_text()]
        world.now += 60
        world.cloud.settle()
        if code == 0 and len(self.events) == event_index + 1:
            name = command.partition(" SITE")[0]
            world.violations += [
                f"{name} exits with 0, and {contradiction}"
                for contradiction in self.contradictions(command, output, listed_before)
            ]
        if "workers are in the way" in output.partition("Stopped at")[2]:
            world.violations.append("opportunistic workers stop a drain half-way")
        if command.startswith(("status", "startup")) and not world.no_route:
            self.believes_it_off &= all(
                world.nodes[node_name].ssh_error for node_name in world.listed
            )
        self.believes_it_off |= command.startswith("shutdown") and code == 0
        world.no_route = False
        self.check_invariants()
        return code, output

    def contradictions(self, command, output, listed):
        """Return messages for whatever in the site's true state contradicts a command's success.

        ``listed`` names the nodes that site.yml had before the command.
        """
        world = self.world
        argv = command.split()
        nodes = [world.nodes[name] for name in listed]
        named_nodes = [
            node
            for node in nodes
            if node.name in argv or ("hall-a" in argv and node.name == "node1")
        ]
        if argv[0] == "status":
            return world.health_problems()
        if argv[0] == "startup":
            return world.failing_checks(node.name for node in nodes if node not in named_nodes)
        if argv[0] == "shutdown" and not (world.no_route and self.believes_it_off):
            # A second shutdown assumes that unreachable nodes are off, if the first stopped their
            # services.
            still_on = [
                node
                for node in nodes
                if node.on and (node.active or node.guests or node.fault != "cut off")
            ]
            return [f"{node.name} runs" for node in still_on]
        if argv[0] == "update" and "has further updates" not in output:
            return [f"{node.name} lacks updates" for node in named_nodes if node.updates]
        if argv[0] == "restore":
            return ["the cloud does not run"] * (not world.oned_runs)
        if argv[1] in ("drain", "remove") or command == "evacuate SITE hall-a":
            return [f"guests still run on {node.name}" for node in named_nodes if node.guests]
        return []

    def check_invariants(self):
        """Fail if an invariant has been violated, or if no restorable backup is left."""
        repository = self.world.repository
        if self._checked_repo_state != (repo_state := (repository.made, len(repository.stored))):
            self._checked_repo_state, self.good_backups = repo_state, [*self._find_good_backups()]
            self.world.violations += ["no restorable backup is left"] * (not self.good_backups)
        if self.world.violations:
            self.fail(self.world.violations[0])

    def _find_good_backups(self):
        """Yield the names of the backups that have the original cloud's database and key."""
        repository = self.world.repository
        for backup in complete_backups(repository, "unit"):
            files = {}
            for snapshot in backup.snapshots.values():
                files |= unpack_tar(b"".join(repository.read(snapshot, "")))
            data = json.loads(files.get(DATABASE_DUMP, "{}"))
            if data.get("line") not in (OLD_LINE, NEW_LINE):
                self.world.violations.append(f"a listed backup cannot be restored: {backup.name}")
            elif data["birth"] == 1 and files.get(ONE_KEY_FILE) == self.original_key:
                yield backup.name
