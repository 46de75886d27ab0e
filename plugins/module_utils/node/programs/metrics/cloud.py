"""The collectors of libvirt and OpenNebula."""

import re
from collections.abc import Iterable
from typing import Any
from xml.etree.ElementTree import Element

from ...client import Client, RefusedError
from ...commands import capture
from ...user_text import number_of, text_of
from ...vms import ACTIVE, FAILURES, UNKNOWN, read_vms
from .probe import TIMEOUT_S, MetricsError, log_error, run
from .samples import Sample

VM_STATE_NAMES = {
    0: "pending", 1: "pending", 2: "hold", 3: "active", 4: "stopped", 5: "suspended",
    8: "poweroff", 9: "undeployed", 10: "pending", 11: "failed",
}  # fmt: skip
LIBVIRT_STATES = {
    0: "none", 1: "running", 2: "blocked", 3: "paused", 4: "shutdown", 5: "shutoff",
    6: "crashed", 7: "suspended",
}  # fmt: skip


def collect_libvirt(_settings: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield metrics of this hypervisor's VMs, from virsh in read-only mode."""
    domstats = run(
        "virsh", "--readonly", "--connect", "qemu:///system", "domstats", "--raw",
        "--state", "--cpu-total", "--balloon", "--vcpu",
    )  # fmt: skip
    states = dict.fromkeys(LIBVIRT_STATES.values(), 0)
    for section in re.split(r"^Domain: ", domstats, flags=re.MULTILINE)[1:]:
        name = section.splitlines()[0].strip().strip("'")
        statistics = dict(re.findall(r"^\s*([a-z0-9.]+)=(.*)$", section, re.MULTILINE))
        state = LIBVIRT_STATES.get(int(statistics.get("state.state", 0)), "none")
        states[state] += 1
        labels = {"domain": name}
        yield "libvirt_domain_cpu_seconds_total", labels, int(statistics.get("cpu.time", 0)) / 1e9
        yield (
            "libvirt_domain_memory_bytes",
            labels,
            int(statistics.get("balloon.current", 0)) * 1024,
        )
        yield "libvirt_domain_vcpus", labels, int(statistics.get("vcpu.current", 0))
    for state, count in states.items():
        yield "libvirt_domains", {"state": state}, count


def opennebula(config: "dict[str, Any]") -> "Iterable[Sample]":
    """Yield metrics of oned's hosts, VMs and datastores; on a standby, only that it is one."""
    settings = config["opennebula"]
    if is_standby():
        yield "opennebula_active", {}, 0
        return
    oned = Client(settings["endpoint"], settings["auth"], timeout=TIMEOUT_S)

    def pool(kind: str) -> "list[Element]":
        method = f"one.{kind.lower()}pool.info"
        try:
            return oned.info(method).findall(kind)
        except RefusedError as error:
            raise MetricsError(f"oned refuses {method}: {error.reason}") from None

    yield "opennebula_active", {}, 1
    for host in pool("HOST"):
        labels = {"node": text_of(host, "NAME")}
        yield "opennebula_host_state", labels, number_of(host, "STATE", 0)
        yield "opennebula_host_vms", labels, number_of(host, "HOST_SHARE/RUNNING_VMS", 0)
    states: dict[str, int] = dict.fromkeys([*VM_STATE_NAMES.values(), "unknown"], 0)  # novermin
    placed_id_sum = 0
    for vm in read_vms(oned, lambda _, message: log_error(message), extended=False):
        placed_id_sum += vm.vm_id + 1 if vm.state == ACTIVE else 0
        state = VM_STATE_NAMES.get(vm.state, "pending")
        if state == "active" and vm.lcm in FAILURES:
            state = "failed"
        elif state == "active" and vm.lcm == UNKNOWN:
            state = "unknown"
        states[state] += 1
    for state, count in states.items():
        yield "opennebula_vms", {"state": state}, count
    # This sum of IDs rises when a VM gets a host, even if an older VM ends. The pool has no
    # placement time.
    yield "opennebula_placed_vm_ids", {}, placed_id_sum
    for datastore in pool("DATASTORE"):
        labels = {"datastore": text_of(datastore, "NAME")}
        for key in ("TOTAL", "USED", "FREE"):
            value = number_of(datastore, key + "_MB", 0) * 1048576
            yield f"opennebula_datastore_{key.lower()}_bytes", labels, value


def is_standby() -> bool:
    """Return whether oned is stopped on purpose: not running, and not enabled at boot."""
    verbs = ("is-active", "is-enabled")
    return all(capture(["systemctl", verb, "opennebula.service"]).returncode for verb in verbs)
