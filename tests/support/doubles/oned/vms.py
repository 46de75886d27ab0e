"""Virtual machines: how they are made from a template, and how oned describes them.

What they go through is in :mod:`.lifecycle`.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any

from . import attributes as at
from .core import ACTION, ALLOCATE, AUTHORIZATION, RefusalError, World, check_name, now
from .images import image_state
from .lifecycle import begin, schedule
from .migration import is_pinned
from .networks import lease
from .people import quota_problem
from .security_groups import rules_xml

#: Attributes of a template that belong to the machine; the others are its user's.
_MACHINE = {
    "CONTEXT", "CPU", "CPU_MODEL", "DISK", "EMULATOR", "FEATURES", "GRAPHICS", "INPUT", "MEMORY",
    "NIC", "NIC_ALIAS", "NIC_DEFAULT", "NUMA_NODE", "OS", "PCI", "RAW", "SUBMIT_ON_HOLD",
    "TM_MAD_SYSTEM", "TOPOLOGY", "TPM", "VCPU", "VIDEO",
}  # fmt: skip
#: What disks and cards take, and the metrics of quotas that count it.
_PARTS = (("DISK", "image", "IMAGE", "RVMS"), ("NIC", "vn", "NETWORK", "LEASES"))
_STATE_WORDS = ["INIT", "READY", "USED", "DISABLED", "LOCKED", "ERROR", "CLONE", "DELETE"]
_DISK_SHORT = ("DISK_ID", "DATASTORE", "DATASTORE_ID", "IMAGE", "IMAGE_ID", "SIZE", "TYPE", "CLONE")
_NIC_SHORT = ("IP", "MAC", "NETWORK", "NETWORK_ID", "NIC_ID", "SECURITY_GROUPS")
_USER_SHORT = ("LABELS", "ERROR", "SCHED_MESSAGE", "SCHED_RANK", "SCHED_DS_RANK",
               "SCHED_REQUIREMENTS", "SCHED_DS_REQUIREMENTS", "USER_PRIORITY")  # fmt: skip


def template_instantiate(oned: Any, user: Any, oid: int, name: str, hold: bool = False,
                         more: str = "", persistent: bool = False) -> int:  # fmt: skip
    """Make a machine of a template. An attribute of ``more`` replaces all of that name."""
    world: World = oned.world
    source = world.get("template", oid)
    template = [[key, dict(value) if isinstance(value, dict) else value]
                for key, value in source["template"]]  # fmt: skip
    at.merge(template, oned.world.read_template(more))
    for key in ("NAME", "TEMPLATE_NAME"):
        at.take(template, key)
    at.put(template, "TEMPLATE_ID", str(oid))
    rights = [("USE", "template", oid), *([("CREATE", "template", -1)] if more else [])]
    world.may_all(user, rights + _rights(world, user, template))
    return _new(oned, user, template, name, source["name"], hold, "virtual machine template")


def vm_allocate(oned: Any, user: Any, text: str, hold: bool = False) -> int:
    template = oned.world.read_template(text)
    oned.world.may_all(user, _rights(oned.world, user, template))
    return _new(oned, user, template, at.take(template, "NAME"), "one", hold, "virtual machine")


def _new(oned: Any, user: Any, template: at.Template, name: str, prefix: str, hold: bool,
         what: str) -> int:  # fmt: skip
    world: World = oned.world
    oid = world.data["last"].get("vm", -1) + 1
    try:
        fields = _checked(world, user, template, oid)
        check_name(name or prefix)
    except RefusalError as refusal:
        if refusal.code == AUTHORIZATION:
            raise
        world.set_last("vm", oid)  # the number is lost
        words = f"Error allocating a new {what}. {refusal.text}"
        raise RefusalError(ALLOCATE, words) from None
    machine = [["VMID", str(oid)]]
    if at.get(template, "TEMPLATE_ID"):
        machine.append(["TEMPLATE_ID", at.take(template, "TEMPLATE_ID")])
    if hold:
        machine.append(["SUBMIT_ON_HOLD", "YES"])
    actions = at.get_all(template, "SCHED_ACTION")
    if world.release >= (7, 2):  # the default of vmm_exec_kvm.conf (VirtualMachineParser.cc)
        at.put(template, "OS", {"MACHINE": "q35", **at.get(template, "OS", {})})
    machine += [pair for pair in template if pair[0] in _MACHINE]
    clusters = " | ".join(f"CLUSTER_ID = {one}" for one in fields["clusters"] or ())
    pinned = "(PIN_POLICY = PINNED)" if is_pinned(machine) else "!(PIN_POLICY = PINNED)"
    machine.append(["AUTOMATIC_REQUIREMENTS", f"({clusters}) & {pinned}" if clusters else pinned])
    kept = [pair for pair in template if pair[0] not in _MACHINE | {"SCHED_ACTION"}]
    images = [
        world.get("image", int(d["IMAGE_ID"])) for d in fields.pop("disks") if "IMAGE_ID" in d
    ]
    ready = max([image["ready"] for image in images], default=0.0)
    state = 10 if ready > now() else 2 if hold else 1
    world.insert(
        "vm",
        user,
        name or f"{prefix}-{oid}",
        template=kept,
        machine=machine,
        state=state,
        lcm=0,
        before=[state, 0],
        created=now(),
        etime=0,
        due=ready if state == 10 else None,
        history=[],
        scheduled=[],
        **fields,
    )
    one = world.get("vm", oid)
    _context(world, user, one)
    begin(one, oned.fate(one))
    schedule(one, actions, sum(len(vm["scheduled"]) for vm in world.pool("vm").values()))
    return oid


def _taken(world: World, user: Any, template: at.Template) -> list[tuple[str, str, str, int]]:
    """Give the images and networks of a new machine; one that is not found is refused later."""
    taken = []
    for part, kind, key, metric in _PARTS:
        for one in at.get_all(template, part):
            if one.get(key) or one.get(f"{key}_ID"):
                with contextlib.suppress(RefusalError):
                    found = _find(world, user, kind, one, key)
                    taken += [(kind, key, metric, found["id"])] if found else []
    return taken


def _rights(world: World, user: Any, template: at.Template) -> list[tuple[str, str, int]]:
    """Give the rights that a new machine needs: on images, networks and their security groups."""
    wanted = []
    for kind, _, _, number in _taken(world, user, template):
        wanted.append(("USE", kind, number))
        groups = at.get(world.get(kind, number)["template"], "SECURITY_GROUPS")
        if kind == "vn":
            wanted += [("USE", "secgroup", int(one)) for one in str(groups).split(",") if one]
    return wanted


def _checked(world: World, user: Any, template: at.Template, oid: int) -> dict[str, Any]:
    """Look at a machine's template as oned does, and fill in its disks and cards."""
    for key, kind, words in (("MEMORY", int, "integer"), ("CPU", float, "float or integer")):
        try:
            if kind(at.get(template, key)) <= 0:
                raise ValueError
        except (TypeError, ValueError):
            text = f"{key} attribute must be a positive {words} value."
            raise RefusalError(ALLOCATE, text) from None
    needs = {"cpu": float(at.get(template, "CPU")), "memory": int(at.get(template, "MEMORY"))}
    asked = {"VM": {"": {"VMS": 1, "CPU": needs["cpu"], "MEMORY": needs["memory"]}}}
    for _, key, metric, number in _taken(world, user, template):
        there = asked.setdefault(key, {}).setdefault(str(number), {metric: 0})
        there[metric] += 1
    problem = quota_problem(world, user, asked)
    if problem:
        raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : {problem}.")
    cards = at.get_all(template, "NIC")
    aliases = at.get_all(template, "NIC_ALIAS")
    for number, card in enumerate([*cards, *aliases]):
        if number >= len(cards) and card.get("PARENT") not in [one["NAME"] for one in cards]:
            words = f"NIC named {card.get('PARENT', '')} not found for alias"
            raise RefusalError(ALLOCATE, words)
        card |= {"NIC_ID": str(number), "NAME": card.get("NAME") or f"NIC{number}"}
        _connect(world, user, card, f"one-{oid}-{number}", [*cards, *aliases][:number])
    disks = at.get_all(template, "DISK")
    for number, disk in enumerate(disks):
        try:
            _disk(world, user, disk, number)
        except RefusalError as refusal:
            if refusal.code == AUTHORIZATION:
                raise
            raise RefusalError(ALLOCATE, f"DISK {number}: {refusal.text}") from None
    return {**needs, "disks": disks, "clusters": _common_clusters(world, disks, cards)}


