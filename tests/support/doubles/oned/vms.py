"""VMs in the fake oned: creating them from a template, and rendering their XML.

Their state changes are in :mod:`.lifecycle`.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any

from . import attributes as attrs
from .core import ACTION, ALLOCATE, AUTHORIZATION, RefusalError, World, check_name, now
from .images import image_state
from .lifecycle import add_scheduled_actions, start_lifecycle
from .migration import is_pinned
from .networks import find_free_lease
from .people import exceeded_quota
from .security_groups import rules_xml

#: Attributes that go into a VM's TEMPLATE; all others go into its USER_TEMPLATE.
_VM_ATTRIBUTES = {
    "CONTEXT", "CPU", "CPU_MODEL", "DISK", "EMULATOR", "FEATURES", "GRAPHICS", "INPUT", "MEMORY",
    "NIC", "NIC_ALIAS", "NIC_DEFAULT", "NUMA_NODE", "OS", "PCI", "RAW", "SUBMIT_ON_HOLD",
    "TM_MAD_SYSTEM", "TOPOLOGY", "TPM", "VCPU", "VIDEO",
}  # fmt: skip
#: For disks and NICs: (attribute, kind of object used, its key and quota section, quota metric).
_DEVICE_KINDS = (("DISK", "image", "IMAGE", "RVMS"), ("NIC", "vn", "NETWORK", "LEASES"))
_IMAGE_STATE_NAMES = ["INIT", "READY", "USED", "DISABLED", "LOCKED", "ERROR", "CLONE", "DELETE"]
_SHORT_DISK_KEYS = (
    "DISK_ID",
    "DATASTORE",
    "DATASTORE_ID",
    "IMAGE",
    "IMAGE_ID",
    "SIZE",
    "TYPE",
    "CLONE",
)
_SHORT_NIC_KEYS = ("IP", "MAC", "NETWORK", "NETWORK_ID", "NIC_ID", "SECURITY_GROUPS")
_SHORT_USER_KEYS = ("LABELS", "ERROR", "SCHED_MESSAGE", "SCHED_RANK", "SCHED_DS_RANK",
                    "SCHED_REQUIREMENTS", "SCHED_DS_REQUIREMENTS", "USER_PRIORITY")  # fmt: skip


def template_instantiate(oned: Any, user: Any, oid: int, name: str, hold: bool = False,
                         extra_template: str = "", persistent: bool = False) -> int:  # fmt: skip
    """Implement ``one.template.instantiate``: create a VM from a template; return its ID.

    An attribute in ``extra_template`` replaces all the template's attributes of that name, and
    needs the right to create templates.
    """
    world: World = oned.world
    vm_template = world.get("template", oid)
    template = [[key, dict(value) if isinstance(value, dict) else value]
                for key, value in vm_template["template"]]  # fmt: skip
    attrs.merge(template, oned.world.read_template(extra_template))
    for key in ("NAME", "TEMPLATE_NAME"):
        attrs.take(template, key)
    attrs.put(template, "TEMPLATE_ID", str(oid))
    rights = [("USE", "template", oid), *([("CREATE", "template", -1)] if extra_template else [])]
    world.may_all(user, rights + _required_rights(world, user, template))
    return _create_vm(
        oned, user, template, name, vm_template["name"], hold, "virtual machine template"
    )


def vm_allocate(oned: Any, user: Any, template_text: str, hold: bool = False) -> int:
    template = oned.world.read_template(template_text)
    rights = [("CREATE", "vm", -1), *_required_rights(oned.world, user, template)]
    oned.world.may_all(user, rights)
    return _create_vm(
        oned, user, template, attrs.take(template, "NAME"), "one", hold, "virtual machine"
    )


def _create_vm(oned: Any, user: Any, template: attrs.Template, name: str, name_prefix: str,
               hold: bool, error_noun: str) -> int:  # fmt: skip
    """Validate a template, store the new VM, start its life cycle and return its ID.

    The VM's TEMPLATE is stored as ``machine`` and its USER_TEMPLATE as ``template``. It starts in
    CLONING (10) if one of its images is not ready yet, or else in HOLD (2) or PENDING (1). Without
    a name it is called ``name_prefix-ID``. ``error_noun`` is what an error says could not be
    allocated.
    """
    world: World = oned.world
    oid = world.data["last"].get("vm", -1) + 1
    try:
        fields = _validate_and_complete(world, user, template, oid)
        check_name(name or name_prefix)
    except RefusalError as refusal:
        if refusal.code == AUTHORIZATION:
            raise
        world.set_last("vm", oid)  # a failed allocation uses up the ID
        message = f"Error allocating a new {error_noun}. {refusal.text}"
        raise RefusalError(ALLOCATE, message) from None
    vm_attributes = [["VMID", str(oid)]]
    if attrs.get(template, "TEMPLATE_ID"):
        vm_attributes.append(["TEMPLATE_ID", attrs.take(template, "TEMPLATE_ID")])
    if hold:
        vm_attributes.append(["SUBMIT_ON_HOLD", "YES"])
    actions = attrs.get_all(template, "SCHED_ACTION")
    if world.release >= (7, 2):  # the default of vmm_exec_kvm.conf (VirtualMachineParser.cc)
        attrs.put(template, "OS", {"MACHINE": "q35", **attrs.get(template, "OS", {})})
    vm_attributes += [pair for pair in template if pair[0] in _VM_ATTRIBUTES]
    cluster_clause = " | ".join(
        f"CLUSTER_ID = {cluster_id}" for cluster_id in fields["clusters"] or ()
    )
    pin_clause = "(PIN_POLICY = PINNED)" if is_pinned(vm_attributes) else "!(PIN_POLICY = PINNED)"
    vm_attributes.append(
        [
            "AUTOMATIC_REQUIREMENTS",
            f"({cluster_clause}) & {pin_clause}" if cluster_clause else pin_clause,
        ]
    )
    user_attributes = [
        pair for pair in template if pair[0] not in _VM_ATTRIBUTES | {"SCHED_ACTION"}
    ]
    images = [
        world.get("image", int(disk["IMAGE_ID"]))
        for disk in fields.pop("disks")
        if "IMAGE_ID" in disk
    ]
    images_ready_at = max([image["ready"] for image in images], default=0.0)
    state = 10 if images_ready_at > now() else 2 if hold else 1
    world.insert(
        "vm",
        user,
        name or f"{name_prefix}-{oid}",
        template=user_attributes,
        machine=vm_attributes,
        state=state,
        lcm=0,
        before=[state, 0],
        created=now(),
        etime=0,
        due=images_ready_at if state == 10 else None,
        history=[],
        scheduled=[],
        **fields,
    )
    vm = world.get("vm", oid)
    _expand_context(world, user, vm)
    start_lifecycle(vm, oned.fate(vm))
    add_scheduled_actions(
        vm, actions, sum(len(other_vm["scheduled"]) for other_vm in world.pool("vm").values())
    )
    return oid


def _used_resources(
    world: World, user: Any, template: attrs.Template
) -> list[tuple[str, str, str, int]]:
    """Return ``(kind, quota section, metric, ID)`` for each image and network of a new VM.

    Unknown images and networks are skipped here and refused later.
    """
    resources = []
    for attribute, kind, key, metric in _DEVICE_KINDS:
        for device in attrs.get_all(template, attribute):
            if device.get(key) or device.get(f"{key}_ID"):
                with contextlib.suppress(RefusalError):
                    resource = _find_resource(world, user, kind, device, key)
                    resources += [(kind, key, metric, resource["id"])] if resource else []
    return resources


def _required_rights(
    world: World, user: Any, template: attrs.Template
) -> list[tuple[str, str, int]]:
    """Return the rights that a new VM needs on its images, networks and security groups."""
    rights = []
    for kind, _, _, resource_id in _used_resources(world, user, template):
        rights.append(("USE", kind, resource_id))
        groups = attrs.get(world.get(kind, resource_id)["template"], "SECURITY_GROUPS")
        if kind == "vn":
            rights += [
                ("USE", "secgroup", int(group_id))
                for group_id in str(groups).split(",")
                if group_id
            ]
    return rights


def _validate_and_complete(
    world: World, user: Any, template: attrs.Template, oid: int
) -> dict[str, Any]:
    """Validate a VM's template and quotas, fill in disks and NICs; return the VM's fields.

    The fields are ``cpu``, ``memory``, ``disks``, and the ``clusters`` in which the VM can run.
    """
    for key, value_type, description in (
        ("MEMORY", int, "integer"),
        ("CPU", float, "float or integer"),
    ):
        try:
            if value_type(attrs.get(template, key)) <= 0:
                raise ValueError
        except (TypeError, ValueError):
            error = f"{key} attribute must be a positive {description} value."
            raise RefusalError(ALLOCATE, error) from None
    capacity = {
        "cpu": float(attrs.get(template, "CPU")),
        "memory": int(attrs.get(template, "MEMORY")),
    }
    demand = {"VM": {"": {"VMS": 1, "CPU": capacity["cpu"], "MEMORY": capacity["memory"]}}}
    sizes = (str(disk.get("SIZE", "")) for disk in attrs.get_all(template, "DISK"))
    demand["VM"][""]["SYSTEM_DISK_SIZE"] = sum(int(size) for size in sizes if size.isdecimal())
    for _, key, metric, device_id in _used_resources(world, user, template):
        entry_demand = demand.setdefault(key, {}).setdefault(str(device_id), {metric: 0})
        entry_demand[metric] += 1
    quota_error = exceeded_quota(world, user, demand)
    if quota_error:
        raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : {quota_error}.")
    nics = attrs.get_all(template, "NIC")
    aliases = attrs.get_all(template, "NIC_ALIAS")
    for device_id, nic in enumerate([*nics, *aliases]):
        if device_id >= len(nics) and nic.get("PARENT") not in [parent["NAME"] for parent in nics]:
            description = f"NIC named {nic.get('PARENT', '')} not found for alias"
            raise RefusalError(ALLOCATE, description)
        nic |= {"NIC_ID": str(device_id), "NAME": nic.get("NAME") or f"NIC{device_id}"}
        _connect_nic(world, user, nic, f"one-{oid}-{device_id}", [*nics, *aliases][:device_id])
    disks = attrs.get_all(template, "DISK")
    for device_id, disk in enumerate(disks):
        try:
            _complete_disk(world, user, disk, device_id)
        except RefusalError as refusal:
            if refusal.code == AUTHORIZATION:
                raise
            raise RefusalError(ALLOCATE, f"DISK {device_id}: {refusal.text}") from None
    return {**capacity, "disks": disks, "clusters": _common_clusters(world, disks, nics)}


def _common_clusters(world: World, disks: list[Any], nics: list[Any]) -> list[int] | None:
    """Return the IDs of the clusters that contain all datastores and networks of a VM.

    Return None if no disk or NIC restricts the clusters (VirtualMachine.cc).
    """
    common: set[int] | None = None
    for attribute, noun, kind, devices in (
        ("DISK", "Datastore", "datastore", disks),
        ("NIC", "Network", "vn", nics),
    ):
        for index, device in enumerate(devices):
            if not device.get(f"{noun.upper()}_ID"):
                continue
            device_clusters = set(world.get(kind, int(device[f"{noun.upper()}_ID"]))["clusters"])
            error_start = f"{noun} for {attribute} {index} is not in"
            if not device_clusters:
                raise RefusalError(ALLOCATE, f"Missing clusters. {error_start} any cluster")
            if common is not None and not common & device_clusters:
                raise RefusalError(
                    ALLOCATE,
                    f"Incompatible clusters in {attribute}. {error_start} the same cluster as the"
                    " one used by other VM elements (cluster"
                    f" {','.join(map(str, sorted(common)))})",
                )
            common = device_clusters if common is None else common & device_clusters
    return None if common is None else sorted(common)


def _find_resource(world: World, user: Any, kind: str, device: dict[str, str], key: str) -> Any:
    """Return the image or network that a disk or NIC refers to, by ID or by name.

    ``key`` is the attribute, IMAGE or NETWORK. A name is looked up among the objects of the user in
    ``key_UNAME``, or else of the caller. An unknown ID gives None, whereas an unknown name is
    refused.
    """
    if device.get(f"{key}_ID"):
        return world.pool(kind).get(device[f"{key}_ID"])
    owner = world.named("user", device[f"{key}_UNAME"]) if device.get(f"{key}_UNAME") else user
    uid = owner["id"] if owner else -1
    resource = world.named(kind, device[key], uid)
    if resource is None:
        noun, attribute = ("an image", "DISK") if kind == "image" else ("a network", "NIC")
        raise RefusalError(
            ALLOCATE,
            f"User {uid} does not own {noun} with name: {device[key]} . Set {key}_UNAME or"
            f" {key}_UID of owner in {attribute}.",
        )
    return resource


def _complete_disk(world: World, user: Any, disk: dict[str, str], disk_id: int) -> None:
    """Validate a DISK attribute, and add the details of its image and datastore.

    A disk without an image is volatile and needs only a type and size. An image must be READY (1),
    USED (2) or still LOCKED (4). Image type 1 is CDROM.
    """
    disk["DISK_ID"] = str(disk_id)
    disk.setdefault("TARGET", f"sd{chr(ord('a') + disk_id)}")
    if not disk.get("IMAGE") and not disk.get("IMAGE_ID"):
        if disk.get("TYPE", "").upper() not in ("FS", "SWAP"):
            raise RefusalError(ALLOCATE, f"Unknown disk type {disk.get('TYPE', '').upper()}")
        if not disk.get("SIZE", "").isdigit():
            raise RefusalError(ALLOCATE, "SIZE attribute must be a positive integer value.")
        return
    image = _find_resource(world, user, "image", disk, "IMAGE")
    if image is None:
        raise RefusalError(ALLOCATE, f"Image with ID: {disk['IMAGE_ID']} does not exist")
    state = image_state(image)
    if state not in (1, 2, 4):
        message = f"Cannot acquire image {image['id']}, it is in state: {_IMAGE_STATE_NAMES[state]}"
        raise RefusalError(ALLOCATE, message)
    datastore = world.get("datastore", image["datastore"])
    size = str(image["size"])
    if int(disk.get("SIZE") or size) < image["size"]:
        message = (
            f"SIZE of {disk['SIZE']}MB is less than the image [{image['id']}] size of {size}MB."
        )
        raise RefusalError(ALLOCATE, message)
    disk |= {
        "IMAGE": image["name"],
        "IMAGE_ID": str(image["id"]),
        "DATASTORE": datastore["name"],
        "DATASTORE_ID": str(datastore["id"]),
        "ORIGINAL_SIZE": size,
        "SIZE": disk.get("SIZE") or size,
        "TYPE": "CDROM" if image["kind"] == 1 else "FILE",
        "CLONE": "NO" if image["persistent"] or image["kind"] == 1 else "YES",
        "SAVE": "YES" if image["persistent"] else "NO",
        "TM_MAD": attrs.get(datastore["template"], "TM_MAD"),
        "DEV_PREFIX": disk.get("DEV_PREFIX") or attrs.get(image["template"], "DEV_PREFIX") or "sd",
    }


def _connect_nic(
    world: World, user: Any, nic: dict[str, str], target: str, other_nics: list[dict[str, str]]
) -> None:
    """Lease an address for a NIC, and add the details of its network.

    ``target`` is the default name of the NIC's tap device, and ``other_nics`` are the VM's NICs
    that already have an address.
    """
    if not nic.get("NETWORK") and not nic.get("NETWORK_ID"):
        return
    network = _find_resource(world, user, "vn", nic, "NETWORK")
    if network is None:
        message = f"Virtual network with ID: {nic['NETWORK_ID']} does not exist"
        raise RefusalError(ALLOCATE, message)
    address = find_free_lease(world, network, nic, other_nics)
    if address is None:
        message = f"Cannot get IP/MAC lease from virtual network {network['id']}."
        raise RefusalError(ALLOCATE, message)
    nic |= address | {
        "NETWORK": network["name"],
        "NETWORK_ID": str(network["id"]),
        "BRIDGE": attrs.get(network["template"], "BRIDGE"),
        "BRIDGE_TYPE": network["bridge_type"],
        "VN_MAD": attrs.get(network["template"], "VN_MAD"),
        "CLUSTER_ID": ",".join(map(str, network["clusters"])),
        "SECURITY_GROUPS": attrs.get(network["template"], "SECURITY_GROUPS"),
        "TARGET": nic.get("TARGET") or target,
    }


def _expand_context(world: World, user: Any, vm: Any) -> None:
    """Expand the variables in a VM's CONTEXT and, with NETWORK=YES, add its NIC settings."""
    context = attrs.get(vm["machine"], "CONTEXT", {})
    if not isinstance(context, dict) or not context:
        return
    variables = {"$NAME": vm["name"], "$VMID": str(vm["id"]), "$UNAME": user["name"]}
    for key, text in context.items():
        with_user_values = re.sub(
            r"\$USER\[(\w+)\]", lambda match: str(attrs.get(user["template"], match[1])), text
        )
        context[key] = re.sub(
            r"\$[A-Z]+\b", lambda match: variables.get(match[0], ""), with_user_values
        )
    if context.get("NETWORK", "").upper() == "YES":
        for nic in attrs.get_all(vm["machine"], "NIC"):
            network = world.pool("vn").get(nic.get("NETWORK_ID", ""), {"template": []})
            for name, source in (("MASK", "NETWORK_MASK"), ("GATEWAY", "GATEWAY"), ("DNS", "DNS")):
                context[f"ETH{nic['NIC_ID']}_{name}"] = str(attrs.get(network["template"], source))
            for name in ("IP", "MAC"):
                context[f"ETH{nic['NIC_ID']}_{name}"] = nic.get(name, "")
    context["DISK_ID"] = str(len(attrs.get_all(vm["machine"], "DISK")))
    context["TARGET"] = "hda"


