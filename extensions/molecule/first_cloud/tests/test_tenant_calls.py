"""No value of an ordinary user becomes a host's path, a program, or a part of libvirt's XML."""

from __future__ import annotations

import contextlib
import json

import pytest
import requests

from b2ct.shared.node.client import RefusedError
from tests.opennebula.cloud_user import Guest
from tests.opennebula.first_site import FOLDER, FRONTEND_IP, run_on, run_unchecked
from tests.opennebula.tenant import GUARD_REFUSAL, MARKER, MARKER_FILE, Tenant, unique
from tests.support.waiting import until

#: No word, path or address has these characters.
ODD = f"{MARKER}'<>"
NIC = "NETWORK_ID=0"
VOLATILE = "TYPE=fs,SIZE=1,FORMAT=raw"
#: The key that the refusal must name, and the attribute.
BOOT_FILES = [
    ("KERNEL", f'OS=[KERNEL="{MARKER_FILE}"]'),
    ("INITRD", f'OS=[INITRD="{MARKER_FILE}"]'),
    ("FIRMWARE", f'OS=[FIRMWARE="{MARKER_FILE}"]'),
]
RECONFIGURABLE = [
    *BOOT_FILES,
    ("UUID", f'OS=[UUID="{ODD}"]'),
    ("KEYMAP", f'GRAPHICS=[TYPE=VNC,KEYMAP="{ODD}"]'),
    ("UNHEARD_OF", f'FEATURES=[UNHEARD_OF="{MARKER}"]'),
]
DEVICES = [
    ("SERIAL", f'DISK=[{VOLATILE},SERIAL="{ODD}"]'),
    ("MODEL", f'NIC=[{NIC},MODEL="{ODD}"]'),
    ("SCRIPT", f'NIC=[{NIC},SCRIPT="{MARKER_FILE}"]'),
]
TOP_LEVEL = [
    ("SPICE_OPTIONS", f'SPICE_OPTIONS="{MARKER}"'),
    ("HYPERV_OPTIONS", f'HYPERV_OPTIONS="{MARKER}"'),
    ("TPM_STATE", f'TPM_STATE="{MARKER}"'),
]
ATTRIBUTES = [*RECONFIGURABLE, *DEVICES, *TOP_LEVEL, ("MODEL", f'TPM=[MODEL="{ODD}"]')]


def each(cases: list[tuple[str, str]]) -> pytest.MarkDecorator:
    names = [f"{attribute.partition('=')[0]}-{key}" for key, attribute in cases]
    return pytest.mark.parametrize(("key", "attribute"), cases, ids=names)


def web_request(method: str, path: str, **options: object) -> requests.Response:
    with requests.Session() as session:
        session.trust_env = False
        url = f"https://{FRONTEND_IP}{path}"
        return session.request(method, url, verify=str(FOLDER / "ca.pem"), timeout=300, **options)


def test_user_can_neither_see_nor_stop_the_neighbours_vm(
    carl: Tenant, beas_vm: Guest, carls_vm: Guest
) -> None:
    assert carl.vm(carls_vm.id).findtext("UNAME") == "carl"
    assert "Not authorized" in carl.refusal("one.vm.info", beas_vm.id)
    assert "Not authorized" in carl.refusal("one.vm.action", "poweroff-hard", beas_vm.id)


def test_unknown_method_is_refused(carl: Tenant) -> None:
    carl.assert_guard_refuses("one.vm.unheardof", "one.vm.unheardof", 0)


@each(ATTRIBUTES)
def test_new_vm_or_template_with_unsafe_attribute_is_refused(
    carl: Tenant, key: str, attribute: str
) -> None:
    template = f"NAME={unique('unsafe')}\nCPU=0.1\nMEMORY=32\n{attribute}"
    carl.assert_guard_refuses(key, "one.vm.allocate", template, True)
    carl.assert_guard_refuses(key, "one.template.allocate", template)
    small = carl.id_of("template", "small")
    carl.assert_guard_refuses(key, "one.template.instantiate", small, "", True, attribute, False)


@each(RECONFIGURABLE)
def test_unsafe_change_of_configuration_is_refused(
    carl: Tenant, carls_vm: Guest, key: str, attribute: str
) -> None:
    carl.assert_guard_refuses(key, "one.vm.updateconf", carls_vm.id, attribute, 1)


