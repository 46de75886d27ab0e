"""The stages of a cloud in the lab. `python -m tests.lab.cloud` runs them, each by itself."""

from __future__ import annotations

import os
import secrets
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from b2ct.lab.lab import Lab
from tests.lab import real
from tests.lab.cloud import interruptions, lost_volumes, occi, old_data, vm_networks
from tests.lab.cloud import nodes as machines
from tests.lab.cloud.cloud import Cloud, until
from tests.lab.cloud.variants import GATEWAY, HOSTS, TEMPLATE, USER, VARIANTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, UNDEPLOYED, Beacons, Vm
from tests.lab.runs import b2ct
from tests.occi.system import add_rocci

WRITER = "writer"
SQUID = "http://10.20.0.11:3128"
GUARD = "/usr/libexec/b2ct/storage_step"

test_isolation = vm_networks.isolation
test_nic_migration = vm_networks.nic_migration
test_redeploy = vm_networks.redeploy
test_network_restart = vm_networks.network_restart
test_last_vm = vm_networks.last_vm
test_restore_volumes = lost_volumes.restore_volumes
test_no_old_data = old_data.no_old_data
test_retried_migration = interruptions.retried_migration
test_retried_local_migration = interruptions.retried_local_migration


@pytest.fixture
def cloud() -> Iterator[Cloud]:
    folder = Path(os.environ["B2CT_TEST_CLOUD"])
    variant = VARIANTS[folder.name]
    lab = Lab.at(folder / "lab")
    assert lab is not None
    machines.write_site(variant, folder)
    with real.repository(folder) as packages:
        machines.write_lab_site(lab, *packages)
        yield Cloud(lab, variant)


@pytest.fixture
def vm(cloud: Cloud) -> Vm:
    """Return the VM that writes records, and start it if necessary."""
    cloud.await_hosts()
    writers = [vm for vm in Vm.all(cloud) if vm.shown("NAME") == WRITER]
    if not writers:
        return Vm.start(cloud, WRITER, "B2CT_RELAUNCH=YES")
    (writer,) = writers
    if not writer.hosts_with_a_process():
        # The lab was shut down between two stages.
        until("OpenNebula knows that it is off", lambda: writer.state() in (POWEROFF, UNDEPLOYED))
        writer.act("resume", RUNNING)
    writer.await_login()
    return writer


def test_deploy(cloud: Cloud) -> None:
    if cloud.model.rocci.enabled:
        add_rocci()
    cloud.b2ct("deploy")
    assert "OpenNebula 7.4." in cloud.cli("oned --version")
    # A new OpenNebula polls public marketplaces.
    for market in cloud.read("marketpool.info"):
        cloud.call("market.enable", int(market.findtext("ID", "")), False)
    cloud.await_image(cloud.id_of("imagepool", TEMPLATE, -2, -1, -1))
    baseline = cloud.folder / "disks-without-vms"
    if not baseline.exists():
        baseline.write_text("\n".join(cloud.disks_on_san()))


def test_verify(cloud: Cloud) -> None:
    cloud.await_hosts()
    cloud.backup()
    report = cloud.b2ct("verify")
    # A skipped check would be accepted, too.
    assert any(line.split()[:2] == ["ok", "vm:"] for line in report.splitlines())


def test_boot(cloud: Cloud, vm: Vm) -> None:
    with vm.writing():
        assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []
    baseline = (cloud.folder / "disks-without-vms").read_text().split()
    assert set(cloud.disks_on_san()) > set(baseline), "the VM's disk is on the SAN"