def vm_lock(oned: Any, user: Any, oid: int, level: int, test: bool = False) -> int:
    """Lock a VM at a level: 1 (USE), 2 (MANAGE) or 3 (ADMIN); 0 unlocks it.

    A lock blocks the operations that need that right or a higher one. ``locker`` is the locking
    user's ID and a made-up request ID.
    """
    if not oned.world.is_admin(user):
        oned.world.may(user, "MANAGE", "vm", oid)
    oned.world.get("vm", oid).update(lock=level, locker=[user["id"], 1234])
    return oid


def vm_rename(oned: Any, user: Any, oid: int, name: str) -> int:
    oned.world.may(user, "MANAGE", "vm", oid)
    check_name(name)
    oned.world.get("vm", oid)["name"] = name
    return oid


def _powered_off_vm(oned: Any, user: Any, oid: int) -> Any:
    """Return a VM that the user may manage; refuse unless it is POWEROFF or UNDEPLOYED."""
    oned.world.may(user, "MANAGE", "vm", oid)
    vm = oned.world.get("vm", oid)
    if vm["state"] not in (8, 9):
        raise RefusalError(ACTION, "the simulation changes only a VM that is off")
    return vm


def vm_resize(oned: Any, user: Any, oid: int, template_text: str, _enforce: bool) -> int:
    """Resize a powered-off VM, without checking quotas or host capacity."""
    vm = _powered_off_vm(oned, user, oid)
    new_size = oned.world.read_template(template_text)
    attrs.merge(vm["machine"], [pair for pair in new_size if pair[0] in ("CPU", "VCPU", "MEMORY")])
    vm.update(
        cpu=float(attrs.get(vm["machine"], "CPU")), memory=int(attrs.get(vm["machine"], "MEMORY"))
    )
    return oid


