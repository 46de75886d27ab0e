"""The stages in which oned ends while a VM's folder moves from one host to the other."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from b2ct.model.paths import DATASTORES
from tests.lab.cloud.cloud import Cloud, until
from tests.lab.cloud.variants import HOSTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, Vm

_PROLOG_MIGRATE_POWEROFF = ("3", "43")
_PLACEMENT = "HISTORY_RECORDS/HISTORY[last()]"
_TAR = "/usr/local/bin/tar"
#: held-tar.sh creates it.
_HELD = "/tmp/tar-is-held"
#: Without the stop, systemd would start it again after five seconds.
_KILL = "systemctl kill --signal=KILL opennebula; systemctl stop opennebula"
_GUEST = "/var/tmp/guest.qcow2"


def retried_migration(cloud: Cloud, vm: Vm) -> None:
    """Kill oned during the copy. Then let the retry finish without oned, and retry once more."""
    with vm.writing():
        vm.act("poweroff-hard", POWEROFF)
    front_end = cloud.front_end()
    source = vm.host()
    (target,) = set(HOSTS) - {source}
    datastore = vm.shown(f"{_PLACEMENT}/DS_ID")
    retry = f"onevm recover --retry {vm.id}"

    def is_on_source() -> bool:
        return str(vm.id) in cloud.said(source, f"ls {DATASTORES}/{datastore}").split()

    def start_oned() -> None:
        cloud.said(front_end, "systemctl start opennebula")
        cloud.await_hosts()
        assert vm.state() == _PROLOG_MIGRATE_POWEROFF

    with _held_copy(cloud, target, f"onevm migrate {vm.id} {vm.other_host()}"):
        cloud.said(front_end, _KILL)
    start_oned()

    with _held_copy(cloud, target, retry):
        # Only frozen at first, because systemd ends the drivers of a dead oned.
        cloud.said(front_end, "systemctl kill --kill-whom=main --signal=STOP opennebula")
        assert is_on_source()
    until("the only copy is on the target", lambda: not is_on_source())
    cloud.said(front_end, _KILL)
    start_oned()

    cloud.cli(retry)
    vm.await_state(POWEROFF)
    vm.act("resume", RUNNING)
    vm.await_login()
    assert vm.hosts_with_a_process() == [target]
    assert vm.lost_records() == []


def retried_local_migration(cloud: Cloud) -> None:
    """The same with the driver `local`, where the folder holds the disks themselves."""
    cloud.await_hosts()
    guest = base64.b64encode((cloud.folder / "guest.qcow2").read_bytes()).decode()
    done = cloud.lab.run(cloud.front_end(), f"base64 -d >{_GUEST}", stdin=guest)
    assert done.returncode == 0, done.stderr
    image = cloud.create_image("local", f"PATH={_GUEST}", datastore="default")
    vm = Vm.start(cloud, "local", f'DISK=[IMAGE_ID={image}]\nSCHED_DS_REQUIREMENTS="ID = 0"')
    assert vm.shown(f"{_PLACEMENT}/TM_MAD") == "local"
    retried_migration(cloud, vm)
    vm.act("terminate-hard", DONE)
    cloud.delete_image(image)


@contextmanager
def _held_copy(cloud: Cloud, target: str, command: str) -> Iterator[None]:
    """Run a command that moves a VM, and hold the copy when the target begins to receive it."""
    script = Path(__file__).with_name("held-tar.sh").read_text()
    done = cloud.lab.run(target, f"install /dev/stdin {_TAR}", stdin=script)
    assert done.returncode == 0, done.stderr
    try:
        cloud.cli(command)
        until("the copy has begun", lambda: bool(cloud.answer(target, f"ls {_HELD}")))
        yield
    finally:
        cloud.said(target, f"rm -f {_TAR} {_HELD}")
