"""An ordinary user's workflows, with the calls and payloads of FireEdge 7.4 and of the CLI.

An action ``TAB:NAME`` is a button of ``views/{user,cloud}/TAB-tab.yaml``. Its payload is what the
form below ``src/fireedge/src/modules/resources/resources`` submits. ``cli:…`` is a command.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import shutil
import time
import urllib.request
from typing import Any

from b2ct.shared.node.client import RefusedError
from tests.opennebula.user_cloud import (
    BACKUPS_DS,
    FILES_DS,
    IMAGES_DS,
    ON_DISK_DS,
    PASSWORD,
    SYSTEM_DS,
    UserCloud,
)
from tests.support.waiting import until

REPLACE = 0
APPEND = 1
ADA_UID = 2
USERS_GID = 1
#: STATE and LCM_STATE of a VM, and the state of an image, appliance or network.
RUNNING = ("3", "3")
HOLD = ("2", "0")
STOPPED = ("4", "0")
SUSPENDED = ("5", "0")
DONE = ("6", "0")
POWEROFF = ("8", "0")
UNDEPLOYED = ("9", "0")
READY = "1"
SERVICE_RUNNING = 2
SERVICE_COOLDOWN = 10
SCRIPT = "#!/bin/bash\n[[ -d /srv ]]"
CONTEXT = {"NETWORK": "YES", "START_SCRIPT_BASE64": base64.b64encode(SCRIPT.encode()).decode()}
SMALL_VM = {"CPU": "0.1", "MEMORY": "32"}
#: AttachDiskForm: each combination that the form for volatile disks offers.
VOLATILE_DISKS = [
    {"SIZE": "512", "TYPE": "swap", "FORMAT": "raw"},
    {"SIZE": "512", "TYPE": "fs", "FORMAT": "raw", "CACHE": "none", "DEV_PREFIX": "vd"},
    *(
        {"SIZE": "1024", "TYPE": "fs", "FORMAT": "qcow2", "FS": system}
        for system in ("ext4", "ext3", "ext2", "xfs")
    ),
]
IMAGE_DISK = {
    "DATASTORE": "default", "DATASTORE_ID": "1", "TYPE": "0", "IMAGE": "debian", "IMAGE_ID": "0",
    "IMAGE_UID": "0", "IMAGE_UNAME": "oneadmin", "IMAGE_STATE": "1", "READONLY": "NO",
}  # fmt: skip
NIC = {"NETWORK": "public", "NETWORK_UID": "0", "NETWORK_UNAME": "oneadmin", "SSH": "YES"}
ROLE_ACTIONS = (
    *("resume", "release", "hold", "suspend", "stop", "poweroff", "poweroff-hard", "reboot"),
    *("reboot-hard", "undeploy", "undeploy-hard", "snapshot-create", "snapshot-revert"),
    *("snapshot-delete", "disk-snapshot-create", "disk-snapshot-revert", "disk-snapshot-delete"),
    *("terminate", "terminate-hard"),
)


def press_button(cloud: UserCloud, action: str, method: str, *arguments: object) -> Any:
    """Make the API call of a FireEdge button, and return its result, or None if refused.

    The outcome is recorded in ``cloud.errors`` under ``action``, the button's name.
    """
    with cloud.recording(action):
        return cloud.call(method, *arguments)
    return None


def wait_for_state(cloud: UserCloud, vm: int, state: tuple[str, str]) -> None:
    """Wait until a VM has this (STATE, LCM_STATE); deploy it if it is pending."""

    def has_state() -> bool:
        vm_info = cloud.info("vm", vm)
        if vm_info.findtext("STATE") == "1":
            with contextlib.suppress(RefusedError):  # the scheduler was quicker
                cloud.oned.call("one.vm.deploy", vm, 0, False, SYSTEM_DS, "")
        return (vm_info.findtext("STATE"), vm_info.findtext("LCM_STATE")) == state

    until(f"VM {vm} has the state {state}", has_state, 120, pause_s=0.1)


def start_vm(cloud: UserCloud, template: int = 0, changes: object = "") -> int:
    """Instantiate a template as ada, wait until the VM runs, and return its ID."""
    vm = cloud.call("template.instantiate", template, "", False, changes, False)
    wait_for_state(cloud, vm, RUNNING)
    return int(vm)


def apply_vm_action(cloud: UserCloud, vm: int, action: str, state: tuple[str, str]) -> None:
    """Apply an action to a VM, wait for ``state``, and record the outcome."""
    with cloud.recording(f"vm:{action}"):
        cloud.call("vm.action", action, vm)
        wait_for_state(cloud, vm, state)


def new_image(cloud: UserCloud, datastore_id: int, **attributes: str) -> int:
    """Create an image as ada, wait until it is ready, and return its ID."""
    image = cloud.call("image.allocate", attributes, datastore_id, False)
    cloud.wait("image", image, "STATE", READY)
    return int(image)


def use_info_tab(cloud: UserCloud, tab: str, kind: str, object_id: int) -> None:
    """Use an object's Info tab: rename, chmod, chown, edit attributes, lock and unlock.

    Like FireEdge's attributes panel, each edit sends all attributes back.
    """
    name = "init-2.sh" if tab == "file" else f"{tab} of Ada, città"
    press_button(cloud, f"{tab}:rename", f"{kind}.rename", object_id, name)
    press_button(cloud, f"{tab}:chmod", f"{kind}.chmod", object_id, *[-1] * 3, 1, *[-1] * 5)
    press_button(cloud, f"{tab}:chown", f"{kind}.chown", object_id, 0, -1)
    press_button(cloud, f"{tab}:chgrp", f"{kind}.chown", object_id, -1, USERS_GID)
    attributes = attributes_of(
        cloud, kind, object_id, "USER_TEMPLATE" if kind == "vm" else "TEMPLATE"
    )
    for added in ({"PROJECT": "<b> & co"}, {}):
        press_button(
            cloud, f"{tab}:attributes", f"{kind}.update", object_id, attributes | added, REPLACE
        )
    if kind != "secgroup":
        press_button(cloud, f"{tab}:lock", f"{kind}.lock", object_id, 1, False)
        press_button(cloud, f"{tab}:unlock", f"{kind}.unlock", object_id)


def attributes_of(cloud: UserCloud, kind: str, object_id: int, path: str) -> dict[str, Any]:
    """Return the attributes below ``path`` in an object's XML, as a list of values by name."""
    attributes: dict[str, Any] = {}
    for element in cloud.info(kind, object_id).iterfind(f"{path}/*"):
        value = {child.tag: child.text or "" for child in element} or element.text or ""
        attributes.setdefault(element.tag, []).append(value)
    return attributes