def vm_updateconf(oned: Any, user: Any, oid: int, template_text: str, update_type: int) -> int:
    """Merge (type 1) or replace a powered-off VM's CONTEXT; ignore all other attributes."""
    vm_attributes = _powered_off_vm(oned, user, oid)["machine"]
    old_context = attrs.get(vm_attributes, "CONTEXT", {}) if update_type == 1 else {}
    attrs.put(
        vm_attributes,
        "CONTEXT",
        old_context | attrs.get(oned.world.read_template(template_text), "CONTEXT", {}),
    )
    return oid


def vm_unlock(oned: Any, user: Any, oid: int) -> int:
    return vm_lock(oned, user, oid, 0)


# -- the XML of a VM ------------------------------------------------------------------------------


def _xml_elements(values: dict[str, Any]) -> str:
    return "".join(f"<{key}>{value}</{key}>" for key, value in values.items())


def _history_xml(vm: Any, record: dict[str, Any], extended: bool) -> str:
    """Return a VM's history record as XML; only the ``extended`` form has its times."""
    keys = ["OID", "SEQ", "HOSTNAME", "HID", "CID"]
    values = {"OID": vm["id"], "TM_MAD": "ssh", "DS_ID": 0} | record
    if extended:
        keys += ["STIME", "ETIME", "VM_MAD", "TM_MAD", "DS_ID",
                 *(["PLAN_ID", "ACTION_ID"] if "PLAN_ID" in record else []),
                 "PSTIME", "PETIME", "RSTIME", "RETIME", "ESTIME", "EETIME", "ACTION"]  # fmt: skip
        values |= {"UID": -1, "GID": -1, "REQUEST_ID": -1}
        keys += ["UID", "GID", "REQUEST_ID"]
    else:
        keys += ["DS_ID", "VM_MAD", "TM_MAD", "ACTION"]
    return f"<HISTORY>{_xml_elements({key: values[key] for key in keys})}</HISTORY>"


