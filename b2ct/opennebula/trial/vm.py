"""Start a test VM, measure how long it takes until ssh works, and remove it.

Two programs do the work on the nodes. ``trial_frontend`` runs on the front-end, which has the
OpenNebula credentials. ``trial_hypervisor`` runs on a node that can reach the VM: the front-end if
it is in the VM's network, otherwise the hypervisor, which has the network's bridge but often no
address on it. The same node then probes a port that the VM's security groups do not open.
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
from b2ct.opennebula.frontend import Frontend
from b2ct.opennebula.trial.report import Step, VmReport
from b2ct.remote.connection import LineProgram, NodeBackend
from b2ct.remote.hosts import RemoteHosts
from b2ct.remote.liveness import run_on_reachable
from b2ct.shared.node import packing
from b2ct.shared.node.programs.trial_frontend import address_of
from b2ct.shared.node.programs.trial_hypervisor import SCRIPT_TIMEOUT_S
from b2ct.shared.node.user_text import printable, read_xml
from b2ct.shared.node.vms import Vm
from b2ct.system.ssh_keys import KeyPair, new_key
from b2ct.text import debug
from b2ct.text.console import human_time
from iso_builder.progress import Progress, silent

#: Seconds within which the VM must become reachable.
LIMIT_S: Final = 600
#: If the VM still exists this long after the time limit, OpenNebula removes it.
_GRACE_S: Final = 900
#: The slowest request is a removal, which waits until the VM is gone.
_RESPONSE_TIMEOUT_S: Final = 300.0
_POLL_INTERVAL_S: Final = 0.3
#: How often a running VM's state is read while ssh is being tried.
_STATE_POLL_S: Final = 3.0
_SSH_PORT: Final = 22
#: Longer than the ssh program needs to probe two ports.
_PROBE_TIMEOUT_S: Final = 60.0
#: The longest wait, after the first probe, until the security groups drop the closed port.
_MAX_RULES_WAIT_S: Final = 180.0
_OPEN_PORT_HINT: Final = (
    "Look at {host}: sysctl net.bridge.bridge-nf-call-iptables must be 1, and iptables -S must show"
    " the chains of a running VM; b2ct verify --only security_groups tests the hypervisors"
)

#: For each step: its title in the report, its failure message, and where to look after a failure.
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
#: The number of steps until the VM is running.
_STEPS_UNTIL_RUNNING: Final = 3
#: The (STATE, LCM_STATE) pairs before RUNNING: INIT, PENDING, HOLD, CLONING, and ACTIVE with the
#: LCM states LCM_INIT, PROLOG and BOOT.
_STARTING_STATES: Final = (
    *((state, "0") for state in ("0", "1", "2", "10")),
    *(("3", lcm_state) for lcm_state in ("0", "1", "2")),
)
_RUNNING: Final = ("3", "3")
_POWEROFF: Final = ("8", "0")
#: The names of the states in which a new VM can end up (include/VirtualMachine.h).
_STATE_NAMES: Final = {
    **{("4", "0"): "STOPPED", ("5", "0"): "SUSPENDED", ("6", "0"): "DONE", _POWEROFF: "POWEROFF"},
    **{("9", "0"): "UNDEPLOYED", ("11", "0"): "CLONING_FAILURE", ("3", "4"): "MIGRATE"},
    **{("3", "11"): "EPILOG", ("3", "12"): "SHUTDOWN", ("3", "16"): "UNKNOWN"},
    **{("3", "18"): "SHUTDOWN_POWEROFF", ("3", "23"): "CLEANUP_DELETE"},
    **{("3", "36"): "BOOT_FAILURE", ("3", "39"): "PROLOG_FAILURE", ("3", "40"): "EPILOG_FAILURE"},
}


class _StepError(Exception):
    """The test VM's current step has failed. The message is OpenNebula's or ssh's reason."""

    def __init__(self, reason: str, hint: str = "") -> None:
        super().__init__(reason)
        self.hint = hint