def edit_scheduled_action(cloud: UserCloud, vm: int) -> None:
    """Add, change and delete a scheduled action of a VM.

    FireEdge's buttons for a service make the same calls on the service's VMs.
    """
    in_two_weeks = {"ACTION": "snapshot-create", "ARGS": "nightly", "TIME": "+1209600"}
    cloud.call("vm.schedadd", vm, {"SCHED_ACTION": in_two_weeks | {"WARNING": "-86400"}})
    action_id = int(cloud.info("vm", vm).findtext("TEMPLATE/SCHED_ACTION/ID", ""))
    weekly = {"TIME": str(int(time.time()) + 9999), "REPEAT": "0", "DAYS": "1,3", "END_TYPE": "0"}
    cloud.call("vm.schedupdate", vm, action_id, {"SCHED_ACTION": in_two_weeks | weekly})
    cloud.call("vm.scheddelete", vm, action_id)


def manage_account(cloud: UserCloud) -> None:
    """Use the user's own pages: settings, password, token, quotas, accounting and showback."""
    with cloud.recording("user:settings", "marketplace-app:edit_labels", "service:edit_labels"):
        settings = {"SSH_PUBLIC_KEY": "ssh-ed25519 AAAA ada", "LABELS": "eyJ3ZWIiOnt9fQ=="}
        attributes = attributes_of(cloud, "user", ADA_UID, "TEMPLATE") | settings
        cloud.call("user.update", ADA_UID, attributes | {"FIREEDGE": {"LANG": "it"}}, REPLACE)
        cloud.call("user.passwd", ADA_UID, PASSWORD)
        cloud.call("user.login", "ada", "", 600, -1)
    press_button(cloud, "user:quotas_dialog", "user.quota", ADA_UID, {"VM": {"VMS": "500"}})
    press_button(cloud, "user:get_accounting", "vmpool.accounting", ADA_UID, -1, -1)
    press_button(cloud, "user:get_showback", "vmpool.showback", ADA_UID, -1, -1, -1, -1)