def _common_clusters(world: World, disks: list[Any], cards: list[Any]) -> list[int] | None:
    """Give the clusters that have all datastores and networks of a machine (VirtualMachine.cc)."""
    common: set[int] | None = None
    for part, noun, kind, parts in (
        ("DISK", "Datastore", "datastore", disks),
        ("NIC", "Network", "vn", cards),
    ):
        for number, one in enumerate(parts):
            if not one.get(f"{noun.upper()}_ID"):
                continue
            own = set(world.get(kind, int(one[f"{noun.upper()}_ID"]))["clusters"])
            what = f"{noun} for {part} {number} is not in"
            if not own:
                raise RefusalError(ALLOCATE, f"Missing clusters. {what} any cluster")
            if common is not None and not common & own:
                raise RefusalError(
                    ALLOCATE,
                    f"Incompatible clusters in {part}. {what} the same cluster as the one used by"
                    f" other VM elements (cluster {','.join(map(str, sorted(common)))})",
                )
            common = own if common is None else common & own
    return None if common is None else sorted(common)


def _find(world: World, user: Any, kind: str, one: dict[str, str], key: str) -> Any:
    """Return the image or network that a disk or card names; None where it is named by no one."""
    if one.get(f"{key}_ID"):
        return world.pool(kind).get(one[f"{key}_ID"])
    owner = world.named("user", one[f"{key}_UNAME"]) if one.get(f"{key}_UNAME") else user
    uid = owner["id"] if owner else -1
    found = world.named(kind, one[key], uid)
    if found is None:
        noun, place = ("an image", "DISK") if kind == "image" else ("a network", "NIC")
        raise RefusalError(
            ALLOCATE,
            f"User {uid} does not own {noun} with name: {one[key]} . Set {key}_UNAME or"
            f" {key}_UID of owner in {place}.",
        )
    return found


