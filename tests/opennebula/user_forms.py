"""More of an ordinary user's work: whole forms as FireEdge 7.4 sends them, and rarer objects.

The payloads follow each form's schema and ``transformBeforeSubmit``, with its default values.
"""

from __future__ import annotations

import json

from tests.opennebula.user_cloud import FILES_DS, UserCloud
from tests.opennebula.user_work import (
    ADA_UID,
    APPEND,
    DONE,
    NIC,
    POWEROFF,
    READY,
    REPLACE,
    RUNNING,
    SMALL_VM,
    apply_vm_action,
    attributes_of,
    new_image,
    press_button,
    start_vm,
    wait_for_state,
)
from tests.support.node.filter_calls import template_as_xml
from tests.support.waiting import until

#: AttachNicForm, with each optional field filled in.
FULL_NIC = NIC | {
    "NETWORK_ID": "0", "SECURITY_GROUPS": "0", "NETWORK_MODE": "network", "MODEL": "virtio",
    "AUTO_VIRTIO_QUEUES": "YES", "VIRTIO_QUEUES": "auto", "RDP": "YES", "RDP_DISABLE_AUDIO": "NO",
    "RDP_RESIZE_METHOD": "display-update", "RDP_SERVER_LAYOUT": "it-it-qwerty",
    "GATEWAY": "10.7.0.1", "NETWORK_MASK": "255.255.255.0", "NETWORK_ADDRESS": "10.7.0.0",
    "SEARCH_DOMAIN": "a.example.org b.example.org", "METHOD": "static", "IP6_METHOD": "disable",
}  # fmt: skip
#: VmTemplate's CreateForm, with something on each tab.
FULL_TEMPLATE = SMALL_VM | {
    "HYPERVISOR": "kvm", "LOGO": "images/logos/debian.png", "OS_PROFILE": "-", "VCPU": "2",
    "VCPU_MAX": "4", "MEMORY_MAX": "64", "MEMORY_RESIZE_MODE": "BALLOONING",
    "HOT_RESIZE": {"CPU_HOT_ADD_ENABLED": "YES", "MEMORY_HOT_ADD_ENABLED": "YES"},
    "OS": {"ARCH": "x86_64", "MACHINE": "pc-q35-8.2", "SD_DISK_BUS": "scsi", "BOOT": "disk0,nic0",
           "FIRMWARE": "UEFI", "FIRMWARE_SECURE": "YES"},
    "FEATURES": {"ACPI": "Yes", "HYPERV": "Yes", "GUEST_AGENT": "Yes", "IOTHREADS": "1",
                 "VIRTIO_SCSI_QUEUES": "auto", "VIRTIO_BLK_QUEUES": "2"},
    "CPU_MODEL": {"MODEL": "host-passthrough", "FEATURES": "vmx, sse4.2"},
    "TPM": {"MODEL": "tpm-crb"}, "RAW": {"TYPE": "kvm", "VALIDATE": "YES"},
    "GRAPHICS": {"TYPE": "VNC", "LISTEN": "0.0.0.0", "KEYMAP": "de-ch", "RANDOM_PASSWD": "YES"},
    "VIDEO": {"TYPE": "virtio", "VRAM": "2048", "RESOLUTION": "1920x1080"},
    "INPUT": {"TYPE": "tablet", "BUS": "usb"}, "NIC_DEFAULT": {"MODEL": "virtio"},
    "DISK": {"IMAGE": "debian", "IMAGE_UNAME": "oneadmin", "IMAGE_ID": "0", "SERIAL": "auto",
             "TARGET": "vda", "IO": "threads", "DISCARD": "unmap", "IOTHREADS": "1"},
    "NIC": FULL_NIC | {"NAME": "NIC0"},
    "CONTEXT": {"NETWORK": "YES", "SSH_PUBLIC_KEY": "$USER[SSH_PUBLIC_KEY]", "COLOUR": "$COLOUR",
                "SET_HOSTNAME": "$NAME", "START_SCRIPT": "cat <<EOF >/etc/motd\n'hi'\nEOF\nid"},
    "USER_INPUTS": {"COLOUR": "O|list|The colour|red,green|red"}, "INPUTS_ORDER": "COLOUR",
    "SCHED_REQUIREMENTS": '(HYPERVISOR != "lxc") & FREE_CPU > 0', "SCHED_RANK": "-RUNNING_VMS",
    "SCHED_ACTION": {"ID": "0", "NAME": "SCHED_ACTION0", "ACTION": "poweroff", "TIME": "+86400"},
    "BACKUP_CONFIG": {"FS_FREEZE": "AGENT", "KEEP_LAST": "3", "MODE": "FULL"},
}  # fmt: skip