def manage_templates(cloud: UserCloud) -> None:
    """Create, update, instantiate, clone, share and delete VM templates."""
    plain = {"NAME": "own", **SMALL_VM, "HYPERVISOR": "kvm", "CONTEXT": CONTEXT, "NIC": NIC}
    template = cloud.call("template.allocate", plain)
    disks = {"DISK": [{"IMAGE_ID": "0", "SIZE": "2048"}, *VOLATILE_DISKS]}
    with cloud.recording("vm-template:create_dialog"):
        cloud.call("template.allocate", plain | disks | {"NAME": "with disks"})
    press_button(
        cloud, "vm-template:update_dialog", "template.update", template, plain | disks, REPLACE
    )
    with cloud.recording("vm-template:instantiate_dialog", "vm:create_dialog"):
        for source in (0, template):
            vm = start_vm(cloud, source, SMALL_VM | disks | {"NIC": [NIC, NIC]})
            apply_vm_action(cloud, vm, "terminate-hard", DONE)
        cloud.call("template.instantiate", 0, "persistent copy", True, SMALL_VM, True)
    with cloud.recording("vm-template:instantiate_dialog"):
        # The form sends the disks and NICs of an admin's template back.
        special = {
            "DISK": {"TYPE": "fs", "SIZE": "1", "FS": "btrfs", "DISK_TYPE": "FILE"},
            "NIC": {"NETWORK_ID": "0", "MTU": "1400"},
        }
        admin_template = cloud.template({"NAME": "special", **SMALL_VM, **special})
        apply_vm_action(cloud, start_vm(cloud, admin_template, special), "terminate-hard", DONE)
        copy = cloud.call("template.clone", admin_template, "special copy", False)
        cloud.call("template.update", copy, SMALL_VM | special | {"MEMORY": "64"}, REPLACE)
    press_button(cloud, "vm-template:clone", "template.clone", 0, "with images", True)
    for action, use_bit in (("share", 1), ("unshare", 0)):
        rights = (*[-1] * 3, use_bit, *[-1] * 5)
        press_button(cloud, f"vm-template:{action}", "template.chmod", template, *rights)
    use_info_tab(cloud, "vm-template", "template", template)
    press_button(cloud, "vm-template:delete", "template.delete", template, False)


