"""Stages that kill oned while a VM's folder is being moved to the other host."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from b2ct.model.paths import DATASTORES
from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, Vm

_PROLOG_MIGRATE_POWEROFF = ("3", "43")
_LAST_HISTORY = "HISTORY_RECORDS/HISTORY[last()]"
_TAR_WRAPPER = "/usr/local/bin/tar"
#: held-tar.sh creates this file when it pauses the copy.
_HELD_FLAG = "/tmp/tar-is-held"
#: Without the stop, systemd would restart oned after five seconds.
_KILL_ONED = "systemctl kill --signal=KILL opennebula; systemctl stop opennebula"
_GUEST_IMAGE = "/var/tmp/guest.qcow2"


def retried_migration(cloud: LabCloud, vm: Vm) -> None:
    """Check that a cold migration survives two crashes of oned without losing data.

    Kill oned during the copy. Then let the retried copy finish without oned, and retry once more.
    """
    with vm.writing():
        vm.act("poweroff-hard", POWEROFF)
    front_end = cloud.front_end()
    source = vm.host()
    (target,) = set(HOSTS) - {source}
    datastore_id = vm.info_text(f"{_LAST_HISTORY}/DS_ID")
    retry_command = f"onevm recover --retry {vm.id}"

    def is_on_source() -> bool:
        return str(vm.id) in cloud.output_of(source, f"ls {DATASTORES}/{datastore_id}").split()

    def start_oned() -> None:
        cloud.output_of(front_end, "systemctl start opennebula")
        cloud.await_hosts()
        assert vm.state() == _PROLOG_MIGRATE_POWEROFF

    with _paused_copy(cloud, target, f"onevm migrate {vm.id} {vm.other_host_id()}"):
        cloud.output_of(front_end, _KILL_ONED)
    start_oned()

    with _paused_copy(cloud, target, retry_command):
        # Only freeze oned for now, because systemd kills the drivers when oned dies.
        cloud.output_of(front_end, "systemctl kill --kill-whom=main --signal=STOP opennebula")
        assert is_on_source()
    until("the only copy is on the target", lambda: not is_on_source())
    cloud.output_of(front_end, _KILL_ONED)
    start_oned()

    cloud.cli(retry_command)
    vm.await_state(POWEROFF)
    vm.act("resume", RUNNING)
    vm.await_login()
    assert vm.hosts_with_a_process() == [target]
    assert vm.lost_records() == []


def retried_local_migration(cloud: LabCloud) -> None:
    """Run ``retried_migration`` with the `local` driver, whose VM folder holds the disks."""
    cloud.await_hosts()
    image_base64 = base64.b64encode((cloud.folder / "guest.qcow2").read_bytes()).decode()
    result = cloud.lab.run(cloud.front_end(), f"base64 -d >{_GUEST_IMAGE}", stdin=image_base64)
    assert result.returncode == 0, result.stderr
    image_id = cloud.create_image("local", f"PATH={_GUEST_IMAGE}", datastore="default")
    vm = Vm.start(cloud, "local", f'DISK=[IMAGE_ID={image_id}]\nSCHED_DS_REQUIREMENTS="ID = 0"')
    assert vm.info_text(f"{_LAST_HISTORY}/TM_MAD") == "local"
    retried_migration(cloud, vm)
    vm.act("terminate-hard", DONE)
    cloud.delete_image(image_id)


@contextmanager
def _paused_copy(cloud: LabCloud, target: str, command: str) -> Iterator[None]:
    """Run a command that moves a VM, and pause the copy once the target starts to receive."""
    script = Path(__file__).with_name("held-tar.sh").read_text()
    result = cloud.lab.run(target, f"install /dev/stdin {_TAR_WRAPPER}", stdin=script)
    assert result.returncode == 0, result.stderr
    try:
        cloud.cli(command)
        until("the copy has begun", lambda: bool(cloud.answer(target, f"ls {_HELD_FLAG}")))
        yield
    finally:
        cloud.output_of(target, f"rm -f {_TAR_WRAPPER} {_HELD_FLAG}")