class _FrontendProgram:
    """A client for the ``trial_frontend`` program, which controls the test VM through oned."""

    def __init__(self, hosts: RemoteHosts, frontend: Frontend) -> None:
        backend = NodeBackend(hosts.connections[frontend.name], hosts.sockets, _RESPONSE_TIMEOUT_S)
        source = packing.script("trial_frontend")
        self._program = LineProgram(backend, source, *frontend.oned_arguments)
        self._hosts = hosts
        self._name = frontend.name

    def __call__(self, method: str, *arguments: object) -> Any:  # noqa: ANN401 - JSON
        """Send a request to the program, and return the value of its response.

        :raises B2ctError: OpenNebula refuses the request, or does not answer.
        """
        self._program.write(json.dumps([method, *arguments]))
        try:
            with debug.timed("oned", self._name, f"test VM: {method}"):
                line = self._program.read(_RESPONSE_TIMEOUT_S)
        except TimeoutError:
            raise B2ctError(f"{self._name}: no answer within {_RESPONSE_TIMEOUT_S:.0f} s") from None
        if not line:
            run_on_reachable(self._hosts, self._name, "true")
            raise B2ctError(
                f"{self._name}: {self._program.error or 'the connection ended'}",
                "b2ct verify shows which nodes answer",
            )
        response = json.loads(line)
        if "error" in response:
            raise B2ctError(f"OpenNebula on {self._name}: {response['error']}")
        return response["value"]

    def close(self) -> None:
        """Close the program's input, and wait while it removes its VM if that still exists."""
        self._program.close(timeout_s=_RESPONSE_TIMEOUT_S)


def try_vm(
    hosts: RemoteHosts,
    frontend: Frontend,
    template: str,
    *,
    keep: bool = False,
    limit_s: float = LIMIT_S,
    port: int = _SSH_PORT,
    progress: Progress = silent,
    script: str = "",
) -> VmReport:
    """Start a VM from a template, wait until ssh accepts a new key, and remove the VM.

    :param hosts: connections to the front-end and to the hypervisors.

    :param keep: keep the VM, even if a step fails, and leave its security groups unchanged.

    :param script: a shell script to run as root on the VM. The report has its output.

    :raises B2ctError: OpenNebula does not answer, or refuses to create the VM.
    """
    key = new_key("b2ct-test-machine")
    template_settings = hosts.site.opennebula.templates.get(template)
    owner = (template_settings.owner if template_settings else None) or ""
    request = _FrontendProgram(hosts, frontend)
    try:
        leftover_ids = tuple(request("remove_leftovers"))
        lifetime = 0 if keep else int(limit_s + _GRACE_S)
        started_at = time.monotonic()
        frontend_is_hypervisor = frontend.name in hosts.site.with_role(Role.HYPERVISOR)
        probe = {"port": port, "drivers": FILTERING_DRIVERS, "here": frontend_is_hypervisor}
        vm_details = request("start", template, owner, key.public.strip(), lifetime, probe)
        trial = _Trial(
            hosts,
            frontend,
            request,
            vm_details,
            started_at=started_at,
            limit_s=limit_s,
            progress=progress,
        )
        problem, hint, log = trial.run(key, port, script)
        progress("removing the VM", 0, 0)
        try:
            request("keep" if keep else "remove")
        except B2ctError as error:
            problem = problem or f"it was not removed: {error.message}"
            remove_command = f"sudo -u oneadmin onevm terminate --hard {trial.vm_id}"
            hint = hint or f"remove it on {frontend.name}: {remove_command}"
    finally:
        progress("removing the VM", 0, 0)
        request.close()
    return VmReport(
        template=template,
        number=trial.vm_id,
        host=trial.host,
        address=trial.address,
        client=trial.client,
        steps=trial.steps,
        problem=problem,
        hint=hint,
        log=log,
        kept=keep,
        leftovers=leftover_ids,
        closed_port=trial.closed_port,
        filtering=trial.filtering,
        output=trial.output,
        was_open_at_first=trial.was_open_at_first,
    )


