"""Start and remove virtual machines, so that each node that Slurm uses has one.

Slurm runs this program when it needs nodes (ResumeProgram) and when nodes are idle
(SuspendProgram), and b2ct-batch.timer runs it every minute. Each run compares all of Slurm's nodes
with the machines in OpenNebula, and ignores its arguments: what one run could not do, because
OpenNebula was down, a quota was reached or the run was killed, the next one does.

With --check it changes nothing, and says whether machines could be started.
"""

import contextlib
import fcntl
import json
import re
import sys
import syslog
import time
from base64 import b64encode
from functools import partial
from pathlib import Path
from typing import Any
from xml.etree.ElementTree import Element

from .. import slurm
from ..client import Client, OneError, RefusedError
from ..ownership import find_own
from ..slurm import log, update
from ..user_text import number_of, printable, text_of
from ..vms import ACTIVE, ALL, ENDING, HOLD, MINE, PENDING, Machine, in_parts, read_machines

FOLDER = "/etc/b2ct/batch"
ANSWER_S = 30
#: Name and ID of the owner of the workers' templates.
ADMIN = "oneadmin"
ADMIN_ID = 0
#: Has a file for each kind of workers with an overflow, written when the cloud was last full.
FULL = "/var/lib/b2ct-batch"


def leave_out(_number: int, sentence: str) -> None:
    """Name an object that cannot be read."""
    log(sentence, syslog.LOG_WARNING)


