"""One life: days of commands, kills and failures; then b2ct's advice until all is well."""

from __future__ import annotations

import json
import re
import shutil
from collections import Counter
from random import Random

from click.testing import CliRunner

from b2ct.cli import main
from b2ct.maintain.backups.backup import complete_backups
from tests.simulation.admin import advised, heal
from tests.simulation.programs import DUMP
from tests.simulation.repository import unpacked
from tests.simulation.services import Services
from tests.simulation.sites import HYPERVISORS, NEW, OLD, Shape, site_text
from tests.simulation.world import KEY, World
from tests.support.maintain.fixtures import Killed

#: With the chance that a day has them. The admin's word that a host is off may be mistaken.
COMMANDS = {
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
#: The dispatcher does a round before these steps. Before each one, a life would take too long.
_MOVES = re.compile("(?i)move |shut down|back into service|disable|deploy opennebula|check")
#: With helper services, these take the place of an update of one node half of the time.
_UPDATES = ("update SITE", "update SITE --remove-workers")


class BrokenError(AssertionError):
    """An invariant fails. The first line says which, the others tell the story."""


class Life:
    def __init__(self, seed, wiring, *, loud=False, plain=False):
        self.dice = dice = Random(seed)
        self.file = wiring.file
        self.loud = loud
        self.story = []
        self.counts = Counter()
        pair, cluster, shared, is_old = (dice.random() < it for it in (0.4, 0.6, 0.6, 0.5))
        shape = Shape(pair, cluster, shared, OLD if is_old else NEW, not plain)
        self.tell(f"life {seed}: {shape}")
        self.file.write_text(site_text(shape))
        shutil.rmtree(self.file.parent.parent / "state", ignore_errors=True)
        self.line = ""
        self.mishap = None
        self.countdown = None
        self.doomed = False
        wiring.life, self.world = self, World(shape, wiring.oned, wiring.empty)
        self.services = None if plain else Services(self, Random(f"services {seed}"))
        #: The workstation has shut the site down, and has not seen a node since.
        self.believes_it_off = False
        self.killed = False
        self.step = ""
        self.at = 0.0
        self.world.meanwhile = self._in_migration
        self.world.repository.contact = self.contact
        self.world.deploy(("base", "storage", "ha", "opennebula"), self.world.nodes, shape.line)
        self.key = self.world.front.files[KEY]
        self.good = []
        self._judged = None

    def tell(self, line):
        self.story.append(line)
        if self.loud:
            print(line, file=self.loud)

    def fail(self, why):
        raise BrokenError("\n  ".join([why, *self.story]))

    def live(self):
        for host in HYPERVISORS:
            self.world.cloud.create(host)
        self.b2ct("backup SITE")
        for _ in range(_DAYS):
            self.day()
        heal(self)
        for _ in range(3):
            self.user()
        self.judge()

    def day(self):
        dice = self.dice
        world = self.world
        world.now += dice.choice((600, 86400))
        for _ in range(dice.randint(0, 3)):
            self.user()
        if dice.random() < 0.55:
            self.mend()
        if self.services:
            self.services.day()
        if dice.random() < 0.04:
            self.tell("the control nodes are lost, and installed again")
            world.lose_control()
        (line,) = dice.choices(list(COMMANDS), list(COMMANDS.values()))
        # Most of what goes wrong needs two things that concern the same node.
        host = "node1" if "hall-a" in line else dice.choice(("node1", "node1", *HYPERVISORS))
        node = dice.choice((host, host, *world.shape.control * len(world.control)))
        if "--is-off" in line and dice.random() < 0.9:
            self.break_node("node1" if "node1" in line else host, sure=True)
        while dice.random() < 0.15:
            self.break_node(dice.choice((host, *world.nodes)))
        if dice.random() < 0.05 and host in world.listed and not world.nodes[host].silence:
            self.tell(f"somebody starts a guest on {host} with virsh")
            world.nodes[host].guests.add("by-hand")
        if line.startswith("update"):
            world.nodes[node].updates = True
            if self.services and self.services.dice.random() < 0.5:
                line = self.services.dice.choice(_UPDATES)
                for name in HYPERVISORS:
                    world.nodes[name].updates = True
        if line.startswith("upgrade"):
            self.set_line(dice.choice((NEW, NEW, NEW, OLD)))
        world.no_route = dice.random() < 0.03
        if world.no_route:
            self.tell("the workstation has no route")
        backup = dice.choice(complete_backups(world.repository, "unit")).name
        line = line.replace("HOST", host).replace("NODE", node).replace("BACKUP", backup)
        if not self.is_a_lie(line):
            _, output = self.b2ct(line, mishaps=0.65)
            if self.services:
                self.take_at_its_word(line, output)
        world.no_route = False
        if dice.random() < 0.4:
            self.b2ct("backup SITE", mishaps=0.2)
        if dice.random() < 0.45:
            for line in advised(self.b2ct("status SITE")[1])[: dice.randint(0, 1)]:
                self.b2ct(line, mishaps=0.4)

    def take_at_its_word(self, line, output):
        """Do what a command that has failed has promised to be possible."""
        if offered := re.search(r"; or: b2ct (give-up SITE.*)", output):
            answer = self.b2ct(f"{offered[1]} --dry-run")[1]
            if "cannot be given up" in answer and "cannot be asked" not in answer:
                self.fail("b2ct advises a give-up that it refuses")
        elif "is complete; the same command only" in output:
            self.step = ""
            self.b2ct(line)
            if self.step and not self.step.startswith("[1/1]"):
                self.fail("finished work is repeated after a failed check")

    def is_a_lie(self, line):
        """Whether the admin calls a node off that runs, and b2ct has no way to notice."""
        if not (said := re.search(r"--is-off(?: (node\d))?", line)):
            return False
        node = self.world.nodes[said[1] or "node1"]
        world = self.world
        can_ask = world.shape.has_boards and any(it.line and not it.silence for it in world.control)
        return node.on and (world.no_route or (node.fault == "cut off" and not can_ask))

    def set_line(self, line):
        text = self.file.read_text()
        if (new := re.sub(r"version: '.*'", f"version: '{line}'", text)) != text:
            self.tell(f"site.yml gets the version {line}")
            self.file.write_text(new)

    def user(self):
        """Users stay away from a cloud that was deployed by mistake."""
        cloud = self.world.cloud
        dice = self.dice
        if not self.world.serves or cloud.data.get("closed") or cloud.data["birth"] != 1:
            return
        cloud.settle()
        word = dice.choice(("create", "create", "resume", "resume", "poweroff", "terminate"))
        placed = (it for it in cloud.oned.world.live_vms() if it["history"])
        machines = [it for it in placed if (it["state"] == 8) == (word == "resume")]
        if word == "create":
            if (number := cloud.create(host := dice.choice(HYPERVISORS))) is not None:
                self.tell(f"a user makes machine {number} on {host}")
        elif machines:
            one = dice.choice(machines)
            is_reached = not self.world.nodes[one["history"][-1]["HOSTNAME"]].fault
            if (
                is_reached
                and not one.get("move")
                and cloud.call("one.vm.action", word, one["id"])[0]
            ):
                self.tell(f"a user: onevm {word} {one['id']}")
                cloud.settle()

    def break_node(self, name, *, sure=False):
        world = self.world
        how = self.dice.choice(FAULTS[: -1 if sure else None])
        node = world.nodes[name]
        if not node.on or node.fault or (node in world.control and how == "without libvirt"):
            return
        self.tell(f"{name} is {how}")
        if how in ("dead", "burnt", "restarted"):
            world.switch_off(node)
        node.fault = how
        if how == "restarted":
            world.switch_on(node)

    def mend(self, *, only_off=False):
        if self.services and not only_off:
            self.services.mend()
        for node in (self.world.nodes[name] for name in self.world.listed):
            if not node.on and not node.fault if only_off else node.fault:
                self.tell(f"{node.name} is back")
                self.world.switch_on(node)
            if not only_off:
                node.guests.discard("by-hand")

    # What b2ct does comes through these.

    def hear(self, text):
        if step := re.match(r"\[(\d+)/(\d+)\]", text):
            self.world.surprised = False
            self.step = text
            if self.services and _MOVES.search(text):
                self.services.backfill()
            if self.mishap and self.countdown is None and int(step[1]) > self.at * int(step[2]):
                self.countdown = self.dice.choice((0, 0, 1, 2, 3, 4, 6, 9, 14, 20))
        if self.loud:
            print(text, file=self.loud)

    def contact(self, *_):
        self.world.now += 0.25
        if self.mishap and self.countdown is not None:
            self.countdown -= 1
            if self.countdown < 0:
                self._strike()
        if self.killed:
            raise Killed

    def pause(self, seconds):
        self.world.now += seconds
        if self.line.startswith("startup"):
            left_out = self.line.split()[-1]
            for node in (self.world.nodes[it] for it in self.world.listed if it != left_out):
                if not node.on and not node.fault:
                    self.world.switch_on(node)
        self.contact()

    def sabotage(self):
        """Whether the program that is about to run fails."""
        doomed = self.doomed
        self.doomed = False
        return doomed

    def _strike(self):
        what = self.mishap
        self.mishap = None
        self.world.surprised = True
        self.tell(f"  in {self.step}: {what}")
        self.killed = what == "a kill"
        self.doomed = what == "a program fails"
        self.world.no_route |= what == "the route is lost"
        if what == "a node fails":
            # Mostly one of the same kind as that which is worked on.
            kind = "control" if "control" in self.line else "node"
            alike = [name for name in self.world.listed if name.startswith(kind)]
            self.break_node(self.dice.choice(self.world.listed + alike))
        elif what == "a user acts":
            self.user()

    def _in_migration(self, node):
        if self.mishap and self.dice.random() < 0.6:
            self.tell(f"  in the migration, {node.name} restarts")
            self.mishap = None
            self.world.surprised = True
            self.world.switch_off(node)
            self.world.switch_on(node)

    def b2ct(self, line, mishaps=0.0):
        """Run a command, judge the site, and return exit code and output."""
        world = self.world
        dice = self.dice
        folder = str(self.file.parent)
        kinds = ("a kill", "a node fails", "a program fails", "the route is lost", "a user acts")
        self.mishap = dice.random() < mishaps and dice.choices(kinds, (5, 4, 1, 1, 1))[0]
        self.line = line
        self.at = dice.random()
        self.countdown = None
        self.killed = False
        world.surprised = self.doomed = False
        world.cloud.settle()
        self.tell(f"b2ct {line}")
        place = len(self.story) - 1
        listed = world.listed
        try:
            words = line.replace("SITE", folder).split()
            done = CliRunner().invoke(main, words, catch_exceptions=False)
            code, output = done.exit_code, done.output.replace(folder, "SITE")
        except Killed:
            code = "killed"
            output = ""
        except Exception as error:
            error.add_note("\n  ".join(self.story))
            raise
        if self.loud:
            print(output, file=self.loud)
        self.story[place] += f"  -> {code}"
        self.counts[line.partition(" SITE")[0], code] += 1
        self.mishap = None
        self.killed = False
        world.listed = [name for name in world.nodes if f"  {name}:" in self.file.read_text()]
        world.now += 60
        world.cloud.settle()
        if code == 0 and len(self.story) == place + 1:
            name = line.partition(" SITE")[0]
            world.broken += [
                f"{name} exits with 0, and {one}" for one in self.untrue(line, output, listed)
            ]
        if "workers are in the way" in output.partition("Stopped at")[2]:
            world.broken.append("opportunistic workers stop a drain half-way")
        if line.startswith(("status", "startup")) and not world.no_route:
            self.believes_it_off &= all(world.nodes[it].silence for it in world.listed)
        self.believes_it_off |= line.startswith("shutdown") and code == 0
        world.no_route = False
        self.judge()
        return code, output

    def untrue(self, line, output, listed):
        """Return what contradicts the success of a command."""
        world = self.world
        words = line.split()
        nodes = [world.nodes[name] for name in listed]
        named = [
            one for one in nodes if one.name in words or ("hall-a" in words and one.name == "node1")
        ]
        if words[0] == "status":
            return world.ailments()
        if words[0] == "startup":
            return world.failing_checks(one.name for one in nodes if one not in named)
        if words[0] == "shutdown" and not (world.no_route and self.believes_it_off):
            # A second run takes silent nodes for off, if the first has stopped their services.
            on = [it for it in nodes if it.on and (it.active or it.guests or it.fault != "cut off")]
            return [f"{one.name} runs" for one in on]
        if words[0] == "update" and "has further updates" not in output:
            return [f"{one.name} lacks updates" for one in named if one.updates]
        if words[0] == "restore":
            return ["the cloud does not run"] * (not world.serves)
        if words[1] in ("drain", "remove") or line == "evacuate SITE hall-a":
            return [f"guests still run on {one.name}" for one in named if one.guests]
        return []

    def judge(self):
        repository = self.world.repository
        if self._judged != (now := (repository.made, len(repository.stored))):
            self._judged, self.good = now, [*self._good_backups()]
            self.world.broken += ["no restorable backup is left"] * (not self.good)
        if self.world.broken:
            self.fail(self.world.broken[0])

    def _good_backups(self):
        """Iterate over the names of those with the database and the key of the site's own cloud."""
        repository = self.world.repository
        for one in complete_backups(repository, "unit"):
            files = {}
            for snapshot in one.snapshots.values():
                files |= unpacked(b"".join(repository.read(snapshot, "")))
            data = json.loads(files.get(DUMP, "{}"))
            if data.get("line") not in (OLD, NEW):
                self.world.broken.append(f"a listed backup cannot be restored: {one.name}")
            elif data["birth"] == 1 and files.get(KEY) == self.key:
                yield one.name
