"""Start and terminate VMs, so that each Slurm node in use has exactly one VM.

Slurm runs this program when it needs nodes (ResumeProgram) and when nodes are idle
(SuspendProgram), and b2ct-batch.timer runs it every minute. Each run ignores its arguments and
compares all Slurm nodes with the VMs in OpenNebula. So the next run catches up if OpenNebula was
down, a quota was reached or a run was killed.

With --check it changes nothing, and reports whether VMs could be started.
"""

import contextlib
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
from ..locking import locked
from ..ownership import find_owned
from ..slurm import log, set_node_state
from ..user_text import number_of, printable, text_of
from ..vms import ACTIVE, ALL, ENDING, HOLD, MINE, PENDING, Vm, read_in_ranges, read_vms

FOLDER = "/etc/b2ct/batch"
ONED_TIMEOUT_S = 30
#: Name and ID of the owner of the workers' templates.
ADMIN = "oneadmin"
ADMIN_ID = 0
#: Has a file for each worker kind with bursting; its time is when the cloud was last full.
CLOUD_FULL_DIR = "/var/lib/b2ct-batch"


def log_skipped(_object_id: int, message: str) -> None:
    """Log a warning about an OpenNebula object that cannot be read."""
    log(message, syslog.LOG_WARNING)


class WorkerPool:
    """The VMs of one kind of workers, managed as that kind's OpenNebula user."""

    def __init__(self, endpoint: str, settings: "dict[str, Any]") -> None:
        """Set up the pool with a client that logs in as the pool's own user.

        ``nodes`` is the prefix of its Slurm node names, and ``overflows`` is whether jobs may burst
        to another cloud. A VM is retired shortly before half of its lifetime (1800 s per hour).
        """
        self.name = settings["name"]
        self.nodes = settings["nodes"]
        self.oned = Client(
            endpoint, timeout=ONED_TIMEOUT_S, login=f"{self.name}:{settings['password']}"
        )
        #: Whether VMs start on hold, for the front-end's dispatcher to release a few at a time.
        self.is_paced = settings.get("paced", False)
        self.overflows = settings.get("overflows", False)
        self.retire_after_s = settings["lifetime_hours"] * 1800 - slurm.LIFETIME_MARGIN_S

    def find(self, kind: str, name: str, owner: str, owner_id: int = ALL) -> Element:
        """Return the OpenNebula object of a kind that has this name and this owner.

        The owner matters, because any user can share an object of the same name.

        :param owner: may be empty if ``owner_id`` is given.
        """
        method = f"one.{kind}pool.info"
        for element in read_in_ranges(kind, partial(self.oned.info, method, owner_id), log_skipped):
            if find_owned([element], name, owner or text_of(element, "UNAME")) is not None:
                return element
        raise OneError(f"{self.name} may not use {name!r}, or it does not exist ({method})")

    def template(self) -> "tuple[Element, str]":
        """Return the workers' VM template, and the ID of the image it currently refers to."""
        template = self.find("template", self.name, ADMIN, ADMIN_ID)
        image_path = "TEMPLATE/DISK[1]/IMAGE"
        image_id = text_of(template, f"{image_path}_ID")
        if not image_id:
            # As oned does: the owner by ID, else by name, else the user who starts the VM.
            owner_id = number_of(template, f"{image_path}_UID", ALL)
            owner = "" if owner_id >= 0 else text_of(template, f"{image_path}_UNAME") or self.name
            image_id = text_of(
                self.find("image", text_of(template, image_path), owner, owner_id), "ID"
            )
        return template, image_id

    def vms_by_node(self) -> "dict[str, list[Vm]]":
        """Return the pool user's VMs by Slurm node name, oldest first."""
        by_node: dict[str, list[Vm]] = {}  # Python does not evaluate it # novermin
        pool = read_vms(self.oned, log_skipped, extended=False, owner=MINE)
        for vm in sorted(pool, key=lambda vm: vm.vm_id):
            if re.fullmatch(rf"{re.escape(self.nodes)}-[0-9]+", vm.name) and vm.lcm not in ENDING:
                by_node.setdefault(vm.name, []).append(vm)
        return by_node

    def start(self, node: str, template: Element) -> None:
        """Start the VM of a Slurm node, with its cloud-config in the VM's context."""
        user_data = b64encode(Path(FOLDER, f"{self.name}.cloud-config").read_bytes()).decode()
        # OpenNebula replaces the whole context of the template. It also logs the first 20
        # characters of this text, so a secret never comes first.
        context = {
            "NETWORK": "YES",
            **{child.tag: child.text or "" for child in template.findall("TEMPLATE/CONTEXT/*")},
            "SET_HOSTNAME": node,
            "USERDATA_ENCODING": "base64",
            "USERDATA": user_data,
        }
        values = (f"{key}={json.dumps(text, ensure_ascii=False)}" for key, text in context.items())
        text = f"CONTEXT=[{','.join(values)}]"
        template_id = number_of(template, "ID")
        self.oned.call("one.template.instantiate", template_id, node, self.is_paced, text, False)
        log(f"{node}: its VM starts")

    def remove(self, vm: Vm, reason: str) -> None:
        """Terminate a VM. If OpenNebula refuses because it is booting, the next run retries."""
        vm_id = vm.vm_id
        name = vm.name
        try:
            self.oned.call("one.vm.action", "terminate-hard", vm_id)
        except RefusedError as error:
            log(
                f"{name}: VM {vm_id} cannot be removed yet: {error.reason}",
                syslog.LOG_WARNING,
            )
        else:
            log(f"{name}: VM {vm_id} is removed: {reason}")

    def adjust(self) -> bool:
        """Start and terminate VMs to match Slurm's nodes; return whether all starts worked.

        With cloud bursting, a node whose VM is refused or waits too long for a host is powered
        down, so that its jobs go to the other cloud.
        """
        template, image_id = self.template()
        by_node = self.vms_by_node()
        # Read the nodes after the VMs: a VM that starts now belongs to a node that Slurm has just
        # resumed.
        nodes = slurm.nodes_with_prefix(slurm.slurm_nodes(), self.nodes)
        booting_vms = (
            node_vms[0]
            for name, node_vms in by_node.items()
            if "POWERING_UP" in nodes.get(name, ())
        )
        wait_s = slurm.longest_wait_s(others_boot=any(vm.state == ACTIVE for vm in booting_vms))
        for name, node_vms in by_node.items():
            state = nodes.get(name, {"POWERED_DOWN"})
            if state & slurm.UNUSED_STATES:
                keep_count = 0
                reason = "Slurm does not need it"
            else:
                # A second VM appears if OpenNebula started it after an earlier run had timed out.
                keep_count = 1
                reason = "the node has another one"
            for vm in node_vms[keep_count:]:
                self.remove(vm, reason)
            if keep_count and not state & slurm.LEAVING_STATES:
                self.retire_if_outdated(name, node_vms[0], image_id)
            is_waiting = keep_count and node_vms[0].state in (PENDING, HOLD)
            if is_waiting and time.time() - number_of(node_vms[0].element, "STIME") > wait_s:
                self.overflow(name)
        all_started = True
        for name, state in nodes.items():
            if "POWERING_UP" in state and name not in by_node:
                try:
                    self.start(name, template)
                except RefusedError as error:
                    log(f"{name}: its VM cannot start: {error.reason}", syslog.LOG_WARNING)
                    self.overflow(name)
                    all_started = False
            elif name not in by_node and not state & slurm.OFF_STATES:
                # The VM was preempted, for example. Slurm would notice that only after
                # SlurmdTimeout.
                set_node_state(name, "power_down_force", "its machine is gone")
        slurm.set_availability(nodes, drain_reason="the cloud is full" if self.is_full() else "")
        return all_started

    def overflow(self, name: str) -> None:
        """Power down a node that gets no VM, so that its jobs burst to another cloud.

        The touched file records when this cloud was last full. Without bursting, nothing happens.
        """
        if self.overflows:
            Path(CLOUD_FULL_DIR, self.name).touch()
            set_node_state(name, "power_down_force", "the cloud is full")

    def is_full(self) -> bool:
        """Return whether jobs recently had to burst to another cloud."""
        file = Path(CLOUD_FULL_DIR, self.name)
        has_marker = self.overflows and file.exists()
        return bool(has_marker and time.time() - file.stat().st_mtime < slurm.FULL_CLOUD_PAUSE_S)

    def retire_if_outdated(self, name: str, vm: Vm, image_id: str) -> None:
        """Drain a node if its VM has passed half of its lifetime or has an outdated image."""
        if text_of(vm.element, "TEMPLATE/DISK/IMAGE_ID") != image_id:
            set_node_state(name, "power_down_asap", "its image was replaced")
        elif time.time() - number_of(vm.element, "STIME") > self.retire_after_s:
            set_node_state(name, "power_down_asap", "half of its lifetime is over")