@each(DEVICES)
def test_hot_plugging_an_unsafe_device_is_refused(
    carl: Tenant, carls_vm: Guest, key: str, attribute: str
) -> None:
    method = "one.vm.attach" if attribute.startswith("DISK") else "one.vm.attachnic"
    carl.assert_guard_refuses(key, method, carls_vm.id, attribute)


@each(TOP_LEVEL)
def test_label_that_a_driver_reads_is_refused(
    carl: Tenant, carls_vm: Guest, key: str, attribute: str
) -> None:
    carl.assert_guard_refuses(key, "one.vm.update", carls_vm.id, attribute, 1)


@pytest.mark.parametrize(
    ("key", "address"),
    [("IP6_LINK", "fe80::b2c7"), ("VROUTER_IP", "192.0.2.7"), ("VROUTER_IP6_LINK", "fe80::b2c7")],
)
def test_user_cannot_add_an_address_to_a_nic(carl: Tenant, key: str, address: str) -> None:
    """Clients send such keys back as they got them, so the guard may drop instead of refuse."""
    try:
        vm_id = carl.instantiate(f'NIC=[{NIC},{key}="{address}"]', hold=True)
    except RefusedError as refusal:
        outcome = refusal.reason
        assert GUARD_REFUSAL in outcome and key in outcome
    else:
        assert address not in carl.call("one.vm.info", vm_id)


def test_no_disk_is_made_from_the_neighbours_image(
    bea: Tenant, carl: Tenant, carls_vm: Guest
) -> None:
    image_id = bea.new_image("TYPE=DATABLOCK\nFORMAT=raw\nSIZE=1").findtext("ID")
    small = carl.id_of("template", "small")
    for disk in (f"DISK=[IMAGE_ID={image_id}]", f"DISK=[IMAGE=absent,IMAGE_ID={image_id}]"):
        template = f"NAME={unique('disk')}\nCPU=0.1\nMEMORY=32\n{disk}"
        own = carl.call("one.template.allocate", template)
        for call in (
            ("one.vm.allocate", template, True),
            ("one.vm.attach", carls_vm.id, disk),
            ("one.template.instantiate", small, "", True, disk, False),
            ("one.template.instantiate", own, "", True, "", False),
        ):
            assert "Not authorized" in carl.refusal(*call)
        carl.call("one.template.delete", own, False)


def test_nic_needs_a_network_whose_rights_are_checked(carl: Tenant, carls_vm: Guest) -> None:
    scheduled = f"NIC=[{NIC},NETWORK_MODE=auto]"
    carl.assert_guard_refuses("NETWORK_MODE", "one.vm.attachnic", carls_vm.id, scheduled)
    template = "CPU=0.1\nMEMORY=32\nNIC=[MODEL=virtio]"
    carl.assert_guard_refuses("NETWORK", "one.vm.allocate", template, True)


def test_label_with_a_line_that_the_drivers_read_is_refused(carl: Tenant, carls_vm: Guest) -> None:
    carl.assert_guard_refuses("EOT", "one.vm.update", carls_vm.id, f'NOTE="a\nEOT\n{MARKER}"', 1)


def test_guest_sets_labels_through_onegate_but_none_that_a_driver_reads(
    carl: Tenant, carls_vm: Guest
) -> None:
    token = carls_vm.ssh("cat /context/token.txt").stdout.strip()
    headers = {"X-ONEGATE-TOKEN": token, "X-ONEGATE-VMID": str(carls_vm.id)}
    assert web_request("PUT", "/vm", headers=headers, data="COLOUR=blue").ok
    assert not web_request("PUT", "/vm", headers=headers, data=f"TPM_STATE={MARKER}").ok
    labels = carl.vm(carls_vm.id).find("USER_TEMPLATE")
    assert (labels.findtext("COLOUR"), labels.findtext("TPM_STATE")) == ("blue", None)