def run_vm_lifecycle(cloud: UserCloud) -> None:
    """Take a VM through every power, migration and scheduling action, then terminate it."""
    vm = cloud.call("template.instantiate", 0, "web", True, SMALL_VM, False)
    press_button(cloud, "vm:release", "vm.action", "release", vm)
    press_button(cloud, "vm:hold", "vm.action", "hold", vm)
    with contextlib.suppress(RefusedError):
        cloud.call("vm.action", "release", vm)
    wait_for_state(cloud, vm, RUNNING)
    for action, state in (
        *(("suspend", SUSPENDED), ("stop", STOPPED), ("poweroff", POWEROFF)),
        *(("poweroff-hard", POWEROFF), ("undeploy", UNDEPLOYED), ("undeploy-hard", UNDEPLOYED)),
    ):
        apply_vm_action(cloud, vm, action, state)
        apply_vm_action(cloud, vm, "resume", RUNNING)
    for action in ("reboot", "reboot-hard", "resched", "unresched"):
        apply_vm_action(cloud, vm, action, RUNNING)
    for action, live in (("migrate", False), ("live-migrate", True)):
        press_button(cloud, f"vm:{action}", "vm.migrate", vm, 1, live, False, -1, 0)
    press_button(cloud, "vm:recover", "vm.recover", vm, 1)
    press_button(cloud, "vm:backup", "vm.backup", vm, BACKUPS_DS, False)
    use_info_tab(cloud, "vm", "vm", vm)
    press_button(
        cloud, "vm:update-user-template", "vm.update", vm, {"DESCRIPTION": "a shop"}, APPEND
    )
    with cloud.recording("vm:sched-add", "vm:charter_create", "vm:sched-update", "vm:sched-delete"):
        edit_scheduled_action(cloud, vm)
    apply_vm_action(cloud, vm, "terminate", DONE)


def manage_vm_devices(cloud: UserCloud) -> None:
    """Use the buttons for a VM's disks, NICs, security groups, PCI devices and snapshots."""
    vm = start_vm(cloud)

    def change(action: str, method: str, *arguments: object, state: Any = RUNNING) -> None:
        """Press a button of the VM, and wait until the VM is back in ``state``."""
        press_button(cloud, f"vm:{action}", f"vm.{method}", vm, *arguments)
        wait_for_state(cloud, vm, state)

    change("disk-attach-image", "attach", {"DISK": IMAGE_DISK})
    change("disk-detach", "detach", 2)
    for disk in VOLATILE_DISKS:
        change("disk-attach-volatile", "attach", {"DISK": disk})
    change("disk-attach", "attach", {"DISK": VOLATILE_DISKS[0]})
    change("disk-resize", "diskresize", 0, "64")
    change("nic-attach", "attachnic", {"NIC": NIC | {"GUEST_MTU": "1400", "MODEL": "virtio"}})
    alias = NIC | {"PARENT": "NIC0", "EXTERNAL": "NO"}
    change("nic-attach-alias", "attachnic", {"NIC_ALIAS": alias})
    change("nic-detach", "detachnic", 1)
    group = cloud.call("secgroup.clone", 0, "for the NIC")
    change("sg-attach", "attachsg", 0, group)
    change("sg-detach", "detachsg", 0, group)
    change("snapshot-create", "snapshotcreate", "before <the> upgrade")
    change("snapshot-revert", "snapshotrevert", 0)
    change("snapshot-delete", "snapshotdelete", 0)
    apply_vm_action(cloud, vm, "poweroff", POWEROFF)
    configuration = {"GRAPHICS": attributes_of(cloud, "vm", vm, "TEMPLATE")["GRAPHICS"]}
    configuration["CONTEXT"] = attributes_of(cloud, "vm", vm, "TEMPLATE")["CONTEXT"][0] | CONTEXT
    for action, method, *arguments in (
        ("update_configuration", "updateconf", configuration | {"OS": {"BOOT": "disk0"}}, REPLACE),
        ("resize", "resize", {"CPU": "0.2", "VCPU": "2", "MEMORY": "64"}, False),
        ("nic-update", "updatenic", 0, {"NIC": {"INBOUND_AVG_BW": "1000"}}, APPEND),
        ("pci-attach", "attachpci", {"PCI": {"VENDOR": "10de", "DEVICE": "0863", "CLASS": "0302"}}),
        ("pci-detach", "detachpci", 0),
        ("disk-snapshot-create", "disksnapshotcreate", 0, "first"),
        ("disk-snapshot-rename", "disksnapshotrename", 0, 0, "clean"),
        ("disk-snapshot-revert", "disksnapshotrevert", 0, 0),
        ("disk-snapshot-delete", "disksnapshotdelete", 0, 0),
        ("disk-saveas", "disksaveas", 0, "saved disk", "", -1),
        ("disk_saveas", "disksaveas", 0, "saved again", "", -1),
    ):
        change(str(action), str(method), *arguments, state=POWEROFF)


