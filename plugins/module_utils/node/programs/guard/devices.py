"""Which disk and image attributes a user may set, and which ``onevm save`` must not copy.

oned can only forbid an attribute altogether. It also adds a datastore's attributes to a volatile
disk before it looks for forbidden ones (VirtualMachineAPI::disk_attach). So the filter validates
these attributes instead, with the same two exceptions: admins, and values that the object already
has.
"""

import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Tuple

from ...client import AUTHENTICATION, Client, RefusedError
from . import methods, templates
from .calls import Call
from .questions import raise_unless_refusal
from .values import RejectionError

#: A path such as ``DISK/FS``, and its value.
Value = Tuple[str, str]

# The drivers put these into scripts unchecked: tm/*/{mkimage,clone}, datastore/*/{mkfs,cp}.
_FS_RULE = re.compile("ext[234]|xfs"), "ext2, ext3, ext4 or xfs"
_FORMAT_RULE = re.compile("raw|qcow2"), "raw or qcow2"
_ONE_WORD_RULE = re.compile(r"[\w/][\w/.-]{0,40}", re.ASCII), "one word"
_DISK_RULES = {
    **{
        f"DISK/{key}": _ONE_WORD_RULE
        for key in ("LVM_THIN_ENABLE", "SPARSE", "TARGET", "DEV_PREFIX")
    },
    "DISK/FS": _FS_RULE,
    "DISK/FORMAT": _FORMAT_RULE,
    "DISK/SIZE": (re.compile(r"[0-9]{1,12}(\.[0-9]{1,20})?"), "a number of MiB"),
}
_IMAGE_RULES = {
    "TARGET": _ONE_WORD_RULE,
    "DEV_PREFIX": _ONE_WORD_RULE,
    "FS": _FS_RULE,
    "FORMAT": _FORMAT_RULE,
    "MD5": (re.compile("[0-9a-fA-F]{32}"), "32 hexadecimal digits"),
    "SHA1": (re.compile("[0-9a-fA-F]{40}"), "40 hexadecimal digits"),
}
#: oned's INHERIT_IMAGE_ATTR. If one of these is a vector, a disk inherits all of its keys.
INHERITED_FROM_IMAGES = (
    *("ISCSI_USER", "ISCSI_USAGE", "ISCSI_HOST", "ISCSI_IQN", "LUKS_SECRET", "DISK_TYPE"),
    *("SERIAL", "MOUNT_POINT", "MOUNT_TAG", "VCENTER_ADAPTER_TYPE", "VCENTER_DISK_TYPE"),
)
#: A disk inherits these from its datastore. They decide which storage a hypervisor opens, and how.
DATASTORE_KEYS = (
    *("DISK_TYPE", "POOL_NAME", "CEPH_HOST", "CEPH_SECRET", "CEPH_KEY", "CEPH_USER", "CEPH_CONF"),
    "CEPH_TRASH",
)
_ADMIN_ONLY_PATHS = frozenset(f"DISK/{key}" for key in DATASTORE_KEYS)
#: oned overwrites these for a disk from an image, but a volatile disk keeps the user's values. With
#: SOURCE, Ceph's driver would open or delete any other disk.
_IMAGE_DISK_PATHS = frozenset(
    f"DISK/{key}" for key in ("SOURCE", "CLONE", "PERSISTENT", "SAVE", "IMAGE_ID")
)
_VOLATILE_PREFIX = "a volatile "
_STORAGE_TARGET_KEYS = (
    *("ISCSI_HOST", "ISCSI_USER", "ISCSI_USAGE", "ISCSI_IQN", "GLUSTER_HOST", "GLUSTER_VOLUME"),
)
_NETWORK_KEYS = (
    *("PHYDEV", "MTU", "CONF", "BRIDGE_CONF", "OVS_BRIDGE_CONF", "IP_LINK_CONF", "OUTER_VLAN_ID"),
    *("VLAN_TAGGED_ID", "CVLANS", "QINQ_TYPE", "VXLAN_MODE", "VXLAN_TEP", "VXLAN_MC", "TRUST"),
    *("SPOOFCHK", "FILTER", "FILTER_IP_SPOOFING", "FILTER_MAC_SPOOFING"),
    *("INBOUND_AVG_BW", "INBOUND_PEAK_BW", "INBOUND_PEAK_KB"),
    *("OUTBOUND_AVG_BW", "OUTBOUND_PEAK_BW", "OUTBOUND_PEAK_KB"),
)
#: Inherited attributes that users may not set. A VM from the saved template inherits them again.
INHERITED = _ADMIN_ONLY_PATHS.union(
    (f"DISK/{key}" for key in _STORAGE_TARGET_KEYS), (f"NIC/{key}" for key in _NETWORK_KEYS)
)
#: The object that a call changes or copies: its kind, the index of its ID among the arguments, and
#: the section with its attributes.
_BASE_OBJECTS = {
    "one.template.update": ("template", 0, "TEMPLATE"),
    "one.template.instantiate": ("template", 0, "TEMPLATE"),
    "one.vrouter.instantiate": ("template", 2, "TEMPLATE"),
    "one.image.update": ("image", 0, "TEMPLATE"),
    "one.vm.update": ("vm", 0, "USER_TEMPLATE"),
}
_APPEND = 1
_ID = re.compile("0|[1-9][0-9]{0,8}")
_NOT_USABLE = "FROM_APP must be the ID of one appliance that you may use"
#: Serializes reads from oned, because users can make an object's XML large.
_READ_LOCK = threading.Lock()