def _disk(world: World, user: Any, disk: dict[str, str], number: int) -> None:
    disk["DISK_ID"] = str(number)
    disk.setdefault("TARGET", f"sd{chr(ord('a') + number)}")
    if not disk.get("IMAGE") and not disk.get("IMAGE_ID"):
        if disk.get("TYPE", "").upper() not in ("FS", "SWAP"):
            raise RefusalError(ALLOCATE, f"Unknown disk type {disk.get('TYPE', '').upper()}")
        if not disk.get("SIZE", "").isdigit():
            raise RefusalError(ALLOCATE, "SIZE attribute must be a positive integer value.")
        return
    image = _find(world, user, "image", disk, "IMAGE")
    if image is None:
        raise RefusalError(ALLOCATE, f"Image with ID: {disk['IMAGE_ID']} does not exist")
    state = image_state(image)
    if state not in (1, 2, 4):
        words = f"Cannot acquire image {image['id']}, it is in state: {_STATE_WORDS[state]}"
        raise RefusalError(ALLOCATE, words)
    store = world.get("datastore", image["datastore"])
    size = str(image["size"])
    if int(disk.get("SIZE") or size) < image["size"]:
        words = f"SIZE of {disk['SIZE']}MB is less than the image [{image['id']}] size of {size}MB."
        raise RefusalError(ALLOCATE, words)
    disk |= {
        "IMAGE": image["name"],
        "IMAGE_ID": str(image["id"]),
        "DATASTORE": store["name"],
        "DATASTORE_ID": str(store["id"]),
        "ORIGINAL_SIZE": size,
        "SIZE": disk.get("SIZE") or size,
        "TYPE": "CDROM" if image["kind"] == 1 else "FILE",
        "CLONE": "NO" if image["persistent"] or image["kind"] == 1 else "YES",
        "TM_MAD": at.get(store["template"], "TM_MAD"),
        "DEV_PREFIX": disk.get("DEV_PREFIX") or at.get(image["template"], "DEV_PREFIX") or "sd",
    }


def _connect(
    world: World, user: Any, card: dict[str, str], target: str, others: list[dict[str, str]]
) -> None:
    if not card.get("NETWORK") and not card.get("NETWORK_ID"):
        return
    net = _find(world, user, "vn", card, "NETWORK")
    if net is None:
        words = f"Virtual network with ID: {card['NETWORK_ID']} does not exist"
        raise RefusalError(ALLOCATE, words)
    address = lease(world, net, card, others)
    if address is None:
        words = f"Cannot get IP/MAC lease from virtual network {net['id']}."
        raise RefusalError(ALLOCATE, words)
    card |= address | {
        "NETWORK": net["name"],
        "NETWORK_ID": str(net["id"]),
        "BRIDGE": at.get(net["template"], "BRIDGE"),
        "BRIDGE_TYPE": net["bridge_type"],
        "VN_MAD": at.get(net["template"], "VN_MAD"),
        "CLUSTER_ID": ",".join(map(str, net["clusters"])),
        "SECURITY_GROUPS": at.get(net["template"], "SECURITY_GROUPS"),
        "TARGET": target,
    }


