"""The test stages of a lab cloud. `python -m tests.lab.cloud` runs each in its own process."""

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
from tests.lab.cloud import nodes as lab_nodes
from tests.lab.cloud.cloud import LabCloud, until
from tests.lab.cloud.variants import GATEWAY, HOSTS, NAT_NETWORK, TEMPLATE, USER, VARIANTS
from tests.lab.cloud.vm import DONE, POWEROFF, RUNNING, UNDEPLOYED, BeaconListener, Vm
from tests.lab.runs import b2ct
from tests.occi.system import add_rocci

WRITER_VM_NAME = "writer"
SQUID_URLS = ("http://10.20.0.11:3128", "http://10.20.0.12:3128")
STORAGE_GUARD = "/usr/libexec/b2ct/storage_step"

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
def cloud() -> Iterator[LabCloud]:
    """Return the running cloud in the folder B2CT_TEST_CLOUD, with its site rewritten."""
    folder = Path(os.environ["B2CT_TEST_CLOUD"])
    variant = VARIANTS[folder.name]
    lab = Lab.at(folder / "lab")
    assert lab is not None
    lab_nodes.write_site(variant, folder)
    with real.repository(folder) as packages:
        lab_nodes.write_lab_site(lab, *packages)
        yield LabCloud(lab, variant)


@pytest.fixture
def vm(cloud: LabCloud) -> Vm:
    """Return the long-lived VM that writes test records, starting it if necessary."""
    cloud.await_hosts()
    writers = [vm for vm in Vm.all(cloud) if vm.info_text("NAME") == WRITER_VM_NAME]
    if not writers:
        return Vm.start(cloud, WRITER_VM_NAME, "B2CT_RELAUNCH=YES")
    (writer,) = writers
    if not writer.hosts_with_a_process():
        # The lab was shut down between two stages.
        until("OpenNebula knows that it is off", lambda: writer.state() in (POWEROFF, UNDEPLOYED))
        writer.act("resume", RUNNING)
    writer.await_login()
    return writer


def test_deploy(cloud: LabCloud) -> None:
    """The site deploys. The list of its disks on the SAN is saved for ``test_no_leftovers``."""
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


def test_verify(cloud: LabCloud) -> None:
    """`b2ct verify` passes after a backup, including its check with a test VM."""
    cloud.await_hosts()
    cloud.backup()
    report = cloud.b2ct("verify")
    # `b2ct verify` would also pass if it skipped the VM check.
    assert any(line.split()[:2] == ["ok", "vm:"] for line in report.splitlines())


def test_boot(cloud: LabCloud, vm: Vm) -> None:
    """A VM runs on exactly one host, has its disk on the SAN and loses no writes."""
    with vm.writing():
        assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []
    baseline = (cloud.folder / "disks-without-vms").read_text().split()
    assert set(cloud.disks_on_san()) > set(baseline), "the VM's disk is on the SAN"


def test_lost_rules(cloud: LabCloud, vm: Vm) -> None:
    """After a flush of all rules, those of a running VM come back, and `b2ct status` says so."""
    host = vm.host()
    cloud.output_of(host, "nft flush ruleset")
    until(
        "the VM's rules are back",
        lambda: f"one-{vm.id}-0" in cloud.output_of(host, "nft list ruleset"),
    )
    vm.await_login()
    cloud.b2ct("verify", "--only", "virtual_networks")
    report = " ".join(b2ct("status", str(cloud.site)).stdout.split())
    assert f"{host}: the rules of the VMs' ports were lost at" in report