class Pool:
    """The machines of one kind of workers, as their user sees them."""

    def __init__(self, endpoint: str, settings: "dict[str, Any]") -> None:
        self.name = settings["name"]
        self.nodes = settings["nodes"]
        self.oned = Client(endpoint, timeout=ANSWER_S, login=f"{self.name}:{settings['password']}")
        #: Whether the front-end's dispatcher releases the machines, a few at a time.
        self.is_paced = settings.get("paced", False)
        self.overflows = settings.get("overflows", False)
        self.working_life_s = settings["lifetime_hours"] * 1800 - slurm.MARGIN_S

    def find(self, kind: str, name: str, owner: str, owner_id: int = ALL) -> Element:
        """Return an owner's object of a name. Anybody can share another one of that name.

        :param owner: may be empty if ``owner_id`` is given.
        """
        method = f"one.{kind}pool.info"
        for one in in_parts(kind, partial(self.oned.info, method, owner_id), leave_out):
            if find_own([one], name, owner or text_of(one, "UNAME")) is not None:
                return one
        raise OneError(f"{self.name} may not use {name!r}, or it does not exist ({method})")

    def template(self) -> "tuple[Element, str]":
        """Return the template of the machines, and the number of the image that it names today."""
        template = self.find("template", self.name, ADMIN, ADMIN_ID)
        disk = "TEMPLATE/DISK[1]/IMAGE"
        image = text_of(template, f"{disk}_ID")
        if not image:
            # As oned does: the owner by ID, else by name, else the user who starts the machine.
            owner_id = number_of(template, f"{disk}_UID", ALL)
            owner = "" if owner_id >= 0 else text_of(template, f"{disk}_UNAME") or self.name
            image = text_of(self.find("image", text_of(template, disk), owner, owner_id), "ID")
        return template, image

    def machines(self) -> "dict[str, list[Machine]]":
        """Return the user's own machines of each node, the oldest first."""
        machines: dict[str, list[Machine]] = {}  # Python does not evaluate it # novermin
        pool = read_machines(self.oned, leave_out, extended=False, owner=MINE)
        for one in sorted(pool, key=lambda one: one.number):
            if re.fullmatch(rf"{re.escape(self.nodes)}-[0-9]+", one.name) and one.lcm not in ENDING:
                machines.setdefault(one.name, []).append(one)
        return machines

    def start(self, node: str, template: Element) -> None:
        """Start the machine of a node. Its settings go into the machine's context."""
        user_data = b64encode(Path(FOLDER, f"{self.name}.cloud-config").read_bytes()).decode()
        # OpenNebula replaces the whole context of the template. It also logs the first 20
        # characters of this text, so a secret never comes first.
        context = {
            "NETWORK": "YES",
            **{one.tag: one.text or "" for one in template.findall("TEMPLATE/CONTEXT/*")},
            "SET_HOSTNAME": node,
            "USERDATA_ENCODING": "base64",
            "USERDATA": user_data,
        }
        values = (f"{key}={json.dumps(text, ensure_ascii=False)}" for key, text in context.items())
        text = f"CONTEXT=[{','.join(values)}]"
        number = number_of(template, "ID")
        self.oned.call("one.template.instantiate", number, node, self.is_paced, text, False)
        log(f"{node}: its VM starts")

    def remove(self, machine: Machine, reason: str) -> None:
        """Remove a machine. OpenNebula refuses that while it boots; then the next run does it."""
        number = machine.number
        name = machine.name
        try:
            self.oned.call("one.vm.action", "terminate-hard", number)
        except RefusedError as error:
            log(
                f"{name}: VM {number} cannot be removed yet: {error.reason}",
                syslog.LOG_WARNING,
            )
        else:
            log(f"{name}: VM {number} is removed: {reason}")

    def adjust(self) -> bool:
        """Start and remove machines, and return whether all that are needed exist."""
        template, image = self.template()
        machines = self.machines()
        # Read after the machines: one that starts now belongs to a node that Slurm has just woken.
        nodes = slurm.of_partition(slurm.slurm_nodes(), self.nodes)
        waking = (own[0] for name, own in machines.items() if "POWERING_UP" in nodes.get(name, ()))
        wait_s = slurm.longest_wait_s(others_boot=any(one.state == ACTIVE for one in waking))
        for name, own in machines.items():
            state = nodes.get(name, {"POWERED_DOWN"})
            if state & slurm.UNUSED:
                kept = 0
                reason = "Slurm does not need it"
            else:
                # OpenNebula may have started one after a run had given up waiting for it.
                kept = 1
                reason = "the node has another one"
            for machine in own[kept:]:
                self.remove(machine, reason)
            if kept and not state & slurm.LEAVING:
                self.retire(name, own[0], image)
            waits = kept and own[0].state in (PENDING, HOLD)
            if waits and time.time() - number_of(own[0].element, "STIME") > wait_s:
                self.overflow(name)
        complete = True
        for name, state in nodes.items():
            if "POWERING_UP" in state and name not in machines:
                try:
                    self.start(name, template)
                except RefusedError as error:
                    log(f"{name}: its VM cannot start: {error.reason}", syslog.LOG_WARNING)
                    self.overflow(name)
                    complete = False
            elif name not in machines and not state & slurm.OFF:
                # It has given way, for example. Slurm would notice that only after SlurmdTimeout.
                update(name, "power_down_force", "its machine is gone")
        slurm.offer(nodes, unless="the cloud is full" if self.is_full() else "")
        return complete

    def overflow(self, name: str) -> None:
        """Let the jobs of a node that gets no machine go to another cloud, if there is one."""
        if self.overflows:
            Path(FULL, self.name).touch()
            update(name, "power_down_force", "the cloud is full")

    def is_full(self) -> bool:
        """Return whether jobs had to go to another cloud a short time ago."""
        file = Path(FULL, self.name)
        is_noted = self.overflows and file.exists()
        return bool(is_noted and time.time() - file.stat().st_mtime < slurm.PAUSE_S)

    def retire(self, name: str, machine: Machine, image: str) -> None:
        """Let a node finish its jobs and leave, if its machine is old or has an old image."""
        if text_of(machine.element, "TEMPLATE/DISK/IMAGE_ID") != image:
            update(name, "power_down_asap", "its image was replaced")
        elif time.time() - number_of(machine.element, "STIME") > self.working_life_s:
            update(name, "power_down_asap", "half of its lifetime is over")


def adjust_all(only_check: bool = False) -> int:
    """Adjust all pools, and return the exit code."""
    syslog.openlog("b2ct-batch", syslog.LOG_PID, syslog.LOG_DAEMON)
    settings = json.loads(Path(FOLDER, "pools.json").read_text(encoding="utf-8"))
    complete = True
    # Slurm may run the program several times at once: the runs take turns. The role's key.sh locks
    # the entry point, too.
    with Path(sys.argv[0]).open(encoding="utf-8") as itself:
        fcntl.flock(itself, fcntl.LOCK_EX)
        for one in settings["pools"]:
            try:
                pool = Pool(settings["endpoint"], one)
                if only_check:
                    pool.template()
                else:
                    complete &= pool.adjust()
            except (OneError, OSError) as error:
                reason = getattr(error, "reason", error)
                message = f"no VMs of {one['name']} can be started or removed: {reason}"
                print(printable(message), file=sys.stderr)
                log(message, syslog.LOG_ERR)
                complete = False
                if one.get("overflows") and not only_check:
                    with contextlib.suppress(OneError):
                        nodes = slurm.of_partition(slurm.slurm_nodes(), one["nodes"])
                        slurm.offer(nodes, unless="the cloud starts no machines")
    return 0 if complete else 1


def main() -> int:
    """Run the program, and return the exit code."""
    return adjust_all(only_check="--check" in sys.argv)