class _Trial:
    """Follows a new test VM until the first ssh login, and times each step."""

    def __init__(
        self,
        hosts: RemoteHosts,
        frontend: Frontend,
        request: _FrontendProgram,
        vm_details: dict[str, Any],
        *,
        started_at: float,
        limit_s: float,
        progress: Progress,
    ) -> None:
        self._hosts = hosts
        self._frontend = frontend
        self._request = request
        self._user: str = vm_details["user"]
        #: Whether ssh must connect from the VM's own bridge.
        self._bridged: bool = vm_details["bridged"]
        self._started_at = started_at
        self._deadline = started_at + limit_s
        self._progress = progress
        self._step_end_times: list[float] = []
        self.vm_id: int = vm_details["number"]
        self.host = self.address = self.client = self.filtering = self.output = ""
        self.was_open_at_first = False
        self.closed_port = 0
        self._driver: str = vm_details["driver"]
        #: A port that the security groups close, and a control port that they open; 0 if there is
        #: none.
        self._ports = {key: int(vm_details[key]) for key in ("closed", "control")}
        self._probe_result: dict[str, str] = {}

    @property
    def steps(self) -> tuple[Step, ...]:
        """The completed steps, each with its duration."""
        start_times = [self._started_at, *self._step_end_times]
        return tuple(
            Step(title, round(end - start, 2))
            for (title, *_), start, end in zip(
                STEPS, start_times, self._step_end_times, strict=False
            )
        )

    def run(self, key: KeyPair, port: int, script: str) -> tuple[str, str, str]:
        """Wait until the VM runs and accepts the ssh key, then check its security groups.

        Return ``(problem, hint, VM log)``. All three are empty on success.
        """
        try:
            self._wait_until_running()
            self._wait_for_ssh(key, port, script)
        except _StepError as error:
            _, failure_text, hint = STEPS[len(self._step_end_times)]
            hint = error.hint or hint.format(number=self.vm_id, host=self.host)
            return f"{failure_text}: {error}", f"Look at {hint}", self._request("log")
        if problem := self._evaluate_port_probe():
            return problem, _OPEN_PORT_HINT.format(host=self.host), ""
        return "", "", ""

    def _evaluate_port_probe(self) -> str:
        """Judge from the port probe whether the security groups filter; return a problem, or "".

        The probe tried a "closed" port, which the groups should drop ("silent"), and a "control"
        port, which they open. If both are silent, the VM's own firewall may be the cause, so
        nothing is proved, and it does not excuse a closed port that answered at first. Unless there
        is a problem, the outcome is stored in ``filtering``.
        """
        port = self._ports["closed"]
        was_open = self._probe_result.get("closed_at_first") == "answers"
        guest_drops = self._probe_result.get("control") == "silent"
        if self._driver not in FILTERING_DRIVERS:
            driver = f"the driver {self._driver}" if self._driver else "an unknown driver"
            self.filtering = f"not tested, because its network has {driver}"
        elif not port:
            self.filtering = "not tested, because they leave no port closed"
        elif "closed" not in self._probe_result:
            return f"port {port} could not be tried: {self._probe_result['reason']}"
        elif self._probe_result["closed"] != "silent" or (was_open and guest_drops):
            return (
                f"its security groups do not filter: no rule opens port {port}, but a request from"
                f" {self.client} reached the VM"
            )
        elif guest_drops:
            self.filtering = "not tested, because the VM's own firewall drops requests, too"
        else:
            self.closed_port = port
            self.filtering = f"port {port} is dropped, as no rule opens it"
            if was_open:
                self.was_open_at_first = True
                self.filtering += "; it was open while the VM started"
        return ""

    def _mark_steps_done(self, count: int) -> None:
        """Mark the first ``count`` steps as done, giving the newly done ones the current time."""
        while len(self._step_end_times) < count:
            self._step_end_times.append(time.monotonic())

    def _report_progress(self) -> None:
        """Show which step is being waited for, and the elapsed time."""
        title, _, _ = STEPS[len(self._step_end_times)]
        self._progress(f"waiting for: {title}", int(time.monotonic() - self._started_at), 0)

    def _refresh_vm(self) -> ElementTree.Element:
        """Fetch and return the VM's XML, and record its host and the steps that it has completed.

        A history record shows that the scheduler has placed the VM (step 1), and its RSTIME that
        the image is copied (step 2).

        :raises _StepError: the VM has failed or ended.
        """
        vm = read_xml(self._request("info"))
        state = (vm.findtext("STATE", ""), vm.findtext("LCM_STATE", ""))
        record = vm.find("HISTORY_RECORDS/HISTORY[last()]")
        if record is not None:
            self.host = record.findtext("HOSTNAME", "")
            # OpenNebula sets RSTIME when the image is copied.
            is_image_copied = record.findtext("RSTIME", "0") != "0"
            self._mark_steps_done(2 if is_image_copied else 1)
        if state in (_RUNNING, _POWEROFF):
            self._mark_steps_done(_STEPS_UNTIL_RUNNING)
        if state not in (*_STARTING_STATES, _RUNNING):
            raise self._state_error(vm, _STATE_NAMES.get(state, "/".join(state)))
        return vm

    def _state_error(self, vm: ElementTree.Element, state: str) -> _StepError:
        """Build the error for a VM that has failed or ended."""
        if reason := _message_attribute(vm, "ERROR"):
            return _StepError(f"{reason} (state {state})")
        if state.endswith("_FAILURE"):
            # Oned failed before it called a driver, so the hypervisor has no log of the failure.
            log_hint = f"its log, /var/log/one/{self.vm_id}.log on {self._frontend.name}"
            return _StepError(f"it is in the state {state}", log_hint)
        return _StepError(
            f"OpenNebula no longer sees it running (state {state}): it ended by itself, or"
            " somebody ended it"
        )

    def _wait_until_running(self) -> None:
        """Poll the VM until it is running; raise _StepError at the deadline."""
        while True:
            vm = self._refresh_vm()
            if len(self._step_end_times) >= _STEPS_UNTIL_RUNNING:
                return
            self._report_progress()
            if time.monotonic() > self._deadline:
                reason = _message_attribute(vm, "SCHED_MESSAGE")
                waited = human_time(time.monotonic() - self._started_at)
                raise _StepError(reason or f"OpenNebula gives no reason within {waited}")
            time.sleep(_POLL_INTERVAL_S)

    def _wait_for_ssh(self, key: KeyPair, port: int, script: str) -> None:
        """Log in to the VM from a node that reaches it, probe a closed port, and run the script.

        That node is the front-end, unless ssh must come from the VM's bridge. Then it is the VM's
        host, which joins the bridge with the address of the VM's last NIC alias (``own``).
        """
        vm = self._refresh_vm()
        self.address = address_of(vm, "NIC")
        self.client = self.host if self._bridged else self._frontend.name
        if not self.address:
            raise _StepError("OpenNebula gave it no address")
        if self.client not in self._hosts.connections:
            raise _StepError(
                f"{self._frontend.name} is not in its network, and its host {self.client} is no"
                " hypervisor of this site"
            )
        # The network driver adds the rules after the guest has started. After 30 s in the state
        # BOOT, the host's monitoring can set RUNNING before that (src/im/InformationManager.cc).
        # The time in BOOT shows how slow the host is.
        boot_state_s = self.steps[_STEPS_UNTIL_RUNNING - 1].seconds
        rules_wait_s = min(2 * boot_state_s, _MAX_RULES_WAIT_S)
        ssh_job = {
            "key": key.private,
            "user": self._user,
            "address": self.address,
            "port": port,
            "own": address_of(vm, "NIC_ALIAS[last()]") if self._bridged else "",
            "bridge": vm.findtext("TEMPLATE/NIC/BRIDGE") if self._bridged else "",
            "limit_s": max(self._deadline - time.monotonic(), 1),
            "rules_wait_s": rules_wait_s,
            "script": script,
            **self._ports,
        }
        backend = NodeBackend(
            self._hosts.connections[self.client], self._hosts.sockets, _RESPONSE_TIMEOUT_S
        )
        source = packing.script("trial_hypervisor")
        with contextlib.closing(LineProgram(backend, source)) as program:
            program.write(json.dumps(ssh_job))
            reason = self._wait_for_login(program)
            if not reason and self._ports["closed"]:
                self._progress("trying a closed port", 0, 0)
                probe_limit_s = rules_wait_s + 2 * _PROBE_TIMEOUT_S
                self._probe_result = self._wait_for_event(program, "probed", probe_limit_s)
            if not reason and script:
                self._progress("running the check on the VM", 0, 0)
                script_result = self._wait_for_event(
                    program, "ran", SCRIPT_TIMEOUT_S + _PROBE_TIMEOUT_S
                )
                self.output = script_result.get("output", script_result.get("reason", ""))
        if reason:
            raise _StepError(f"{reason} ({self.address}, tried from {self.client})")

    def _wait_for_event(
        self, program: LineProgram, event_name: str, limit_s: float
    ) -> dict[str, str]:
        """Return the ssh program's next event of this name, or a ``reason`` if none comes."""
        for event in _read_events(program, time.monotonic() + limit_s):
            if event.get("event") == event_name:
                return event
            self._request("info")  # keepalive: the front-end's program exits if it gets no requests
        return {"reason": program.error or "no answer"}

    def _wait_for_login(self, program: LineProgram) -> str:
        """Follow the ssh program's events until login succeeds; return the reason if it fails.

        The event "answers" means that the VM's SSH server responds, and "in" that it has accepted
        the key.
        """
        reason = "no answer"
        for event in _read_events(program, self._deadline):
            if event.get("event") == "in":
                self._mark_steps_done(len(STEPS))
                return ""
            if event.get("event") == "answers":
                self._mark_steps_done(len(STEPS) - 1)  # all but the login
            reason = event.get("reason", reason)
            self._report_progress()
            self._refresh_vm()
        return program.error or reason


def _message_attribute(vm: ElementTree.Element, attribute_name: str) -> str:
    """Return a VM attribute such as ``ERROR`` as one printable line."""
    return printable(" ".join(Vm(vm).attribute(attribute_name).split()))


def _read_events(program: LineProgram, deadline: float) -> Iterator[dict[str, str]]:
    """Yield the ssh program's events until it exits or the deadline passes.

    While no event comes, ``{}`` is yielded every few seconds, so that the caller can poll the VM.
    """
    while time.monotonic() < deadline:
        try:
            line = program.read(_STATE_POLL_S)
        except TimeoutError:
            yield {}
            continue
        if not line:
            return
        yield json.loads(line)