def _context(world: World, user: Any, one: Any) -> None:
    """Fill in the variables of CONTEXT and, with NETWORK, the addresses."""
    context = at.get(one["machine"], "CONTEXT", {})
    if not isinstance(context, dict) or not context:
        return
    known = {"$NAME": one["name"], "$VMID": str(one["id"]), "$UNAME": user["name"]}
    for key, text in context.items():
        text_of_user = re.sub(
            r"\$USER\[(\w+)\]", lambda m: str(at.get(user["template"], m[1])), text
        )
        context[key] = re.sub(r"\$[A-Z]+\b", lambda m: known.get(m[0], ""), text_of_user)
    if context.get("NETWORK", "").upper() == "YES":
        for card in at.get_all(one["machine"], "NIC"):
            net = world.pool("vn").get(card.get("NETWORK_ID", ""), {"template": []})
            for name, source in (("MASK", "NETWORK_MASK"), ("GATEWAY", "GATEWAY"), ("DNS", "DNS")):
                context[f"ETH{card['NIC_ID']}_{name}"] = str(at.get(net["template"], source))
            for name in ("IP", "MAC"):
                context[f"ETH{card['NIC_ID']}_{name}"] = card.get(name, "")
    context["DISK_ID"] = str(len(at.get_all(one["machine"], "DISK")))
    context["TARGET"] = "hda"


def vm_lock(oned: Any, user: Any, oid: int, level: int, test: bool = False) -> int:
    """Lock a machine: 1 against every use, 2 against who manages, 3 against who administers it."""
    if not oned.world.is_admin(user):
        oned.world.may(user, "MANAGE", "vm", oid)
    oned.world.get("vm", oid).update(lock=level, locker=[user["id"], 1234])
    return oid


def vm_rename(oned: Any, user: Any, oid: int, name: str) -> int:
    oned.world.may(user, "MANAGE", "vm", oid)
    check_name(name)
    oned.world.get("vm", oid)["name"] = name
    return oid


def _powered_off(oned: Any, user: Any, oid: int) -> Any:
    oned.world.may(user, "MANAGE", "vm", oid)
    vm = oned.world.get("vm", oid)
    if vm["state"] not in (8, 9):
        raise RefusalError(ACTION, "the simulation changes only a VM that is off")
    return vm


def vm_resize(oned: Any, user: Any, oid: int, text: str, _enforce: bool) -> int:
    """Resize a machine, without a look at quotas or the host."""
    vm = _powered_off(oned, user, oid)
    size = oned.world.read_template(text)
    at.merge(vm["machine"], [pair for pair in size if pair[0] in ("CPU", "VCPU", "MEMORY")])
    vm.update(cpu=float(at.get(vm["machine"], "CPU")), memory=int(at.get(vm["machine"], "MEMORY")))
    return oid


def vm_updateconf(oned: Any, user: Any, oid: int, text: str, how: int) -> int:
    """Change the context, which is all that is known here."""
    machine = _powered_off(oned, user, oid)["machine"]
    kept = at.get(machine, "CONTEXT", {}) if how == 1 else {}
    at.put(machine, "CONTEXT", kept | at.get(oned.world.read_template(text), "CONTEXT", {}))
    return oid


def vm_unlock(oned: Any, user: Any, oid: int) -> int:
    return vm_lock(oned, user, oid, 0)


# -- what oned says of a machine -------------------------------------------------------------------


def _elements(values: dict[str, Any]) -> str:
    return "".join(f"<{key}>{value}</{key}>" for key, value in values.items())


def _record(one: Any, record: dict[str, Any], extended: bool) -> str:
    keys = ["OID", "SEQ", "HOSTNAME", "HID", "CID"]
    values = {"OID": one["id"], "TM_MAD": "ssh", "DS_ID": 0} | record
    if extended:
        keys += ["STIME", "ETIME", "VM_MAD", "TM_MAD", "DS_ID",
                 *(["PLAN_ID", "ACTION_ID"] if "PLAN_ID" in record else []),
                 "PSTIME", "PETIME", "RSTIME", "RETIME", "ESTIME", "EETIME", "ACTION"]  # fmt: skip
        values |= {"UID": -1, "GID": -1, "REQUEST_ID": -1}
        keys += ["UID", "GID", "REQUEST_ID"]
    else:
        keys += ["DS_ID", "VM_MAD", "TM_MAD", "ACTION"]
    return f"<HISTORY>{_elements({key: values[key] for key in keys})}</HISTORY>"


