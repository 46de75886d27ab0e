"""Start a test machine in the cloud, measure how long it takes until ssh works, and remove it.

Two programs do the work on the hosts: ``trial_frontend`` on the front-end, which has OpenNebula's
login, and ``trial_hypervisor`` on a host that reaches the machine. That is the front-end if it is
in the machine's network. Else it is the hypervisor: it has the network's bridge, though often no
address there. The same host then tries a port that the machine's security groups do not open.
"""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Iterator
from typing import Any, Final
from xml.etree import ElementTree

from b2ct.errors import B2ctError
from b2ct.model import Role
from b2ct.model.opennebula.cloud import FILTERING_DRIVERS
from b2ct.node import packing
from b2ct.node.programs.trial_frontend import address_of
from b2ct.node.programs.trial_hypervisor import SCRIPT_S
from b2ct.node.user_text import printable, read_xml
from b2ct.node.vms import Machine
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.report import MachineReport, Step
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import answer_of
from b2ct.system.ssh_keys import KeyPair, new_key
from b2ct.text import debug
from b2ct.text.console import human_time
from iso_builder.progress import Progress, silent

#: Seconds until the machine must be reachable.
LIMIT_S: Final = 600
#: OpenNebula itself removes a machine that is still there so much later.
_GRACE_S: Final = 900
#: The slowest request is a removal, which waits until the machine is gone.
_ANSWER_S: Final = 300.0
_PAUSE_S: Final = 0.3
#: How often a running machine's state is read while ssh is tried.
_WATCH_S: Final = 3.0
_SSH_PORT: Final = 22
#: More than the ssh program needs to try two ports.
_PROBE_S: Final = 60.0
_OPEN_HINT: Final = (
    "Look at {host}: sysctl net.bridge.bridge-nf-call-iptables must be 1, and iptables -S must show"
    " the chains of a running VM; b2ct verify --only security_groups tests the hypervisors"
)

#: The steps: what a report calls each, what it says when it fails, and what to look at then.
STEPS: Final = (
    (
        "placed by the scheduler",
        "the scheduler does not place it",
        "onehost list: does an enabled host have free CPU and memory, and meet the template's"
        " requirements?",
    ),
    (
        "image copied",
        "its image is not copied",
        "onedatastore list: is there free space? And /var/log/one/oned.log on the front-end",
    ),
    (
        "started by the hypervisor",
        "the hypervisor does not start it",
        "/var/log/libvirt/qemu/one-{number}.log on {host}",
    ),
    (
        "booted, ssh answers",
        "it does not answer to ssh",
        "its console in the web front-end, after b2ct vm try --keep: does it boot, and has it its"
        " address? A VM that is kept needs security groups that allow port 22",
    ),
    (
        "ssh accepts the key",
        "ssh does not accept the key",
        "the image: cloud-init or one-context in it must take SSH_PUBLIC_KEY from the context",
    ),
)
#: Number of steps until the machine runs.
_UNTIL_RUNNING: Final = 3
#: The states on the way there: INIT, PENDING, HOLD, CLONING, and ACTIVE with the LCM states
#: LCM_INIT, PROLOG and BOOT; then RUNNING.
_ON_THE_WAY: Final = (
    *((state, "0") for state in ("0", "1", "2", "10")),
    *(("3", lcm_state) for lcm_state in ("0", "1", "2")),
)
_RUNNING: Final = ("3", "3")
_POWEROFF: Final = ("8", "0")
#: The names of the states in which a new machine can end up (include/VirtualMachine.h).
_STATE_NAMES: Final = {
    **{("4", "0"): "STOPPED", ("5", "0"): "SUSPENDED", ("6", "0"): "DONE", _POWEROFF: "POWEROFF"},
    **{("9", "0"): "UNDEPLOYED", ("11", "0"): "CLONING_FAILURE", ("3", "4"): "MIGRATE"},
    **{("3", "11"): "EPILOG", ("3", "12"): "SHUTDOWN", ("3", "16"): "UNKNOWN"},
    **{("3", "18"): "SHUTDOWN_POWEROFF", ("3", "23"): "CLEANUP_DELETE"},
    **{("3", "36"): "BOOT_FAILURE", ("3", "39"): "PROLOG_FAILURE", ("3", "40"): "EPILOG_FAILURE"},
}