def test_occi(cloud: Cloud) -> None:
    """A user creates a VM through OCCI, logs in to it, and fetches a file through squid."""
    content = secrets.token_hex(16)
    clients = []

    class File(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            clients.append(self.client_address[0])
            self.send_response(200)
            self.end_headers()
            self.wfile.write(content.encode())

    cloud.await_hosts()
    vm = Vm(cloud, occi.create_vm(cloud))
    assert vm.shown("UNAME") == USER
    vm.await_login()
    with HTTPServer((GATEWAY, 80), File) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert vm.shell(f"http_proxy={SQUID} wget -qO- http://{GATEWAY}/{content}") == content
    assert vm.address not in clients
    occi.request(cloud, "DELETE", f"/compute/{vm.id}")
    vm.await_state(DONE)


def migrate(cloud: Cloud, vm: Vm, *options: str) -> None:
    """Ask for a migration while the guest writes; it must go on, and lose nothing."""
    with Beacons(vm) as beacons, vm.writing():
        cloud.cli(f"onevm migrate {' '.join(options)} {vm.id} {vm.other_host()}")
        vm.await_state(RUNNING)
        vm.await_records()
        assert beacons.runs() == 1
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_live_migration(cloud: Cloud, vm: Vm) -> None:
    source = vm.host()
    migrate(cloud, vm, "--live")
    assert vm.host() != source, vm.shown("USER_TEMPLATE/ERROR")


def test_live_migration_is_refused(cloud: Cloud, vm: Vm) -> None:
    source = vm.host()
    migrate(cloud, vm, "--live")
    assert vm.host() == source
    assert "thin" in vm.shown("USER_TEMPLATE/ERROR")


def test_thin_volumes_need_the_guard(cloud: Cloud) -> None:
    """Without it, the driver loses writes. This also shows that the records detect a loss."""
    vm = Vm.start(cloud, "unguarded")
    source = vm.host()
    cloud.said(cloud.front_end(), f"mv {GUARD} {GUARD}.saved && ln -s /usr/bin/env {GUARD}")
    try:
        with vm.writing():
            cloud.cli(f"onevm migrate --live {vm.id} {vm.other_host()}")
            vm.await_state(RUNNING)
    finally:
        cloud.said(cloud.front_end(), f"mv {GUARD}.saved {GUARD}")
    assert vm.host() != source, vm.shown("USER_TEMPLATE/ERROR")
    assert vm.lost_records() != []
    vm.act("terminate-hard", DONE)


def test_cold_migration(cloud: Cloud, vm: Vm) -> None:
    source = vm.host()
    migrate(cloud, vm)
    assert vm.host() != source, vm.shown("USER_TEMPLATE/ERROR")


def test_front_end_power_cut(cloud: Cloud, vm: Vm) -> None:
    def is_healthy() -> bool:
        return b2ct("ha", "status", str(cloud.site)).returncode == 0

    until("the pair is healthy", is_healthy, pause_s=30)
    active = cloud.front_end()
    host = vm.host()
    with Beacons(vm) as beacons, vm.writing():
        cloud.lab.power(active, "off")
        until("OCCI answers on the virtual IP", lambda: occi.answers(cloud), pause_s=15)
        assert cloud.front_end() != active
        cloud.await_hosts()
        vm.await_state(RUNNING)
        vm.await_records()
        assert beacons.runs() == 1
    assert vm.hosts_with_a_process() == [host]
    assert vm.lost_records() == []
    cloud.lab.power(active, "on")
    until("the pair is healthy", is_healthy, pause_s=30)


def test_host_power_cut(cloud: Cloud, vm: Vm) -> None:
    host = vm.host()
    placement = "HISTORY_RECORDS/HISTORY[last()]/SEQ"
    before = vm.shown(placement)
    with Beacons(vm) as beacons:
        with vm.writing():
            cloud.lab.power(host, "off")
        until("OpenNebula starts the VM again", lambda: vm.shown(placement) != before)
        vm.await_login()
        assert vm.lost_records() == []
        # The host must not start or damage the VM when it returns.
        with vm.writing():
            cloud.lab.power(host, "on")
            cloud.lab.await_ssh(cloud.lab.running.guest(host))
            cloud.await_hosts()
            vm.await_records()
        assert beacons.runs() == 2
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_host_stays_dead(cloud: Cloud, vm: Vm) -> None:
    """Pacemaker switches the host on again, but without its cable it does not return."""
    host = vm.host()
    with Beacons(vm) as beacons:
        with vm.writing():
            cloud.lab.pull(host, "eno1")
            cloud.lab.power(host, "off")
        try:
            until("the VM is on the other host", lambda: vm.host() != host)
            vm.await_login()
        finally:
            cloud.lab.plug(host, "eno1")
        cloud.await_hosts()
        assert beacons.runs() == 2
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_persistent_disk(cloud: Cloud, vm: Vm) -> None:
    content = secrets.token_hex(16)
    image = cloud.create_image("persistent", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    with vm.attached(image) as device:
        vm.shell(f"dd of={device} bs=1M seek=8 conv=fsync", content)
    reader = Vm.start(cloud, "reader", f'SCHED_REQUIREMENTS="ID = {vm.other_host()}"')
    assert {vm.host(), reader.host()} == set(HOSTS)
    with reader.attached(image) as device:
        assert reader.shell(f"dd if={device} bs=1M skip=8 count=1 | head -c 32") == content
    reader.act("terminate-hard", DONE)
    cloud.delete_image(image)


def test_terminate_undeployed(cloud: Cloud, vm: Vm) -> None:
    """oned runs this on the front-end. The VM has a volatile disk, too, which must not stop it."""
    content = secrets.token_hex(16)
    image = cloud.create_image("outliving", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    disks = (f"IMAGE={TEMPLATE}", f"IMAGE_ID={image},TARGET=vdb", "TYPE=swap,SIZE=16,TARGET=vdc")
    owner = Vm.start(cloud, "owner", "\n".join(f"DISK=[{disk}]" for disk in disks))
    owner.shell("test -b /dev/vdc && dd of=/dev/vdb bs=1M seek=8 conv=fsync", content)
    owner.act("undeploy-hard", UNDEPLOYED)
    owner.act("terminate-hard", DONE)
    cloud.await_image(image)
    with vm.attached(image) as device:
        assert vm.shell(f"dd if={device} bs=1M skip=8 count=1 | head -c 32") == content
    cloud.delete_image(image)


def test_no_leftovers(cloud: Cloud, vm: Vm) -> None:
    vm.act("undeploy-hard", UNDEPLOYED)
    omitted = [line for line in cloud.backup().splitlines() if "not saved" in line]
    assert omitted == []
    # Stages that have failed leave further VMs and images.
    for remaining in Vm.all(cloud):
        remaining.act("terminate-hard", DONE)
    for image in cloud.read("imagepool.info", -2, -1, -1):
        if image.findtext("NAME") != TEMPLATE:
            cloud.delete_image(int(image.findtext("ID", "")))
    assert cloud.disks_on_san() == (cloud.folder / "disks-without-vms").read_text().split()
    cloud.b2ct("verify")
