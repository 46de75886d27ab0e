"""What all object kinds of the mock oned share: state, authorization, errors and XML parts."""

from __future__ import annotations

import hashlib
import re
import time
from typing import Any

from . import attributes as attrs
from .logins import Authenticator

AUTHENTICATION = 0x0100
AUTHORIZATION = 0x0200
NO_EXISTS = 0x0400
ACTION = 0x0800
API = 0x1000
INTERNAL = 0x2000
ALLOCATE = 0x4000

#: For each object kind: its noun in errors, its name in authorization errors, its name in "already
#: taken" errors, and the first ID of an object that a user creates.
KINDS = {
    "acl": ("ACL", "ACL", "ACL", 0),
    "backupjob": ("backup job", "BACKUPJOB", "BACKUP JOB", 0),
    "cluster": ("cluster", "CLUSTER", "CLUSTER", 100),
    "datastore": ("datastore", "DATASTORE", "DATASTORE", 100),
    "document": ("document", "DOCUMENT", "DOCUMENT", 0),
    "group": ("group", "GROUP", "GROUP", 100),
    "hook": ("hook", "HOOK", "Hook", 0),
    "host": ("host", "HOST", "HOST", 0),
    "image": ("image", "IMAGE", "IMAGE", 0),
    "market": ("marketplace", "MARKETPLACE", "MarketPlace", 100),
    "marketapp": ("marketplaceapp", "MARKETPLACEAPP", "MARKETPLACEAPP", 0),
    "secgroup": ("security group", "SECGROUP", "SecurityGroup", 100),
    "template": ("virtual machine template", "TEMPLATE", "TEMPLATE", 0),
    "user": ("user", "USER", "USER", 2),
    "vm": ("virtual machine", "VM", "VM", 0),
    "vn": ("virtual network", "NET", "NET", 0),
}
_PERMISSION_BITS = [f"{scope}_{right}" for scope in ("OWNER", "GROUP", "OTHER") for right in "UMA"]


class RefusalError(Exception):
    """An error response of oned. ``text`` lacks the method's name, which is prepended later."""

    def __init__(self, code: int, text: str, oid: int = -1) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.oid = oid


def no_such(kind: str, oid: int) -> RefusalError:
    """Return oned's error for an object ID that does not exist."""
    return RefusalError(NO_EXISTS, f"Error getting {KINDS[kind][0]} [{oid}].", oid)


def sha256(text: str) -> str:
    """Return the hash of a password, as oned stores it."""
    return hashlib.sha256(text.encode()).hexdigest()


def check_name(name: str, more_forbidden: str = "", suffix: str = "") -> None:
    """Raise oned's error if a name is empty, too long, or has a forbidden character.

    ``more_forbidden`` has further forbidden characters, and ``suffix`` is appended to the message.
    """
    if not name:
        raise RefusalError(INTERNAL, f"Invalid NAME, it cannot be empty{suffix}")
    bad_char = re.search("[" + re.escape("&|:\\\";/'#{}$<>" + more_forbidden) + "]", name)
    if bad_char:
        raise RefusalError(INTERNAL, f"Invalid NAME, char '{bad_char[0]}' is not allowed{suffix}")
    if len(name) > 128:
        raise RefusalError(INTERNAL, f"Invalid NAME, max length is 128 chars{suffix}")


