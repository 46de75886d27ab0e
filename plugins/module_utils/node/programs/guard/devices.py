"""What a user may say about disks and images, and what ``onevm save`` must not copy.

oned can only forbid an attribute altogether. It also adds a datastore's attributes to a volatile
disk before it looks for forbidden ones (VirtualMachineAPI::disk_attach). So the filter judges
these in its place, with the same two exceptions: admins, and values that the object has already.
"""

import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Tuple

from ...client import AUTHENTICATION, Client, RefusedError
from . import methods, templates
from .calls import Call
from .questions import raise_unless_no
from .values import ObjectionError

#: A path such as ``DISK/FS``, and its value.
Value = Tuple[str, str]

# The drivers put these into scripts unchecked: tm/*/{mkimage,clone}, datastore/*/{mkfs,cp}.
_FS = re.compile("ext[234]|xfs"), "ext2, ext3, ext4 or xfs"
_FORMAT = re.compile("raw|qcow2"), "raw or qcow2"
_WORD = re.compile(r"[\w/][\w/.-]{0,40}", re.ASCII), "one word"
_OF_DISKS = {
    **{f"DISK/{key}": _WORD for key in ("LVM_THIN_ENABLE", "SPARSE", "TARGET", "DEV_PREFIX")},
    "DISK/FS": _FS,
    "DISK/FORMAT": _FORMAT,
    "DISK/SIZE": (re.compile(r"[0-9]{1,12}(\.[0-9]{1,20})?"), "a number of MiB"),
}
_OF_IMAGES = {
    "TARGET": _WORD,
    "DEV_PREFIX": _WORD,
    "FS": _FS,
    "FORMAT": _FORMAT,
    "MD5": (re.compile("[0-9a-fA-F]{32}"), "32 hexadecimal digits"),
    "SHA1": (re.compile("[0-9a-fA-F]{40}"), "40 hexadecimal digits"),
}
#: INHERIT_IMAGE_ATTR. If one of them is a vector, a disk gets all of its keys.
INHERITED_FROM_IMAGES = (
    *("ISCSI_USER", "ISCSI_USAGE", "ISCSI_HOST", "ISCSI_IQN", "LUKS_SECRET", "DISK_TYPE"),
    *("SERIAL", "MOUNT_POINT", "MOUNT_TAG", "VCENTER_ADAPTER_TYPE", "VCENTER_DISK_TYPE"),
)
#: A disk inherits them from its datastore. Each says which storage a hypervisor opens, and how.
OF_DATASTORES = (
    *("DISK_TYPE", "POOL_NAME", "CEPH_HOST", "CEPH_SECRET", "CEPH_KEY", "CEPH_USER", "CEPH_CONF"),
    "CEPH_TRASH",
)
_FOR_ADMINS = frozenset(f"DISK/{key}" for key in OF_DATASTORES)
#: oned sets them for a disk from an image, but a volatile disk keeps a user's. With SOURCE, Ceph's
#: driver would open or delete any other disk.
_OF_IMAGE_DISKS = frozenset(
    f"DISK/{key}" for key in ("SOURCE", "CLONE", "PERSISTENT", "SAVE", "IMAGE_ID")
)
_VOLATILE = "a volatile "
_OF_TARGETS = (
    *("ISCSI_HOST", "ISCSI_USER", "ISCSI_USAGE", "ISCSI_IQN", "GLUSTER_HOST", "GLUSTER_VOLUME"),
)
_OF_NETWORKS = (
    *("PHYDEV", "MTU", "CONF", "BRIDGE_CONF", "OVS_BRIDGE_CONF", "IP_LINK_CONF", "OUTER_VLAN_ID"),
    *("VLAN_TAGGED_ID", "CVLANS", "QINQ_TYPE", "VXLAN_MODE", "VXLAN_TEP", "VXLAN_MC", "TRUST"),
    *("SPOOFCHK", "FILTER", "FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING"),
    *("INBOUND_AVG_BW", "INBOUND_PEAK_BW", "INBOUND_PEAK_KB"),
    *("OUTBOUND_AVG_BW", "OUTBOUND_PEAK_BW", "OUTBOUND_PEAK_KB"),
)
#: What a VM inherits and users may not set. A VM from the saved template inherits it again.
INHERITED = _FOR_ADMINS.union(
    (f"DISK/{key}" for key in _OF_TARGETS), (f"NIC/{key}" for key in _OF_NETWORKS)
)
#: The object that a call changes or copies: its kind, the index of its ID, and its attributes.
_BASES = {
    "one.template.update": ("template", 0, "TEMPLATE"),
    "one.template.instantiate": ("template", 0, "TEMPLATE"),
    "one.vrouter.instantiate": ("template", 2, "TEMPLATE"),
    "one.image.update": ("image", 0, "TEMPLATE"),
    "one.vm.update": ("vm", 0, "USER_TEMPLATE"),
}
_APPEND = 1
_ID = re.compile("0|[1-9][0-9]{0,8}")
_NOT_USABLE = "FROM_APP must be the ID of one appliance that you may use"
#: Users can make an object's description large.
_READING = threading.Lock()