def fetch_through_cache(vm: Vm, cache_url: str) -> None:
    """Assert that a VM can fetch a file through squid.

    The web server must not see the VM's own address, which shows that the proxy was used.
    """
    content = secrets.token_hex(16)
    clients = []

    class ContentHandler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            clients.append(self.client_address[0])
            self.send_response(200)
            self.end_headers()
            self.wfile.write(content.encode())

    with HTTPServer((GATEWAY, 80), ContentHandler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert vm.shell(f"http_proxy={cache_url} wget -qO- http://{GATEWAY}/{content}") == content
    assert vm.address not in clients


def test_occi(cloud: LabCloud) -> None:
    """A user creates a VM through OCCI, logs in to it, and fetches a file through squid."""
    cloud.await_hosts()
    vm = Vm(cloud, occi.create_vm(cloud))
    assert vm.info_text("UNAME") == USER
    vm.await_login()
    fetch_through_cache(vm, SQUID_URLS[0])
    occi.request(cloud, "DELETE", f"/compute/{vm.id}")
    vm.await_state(DONE)


def test_nat(cloud: LabCloud) -> None:
    """A VM behind NAT keeps its reach, and no more, when it migrates and its gateway moves.

    One of the two caches is not the gateway, so the way to it is routed.
    """

    def check_reach() -> None:
        vm.await_login()
        for cache_url in SQUID_URLS:
            fetch_through_cache(vm, cache_url)
        for target in ("10.20.0.11 3128", "10.20.0.11 22", "10.20.0.21 22", "10.213.0.1 22"):
            answer = vm.shell(f"if nc -w 10 {target} </dev/null; then echo open; fi")
            assert answer.endswith("open") == target.endswith(" 3128"), target

    cloud.await_hosts()
    # The template's beacon would give the gateway the test host's MAC address.
    context = 'CONTEXT=[NETWORK=YES, SSH_PUBLIC_KEY="$USER[SSH_PUBLIC_KEY]"]'
    vm = Vm.start(cloud, "private", f"NIC=[NETWORK={NAT_NETWORK}]\n{context}")
    check_reach()
    source = vm.host()
    cloud.cli(f"onevm migrate --live {vm.id} {vm.other_host_id()}")
    vm.await_state(RUNNING)
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")
    gateway = cloud.front_end()
    cloud.b2ct("ha switch")
    assert cloud.front_end() != gateway
    cloud.await_hosts()
    check_reach()
    vm.act("terminate-hard", DONE)


def migrate_while_writing(cloud: LabCloud, vm: Vm, *options: str) -> None:
    """Request a migration while the guest writes; assert no reboot and no lost write.

    The caller checks whether the VM has moved, as the migration may be refused.
    """
    with BeaconListener(vm) as beacons, vm.writing():
        cloud.cli(f"onevm migrate {' '.join(options)} {vm.id} {vm.other_host_id()}")
        vm.await_state(RUNNING)
        vm.await_records()
        assert beacons.boot_count() == 1
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_live_migration(cloud: LabCloud, vm: Vm) -> None:
    """A live migration moves the VM to the other host without losing writes."""
    source = vm.host()
    migrate_while_writing(cloud, vm, "--live")
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")


def test_live_migration_is_refused(cloud: LabCloud, vm: Vm) -> None:
    """A VM on thin volumes is not live-migrated, and keeps running on its host."""
    source = vm.host()
    migrate_while_writing(cloud, vm, "--live")
    assert vm.host() == source
    assert "thin" in vm.info_text("USER_TEMPLATE/ERROR")


def test_thin_volumes_need_the_guard(cloud: LabCloud) -> None:
    """Without the storage guard, a live migration on thin volumes loses writes.

    The guard is b2ct's wrapper around the storage drivers, which refuses such a migration. It is
    replaced by ``env`` here. The test also proves that ``lost_records`` can detect a loss.
    """
    vm = Vm.start(cloud, "unguarded")
    source = vm.host()
    cloud.output_of(
        cloud.front_end(),
        f"mv {STORAGE_GUARD} {STORAGE_GUARD}.saved && ln -s /usr/bin/env {STORAGE_GUARD}",
    )
    try:
        with vm.writing():
            cloud.cli(f"onevm migrate --live {vm.id} {vm.other_host_id()}")
            vm.await_state(RUNNING)
    finally:
        cloud.output_of(cloud.front_end(), f"mv {STORAGE_GUARD}.saved {STORAGE_GUARD}")
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")
    assert vm.lost_records() != []
    vm.act("terminate-hard", DONE)


def test_cold_migration(cloud: LabCloud, vm: Vm) -> None:
    """A cold migration moves the VM to the other host without losing writes."""
    source = vm.host()
    migrate_while_writing(cloud, vm)
    assert vm.host() != source, vm.info_text("USER_TEMPLATE/ERROR")


def test_front_end_power_cut(cloud: LabCloud, vm: Vm) -> None:
    """When the active front-end loses power, its peer takes over and the VM keeps running."""

    def is_healthy() -> bool:
        return b2ct("ha", "status", str(cloud.site)).returncode == 0

    until("the pair is healthy", is_healthy, pause_s=30)
    active = cloud.front_end()
    host = vm.host()
    with BeaconListener(vm) as beacons, vm.writing():
        cloud.lab.power(active, "off")
        until("OCCI answers on the virtual IP", lambda: occi.is_responding(cloud), pause_s=15)
        assert cloud.front_end() != active
        cloud.await_hosts()
        vm.await_state(RUNNING)
        vm.await_records()
        assert beacons.boot_count() == 1
    assert vm.hosts_with_a_process() == [host]
    assert vm.lost_records() == []
    cloud.lab.power(active, "on")
    until("the pair is healthy", is_healthy, pause_s=30)


def test_host_power_cut(cloud: LabCloud, vm: Vm) -> None:
    """When its host loses power, the VM restarts exactly once and loses no synced write.

    The guest sends beacons with its boot ID. A count of 2 means the original boot and one restart.
    """
    host = vm.host()
    history_seq_path = "HISTORY_RECORDS/HISTORY[last()]/SEQ"
    seq_before = vm.info_text(history_seq_path)
    with BeaconListener(vm) as beacons:
        with vm.writing():
            cloud.lab.power(host, "off")
        until(
            "OpenNebula starts the VM again", lambda: vm.info_text(history_seq_path) != seq_before
        )
        vm.await_login()
        assert vm.lost_records() == []
        # The host must not start or damage the VM when it returns.
        with vm.writing():
            cloud.lab.power(host, "on")
            cloud.lab.await_ssh(cloud.lab.running.guest(host))
            cloud.await_hosts()
            vm.await_records()
        assert beacons.boot_count() == 2
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_host_stays_dead(cloud: LabCloud, vm: Vm) -> None:
    """The VM restarts on the other host even if its own host never comes back.

    Pacemaker powers the host on again, but with its cable pulled it cannot rejoin.
    """
    host = vm.host()
    with BeaconListener(vm) as beacons:
        with vm.writing():
            cloud.lab.pull(host, "eno1")
            cloud.lab.power(host, "off")
        try:
            until("the VM is on the other host", lambda: vm.host() != host)
            vm.await_login()
        finally:
            cloud.lab.plug(host, "eno1")
        cloud.await_hosts()
        assert beacons.boot_count() == 2
    assert vm.hosts_with_a_process() == [vm.host()]
    assert vm.lost_records() == []


def test_persistent_disk(cloud: LabCloud, vm: Vm) -> None:
    """Data written to a persistent disk on one host is readable by a VM on the other."""
    content = secrets.token_hex(16)
    image_id = cloud.create_image("persistent", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    with vm.attached(image_id) as device:
        vm.shell(f"dd of={device} bs=1M seek=8 conv=fsync", content)
    reader = Vm.start(cloud, "reader", f'SCHED_REQUIREMENTS="ID = {vm.other_host_id()}"')
    assert {vm.host(), reader.host()} == set(HOSTS)
    with reader.attached(image_id) as device:
        assert reader.shell(f"dd if={device} bs=1M skip=8 count=1 | head -c 32") == content
    reader.act("terminate-hard", DONE)
    cloud.delete_image(image_id)


def test_terminate_undeployed(cloud: LabCloud, vm: Vm) -> None:
    """A persistent disk keeps its data when its VM is terminated while undeployed.

    oned then runs the driver on the front-end. The VM's volatile disk must not make it fail.
    """
    content = secrets.token_hex(16)
    image_id = cloud.create_image("outliving", "SIZE=16\nFORMAT=raw\nPERSISTENT=YES")
    disks = (f"IMAGE={TEMPLATE}", f"IMAGE_ID={image_id},TARGET=vdb", "TYPE=swap,SIZE=16,TARGET=vdc")
    owner = Vm.start(cloud, "owner", "\n".join(f"DISK=[{disk}]" for disk in disks))
    owner.shell("test -b /dev/vdc && dd of=/dev/vdb bs=1M seek=8 conv=fsync", content)
    owner.act("undeploy-hard", UNDEPLOYED)
    owner.act("terminate-hard", DONE)
    cloud.await_image(image_id)
    with vm.attached(image_id) as device:
        assert vm.shell(f"dd if={device} bs=1M skip=8 count=1 | head -c 32") == content
    cloud.delete_image(image_id)


def test_no_leftovers(cloud: LabCloud, vm: Vm) -> None:
    """After all VMs and images are deleted, the SAN holds the same disks as after deploy.

    Before that, a backup with an undeployed VM must omit nothing.
    """
    vm.act("undeploy-hard", UNDEPLOYED)
    omitted = [line for line in cloud.backup().splitlines() if "not saved" in line]
    assert omitted == []
    # Failed stages may have left other VMs and images behind.
    for remaining in Vm.all(cloud):
        remaining.act("terminate-hard", DONE)
    for image in cloud.read("imagepool.info", -2, -1, -1):
        if image.findtext("NAME") != TEMPLATE:
            cloud.delete_image(int(image.findtext("ID", "")))
    assert cloud.disks_on_san() == (cloud.folder / "disks-without-vms").read_text().split()
    cloud.b2ct("verify")