def manage_images(cloud: UserCloud) -> None:
    """Use the buttons and commands that create, clone, change and delete images and files."""
    (cloud.public / "disk").write_bytes(bytes(1 << 20))
    url = "http://127.0.0.1:8080/disk"
    with cloud.recording("image:create_dialog"):
        new_image(cloud, ON_DISK_DS, NAME="downloaded", TYPE="OS", PATH=url, DEV_PREFIX="vd")
        new_image(cloud, ON_DISK_DS, NAME="empty", TYPE="DATABLOCK", SIZE="8", FORMAT="raw")
        new_image(
            cloud, ON_DISK_DS, NAME="ext4", TYPE="DATABLOCK", SIZE="8", FORMAT="qcow2", FS="ext4"
        )
    with cloud.recording("image with a custom format"):
        new_image(cloud, ON_DISK_DS, NAME="vmdk", TYPE="DATABLOCK", SIZE="8", FORMAT="vmdk")
    with cloud.recording("cli:oneimage create"):
        create = ("oneimage", "create", "-d", "default")
        cloud.cli(
            *create, "--name", "a", "--type=DATABLOCK", "--size=8", "--fs=ext4", "--format=raw"
        )
        for name in ("md5", "sha1"):
            checksum = hashlib.new(name, bytes(1 << 20)).hexdigest()
            image_template = f'NAME={name}\nPATH="{url}"\n{name.upper()}={checksum}\n'
            cloud.wait(
                "image", int(cloud.cli(*create, stdin=image_template).split()[-1]), "STATE", READY
            )
    image = new_image(cloud, IMAGES_DS, NAME="data", TYPE="DATABLOCK", SIZE="8")
    with cloud.recording("image:clone"):
        cloud.wait("image", cloud.call("image.clone", image, "copy", IMAGES_DS), "STATE", READY)
    press_button(cloud, "image:persistent", "image.persistent", image, True)
    vm = start_vm(cloud, 0, {"DISK": {"IMAGE_ID": str(image)}})
    for name in "abc":
        cloud.call("vm.disksnapshotcreate", vm, 0, name)
        wait_for_state(cloud, vm, RUNNING)
    apply_vm_action(cloud, vm, "terminate-hard", DONE)
    for action, snapshot in (("revert", 0), ("delete", 2), ("flatten", 0)):
        cloud.wait("image", image, "STATE", READY)
        press_button(cloud, f"image:snapshot_{action}", f"image.snapshot{action}", image, snapshot)
    cloud.wait("image", image, "STATE", READY)
    press_button(cloud, "image:nonpersistent", "image.persistent", image, False)
    with cloud.recording("file:create_dialog"):
        file = new_image(cloud, FILES_DS, NAME="init", TYPE="CONTEXT", PATH=url)
    for tab, image_id in (("image", image), ("file", file)):
        press_button(cloud, f"{tab}:disable", "image.enable", image_id, False)
        press_button(cloud, f"{tab}:enable", "image.enable", image_id, True)
        use_info_tab(cloud, tab, "image", image_id)
        press_button(cloud, f"{tab}:delete", "image.delete", image_id, False)


def manage_backups(cloud: UserCloud) -> None:
    """Let the admin back up a VM; then edit, restore and delete the backup as ada."""
    vm = start_vm(cloud)
    cloud.oned.call("one.vm.backup", vm, BACKUPS_DS, False)
    cloud.wait("vm", vm, "BACKUPS/BACKUP_IDS/ID", bool)
    backup = int(cloud.info("vm", vm).findtext("BACKUPS/BACKUP_IDS/ID", ""))
    use_info_tab(cloud, "backup", "image", backup)
    options = 'NO_IP="NO"\nNO_NIC="NO"\nNAME="restored"\n'
    press_button(cloud, "backup:restore", "image.restore", backup, IMAGES_DS, options)
    press_button(cloud, "backup:delete", "image.delete", backup, True)