def send_whole_forms(cloud: UserCloud) -> None:
    """Create a template with every tab filled in, start it, and update its VM's configuration."""
    with cloud.recording("a whole template form"):
        template = cloud.call("template.allocate", FULL_TEMPLATE | {"NAME": "everything"})
        stored = attributes_of(cloud, "template", template, "TEMPLATE")
        cloud.call("template.update", template, stored, REPLACE)
        vm = start_vm(cloud, template, stored | {"COLOUR": "green"})
        cloud.call("vm.attachnic", vm, {"NIC": FULL_NIC})
        wait_for_state(cloud, vm, RUNNING)
        apply_vm_action(cloud, vm, "poweroff", POWEROFF)
        configuration = attributes_of(cloud, "vm", vm, "TEMPLATE")
        names = ("OS", "FEATURES", "GRAPHICS", "VIDEO", "INPUT", "CPU_MODEL", "CONTEXT")
        cloud.call("vm.updateconf", vm, {name: configuration[name] for name in names}, REPLACE)
        apply_vm_action(cloud, vm, "terminate-hard", DONE)
    with cloud.recording("a network that the scheduler chooses"):
        nic = {"NETWORK_MODE": "auto", "SCHED_REQUIREMENTS": 'NAME = "public"'}
        cloud.call("vm.allocate", SMALL_VM | {"NIC": nic}, True)
    with cloud.recording("a whole security group form"):
        rule = {"RULE_TYPE": "inbound", "PROTOCOL": "ICMPV6", "ICMPv6_TYPE": "128"}
        rule |= {"RANGE_TYPE": "All", "TARGET": "Manual Network", "IP": "2001:db8::", "SIZE": "9"}
        cloud.call("secgroup.allocate", {"NAME": "ping", "RULE": rule})


def send_composed_values(cloud: UserCloud) -> None:
    """Send the values that a form adds by itself, or copies from its object."""
    with cloud.recording("a template without its last NIC and disk"):
        changes = {"NIC": "![CDATA[]]", "DISK": "![CDATA[]]"}
        vm = cloud.call("template.instantiate", 0, "", True, changes, False)
        for path in ("TEMPLATE/NIC/NIC_ID", "TEMPLATE/DISK/DISK_ID"):
            assert cloud.info("vm", vm).find(path) is None
    with cloud.recording("a backup form that is saved again"):
        vm = cloud.call("vm.allocate", SMALL_VM | {"BACKUP_CONFIG": {"MODE": "FULL"}}, True)
        stored = attributes_of(cloud, "vm", vm, "BACKUPS")["BACKUP_CONFIG"][0]
        cloud.call("vm.updateconf", vm, {"BACKUP_CONFIG": stored | {"KEEP_LAST": "3"}}, APPEND)
        assert cloud.info("vm", vm).findtext("BACKUPS/BACKUP_CONFIG/KEEP_LAST") == "3"
    with cloud.recording("a network with an automatic VLAN"):
        wiring = {"VN_MAD": "802.1Q", "AUTOMATIC_VLAN_ID": "YES"}
        text = template_as_xml(wiring | {"NAME": "tagged", "PHYDEV": "eth1"})
        template = cloud.oned.call("one.vntemplate.allocate", text)
        cloud.oned.call("one.vntemplate.chmod", template, *[-1] * 6, 1, 0, 0)
        network = cloud.call("vntemplate.instantiate", template, "own 2", wiring | {"VLAN_ID": " "})
        assert cloud.info("vn", network).findtext("VLAN_ID", "").isdigit()
    dummy_nic = {"NIC": {"NETWORK_MODE": "dummy"}}
    press_button(cloud, "a NIC without a network", "vm.allocate", SMALL_VM | dummy_nic, True)


def use_files(cloud: UserCloud) -> None:
    """Boot from a kernel in the file datastore, with a context file."""
    url = "http://127.0.0.1:8080/disk"
    with cloud.recording("kernels and context files"):
        kernel = new_image(cloud, FILES_DS, NAME="vmlinuz-6.12", TYPE="KERNEL", PATH=url)
        file = new_image(cloud, FILES_DS, NAME="init.sh", TYPE="CONTEXT", PATH=url)
        boot = {"KERNEL_DS": f"$FILE[IMAGE_ID={kernel}]", "KERNEL_CMD": 'ro a="b c"', "ROOT": "vda"}
        files = f'$FILE[IMAGE_ID={file}] $FILE[IMAGE="init.sh", IMAGE_UNAME="ada"]'
        vm = cloud.call(
            "vm.allocate", SMALL_VM | {"OS": boot, "CONTEXT": {"FILES_DS": files}}, True
        )
        context = attributes_of(cloud, "vm", vm, "TEMPLATE")["CONTEXT"][0]
        del context["FILES_DS"]  # oned cannot read its own form of it again
        cloud.call("vm.updateconf", vm, {"CONTEXT": context | {"NOTE": "new"}}, APPEND)
    with cloud.recording("a file whose name has a space"):
        new_image(cloud, FILES_DS, NAME="my script", TYPE="CONTEXT", PATH=url)
    press_button(cloud, "a kernel by its path", "vm.allocate", SMALL_VM | {"OS": {"KERNEL": "/a"}})