def _action_xml(one: Any, action: dict[str, Any]) -> str:
    values = {"ID": action["ID"], "PARENT_ID": one["id"], "TYPE": "VM", "ACTION": action["ACTION"],
              "ARGS": "", "TIME": action["TIME"], "REPEAT": -1, "DAYS": "", "END_TYPE": -1,
              "END_VALUE": -1, "DONE": action["DONE"], "MESSAGE": action.get("MESSAGE", ""),
              "WARNING": 0}  # fmt: skip
    return f"<SCHED_ACTION>{_elements(values)}</SCHED_ACTION>"


def vm_xml(world: World, one: Any, extended: bool = True, listed: bool = False) -> str:
    """Describe a machine. The short form lacks most of the user's template.

    :param listed: for a pool, which has neither monitoring data nor scheduled actions.
    """
    times = {"RESCHED": 0, "STIME": int(one["created"]), "ETIME": one["etime"]}
    times["DEPLOY_ID"] = f"one-{one['id']}" if one["history"] else ""
    polled = 0 if listed else max((record["RSTIME"] for record in one["history"]), default=0)
    states = {"LAST_POLL": polled, "STATE": one["state"], "LCM_STATE": one["lcm"]}
    if not extended:
        return _short(world, one, states | times)
    before = {"PREV_STATE": one["before"][0], "PREV_LCM_STATE": one["before"][1]}
    # One that is done has lost them, and kept their numbers.
    kept = one["scheduled"] if one["state"] != 6 and not listed else ()
    actions = "".join(_action_xml(one, action) for action in kept)
    actions += rules_xml(world, one)
    template = at.to_xml(one["machine"]).replace("</TEMPLATE>", f"{actions}</TEMPLATE>")
    records = "".join(_record(one, record, True) for record in one["history"])
    by = dict(zip(("OWNER", "REQ_ID"), one.get("locker", (one["uid"], 1234)), strict=True))
    lock = f"<LOCK>{_elements({'LOCKED': one['lock']} | by)}</LOCK>" if one.get("lock") else ""
    return (
        f"<VM>{world.head(one)}{world.permissions(one)}{_elements(states | before | times)}{lock}"
        f"<MONITORING/>{world.ids('SCHED_ACTIONS', (a['ID'] for a in one['scheduled']))}"
        f"{template}{at.to_xml(one['template'], 'USER_TEMPLATE')}"
        + (f"<HISTORY_RECORDS>{records}</HISTORY_RECORDS>" if records else "<HISTORY_RECORDS/>")
        + "<BACKUPS><BACKUP_CONFIG/><BACKUP_IDS></BACKUP_IDS></BACKUPS></VM>"
    )


def _short(world: World, one: Any, values: dict[str, Any]) -> str:
    machine = "".join(
        f"<{key}>{at.get(one['machine'], key)}</{key}>" for key in ("CPU", "MEMORY", "VCPU")
    )
    for tag, keys in (("DISK", _DISK_SHORT), ("NIC", _NIC_SHORT)):
        for part in at.get_all(one["machine"], tag):
            inner = "".join(at.cdata(key, part[key]) for key in keys if key in part)
            machine += f"<{tag}>{inner}</{tag}>"
    graphics = at.get(one["machine"], "GRAPHICS")
    machine += at.vector_xml("GRAPHICS", graphics) if isinstance(graphics, dict) else ""
    mine = [pair for pair in one["template"] if pair[0] in _USER_SHORT]
    last = "".join(_record(one, record, False) for record in one["history"][-1:])
    lock = f"<LOCK><LOCKED>{one['lock']}</LOCKED></LOCK>" if one.get("lock") else ""
    return (
        f"<VM>{world.head(one)}{_elements(values)}{lock}<TEMPLATE>{machine}</TEMPLATE><MONITORING/>"
        f"{at.to_xml(mine, 'USER_TEMPLATE')}"
        + (f"<HISTORY_RECORDS>{last}</HISTORY_RECORDS>" if last else "<HISTORY_RECORDS/>")
        + "</VM>"
    )