def manage_networks(cloud: UserCloud) -> None:
    """Use the buttons for security groups, reservations and the user's own network."""
    rule = {"PROTOCOL": "TCP", "RULE_TYPE": "INBOUND", "RANGE": "22,80:90"}
    group = press_button(
        cloud, "sec-group:create_dialog", "secgroup.allocate", {"NAME": "w", "RULE": rule}
    )
    press_button(
        cloud, "sec-group:update_dialog", "secgroup.update", group, {"RULE": rule}, REPLACE
    )
    press_button(cloud, "sec-group:clone", "secgroup.clone", group, "copy")
    press_button(cloud, "sec-group:commit", "secgroup.commit", group, False)
    use_info_tab(cloud, "sec-group", "secgroup", group)
    reservation = press_button(
        cloud, "vnet:reserve_dialog", "vn.reserve", 0, {"NAME": "r", "SIZE": "4"}
    )
    with cloud.recording("vnet:instantiate_dialog", "vnet-template:instantiate_dialog"):
        own_network = cloud.call("vntemplate.instantiate", 0, "own", {"DNS": "10.7.0.1"})
    for network in (reservation, own_network):
        cloud.wait("vn", network, "STATE", READY)
    addresses = {"TYPE": "IP4", "IP": "10.8.0.1", "SIZE": "4"}
    lease = {"LEASES": {"IP": "10.7.0.20"}}
    for action, method, *arguments in (
        ("add_ar", "add_ar", {"AR": addresses}),
        ("update_ar", "update_ar", {"AR": {"AR_ID": "0", "SIZE": "100"}}),
        ("delete_ar", "rm_ar", 1),
        ("hold_lease", "hold", lease),
        ("release_lease", "release", lease),
        ("add_secgroup", "update", {"SECURITY_GROUPS": f"0,{group}"}, APPEND),
        ("delete_secgroup", "update", {"SECURITY_GROUPS": "0"}, APPEND),
        ("update_dialog", "update", attributes_of(cloud, "vn", own_network, "TEMPLATE"), REPLACE),
    ):
        press_button(cloud, f"vnet:{action}", f"vn.{method}", own_network, *arguments)
        cloud.wait("vn", own_network, "STATE", READY)
    use_info_tab(cloud, "vnet", "vn", reservation)
    press_button(cloud, "vnet:delete", "vn.delete", reservation)
    press_button(cloud, "sec-group:delete", "secgroup.delete", group)


def manage_appliances(cloud: UserCloud) -> None:
    """Publish, export, download, edit and delete a marketplace appliance."""

    def publish(name: str, image: int) -> int:
        app = {"NAME": name, "ORIGIN_ID": str(image), "TYPE": "IMAGE"}
        app_id = cloud.call("marketapp.allocate", app, cloud.market)
        cloud.wait("marketapp", app_id, "STATE", READY)
        return int(app_id)

    with cloud.recording("publish another user's image"):
        publish("not mine", 0)
    with cloud.recording("marketplace-app:create_dialog", "cli:oneimage clone"):
        image = int(cloud.cli("oneimage", "clone", "0", "mine").split()[-1])
        cloud.wait("image", image, "STATE", READY)
        app = publish("mine", image)
    with cloud.recording("marketplace-app:export", "image:import_dialog", "file:import_dialog"):
        user, _, token = cloud.token.rpartition(":")
        export = ("export", str(app), "exported", "--datastore", str(ON_DISK_DS), "--vmname", "new")
        output = cloud.cli_as_fireedge("onemarketapp", *export, "--user", user, "--password", token)
        cloud.wait("image", int(output.split("ID:")[1].split()[0]), "STATE", READY)
    with cloud.recording("cli:onemarketapp export"):
        assert "ID:" in cloud.cli("onemarketapp", "export", str(app), "again", "-d", "default")
    with cloud.recording("marketplace-app:download"):
        source = cloud.browser.info("one.marketapp.info", app).findtext("SOURCE", "")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(source).close()
    press_button(cloud, "marketplace-app:disable", "marketapp.enable", app, False)
    press_button(cloud, "marketplace-app:enable", "marketapp.enable", app, True)
    use_info_tab(cloud, "marketplace-app", "marketapp", app)
    press_button(cloud, "marketplace-app:delete", "marketapp.delete", app)


