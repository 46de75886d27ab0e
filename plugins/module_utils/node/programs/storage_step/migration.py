"""Keep migrations from losing data, whoever starts them."""

import base64
import sys
from pathlib import Path

from ...machines import Machine, read_machine
from ...storage_drivers import LVM, REFUSED, folder_clearing_drivers, has_thin_volumes
from ...user_text import read_xml
from .step import Step, StepError, is_true_on, location, oned, run_on

#: PROLOG_MIGRATE_UNKNOWN and its failure: the source host is dead, and the drivers move nothing.
_FROM_DEAD_HOST = (60, 61)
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
    return ""


def cold(step: Step) -> int:
    """Run ``mv``."""
    return _move_links(step) if step.driver in LVM else _move_files(step)


def _move_links(step: Step) -> int:
    """Run ``mv`` of an LVM driver, which loses the file .host when it moves the VM's folder.

    Without that file, the target does not activate the VM's volumes after a reboot.
    """
    code = step.run()
    target, path = location(step.arguments[1])
    if code or path.name.startswith("disk."):
        return code
    if read_machine(oned(), int(step.arguments[2])).lcm not in _TO_FRONT_END:
        run_on(target, "sh", "-c", '[ ! -d "$0" ] || hostname -f >"$0/.host" || :', path)
    return 0


def _move_files(step: Step) -> int:
    """Run ``mv`` of the driver local, which would delete a folder that both hosts share."""
    source, source_path = location(step.arguments[0])
    target, path = location(step.arguments[1])
    if path != source_path or path.name.startswith("disk.") or not is_true_on(target, "-d", path):
        return step.run()
    if read_machine(oned(), int(step.arguments[2])).lcm in _FROM_DEAD_HOST:
        return step.run()
    return 0 if _is_shared(source, target, path) else step.run()


def _is_shared(source: str, target: str, folder: Path) -> bool:
    """Return whether two hosts see the same files in a folder."""
    if not is_true_on(target, "-d", folder):
        return False
    probe = run_on(target, "mktemp", folder / ".b2ct-probe.XXXXXXXXXX")
    try:
        return is_true_on(source, "-e", probe)
    finally:
        run_on(target, "rm", "-f", probe)