def use_groups_and_routers(cloud: UserCloud) -> None:
    """Create a VM group and a virtual router with a floating address, and a VM of each."""
    cloud.cli("oneacl", "create", "@1 VMGROUP+VROUTER+BACKUPJOB/* CREATE", auth=cloud.login.name)
    with cloud.recording("a VM group"):
        role = {"NAME": "web", "POLICY": "ANTI_AFFINED", "HOST_AFFINED": "0, 1"}
        group = cloud.call("vmgroup.allocate", {"NAME": "shop", "ROLE": role})
        member = {"VMGROUP_ID": str(group), "ROLE": "web"}
        cloud.call("vm.allocate", SMALL_VM | {"VMGROUP": member}, True)
    with cloud.recording("a virtual router"):
        template = cloud.template({"NAME": "router", **SMALL_VM, "VROUTER": "YES"})
        nic = {"NETWORK_ID": "0", "FLOATING_IP": "YES", "VROUTER_MANAGEMENT": "NO"}
        router = cloud.call("vrouter.allocate", {"NAME": "gate", "NIC": nic})
        cloud.call("vrouter.instantiate", router, 1, template, "gate-%i", True, "")
        attributes = attributes_of(cloud, "vrouter", router, "TEMPLATE")
        cloud.call("vrouter.update", router, attributes | {"DESCRIPTION": "a gate"}, REPLACE)
        vm = cloud.info("vm", int(cloud.info("vrouter", router).findtext("VMS/ID", "")))
        assert vm.findtext("TEMPLATE/NIC/VROUTER_IP")
    with cloud.recording("a service with a router"):
        start_service(cloud, type="vr", template_id=template, template_contents={"NIC": [nic]})
    with cloud.recording("edit a reservation"):
        network = cloud.call("vn.reserve", 0, {"NAME": "edited", "SIZE": "2"})
        cloud.wait("vn", network, "STATE", READY)
        cloud.call("vn.update", network, {"DNS": "10.7.0.2"}, APPEND)
        cloud.wait("vn", network, "STATE", READY)
        cloud.call("vn.update_ar", network, {"AR": {"AR_ID": "0", "GATEWAY": "10.7.0.2"}})
    press_button(cloud, "a backup job", "backupjob.allocate", {"NAME": "nightly"})
    press_button(cloud, "a token that never ends", "user.login", "ada", "", -1, -1)


def due_policy(vm_count: int) -> dict:
    """Return a scheduled policy whose time has come since OneFlow last looked at it."""
    return {"type": "CARDINALITY", "adjust": vm_count, "start_time": "2", "last_eval": 1}


def service_body(cloud: UserCloud, service: int) -> dict:
    return json.loads(cloud.info("document", service).findtext("TEMPLATE/BODY", ""))


def start_service(cloud: UserCloud, **role: object) -> int:
    """Start a service with one role as ada, wait until it runs, and return its ID."""
    roles = [{"name": "web", "type": "vm", "template_id": 0, "cardinality": 1, **role}]
    body = {"name": "elastic", "deployment": "straight", "roles": roles}
    template = cloud.oneflow_request("POST", "service_template", body)["DOCUMENT"]["ID"]
    action = {"action": {"perform": "instantiate"}}
    answer = cloud.oneflow_request("POST", f"service_template/{template}/action", action)
    service = int(answer["DOCUMENT"]["ID"])
    until("the service runs", lambda: service_body(cloud, service)["state"] == 2, pause_s=0.5)
    return service


def let_oneflow_scale(cloud: UserCloud) -> None:
    """Let OneFlow add a VM to a service by itself."""
    with cloud.recording("a service that scales by itself"):
        service = start_service(cloud, min_vms=1, max_vms=2, scheduled_policies=[due_policy(2)])

        def nodes() -> list[dict]:
            return service_body(cloud, service)["roles"][0]["nodes"]

        until("it has grown", lambda: len(nodes()) == 2, 120, pause_s=0.5)
        cloud.wait("vm", nodes()[1]["deploy_id"], "UID", str(ADA_UID))


FORM_WORKFLOWS = (
    send_whole_forms,
    send_composed_values,
    use_files,
    use_groups_and_routers,
    let_oneflow_scale,
)