def save_and_publish_vm(cloud: UserCloud) -> None:
    """Save a VM as a template, and publish a VM and a template, both by button and by CLI."""
    vm = start_vm(cloud)
    with cloud.recording("cli:onevm disk-attach"):
        cloud.cli("onevm", "disk-attach", str(vm), stdin="DISK=[TYPE=fs,SIZE=10,FS=ext4]\n")
        wait_for_state(cloud, vm, RUNNING)
    with cloud.recording("cli:onevm nic-attach"):
        # onevm save leaves out NETWORK_ID, so a NIC needs the name and the owner of its network.
        nic = "NIC=[NETWORK=public,NETWORK_UNAME=oneadmin]\n"
        cloud.cli("onevm", "nic-attach", str(vm), stdin=nic)
        wait_for_state(cloud, vm, RUNNING)
    apply_vm_action(cloud, vm, "poweroff", POWEROFF)
    with cloud.recording("vm:save_as_template"):
        cloud.cli_as_fireedge("onevm", "save", str(vm), "by the button")
    wait_for_state(cloud, vm, POWEROFF)
    with cloud.recording("cli:onevm save"):
        saved = int(cloud.cli("onevm", "save", str(vm), "saved").split()[-1])
        cloud.vm_from_saved = start_vm(cloud, saved)
    wait_for_state(cloud, vm, POWEROFF)
    publish = ("import", str(vm), "--yes", "--market", str(cloud.market), "--vmname")
    with cloud.recording("vm:create_app_dialog"):
        cloud.cli_as_fireedge("onemarketapp", "vm", *publish, "by-the-button")
    wait_for_state(cloud, vm, POWEROFF)
    with cloud.recording("cli:onemarketapp vm import"):
        cloud.cli("onemarketapp", "vm", *publish, "published")
    template = str(cloud.call("template.clone", 0, "to publish", True))
    publish = ("import", template, "--no", "--market", str(cloud.market), "--vmname")
    with cloud.recording("export a template"):
        cloud.cli_as_fireedge("onemarketapp", "vm-template", *publish, "template-by-the-button")
    with cloud.recording("cli:onemarketapp vm-template import"):
        cloud.cli("onemarketapp", "vm-template", *publish, "published-template")


def manage_services(cloud: UserCloud) -> None:
    """Create two OneFlow services, and use every service and role action on them."""

    def act(path: str, action: str, **parameters: object) -> Any:
        return cloud.oneflow_request(
            "POST", path, {"action": {"perform": action, "params": parameters}}
        )

    def body_of(service: str) -> Any:
        return cloud.oneflow_request("GET", service)["DOCUMENT"]["TEMPLATE"]["BODY"]

    def wait(service: str, state: int = SERVICE_RUNNING) -> None:
        until(f"{service} is in {state}", lambda: body_of(service)["state"] == state, pause_s=0.5)

    role = {"name": "web", "type": "vm", "template_id": 0, "cardinality": 1, "cooldown": 600}
    with cloud.recording("service:create_dialog", "service:instantiate_dialog"):
        contents = {"template_contents": {"DISK": [{"IMAGE_ID": "0"}, VOLATILE_DISKS[2]]}}
        body = {"name": "shop", "deployment": "straight", "roles": [role]}
        template = cloud.oneflow_request("POST", "service_template", body)["DOCUMENT"]["ID"]
        template_action_path = f"service_template/{template}/action"
        first, second = (
            f"service/{act(template_action_path, 'instantiate')['DOCUMENT']['ID']}" for _ in "ab"
        )
    wait(first)
    with cloud.recording("service:rename", "service:share", "service:unshare"):
        act(f"{first}/action", "rename", name="shop of Ada")
        for octet in ("640", "600"):
            act(f"{first}/action", "chmod", octet=octet)
    with cloud.recording("service:scale"):
        cloud.oneflow_request(
            "POST", f"{first}/scale", {"role_name": "web", "cardinality": 2, "force": True}
        )
    wait(first, SERVICE_COOLDOWN)
    with cloud.recording("service:recover"):
        act(f"{first}/action", "recover")
    wait(second)
    with cloud.recording("service:delete"):
        cloud.oneflow_request("DELETE", second)
    wait(first)
    with cloud.recording("service:add_role"):
        act(f"{first}/role_action", "add_role", role=role | contents | {"name": "db"})
    with cloud.recording("service:sched-add", "service:sched-update", "service:sched-delete"):
        edit_scheduled_action(cloud, int(body_of(first)["roles"][0]["nodes"][0]["deploy_id"]))
    for action in ROLE_ACTIONS:
        with cloud.recording(f"service:{action}"):
            act(f"{first}/role/web/action", action, args="0,0" if "disk" in action else "0")
    with cloud.recording("service:recover_delete"):
        act(f"{first}/action", "recover", delete=True)