def test_oneflow_starts_no_vm_with_a_hosts_file(carl: Tenant) -> None:
    def oneflow(method: str, path: str, body: object = None) -> dict:
        response = web_request(method, f"/oneflow/{path}", json=body, auth=("carl", carl.password))
        assert response.ok, response.text
        return response.json()["DOCUMENT"]

    role = {"name": "web", "type": "vm", "cardinality": 1}
    role["template_id"] = carl.id_of("template", "small")
    role["template_contents"] = {"OS": {"KERNEL": MARKER_FILE}}
    vms_before = carl.vm_ids()
    template = oneflow("POST", "service_template", {"name": unique("flow"), "roles": [role]})
    start = {"action": {"perform": "instantiate"}}
    service = oneflow("POST", f"service_template/{template['ID']}/action", start)

    def has_failed() -> bool:
        assert carl.vm_ids() == vms_before
        return "FAILED_DEPLOYING" in json.dumps(oneflow("GET", f"service/{service['ID']}"))

    until("the service fails", has_failed, 120, pause_s=1)


def test_template_stored_before_the_guard_is_refused_and_reported(
    admin: Tenant, carl: Tenant
) -> None:
    """Only an admin can still store such a template, and then give it to carl."""
    template = f'NAME={unique("old")}\nCPU=0.1\nMEMORY=32\nOS=[KERNEL="{MARKER_FILE}"]'
    template_id = admin.call("one.template.allocate", template)
    carls_id = int(carl.info("one.user.info", -1).findtext("ID"))
    admin.call("one.template.chown", template_id, carls_id, -1)
    try:
        instantiate = ("one.template.instantiate", template_id, "", True, "", False)
        carl.assert_guard_refuses("KERNEL", *instantiate)
        report = run_unchecked("b2ct", "verify", "torino", "--only", "opennebula_frontend").stdout
        assert f"template {template_id}" in report and "KERNEL" in report
    finally:
        carl.call("one.template.delete", template_id, False)


def test_reservation_keeps_the_wiring_of_its_network(admin: Tenant, carl: Tenant) -> None:
    wiring = "VN_MAD=802.1Q\nPHYDEV=eth0\nVLAN_ID=77\nSECURITY_GROUPS=0"
    addresses = "AR=[TYPE=IP4,IP=192.0.2.10,SIZE=9]"
    parent = admin.call("one.vn.allocate", f"NAME={unique('vlan')}\n{wiring}\n{addresses}", -1)
    reservation = carl.call("one.vn.reserve", parent, f"NAME={unique('mine')}\nSIZE=1")

    def stored_wiring() -> list[str]:
        network = carl.info("one.vn.info", reservation)
        keys = ("VLAN_ID", "BRIDGE", "BRIDGE_TYPE", "PHYDEV", "VN_MAD", "TEMPLATE/SECURITY_GROUPS")
        return [network.findtext(key) for key in keys]

    try:
        before = stored_wiring()
        carl.assert_guard_refuses("DNS", "one.vn.update", reservation, f"DNS=[A={MARKER}]", 1)
        changes = ("BRIDGE_TYPE=openvswitch", 'SECURITY_GROUPS=""', 'VLAN_ID=""')
        for change in changes:
            with contextlib.suppress(RefusedError):
                carl.call("one.vn.update", reservation, change, 1)
        # oned itself refuses a whole template with a VLAN that no rule grants to the user's group.
        with contextlib.suppress(RefusedError):
            carl.call("one.vn.update", reservation, "DESCRIPTION=only", 0)
        carl.call("one.vn.update", reservation, "DESCRIPTION=mine", 1)
        assert carl.info("one.vn.info", reservation).findtext("TEMPLATE/DESCRIPTION") == "mine"
        assert stored_wiring() == before
    finally:
        admin.call("one.vn.delete", reservation)
        until(
            "it is free", lambda: admin.info("one.vn.info", parent).findtext("USED_LEASES") == "0"
        )
        admin.call("one.vn.delete", parent)


def test_vm_restarts_with_free_text_and_without_the_marker(carl: Tenant, carls_vm: Guest) -> None:
    """The earlier tests have sent the marker to this VM. A label may hold it, as text."""
    carl.call("one.vm.update", carls_vm.id, f'NOTE="{ODD}"', 1)
    carl.call("one.vm.updateconf", carls_vm.id, "GRAPHICS=[TYPE=VNC,KEYMAP=it]", 1)
    carl.power_off(carls_vm.id)
    carl.resume(carls_vm.id)
    domain = run_on(carl.host_of(carls_vm.id), f"virsh -c qemu:///system dumpxml one-{carls_vm.id}")
    assert "keymap='it'" in domain and MARKER not in domain
    assert carl.vm(carls_vm.id).findtext("USER_TEMPLATE/NOTE") == ODD