def with_safe_devices(call: Call, as_caller: "Callable[[Call], Client]") -> Call:
    """Validate the disk and image attributes in a call's templates, and return the call.

    If the call saves a VM as a template (``onevm save``), the admin-only attributes that the VM
    inherited from datastores and networks are removed. ``as_caller`` returns an oned client with
    the call's credentials.

    :raises RejectionError: the call has a value that only an admin may set.
    """
    kinds = methods.PARAMETERS.get(call.method, {})
    arguments = list(call.arguments)
    for index, argument in enumerate(call.arguments):
        if kinds.get(index + 1) == methods.TEMPLATE and isinstance(argument, str):
            arguments[index] = _checked_template(call, argument, as_caller)
    return call._replace(arguments=tuple(arguments))


def _checked_template(call: Call, text: str, as_caller: "Callable[[Call], Client]") -> str:
    """Validate one template argument, and return the text to pass on to oned.

    Admins may set any value, and users may keep the values that the object already has. oned is
    asked about those two exceptions only if a value would be refused or dropped.
    """
    template = templates.read(text)
    if call.method == "one.image.allocate":
        _check_appliances(call, template, as_caller)
    dropped = INHERITED if _saves_a_vm(call, template) else frozenset()
    if not any(pair[0] in dropped or _violation(call, *pair) for pair in _marked_values(template)):
        return text
    stored: Counter[Value] = Counter()  # novermin
    # Without credentials, ``Client`` would fall back to oneadmin's auth file.
    if ":" in call.login:
        oned = as_caller(call)
        if _is_admin(oned):
            return text
        with _READ_LOCK:
            stored.update(_stored_values(call, oned))
    if dropped:
        template = _without_inherited(template, stored.copy())
    for pair in Counter(_marked_values(template)) - stored:
        violation = _violation(call, *pair)
        if violation:
            raise RejectionError(violation)
    return templates.write(template, as_xml=text.startswith("<")) if dropped else text


def _check_appliances(
    call: Call, template: templates.Template, as_caller: "Callable[[Call], Client]"
) -> None:
    """Refuse an image whose FROM_APP names an appliance that the caller may not use.

    oned would import any appliance for anybody, with its marketplace's credentials (ImageAPI.cc).
    """
    appliance_ids = {value for path, value in templates.values(template) if path == "FROM_APP"}
    if not appliance_ids:
        return
    appliance_id = appliance_ids.pop()
    if appliance_ids or not _ID.fullmatch(appliance_id) or ":" not in call.login:
        raise RejectionError(_NOT_USABLE)
    try:
        with _READ_LOCK:
            as_caller(call).info("one.marketapp.info", int(appliance_id))
    except RefusedError as error:
        raise_unless_refusal(error)
        raise RejectionError(_NOT_USABLE) from None