def use_cli_and_free_text(cloud: UserCloud) -> None:
    """Try what FireEdge's forms do not offer, but the CLI or a free-text field does."""
    size_options = ("--cpu", "0.1", "--memory", "32")
    with cloud.recording("cli:onetemplate create", "cli:onetemplate instantiate"):
        device_options = (
            "--disk",
            "oneadmin[debian]:size=64",
            "--nic",
            "oneadmin[public]",
            "--ssh",
        )
        template = cloud.cli(
            "onetemplate", "create", "--name", "typed", *size_options, *device_options
        )
        cloud.cli("onetemplate", "instantiate", template.split()[-1])
    vm = start_vm(cloud)
    with cloud.recording("cli:oneuser token-create"):
        shutil.copy(cloud.folder / "ada", cloud.folder / "token")
        cloud.cli("oneuser", "token-create", stdin="Y\n", auth="token")
    press_button(
        cloud, "own LOGIN_TOKEN", "user.update", ADA_UID, 'LOGIN_TOKEN=[TOKEN="a"]', APPEND
    )
    for action, attributes in {
        "script that ends in ]]": {"CONTEXT": {"START_SCRIPT": SCRIPT}},
        "script in Base64": {"CONTEXT": CONTEXT},
        "text that ends in ]]": {"DESCRIPTION": "see [[Main Page]]"},
        "text with a full stop": {"DESCRIPTION": "see [[Main Page]]."},
    }.items():
        press_button(cloud, action, "vm.allocate", SMALL_VM | attributes, True)
    for device, attributes in {
        "NIC": {"NETWORK_ID": "0", "MTU": "1400"},
        "DISK": {"TYPE": "fs", "SIZE": "1", "DISK_TYPE": "FILE"},
    }.items():
        press_button(
            cloud, f"restricted {device}", "vm.allocate", SMALL_VM | {device: attributes}, True
        )
        admin_template = cloud.template(
            {"NAME": f"with a {device}", **SMALL_VM, device: attributes}
        )
        press_button(
            cloud,
            "an admin's template",
            "template.instantiate",
            admin_template,
            "",
            True,
            "",
            False,
        )
    with cloud.recording("cli:onevm exec"):
        cloud.cli("onevm", "exec", str(vm), "uptime")
    with cloud.recording("an admin's onevm exec"):
        cloud.cli("onevm", "exec", str(start_vm(cloud)), "uptime", auth=cloud.login.name)


WORKFLOWS = (
    *(
        manage_account,
        manage_templates,
        run_vm_lifecycle,
        manage_vm_devices,
        manage_images,
        manage_backups,
        manage_networks,
        manage_appliances,
        save_and_publish_vm,
    ),
    *(use_cli_and_free_text, manage_services),
)