def _action_xml(vm: Any, action: dict[str, Any]) -> str:
    """Return the XML of a VM's scheduled action, which never repeats."""
    values = {"ID": action["ID"], "PARENT_ID": vm["id"], "TYPE": "VM", "ACTION": action["ACTION"],
              "ARGS": "", "TIME": action["TIME"], "REPEAT": -1, "DAYS": "", "END_TYPE": -1,
              "END_VALUE": -1, "DONE": action["DONE"], "MESSAGE": action.get("MESSAGE", ""),
              "WARNING": 0}  # fmt: skip
    return f"<SCHED_ACTION>{_xml_elements(values)}</SCHED_ACTION>"


def vm_xml(world: World, vm: Any, extended: bool = True, in_pool: bool = False) -> str:
    """Return a VM's XML; unless ``extended``, most of the user template is omitted.

    ``in_pool`` omits monitoring data and scheduled actions, as a pool listing does.
    """
    times = {"RESCHED": 0, "STIME": int(vm["created"]), "ETIME": vm["etime"]}
    times["DEPLOY_ID"] = f"one-{vm['id']}" if vm["history"] else ""
    last_poll = 0 if in_pool else max((record["RSTIME"] for record in vm["history"]), default=0)
    states = {"LAST_POLL": last_poll, "STATE": vm["state"], "LCM_STATE": vm["lcm"]}
    if not extended:
        return _short_vm_xml(world, vm, states | times)
    previous_states = {"PREV_STATE": vm["before"][0], "PREV_LCM_STATE": vm["before"][1]}
    # A DONE VM has lost its scheduled actions, but still lists their IDs.
    shown_actions = vm["scheduled"] if vm["state"] != 6 and not in_pool else ()
    actions = "".join(_action_xml(vm, action) for action in shown_actions)
    actions += rules_xml(world, vm)
    template = attrs.to_xml(vm["machine"]).replace("</TEMPLATE>", f"{actions}</TEMPLATE>")
    records = "".join(_history_xml(vm, record, True) for record in vm["history"])
    lock_owner = dict(zip(("OWNER", "REQ_ID"), vm.get("locker", (vm["uid"], 1234)), strict=True))
    lock = (
        f"<LOCK>{_xml_elements({'LOCKED': vm['lock']} | lock_owner)}</LOCK>"
        if vm.get("lock")
        else ""
    )
    return (
        f"<VM>{world.head(vm)}{world.permissions(vm)}"
        f"{_xml_elements(states | previous_states | times)}{lock}"
        f"<MONITORING/>{world.ids('SCHED_ACTIONS', (action['ID'] for action in vm['scheduled']))}"
        f"{template}{attrs.to_xml(vm['template'], 'USER_TEMPLATE')}"
        + (f"<HISTORY_RECORDS>{records}</HISTORY_RECORDS>" if records else "<HISTORY_RECORDS/>")
        + "<BACKUPS><BACKUP_CONFIG/><BACKUP_IDS></BACKUP_IDS></BACKUPS></VM>"
    )


