"""An ordinary user's work, with the calls and payloads of FireEdge 7.4 and of the CLI.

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

from b2ct.node.client import RefusedError
from tests.opennebula.user_cloud import BACKUPS, FILES, IMAGES, ON_DISK, PASSWORD, SYSTEM, UserCloud
from tests.support.waiting import until

REPLACE = 0
APPEND = 1
ADA = 2
USERS = 1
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
COOLDOWN = 10
SCRIPT = "#!/bin/bash\n[[ -d /srv ]]"
CONTEXT = {"NETWORK": "YES", "START_SCRIPT_BASE64": base64.b64encode(SCRIPT.encode()).decode()}
SMALL = {"CPU": "0.1", "MEMORY": "32"}
#: AttachDiskForm: each combination that the form for volatile disks offers.
VOLATILE = [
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


def press(cloud: UserCloud, action: str, method: str, *arguments: object) -> Any:
    """Make the one call of a button."""
    with cloud.trying(action):
        return cloud.call(method, *arguments)
    return None


def reach(cloud: UserCloud, vm: int, state: tuple[str, str]) -> None:
    def has_arrived() -> bool:
        shown = cloud.shown("vm", vm)
        if shown.findtext("STATE") == "1":
            with contextlib.suppress(RefusedError):  # the scheduler was quicker
                cloud.oned.call("one.vm.deploy", vm, 0, False, SYSTEM, "")
        return (shown.findtext("STATE"), shown.findtext("LCM_STATE")) == state

    until(f"VM {vm} has the state {state}", has_arrived, 120, pause_s=0.1)


def started(cloud: UserCloud, template: int = 0, changes: object = "") -> int:
    vm = cloud.call("template.instantiate", template, "", False, changes, False)
    reach(cloud, vm, RUNNING)
    return int(vm)


def switch(cloud: UserCloud, vm: int, action: str, state: tuple[str, str]) -> None:
    with cloud.trying(f"vm:{action}"):
        cloud.call("vm.action", action, vm)
        reach(cloud, vm, state)


def new_image(cloud: UserCloud, store: int, **attributes: str) -> int:
    image = cloud.call("image.allocate", attributes, store, False)
    cloud.wait("image", image, "STATE", READY)
    return int(image)


def information_tab(cloud: UserCloud, tab: str, kind: str, number: int) -> None:
    """Use the panels that most objects have. The panel of attributes sends all of them back."""
    press(cloud, f"{tab}:rename", f"{kind}.rename", number, f"{tab} of Ada, città")
    press(cloud, f"{tab}:chmod", f"{kind}.chmod", number, *[-1] * 3, 1, *[-1] * 5)
    press(cloud, f"{tab}:chown", f"{kind}.chown", number, 0, -1)
    press(cloud, f"{tab}:chgrp", f"{kind}.chown", number, -1, USERS)
    attributes = attributes_of(cloud, kind, number, "USER_TEMPLATE" if kind == "vm" else "TEMPLATE")
    for more in ({"PROJECT": "<b> & co"}, {}):
        press(cloud, f"{tab}:attributes", f"{kind}.update", number, attributes | more, REPLACE)
    if kind != "secgroup":
        press(cloud, f"{tab}:lock", f"{kind}.lock", number, 1, False)
        press(cloud, f"{tab}:unlock", f"{kind}.unlock", number)


def attributes_of(cloud: UserCloud, kind: str, number: int, path: str) -> dict[str, Any]:
    attributes: dict[str, Any] = {}
    for part in cloud.shown(kind, number).iterfind(f"{path}/*"):
        value = {key.tag: key.text or "" for key in part} or part.text or ""
        attributes.setdefault(part.tag, []).append(value)
    return attributes


def schedule(cloud: UserCloud, vm: int) -> None:
    """Add, change and delete a scheduled action. For a service, FireEdge does so to its VMs."""
    later = {"ACTION": "snapshot-create", "ARGS": "nightly", "TIME": "+1209600"}
    cloud.call("vm.schedadd", vm, {"SCHED_ACTION": later | {"WARNING": "-86400"}})
    number = int(cloud.shown("vm", vm).findtext("TEMPLATE/SCHED_ACTION/ID", ""))
    weekly = {"TIME": str(int(time.time()) + 9999), "REPEAT": "0", "DAYS": "1,3", "END_TYPE": "0"}
    cloud.call("vm.schedupdate", vm, number, {"SCHED_ACTION": later | weekly})
    cloud.call("vm.scheddelete", vm, number)


def account(cloud: UserCloud) -> None:
    with cloud.trying("user:settings", "marketplace-app:edit_labels", "service:edit_labels"):
        settings = {"SSH_PUBLIC_KEY": "ssh-ed25519 AAAA ada", "LABELS": "eyJ3ZWIiOnt9fQ=="}
        attributes = attributes_of(cloud, "user", ADA, "TEMPLATE") | settings
        cloud.call("user.update", ADA, attributes | {"FIREEDGE": {"LANG": "it"}}, REPLACE)
        cloud.call("user.passwd", ADA, PASSWORD)
        cloud.call("user.login", "ada", "", 600, -1)
    press(cloud, "user:quotas_dialog", "user.quota", ADA, {"VM": {"VMS": "500"}})
    press(cloud, "user:get_accounting", "vmpool.accounting", ADA, -1, -1)
    press(cloud, "user:get_showback", "vmpool.showback", ADA, -1, -1, -1, -1)


def templates(cloud: UserCloud) -> None:
    plain = {"NAME": "own", **SMALL, "HYPERVISOR": "kvm", "CONTEXT": CONTEXT, "NIC": NIC}
    template = cloud.call("template.allocate", plain)
    disks = {"DISK": [{"IMAGE_ID": "0", "SIZE": "2048"}, *VOLATILE]}
    with cloud.trying("vm-template:create_dialog"):
        cloud.call("template.allocate", plain | disks | {"NAME": "with disks"})
    press(cloud, "vm-template:update_dialog", "template.update", template, plain | disks, REPLACE)
    with cloud.trying("vm-template:instantiate_dialog", "vm:create_dialog"):
        for source in (0, template):
            vm = started(cloud, source, SMALL | disks | {"NIC": [NIC, NIC]})
            switch(cloud, vm, "terminate-hard", DONE)
        cloud.call("template.instantiate", 0, "persistent copy", True, SMALL, True)
    with cloud.trying("vm-template:instantiate_dialog"):
        # The form sends the disks and NICs of an admin's template back.
        special = {
            "DISK": {"TYPE": "fs", "SIZE": "1", "FS": "btrfs", "DISK_TYPE": "FILE"},
            "NIC": {"NETWORK_ID": "0", "MTU": "1400"},
        }
        offered = cloud.template({"NAME": "special", **SMALL, **special})
        switch(cloud, started(cloud, offered, special), "terminate-hard", DONE)
        copy = cloud.call("template.clone", offered, "special copy", False)
        cloud.call("template.update", copy, SMALL | special | {"MEMORY": "64"}, REPLACE)
    press(cloud, "vm-template:clone", "template.clone", 0, "with images", True)
    for action, right in (("share", 1), ("unshare", 0)):
        rights = (*[-1] * 3, right, *[-1] * 5)
        press(cloud, f"vm-template:{action}", "template.chmod", template, *rights)
    information_tab(cloud, "vm-template", "template", template)
    press(cloud, "vm-template:delete", "template.delete", template, False)


def life_of_a_vm(cloud: UserCloud) -> None:
    vm = cloud.call("template.instantiate", 0, "web", True, SMALL, False)
    press(cloud, "vm:release", "vm.action", "release", vm)
    press(cloud, "vm:hold", "vm.action", "hold", vm)
    with contextlib.suppress(RefusedError):
        cloud.call("vm.action", "release", vm)
    reach(cloud, vm, RUNNING)
    for action, state in (
        *(("suspend", SUSPENDED), ("stop", STOPPED), ("poweroff", POWEROFF)),
        *(("poweroff-hard", POWEROFF), ("undeploy", UNDEPLOYED), ("undeploy-hard", UNDEPLOYED)),
    ):
        switch(cloud, vm, action, state)
        switch(cloud, vm, "resume", RUNNING)
    for action in ("reboot", "reboot-hard", "resched", "unresched"):
        switch(cloud, vm, action, RUNNING)
    for action, live in (("migrate", False), ("live-migrate", True)):
        press(cloud, f"vm:{action}", "vm.migrate", vm, 1, live, False, -1, 0)
    press(cloud, "vm:recover", "vm.recover", vm, 1)
    press(cloud, "vm:backup", "vm.backup", vm, BACKUPS, False)
    information_tab(cloud, "vm", "vm", vm)
    press(cloud, "vm:update-user-template", "vm.update", vm, {"DESCRIPTION": "a shop"}, APPEND)
    with cloud.trying("vm:sched-add", "vm:charter_create", "vm:sched-update", "vm:sched-delete"):
        schedule(cloud, vm)
    switch(cloud, vm, "terminate", DONE)


def devices(cloud: UserCloud) -> None:
    vm = started(cloud)

    def change(action: str, method: str, *arguments: object, state: Any = RUNNING) -> None:
        press(cloud, f"vm:{action}", f"vm.{method}", vm, *arguments)
        reach(cloud, vm, state)

    change("disk-attach-image", "attach", {"DISK": IMAGE_DISK})
    change("disk-detach", "detach", 2)
    for disk in VOLATILE:
        change("disk-attach-volatile", "attach", {"DISK": disk})
    change("disk-attach", "attach", {"DISK": VOLATILE[0]})
    change("disk-resize", "diskresize", 0, "64")
    change("nic-attach", "attachnic", {"NIC": NIC | {"GUEST_MTU": "1400", "MODEL": "virtio"}})
    change("nic-attach-alias", "attachnic", {"NIC_ALIAS": NIC | {"PARENT": "NIC0"}})
    change("nic-detach", "detachnic", 1)
    group = cloud.call("secgroup.clone", 0, "for the NIC")
    change("sg-attach", "attachsg", 0, group)
    change("sg-detach", "detachsg", 0, group)
    change("snapshot-create", "snapshotcreate", "before <the> upgrade")
    change("snapshot-revert", "snapshotrevert", 0)
    change("snapshot-delete", "snapshotdelete", 0)
    switch(cloud, vm, "poweroff", POWEROFF)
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


def images(cloud: UserCloud) -> None:
    (cloud.public / "disk").write_bytes(bytes(1 << 20))
    url = "http://127.0.0.1:8080/disk"
    with cloud.trying("image:create_dialog"):
        new_image(cloud, ON_DISK, NAME="downloaded", TYPE="OS", PATH=url, DEV_PREFIX="vd")
        new_image(cloud, ON_DISK, NAME="empty", TYPE="DATABLOCK", SIZE="8", FORMAT="raw")
        new_image(
            cloud, ON_DISK, NAME="ext4", TYPE="DATABLOCK", SIZE="8", FORMAT="qcow2", FS="ext4"
        )
    with cloud.trying("image with a custom format"):
        new_image(cloud, ON_DISK, NAME="vmdk", TYPE="DATABLOCK", SIZE="8", FORMAT="vmdk")
    with cloud.trying("cli:oneimage create"):
        create = ("oneimage", "create", "-d", "default")
        cloud.cli(
            *create, "--name", "a", "--type=DATABLOCK", "--size=8", "--fs=ext4", "--format=raw"
        )
        for name in ("md5", "sha1"):
            checksum = hashlib.new(name, bytes(1 << 20)).hexdigest()
            text = f'NAME={name}\nPATH="{url}"\n{name.upper()}={checksum}\n'
            cloud.wait("image", int(cloud.cli(*create, feed=text).split()[-1]), "STATE", READY)
    image = new_image(cloud, IMAGES, NAME="data", TYPE="DATABLOCK", SIZE="8")
    with cloud.trying("image:clone"):
        cloud.wait("image", cloud.call("image.clone", image, "copy", IMAGES), "STATE", READY)
    press(cloud, "image:persistent", "image.persistent", image, True)
    vm = started(cloud, 0, {"DISK": {"IMAGE_ID": str(image)}})
    for name in "abc":
        cloud.call("vm.disksnapshotcreate", vm, 0, name)
        reach(cloud, vm, RUNNING)
    switch(cloud, vm, "terminate-hard", DONE)
    for action, snapshot in (("revert", 0), ("delete", 2), ("flatten", 0)):
        cloud.wait("image", image, "STATE", READY)
        press(cloud, f"image:snapshot_{action}", f"image.snapshot{action}", image, snapshot)
    cloud.wait("image", image, "STATE", READY)
    press(cloud, "image:nonpersistent", "image.persistent", image, False)
    with cloud.trying("file:create_dialog"):
        file = new_image(cloud, FILES, NAME="init", TYPE="CONTEXT", PATH=url)
    for tab, number in (("image", image), ("file", file)):
        press(cloud, f"{tab}:disable", "image.enable", number, False)
        press(cloud, f"{tab}:enable", "image.enable", number, True)
        information_tab(cloud, tab, "image", number)
        press(cloud, f"{tab}:delete", "image.delete", number, False)


def backups(cloud: UserCloud) -> None:
    vm = started(cloud)
    cloud.oned.call("one.vm.backup", vm, BACKUPS, False)
    cloud.wait("vm", vm, "BACKUPS/BACKUP_IDS/ID", bool)
    backup = int(cloud.shown("vm", vm).findtext("BACKUPS/BACKUP_IDS/ID", ""))
    information_tab(cloud, "backup", "image", backup)
    options = 'NO_IP="NO"\nNO_NIC="NO"\nNAME="restored"\n'
    press(cloud, "backup:restore", "image.restore", backup, IMAGES, options)
    press(cloud, "backup:delete", "image.delete", backup, True)


def networks(cloud: UserCloud) -> None:
    rule = {"PROTOCOL": "TCP", "RULE_TYPE": "INBOUND", "RANGE": "22,80:90"}
    group = press(
        cloud, "sec-group:create_dialog", "secgroup.allocate", {"NAME": "w", "RULE": rule}
    )
    press(cloud, "sec-group:update_dialog", "secgroup.update", group, {"RULE": rule}, REPLACE)
    press(cloud, "sec-group:clone", "secgroup.clone", group, "copy")
    press(cloud, "sec-group:commit", "secgroup.commit", group, False)
    information_tab(cloud, "sec-group", "secgroup", group)
    reservation = press(cloud, "vnet:reserve_dialog", "vn.reserve", 0, {"NAME": "r", "SIZE": "4"})
    with cloud.trying("vnet:instantiate_dialog", "vnet-template:instantiate_dialog"):
        own = cloud.call("vntemplate.instantiate", 0, "own", {"DNS": "10.7.0.1"})
    for network in (reservation, own):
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
        ("update_dialog", "update", attributes_of(cloud, "vn", own, "TEMPLATE"), REPLACE),
    ):
        press(cloud, f"vnet:{action}", f"vn.{method}", own, *arguments)
        cloud.wait("vn", own, "STATE", READY)
    information_tab(cloud, "vnet", "vn", reservation)
    press(cloud, "vnet:delete", "vn.delete", reservation)
    press(cloud, "sec-group:delete", "secgroup.delete", group)


def appliances(cloud: UserCloud) -> None:
    def publish(name: str, image: int) -> int:
        app = {"NAME": name, "ORIGIN_ID": str(image), "TYPE": "IMAGE"}
        number = cloud.call("marketapp.allocate", app, cloud.market)
        cloud.wait("marketapp", number, "STATE", READY)
        return int(number)

    with cloud.trying("publish another user's image"):
        publish("not mine", 0)
    with cloud.trying("marketplace-app:create_dialog", "cli:oneimage clone"):
        image = int(cloud.cli("oneimage", "clone", "0", "mine").split()[-1])
        cloud.wait("image", image, "STATE", READY)
        app = publish("mine", image)
    with cloud.trying("marketplace-app:export", "image:import_dialog", "file:import_dialog"):
        user, _, token = cloud.token.rpartition(":")
        export = ("export", str(app), "exported", "--datastore", str(ON_DISK), "--vmname", "new")
        output = cloud.helper("onemarketapp", *export, "--user", user, "--password", token)
        cloud.wait("image", int(output.split("ID:")[1].split()[0]), "STATE", READY)
    with cloud.trying("cli:onemarketapp export"):
        assert "ID:" in cloud.cli("onemarketapp", "export", str(app), "again", "-d", "default")
    with cloud.trying("marketplace-app:download"):
        source = cloud.browser.info("one.marketapp.info", app).findtext("SOURCE", "")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(source).close()
    press(cloud, "marketplace-app:disable", "marketapp.enable", app, False)
    press(cloud, "marketplace-app:enable", "marketapp.enable", app, True)
    information_tab(cloud, "marketplace-app", "marketapp", app)
    press(cloud, "marketplace-app:delete", "marketapp.delete", app)


def saving(cloud: UserCloud) -> None:
    vm = started(cloud)
    with cloud.trying("cli:onevm disk-attach"):
        cloud.cli("onevm", "disk-attach", str(vm), feed="DISK=[TYPE=fs,SIZE=10,FS=ext4]\n")
        reach(cloud, vm, RUNNING)
    with cloud.trying("cli:onevm nic-attach"):
        # onevm save leaves out NETWORK_ID, so a NIC needs the name and the owner of its network.
        nic = "NIC=[NETWORK=public,NETWORK_UNAME=oneadmin]\n"
        cloud.cli("onevm", "nic-attach", str(vm), feed=nic)
        reach(cloud, vm, RUNNING)
    switch(cloud, vm, "poweroff", POWEROFF)
    with cloud.trying("vm:save_as_template"):
        cloud.helper("onevm", "save", str(vm), "by the button")
    reach(cloud, vm, POWEROFF)
    with cloud.trying("cli:onevm save"):
        saved = int(cloud.cli("onevm", "save", str(vm), "saved").split()[-1])
        cloud.copy_of_saved = started(cloud, saved)
    reach(cloud, vm, POWEROFF)
    publish = ("import", str(vm), "--yes", "--market", str(cloud.market), "--vmname")
    with cloud.trying("vm:create_app_dialog"):
        cloud.helper("onemarketapp", "vm", *publish, "by-the-button")
    reach(cloud, vm, POWEROFF)
    with cloud.trying("cli:onemarketapp vm import"):
        cloud.cli("onemarketapp", "vm", *publish, "published")
    template = str(cloud.call("template.clone", 0, "to publish", True))
    publish = ("import", template, "--no", "--market", str(cloud.market), "--vmname")
    with cloud.trying("export a template"):
        cloud.helper("onemarketapp", "vm-template", *publish, "template-by-the-button")
    with cloud.trying("cli:onemarketapp vm-template import"):
        cloud.cli("onemarketapp", "vm-template", *publish, "published-template")


def services(cloud: UserCloud) -> None:
    def act(path: str, action: str, **parameters: object) -> Any:
        return cloud.flow("POST", path, {"action": {"perform": action, "params": parameters}})

    def body_of(service: str) -> Any:
        return cloud.flow("GET", service)["DOCUMENT"]["TEMPLATE"]["BODY"]

    def wait(service: str, state: int = SERVICE_RUNNING) -> None:
        until(f"{service} is in {state}", lambda: body_of(service)["state"] == state, pause_s=0.5)

    role = {"name": "web", "type": "vm", "template_id": 0, "cardinality": 1, "cooldown": 600}
    with cloud.trying("service:create_dialog", "service:instantiate_dialog"):
        contents = {"template_contents": {"DISK": [{"IMAGE_ID": "0"}, VOLATILE[2]]}}
        body = {"name": "shop", "deployment": "straight", "roles": [role]}
        template = cloud.flow("POST", "service_template", body)["DOCUMENT"]["ID"]
        start = f"service_template/{template}/action"
        first, second = (f"service/{act(start, 'instantiate')['DOCUMENT']['ID']}" for _ in "ab")
    wait(first)
    with cloud.trying("service:rename", "service:share", "service:unshare"):
        act(f"{first}/action", "rename", name="shop of Ada")
        for octet in ("640", "600"):
            act(f"{first}/action", "chmod", octet=octet)
    with cloud.trying("service:scale"):
        cloud.flow("POST", f"{first}/scale", {"role_name": "web", "cardinality": 2, "force": True})
    wait(first, COOLDOWN)
    with cloud.trying("service:recover"):
        act(f"{first}/action", "recover")
    wait(second)
    with cloud.trying("service:delete"):
        cloud.flow("DELETE", second)
    wait(first)
    with cloud.trying("service:add_role"):
        act(f"{first}/role_action", "add_role", role=role | contents | {"name": "db"})
    with cloud.trying("service:sched-add", "service:sched-update", "service:sched-delete"):
        schedule(cloud, int(body_of(first)["roles"][0]["nodes"][0]["deploy_id"]))
    for action in ROLE_ACTIONS:
        with cloud.trying(f"service:{action}"):
            act(f"{first}/role/web/action", action, args="0,0" if "disk" in action else "0")
    with cloud.trying("service:recover_delete"):
        act(f"{first}/action", "recover", delete=True)


def beyond_the_forms(cloud: UserCloud) -> None:
    """Use what the CLI or a free text field adds."""
    small = ("--cpu", "0.1", "--memory", "32")
    with cloud.trying("cli:onetemplate create", "cli:onetemplate instantiate"):
        parts = ("--disk", "oneadmin[debian]:size=64", "--nic", "oneadmin[public]", "--ssh")
        template = cloud.cli("onetemplate", "create", "--name", "typed", *small, *parts)
        cloud.cli("onetemplate", "instantiate", template.split()[-1])
    vm = started(cloud)
    with cloud.trying("cli:oneuser token-create"):
        shutil.copy(cloud.folder / "ada", cloud.folder / "token")
        cloud.cli("oneuser", "token-create", feed="Y\n", auth="token")
    press(cloud, "own LOGIN_TOKEN", "user.update", ADA, 'LOGIN_TOKEN=[TOKEN="a"]', APPEND)
    for action, attributes in {
        "script that ends in ]]": {"CONTEXT": {"START_SCRIPT": SCRIPT}},
        "script in Base64": {"CONTEXT": CONTEXT},
        "text that ends in ]]": {"DESCRIPTION": "see [[Main Page]]"},
        "text with a full stop": {"DESCRIPTION": "see [[Main Page]]."},
    }.items():
        press(cloud, action, "vm.allocate", SMALL | attributes, True)
    for device, attributes in {
        "NIC": {"NETWORK_ID": "0", "MTU": "1400"},
        "DISK": {"TYPE": "fs", "SIZE": "1", "DISK_TYPE": "FILE"},
    }.items():
        press(cloud, f"restricted {device}", "vm.allocate", SMALL | {device: attributes}, True)
        offered = cloud.template({"NAME": f"with a {device}", **SMALL, device: attributes})
        press(cloud, "an admin's template", "template.instantiate", offered, "", True, "", False)
    with cloud.trying("cli:onevm exec"):
        cloud.cli("onevm", "exec", str(vm), "uptime")
    with cloud.trying("an admin's onevm exec"):
        cloud.cli("onevm", "exec", str(started(cloud)), "uptime", auth=cloud.login.name)


WORK = (
    *(account, templates, life_of_a_vm, devices, images, backups, networks, appliances, saving),
    *(beyond_the_forms, services),
)