class World:
    """All objects of one oned, as plain data (it is stored as JSON)."""

    def __init__(
        self, data: dict[str, Any] | None, version: str, host_delay: float, image_delay: float
    ) -> None:
        self.release = tuple(int(part) for part in version.split(".")[:2])
        self.host_delay = host_delay
        self.logins = Authenticator()
        self.image_delay = image_delay
        self.datastore_location = "/var/lib/one//datastores"
        self.data = data or {"last": {}, "objects": {kind: {} for kind in KINDS}}

    def pool(self, kind: str) -> dict[str, Any]:
        """Return all objects of a kind, by ID as a string."""
        return self.data["objects"].setdefault(kind, {})

    def read_template(self, text: str, prefix: str = "") -> attrs.Template:
        """Parse a template from a request. Since 7.4, oned trims its values (Template.cc)."""
        try:
            template = attrs.parse(text)
        except attrs.ParseError as error:
            raise RefusalError(INTERNAL, f"{prefix}{error}") from None
        if self.release < (7, 4):
            return template
        return attrs.map_values(template, lambda path, value: value.strip())

    def next_id(self, kind: str) -> int:
        """Allocate the next ID. As in oned, the ID is used up even if the insertion then fails."""
        last = self.data["last"].get(kind, -1) + 1
        self.data["last"][kind] = last
        return last

    def set_last(self, kind: str, value: int) -> None:
        self.data["last"][kind] = value

    def get(self, kind: str, oid: int) -> dict[str, Any]:
        try:
            return self.pool(kind)[str(oid)]
        except KeyError:
            raise no_such(kind, oid) from None

    def named(self, kind: str, name: str, uid: int | None = None) -> dict[str, Any] | None:
        """Return the object with this name, and this owner if ``uid`` is given, or None."""
        for obj in self.pool(kind).values():
            if obj["name"] == name and (uid is None or obj["uid"] == uid):
                return obj
        return None

    def refuse_taken(self, kind: str, name: str, uid: int | None = None) -> None:
        """Raise oned's error if an object of this kind, and owner if given, has the name."""
        other = self.named(kind, name, uid)
        if other is not None:
            kind_name = KINDS[kind][2]
            raise RefusalError(INTERNAL, f"NAME is already taken by {kind_name} {other['id']}.")

    def insert(self, kind: str, user: dict[str, Any] | None, name: str, /, **fields: Any) -> int:
        """Add an object that ``user`` owns, and return its ID."""
        oid = self.next_id(kind)
        obj = {
            "id": oid,
            "name": name,
            "uid": -1 if user is None else user["id"],
            "gid": -1 if user is None else user["gid"],
            "perms": [1, 1, 0, 0, 0, 0, 0, 0, 0],
            "template": [],
            **fields,
        }
        self.pool(kind)[str(oid)] = obj
        return oid

    def drop(self, kind: str, oid: int) -> None:
        self.pool(kind).pop(str(oid), None)

    # -- authorization -----------------------------------------------------------------------

    def authenticate(self, session: str) -> dict[str, Any] | None:
        return self.logins.user(self, session)

    def is_admin(self, user: dict[str, Any]) -> bool:
        return user["id"] == 0 or 0 in user["groups"]

    def may(self, user: dict[str, Any], op: str, kind: str, oid: int = -1) -> None:
        """Raise an error unless the object exists and ``user`` may perform ``op`` on it."""
        self.may_all(user, [(op, kind, oid)])

    def may_all(self, user: dict[str, Any], rights: list[tuple[str, str, int]]) -> None:
        """Raise an error unless ``user`` has all ``rights``, each (operation, kind, object ID).

        Like oned, the error lists all missing rights.
        """
        missing = [denial for right in rights if (denial := self._denial_message(user, *right))]
        if missing:
            raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : {'; '.join(missing)}.")

    def _denial_message(self, user: dict[str, Any], op: str, kind: str, oid: int) -> str:
        """Return oned's "Not authorized" message for an operation, or "" if it is allowed.

        A negative ``oid`` means no particular object, as for CREATE. An ``op`` with the suffix
        "_NO_LCK" ignores the object's lock.
        """
        obj = None if oid < 0 else self.get(kind, oid)
        from .people import RIGHTS, acl_allows

        # A lock also blocks oneadmin (AclManager::oneadmin_authorize), but it never blocks reading.
        op, ignores_lock, _ = op.partition("_NO_LCK")
        is_locked = not ignores_lock and obj is not None and 0 < obj.get("lock", 0) <= RIGHTS[op]
        if not is_locked and (
            self.is_admin(user)
            or (obj is not None and self._granted(user, op, kind, obj))
            or acl_allows(self, user, op, kind, obj)
        ):
            return ""
        id_suffix = f" [{oid}]" if oid >= 0 else ""
        message = f"Not authorized to perform {op} {KINDS[kind][1]}{id_suffix}"
        if op == "CREATE" and kind in ("host", "vn", "datastore"):
            message += "; Not authorized to perform ADMIN CLUSTER [0]"
        return message

    @staticmethod
    def _granted(user: dict[str, Any], op: str, kind: str, obj: dict[str, Any]) -> bool:
        """Return whether permission bits, or being that user or in that group, allow ``op``."""
        if kind == "user" and obj["id"] == user["id"]:
            return True
        if kind == "group" and op == "USE" and obj["id"] in user["groups"]:
            return True
        bit_index = {"USE": 0, "MANAGE": 1, "ADMIN": 2}[op]
        perms = obj["perms"]
        return bool(
            (obj["uid"] == user["id"] and perms[bit_index])
            or (obj["gid"] in user["groups"] and perms[3 + bit_index])
            or perms[6 + bit_index]
        )

    # -- pieces of XML -----------------------------------------------------------------------

    def head(self, obj: dict[str, Any]) -> str:
        """Return the XML elements with an object's ID, owner, group and name."""
        owner = self.pool("user").get(str(obj["uid"]), {"name": ""})
        group = self.pool("group").get(str(obj["gid"]), {"name": ""})
        return (
            f"<ID>{obj['id']}</ID><UID>{obj['uid']}</UID><GID>{obj['gid']}</GID>"
            f"<UNAME>{owner['name']}</UNAME><GNAME>{group['name']}</GNAME>"
            f"<NAME>{obj['name']}</NAME>"
        )

    @staticmethod
    def permissions(obj: dict[str, Any]) -> str:
        bits = enumerate(_PERMISSION_BITS)
        inner = "".join(f"<{bit}>{obj['perms'][index]}</{bit}>" for index, bit in bits)
        return f"<PERMISSIONS>{inner}</PERMISSIONS>"

    @staticmethod
    def ids(tag: str, object_ids: Any) -> str:
        """Return an XML element that lists the IDs in ascending order."""
        return (
            f"<{tag}>"
            + "".join(f"<ID>{object_id}</ID>" for object_id in sorted(object_ids))
            + f"</{tag}>"
        )

    def members(self, kind: str, cluster: int) -> list[int]:
        """Return the IDs of the objects of a kind that belong to a cluster."""
        return [obj["id"] for obj in self.pool(kind).values() if cluster in obj["clusters"]]

    def live_vms(self, host: int | None = None) -> list[dict[str, Any]]:
        """Return the VMs that are not DONE; with ``host``, those that use its CPU and memory."""
        not_done = [vm for vm in self.pool("vm").values() if vm["state"] != 6]
        if host is None:
            return not_done
        # 3 is ACTIVE, 5 SUSPENDED, 8 POWEROFF: a powered-off VM keeps its capacity on the host.
        placed = (vm for vm in not_done if vm["state"] in (3, 5, 8))
        return [vm for vm in placed if host in (vm.get("held") or [vm["history"][-1]["HID"]])]

    def load(self, host: int) -> tuple[float, int]:
        """Return the CPU (in percent of a core) and memory (in kB) allocated to a host's VMs."""
        host_vms = self.live_vms(host)
        return sum(vm["cpu"] * 100 for vm in host_vms), sum(vm["memory"] * 1024 for vm in host_vms)


def now() -> float:
    """Return the current time, which drives the states that change by themselves."""
    return time.time()


def stamp() -> str:
    """Return the current time in the format that oned puts before an error message."""
    return time.strftime("%a %b %e %H:%M:%S %Y")