def _short_vm_xml(world: World, vm: Any, values: dict[str, Any]) -> str:
    """Return the short XML of a VM, as ``one.vmpool.info`` lists it.

    ``values`` are its state and time elements. ``vm["machine"]`` is the VM's TEMPLATE and
    ``vm["template"]`` its USER_TEMPLATE; only a few attributes of each are shown.
    """
    template_xml = "".join(
        f"<{key}>{attrs.get(vm['machine'], key)}</{key}>" for key in ("CPU", "MEMORY", "VCPU")
    )
    for tag, keys in (("DISK", _SHORT_DISK_KEYS), ("NIC", _SHORT_NIC_KEYS)):
        for device in attrs.get_all(vm["machine"], tag):
            device_xml = "".join(attrs.cdata(key, device[key]) for key in keys if key in device)
            template_xml += f"<{tag}>{device_xml}</{tag}>"
    graphics = attrs.get(vm["machine"], "GRAPHICS")
    template_xml += attrs.vector_xml("GRAPHICS", graphics) if isinstance(graphics, dict) else ""
    user_attributes = [pair for pair in vm["template"] if pair[0] in _SHORT_USER_KEYS]
    last_record_xml = "".join(_history_xml(vm, record, False) for record in vm["history"][-1:])
    lock = f"<LOCK><LOCKED>{vm['lock']}</LOCKED></LOCK>" if vm.get("lock") else ""
    return (
        f"<VM>{world.head(vm)}{_xml_elements(values)}{lock}<TEMPLATE>{template_xml}</TEMPLATE><MONITORING/>"
        f"{attrs.to_xml(user_attributes, 'USER_TEMPLATE')}"
        + (
            f"<HISTORY_RECORDS>{last_record_xml}</HISTORY_RECORDS>"
            if last_record_xml
            else "<HISTORY_RECORDS/>"
        )
        + "</VM>"
    )