def with_safe_devices(call: Call, as_caller: "Callable[[Call], Client]") -> Call:
    """Return the call, without inherited attributes if it saves a VM as a template.

    :raises ObjectionError: only an admin may set one of its values.
    """
    kinds = methods.PARAMETERS.get(call.method, {})
    arguments = list(call.arguments)
    for index, argument in enumerate(call.arguments):
        if kinds.get(index + 1) == methods.TEMPLATE and isinstance(argument, str):
            arguments[index] = _checked(call, argument, as_caller)
    return call._replace(arguments=tuple(arguments))


def _checked(call: Call, text: str, as_caller: "Callable[[Call], Client]") -> str:
    template = templates.read(text)
    if call.method == "one.image.allocate":
        _check_appliances(call, template, as_caller)
    dropped = INHERITED if _saves_a_vm(call, template) else frozenset()
    if not any(pair[0] in dropped or _fault(call, *pair) for pair in _values(template)):
        return text
    stored: Counter[Value] = Counter()  # novermin
    # Without a login, the client would read oneadmin's.
    if ":" in call.login:
        oned = as_caller(call)
        if _is_admin(oned):
            return text
        with _READING:
            stored.update(_stored_values(call, oned))
    if dropped:
        template = _without_inherited(template, stored.copy())
    for pair in Counter(_values(template)) - stored:
        fault = _fault(call, *pair)
        if fault:
            raise ObjectionError(fault)
    return templates.write(template, as_xml=text.startswith("<")) if dropped else text


def _check_appliances(
    call: Call, template: templates.Template, as_caller: "Callable[[Call], Client]"
) -> None:
    """oned imports any appliance for anybody, with its marketplace's credentials (ImageAPI.cc)."""
    apps = {value for path, value in templates.values(template) if path == "FROM_APP"}
    if not apps:
        return
    app = apps.pop()
    if apps or not _ID.fullmatch(app) or ":" not in call.login:
        raise ObjectionError(_NOT_USABLE)
    try:
        with _READING:
            as_caller(call).info("one.marketapp.info", int(app))
    except RefusedError as error:
        raise_unless_no(error)
        raise ObjectionError(_NOT_USABLE) from None


def _saves_a_vm(call: Call, template: templates.Template) -> bool:
    """Recognise the last call of save_as_template in virtual_machine_ext.rb."""
    appends = call.method == "one.template.update" and call.arguments[2:3] == (_APPEND,)
    return appends and "SAVED_TEMPLATE_ID" in dict(template)


def _values(template: templates.Template) -> "Iterator[Value]":
    """Yield each value, and mark those that only a disk from an image should have."""
    for attribute in template:
        values = list(templates.values([attribute]))
        types = {value.strip().upper() for path, value in values if path == "DISK/TYPE"}
        mark = _VOLATILE if types & {"FS", "SWAP"} else ""
        for path, value in values:
            yield (mark + path if path in _OF_IMAGE_DISKS else path), value


def _fault(call: Call, path: str, value: str) -> str:
    if not value:
        return ""
    is_image = call.method.startswith("one.image.")
    is_inherited_vector = is_image and path.rpartition("/")[0] in INHERITED_FROM_IMAGES
    if path in _FOR_ADMINS or path.startswith(_VOLATILE) or is_inherited_vector:
        return f"only admins may set {path}; leave it out, or use an admin's template"
    rule = (_OF_IMAGES if is_image else _OF_DISKS).get(path)
    if rule and not rule[0].fullmatch(value):
        return f"the attribute {path} must be {rule[1]}"
    return ""


def _is_admin(oned: Client) -> bool:
    try:
        oned.call("one.acl.info")
    except RefusedError as error:
        raise_unless_no(error)
        if error.code == AUTHENTICATION:
            raise ObjectionError(error.reason) from None
        return False
    return True


def _stored_values(call: Call, oned: Client) -> "Iterator[Value]":
    kind, index, section = _BASES.get(call.method, ("", 0, ""))
    number = call.arguments[index]
    if not kind or not isinstance(number, int) or isinstance(number, bool):
        return
    try:
        base = oned.info(f"one.{kind}.info", number)
    except RefusedError as error:
        raise_unless_no(error)
        return
    for attribute in base.findall(f"{section}[1]/*"):
        vector = {key.tag: key.text or "" for key in attribute}
        yield from _values([(attribute.tag, vector or attribute.text or "")])


def _without_inherited(
    template: templates.Template, stored: "Counter[Value]"
) -> templates.Template:
    """Keep as many as the original template has: oned insists on those."""

    def stays(path: str, value: str) -> bool:
        stored[path, value] -= 1
        return path not in INHERITED or stored[path, value] >= 0

    kept: templates.Template = []
    for name, content in template:
        if isinstance(content, str):
            kept.append((name, content))
            continue
        vector = {
            key: text for key, text in content.items() if stays(f"{name}/{key}".upper(), text)
        }
        kept.append((name, vector))
    return kept