def _saves_a_vm(call: Call, template: templates.Template) -> bool:
    """Return whether the call is the last step of ``onevm save``.

    That step (save_as_template in virtual_machine_ext.rb) appends SAVED_TEMPLATE_ID to a template.
    """
    appends = call.method == "one.template.update" and call.arguments[2:3] == (_APPEND,)
    return appends and "SAVED_TEMPLATE_ID" in dict(template)


def _marked_values(template: templates.Template) -> "Iterator[Value]":
    """Yield a template's (path, value) pairs, marking those that a volatile disk must not have.

    Paths such as ``DISK/SOURCE`` belong only in a disk from an image. In a volatile disk (type FS
    or SWAP) they get ``_VOLATILE_PREFIX``, so that :func:`_violation` refuses them.
    """
    for attribute in template:
        values = list(templates.values([attribute]))
        types = {value.strip().upper() for path, value in values if path == "DISK/TYPE"}
        prefix = _VOLATILE_PREFIX if types & {"FS", "SWAP"} else ""
        for path, value in values:
            yield (prefix + path if path in _IMAGE_DISK_PATHS else path), value


def _violation(call: Call, path: str, value: str) -> str:
    """Return why an ordinary user may not set this attribute value; ``""`` if allowed.

    Some paths are only for admins. Others have a rule: a regex for the value, and its description.
    """
    if not value:
        return ""
    is_image = call.method.startswith("one.image.")
    is_inherited_vector = is_image and path.rpartition("/")[0] in INHERITED_FROM_IMAGES
    if path in _ADMIN_ONLY_PATHS or path.startswith(_VOLATILE_PREFIX) or is_inherited_vector:
        return f"only admins may set {path}; leave it out, or use an admin's template"
    rule = (_IMAGE_RULES if is_image else _DISK_RULES).get(path)
    if rule and not rule[0].fullmatch(value):
        return f"the attribute {path} must be {rule[1]}"
    return ""


def _is_admin(oned: Client) -> bool:
    """Return whether the client's user is an admin, by trying to read the ACL rules."""
    try:
        oned.call("one.acl.info")
    except RefusedError as error:
        raise_unless_refusal(error)
        if error.code == AUTHENTICATION:
            raise RejectionError(error.reason) from None
        return False
    return True


def _stored_values(call: Call, oned: Client) -> "Iterator[Value]":
    """Yield the (path, value) pairs of the existing object that a call changes or copies."""
    kind, index, section = _BASE_OBJECTS.get(call.method, ("", 0, ""))
    object_id = call.arguments[index]
    if not kind or not isinstance(object_id, int) or isinstance(object_id, bool):
        return
    try:
        base = oned.info(f"one.{kind}.info", object_id)
    except RefusedError as error:
        raise_unless_refusal(error)
        return
    for attribute in base.findall(f"{section}[1]/*"):
        vector = {key.tag: key.text or "" for key in attribute}
        yield from _marked_values([(attribute.tag, vector or attribute.text or "")])


def _without_inherited(
    template: templates.Template, stored: "Counter[Value]"
) -> templates.Template:
    """Return the template without the attributes that a VM inherits from datastores and networks.

    ``stored`` counts the (path, value) pairs in the stored template. As many of those are kept,
    because oned insists on them.
    """

    def is_kept(path: str, value: str) -> bool:
        """Return whether to keep a value, and use up one stored occurrence of it."""
        stored[path, value] -= 1
        return path not in INHERITED or stored[path, value] >= 0

    kept: templates.Template = []
    for name, content in template:
        if isinstance(content, str):
            kept.append((name, content))
            continue
        vector = {
            key: text for key, text in content.items() if is_kept(f"{name}/{key}".upper(), text)
        }
        kept.append((name, vector))
    return kept