class _StepError(Exception):
    """The next step failed; the text is OpenNebula's or ssh's reason."""

    def __init__(self, reason: str, hint: str = "") -> None:
        super().__init__(reason)
        self.hint = hint


class _Cloud:
    """The program on the front-end."""

    def __init__(self, hosts: RemoteHosts, frontend: Frontend) -> None:
        backend = NodeBackend(hosts.connections[frontend.name], hosts.sockets, _ANSWER_S)
        where = (frontend.endpoint, frontend.auth_file, frontend.ca_file)
        self._program = LineProgram(backend, packing.script("trial_frontend"), *where)
        self._hosts = hosts
        self._name = frontend.name

    def __call__(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - JSON
        """Return the answer to a request.

        :raises B2ctError: OpenNebula refuses the request, or does not answer.
        """
        self._program.write(json.dumps([method, *arguments]))
        try:
            with debug.timed("oned", self._name, f"test VM: {method}"):
                line = self._program.read(_ANSWER_S)
        except TimeoutError:
            raise B2ctError(f"{self._name}: no answer within {_ANSWER_S:.0f} s") from None
        if not line:
            answer_of(self._hosts, self._name, "true")
            raise B2ctError(
                f"{self._name}: {self._program.error or 'the connection ended'}",
                "b2ct verify shows which nodes answer",
            )
        answer = json.loads(line)
        if "error" in answer:
            raise B2ctError(f"OpenNebula on {self._name}: {answer['error']}")
        return answer["value"]

    def close(self) -> None:
        """End the requests, and wait: the program removes its machine if it is still there."""
        self._program.close(patience_s=_ANSWER_S)


def try_machine(
    hosts: RemoteHosts,
    frontend: Frontend,
    template: str,
    *,
    keep: bool = False,
    limit_s: float = LIMIT_S,
    port: int = _SSH_PORT,
    progress: Progress = silent,
    script: str = "",
) -> MachineReport:
    """Start a machine from a template, wait until ssh lets a new key in, and remove the machine.

    :param hosts: connections to the front-end and to the hypervisors.
    :param keep: leave the machine there, also if a step fails; its security groups stay unchanged.
    :param script: a shell script that root runs on the machine; the report has its output.
    :raises B2ctError: OpenNebula does not answer, or refuses to make the machine.
    """
    key = new_key("b2ct-test-machine")
    section = hosts.site.opennebula.templates.get(template)
    owner = (section.owner if section else None) or ""
    cloud = _Cloud(hosts, frontend)
    try:
        leftovers = tuple(cloud("remove_leftovers"))
        lifetime = 0 if keep else int(limit_s + _GRACE_S)
        begun = time.monotonic()
        here = frontend.name in hosts.site.with_role(Role.HYPERVISOR)
        probe = {"port": port, "drivers": FILTERING_DRIVERS, "here": here}
        made = cloud("start", template, owner, key.public.strip(), lifetime, probe)
        trial = _Trial(
            hosts, frontend, cloud, made, begun=begun, limit_s=limit_s, progress=progress
        )
        problem, hint, log = trial.run(key, port, script)
        progress("removing the VM", 0, 0)
        try:
            cloud("keep" if keep else "remove")
        except B2ctError as error:
            problem = problem or f"it was not removed: {error.message}"
            remove = f"sudo -u oneadmin onevm terminate --hard {trial.number}"
            hint = hint or f"remove it on {frontend.name}: {remove}"
    finally:
        progress("removing the VM", 0, 0)
        cloud.close()
    return MachineReport(
        template=template,
        number=trial.number,
        host=trial.host,
        address=trial.address,
        client=trial.client,
        steps=trial.steps,
        problem=problem,
        hint=hint,
        log=log,
        kept=keep,
        leftovers=leftovers,
        closed_port=trial.closed_port,
        filtering=trial.filtering,
        output=trial.output,
    )


class _Trial:
    """A machine on its way to its first login."""

    def __init__(
        self,
        hosts: RemoteHosts,
        frontend: Frontend,
        cloud: _Cloud,
        made: dict[str, Any],
        *,
        begun: float,
        limit_s: float,
        progress: Progress,
    ) -> None:
        self._hosts = hosts
        self._frontend = frontend
        self._cloud = cloud
        self._user: str = made["user"]
        #: Whether ssh must come from the machine's own bridge.
        self._bridged: bool = made["bridged"]
        self._begun = begun
        self._end = begun + limit_s
        self._progress = progress
        self._times: list[float] = []
        self.number: int = made["number"]
        self.host = self.address = self.client = self.filtering = self.output = ""
        self.closed_port = 0
        self._driver: str = made["driver"]
        #: A port that the security groups close, and one that they open; 0 without one.
        self._ports = {key: int(made[key]) for key in ("closed", "control")}
        self._probed: dict[str, str] = {}

    @property
    def steps(self) -> tuple[Step, ...]:
        """The steps that are done."""
        begins = [self._begun, *self._times]
        return tuple(
            Step(title, round(end - begin, 2))
            for (title, *_), begin, end in zip(STEPS, begins, self._times, strict=False)
        )

    def run(self, key: KeyPair, port: int, script: str) -> tuple[str, str, str]:
        """Wait until the key is accepted; return what failed, what to look at, and the log."""
        try:
            self._wait_until_running()
            self._wait_for_ssh(key, port, script)
        except _StepError as error:
            _, words, hint = STEPS[len(self._times)]
            hint = error.hint or hint.format(number=self.number, host=self.host)
            return f"{words}: {error}", f"Look at {hint}", self._cloud("log")
        if problem := self._judge_ports():
            return problem, _OPEN_HINT.format(host=self.host), ""
        return "", "", ""

    def _judge_ports(self) -> str:
        """Note what the security groups were seen to do; return a problem, or an empty text."""
        port = self._ports["closed"]
        if self._driver not in FILTERING_DRIVERS:
            driver = f"the driver {self._driver}" if self._driver else "an unknown driver"
            self.filtering = f"not tested, because its network has {driver}"
        elif not port:
            self.filtering = "not tested, because they leave no port closed"
        elif "closed" not in self._probed:
            return f"port {port} could not be tried: {self._probed['reason']}"
        elif self._probed["closed"] != "silent":
            return (
                f"its security groups do not filter: no rule opens port {port}, but a request from"
                f" {self.client} reached the VM"
            )
        elif self._probed["control"] == "silent":
            self.filtering = "not tested, because the VM's own firewall drops requests, too"
        else:
            self.closed_port = port
            self.filtering = f"port {port} is dropped, as no rule opens it"
        return ""

    def _reach(self, count: int) -> None:
        """Note that so many steps are done."""
        while len(self._times) < count:
            self._times.append(time.monotonic())

    def _tell(self) -> None:
        title, _, _ = STEPS[len(self._times)]
        self._progress(f"waiting for: {title}", int(time.monotonic() - self._begun), 0)

    def _read(self) -> ElementTree.Element:
        """Return the machine as OpenNebula describes it, and take over what is new.

        :raises _StepError: the machine has failed or ended.
        """
        machine = read_xml(self._cloud("info"))
        state = (machine.findtext("STATE", ""), machine.findtext("LCM_STATE", ""))
        record = machine.find("HISTORY_RECORDS/HISTORY[last()]")
        if record is not None:
            self.host = record.findtext("HOSTNAME", "")
            # OpenNebula sets RSTIME when the image is copied.
            is_image_copied = record.findtext("RSTIME", "0") != "0"
            self._reach(2 if is_image_copied else 1)
        if state in (_RUNNING, _POWEROFF):
            self._reach(_UNTIL_RUNNING)
        if state not in (*_ON_THE_WAY, _RUNNING):
            raise self._failure(machine, _STATE_NAMES.get(state, "/".join(state)))
        return machine

    def _failure(self, machine: ElementTree.Element, state: str) -> _StepError:
        if reason := _message(machine, "ERROR"):
            return _StepError(f"{reason} (state {state})")
        if state.endswith("_FAILURE"):
            # Oned has failed before it called a driver, so the hypervisor has no log of it.
            log = f"its log, /var/log/one/{self.number}.log on {self._frontend.name}"
            return _StepError(f"it is in the state {state}", log)
        return _StepError(
            f"OpenNebula no longer sees it running (state {state}): it ended by itself, or"
            " somebody ended it"
        )

    def _wait_until_running(self) -> None:
        while True:
            machine = self._read()
            if len(self._times) >= _UNTIL_RUNNING:
                return
            self._tell()
            if time.monotonic() > self._end:
                reason = _message(machine, "SCHED_MESSAGE")
                waited = human_time(time.monotonic() - self._begun)
                raise _StepError(reason or f"OpenNebula gives no reason within {waited}")
            time.sleep(_PAUSE_S)

    def _wait_for_ssh(self, key: KeyPair, port: int, script: str) -> None:
        machine = self._read()
        self.address = address_of(machine, "NIC")
        self.client = self.host if self._bridged else self._frontend.name
        if not self.address:
            raise _StepError("OpenNebula gave it no address")
        if self.client not in self._hosts.connections:
            raise _StepError(
                f"{self._frontend.name} is not in its network, and its host {self.client} is no"
                " hypervisor of this site"
            )
        wanted = {
            "key": key.private,
            "user": self._user,
            "address": self.address,
            "port": port,
            "own": address_of(machine, "NIC_ALIAS[last()]") if self._bridged else "",
            "bridge": machine.findtext("TEMPLATE/NIC/BRIDGE") if self._bridged else "",
            "limit_s": max(self._end - time.monotonic(), 1),
            "script": script,
            **self._ports,
        }
        backend = NodeBackend(self._hosts.connections[self.client], self._hosts.sockets, _ANSWER_S)
        source = packing.script("trial_hypervisor")
        with contextlib.closing(LineProgram(backend, source)) as program:
            program.write(json.dumps(wanted))
            reason = self._follow(program)
            if not reason and self._ports["closed"]:
                self._progress("trying a closed port", 0, 0)
                self._probed = self._await(program, "probed", _PROBE_S)
            if not reason and script:
                self._progress("running the check on the VM", 0, 0)
                ran = self._await(program, "ran", SCRIPT_S + _PROBE_S)
                self.output = ran.get("output", ran.get("reason", ""))
        if reason:
            raise _StepError(f"{reason} ({self.address}, tried from {self.client})")

    def _await(self, program: LineProgram, name: str, limit_s: float) -> dict[str, str]:
        for event in _events(program, time.monotonic() + limit_s):
            if event.get("event") == name:
                return event
            self._cloud("info")  # the program on the front-end ends without requests
        return {"reason": program.error or "no answer"}

    def _follow(self, program: LineProgram) -> str:
        """Follow the ssh program until the key is accepted; return the reason if it is not."""
        reason = "no answer"
        for event in _events(program, self._end):
            if event.get("event") == "in":
                self._reach(len(STEPS))
                return ""
            if event.get("event") == "answers":
                self._reach(len(STEPS) - 1)  # all but the login
            reason = event.get("reason", reason)
            self._tell()
            self._read()
        return program.error or reason


def _message(machine: ElementTree.Element, name: str) -> str:
    return printable(" ".join(Machine(machine).attribute(name).split()))


def _events(program: LineProgram, end: float) -> Iterator[dict[str, str]]:
    """Iterate over the events of the ssh program; an empty one if none comes for a while."""
    while time.monotonic() < end:
        try:
            line = program.read(_WATCH_S)
        except TimeoutError:
            yield {}
            continue
        if not line:
            return
        yield json.loads(line)