def adjust_all(only_check: bool = False) -> int:
    """Start and terminate the VMs of all worker pools, and return the exit code.

    With ``only_check``, only look up each pool's template and image. If a pool with cloud bursting
    fails, its Slurm nodes are drained, so that jobs go to the other cloud.
    """
    syslog.openlog("b2ct-batch", syslog.LOG_PID, syslog.LOG_DAEMON)
    settings = json.loads(Path(FOLDER, "pools.json").read_text(encoding="utf-8"))
    complete = True
    # Slurm may start several runs at once, so they lock the launcher script. The role's key.sh
    # takes the same lock.
    with locked(sys.argv[0]):
        for pool_settings in settings["pools"]:
            try:
                pool = WorkerPool(settings["endpoint"], pool_settings)
                if only_check:
                    pool.template()
                else:
                    complete &= pool.adjust()
            except (OneError, OSError) as error:
                reason = getattr(error, "reason", error)
                message = f"no VMs of {pool_settings['name']} can be started or removed: {reason}"
                print(printable(message), file=sys.stderr)
                log(message, syslog.LOG_ERR)
                complete = False
                if pool_settings.get("overflows") and not only_check:
                    with contextlib.suppress(OneError):
                        nodes = slurm.nodes_with_prefix(slurm.slurm_nodes(), pool_settings["nodes"])
                        slurm.set_availability(nodes, drain_reason="the cloud starts no machines")
    return 0 if complete else 1


def main() -> int:
    """Start and terminate the VMs of Slurm nodes as the arguments say; return the exit code."""
    return adjust_all(only_check="--check" in sys.argv)
