"""Keep migrations from losing data, whoever starts them."""

import base64
import sys
from pathlib import Path

from ...machines import Machine, read_machine
from ...storage_drivers import (
    REFUSED,
    ceph_mismatch,
    folder_clearing_drivers,
    has_thin_volumes,
)
from ...user_text import read_xml
from .step import Step, StepError, is_true_on, location, oned, run_on

#: PROLOG_MIGRATE_UNKNOWN and its failure: the drivers leave the source host alone.
_FROM_UNKNOWN = (60, 61)
#: EPILOG_STOP, EPILOG_UNDEPLOY and their failures.
_TO_FRONT_END = (10, 30, 41, 42)


def live(step: Step) -> int:
    """Run ``premigrate`` or ``failmigrate``, unless the migration would damage the VM."""
    source, target, folder = step.arguments[:3]
    feed = sys.stdin.buffer.read()
    vm = Machine(read_xml(base64.b64decode(feed).decode("utf-8", "replace")))
    danger = _danger(vm, source, target, Path(folder))
    if not danger:
        return step.run(feed=feed)
    if step.action == "failmigrate":
        # It follows a refusal, too, and that of lvm deletes the folder on the target.
        return 0
    command = f"onevm migrate {vm.number} {target}"
    raise StepError(f"{REFUSED}: {danger}. Use a cold migration: {command}")


def _danger(vm: Machine, source: str, target: str, folder: Path) -> str:
    if has_thin_volumes(vm):
        return "its thin LVM volumes would lose writes"
    drivers = folder_clearing_drivers(vm)
    if drivers and _is_shared(source, target, folder):
        return f"{source} and {target} share its folder, which the driver {drivers[0]} would delete"
    mismatch = ceph_mismatch(vm)
    return f"it has {mismatch}" if mismatch else ""


def cold(step: Step) -> int:
    """Run ``mv``, unless that would start a VM twice or delete its folder."""
    source, source_path = location(step.arguments[0])
    target, path = location(step.arguments[1])
    vm = read_machine(oned(), int(step.arguments[2]))
    if vm.lcm in _FROM_UNKNOWN:
        _refuse_if_running(vm, source)
    if path.name.startswith("disk."):
        return step.run()
    stays_in_datastore = path == source_path and vm.lcm not in _FROM_UNKNOWN
    if step.driver == "local" and stays_in_datastore and _is_shared(source, target, path):
        return 0  # the driver would delete the folder
    code = step.run()
    if code == 0 and step.driver in ("lvm", "fs_lvm_ssh") and vm.lcm not in _TO_FRONT_END:
        _mark_folder(target, path)
    return code


def _mark_folder(host: str, folder: Path) -> None:
    """The LVM drivers lose the file by which a rebooted host finds the volumes of its VMs."""
    try:
        run_on(host, "sh", "-c", '[ ! -d "$0" ] || hostname -f >"$0/.host" || :', folder)
    except StepError as error:
        # The move must not fail now: a retry would begin by deleting the folder's only copy.
        print(f"b2ct: cannot write {folder}/.host: {error}", file=sys.stderr)


def _refuse_if_running(vm: Machine, host: str) -> None:
    """Oned takes a VM in the state UNKNOWN for dead, even if only its host's probes have failed."""
    try:
        run_on(host, "pgrep", "-f", f"guest=[o]ne-{vm.number},")
    except StepError:
        return  # it does not run there, or the host is down
    raise StepError(
        f"the VM still runs on {host}. Shut it down there with virsh, and then run: onevm recover"
        f" --retry {vm.number}"
    )


def _is_shared(source: str, target: str, folder: Path) -> bool:
    """Return whether two hosts see the same files in a folder."""
    if not is_true_on(target, "-d", folder):
        return False
    probe = run_on(target, "mktemp", folder / ".b2ct-probe.XXXXXXXXXX")
    try:
        return is_true_on(source, "-e", probe)
    finally:
        run_on(target, "rm", "-f", probe)
