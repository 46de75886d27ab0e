"""What all kinds of objects share: the state, who may do what, refusals, and XML parts."""

from __future__ import annotations

import hashlib
import re
import time
from typing import Any

from . import attributes as at
from .logins import Logins

AUTHENTICATION = 0x0100
AUTHORIZATION = 0x0200
NO_EXISTS = 0x0400
ACTION = 0x0800
API = 0x1000
INTERNAL = 0x2000
ALLOCATE = 0x4000

#: kind -> (noun in refusals, name in rights, name in "already taken", first number of a user's)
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
_BITS = [f"{who}_{what}" for who in ("OWNER", "GROUP", "OTHER") for what in "UMA"]


class RefusalError(Exception):
    """The answer no. ``text`` lacks the method's name, which is put before it."""

    def __init__(self, code: int, text: str, oid: int = -1) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.oid = oid


def no_such(kind: str, oid: int) -> RefusalError:
    """Refuse a number that nothing has."""
    return RefusalError(NO_EXISTS, f"Error getting {KINDS[kind][0]} [{oid}].", oid)


def sha256(text: str) -> str:
    """Give the digest of a password as oned keeps it."""
    return hashlib.sha256(text.encode()).hexdigest()


def check_name(name: str, more: str = "", dot: str = "") -> None:
    """Refuse names that oned refuses."""
    if not name:
        raise RefusalError(INTERNAL, f"Invalid NAME, it cannot be empty{dot}")
    wrong = re.search("[" + re.escape("&|:\\\";/'#{}$<>" + more) + "]", name)
    if wrong:
        raise RefusalError(INTERNAL, f"Invalid NAME, char '{wrong[0]}' is not allowed{dot}")
    if len(name) > 128:
        raise RefusalError(INTERNAL, f"Invalid NAME, max length is 128 chars{dot}")


class World:
    """All objects of one oned, as plain data (it is stored as JSON)."""

    def __init__(
        self, data: dict[str, Any] | None, version: str, host_delay: float, image_delay: float
    ) -> None:
        self.release = tuple(int(number) for number in version.split(".")[:2])
        self.host_delay = host_delay
        self.logins = Logins()
        self.image_delay = image_delay
        self.datastore_location = "/var/lib/one//datastores"
        self.data = data or {"last": {}, "objects": {kind: {} for kind in KINDS}}

    def pool(self, kind: str) -> dict[str, Any]:
        return self.data["objects"].setdefault(kind, {})

    def read_template(self, text: str, prefix: str = "") -> at.Template:
        """Read a template that a caller sent. Since 7.4 oned trims its values (Template.cc)."""
        try:
            template = at.parse(text)
        except at.ParseError as error:
            raise RefusalError(INTERNAL, f"{prefix}{error}") from None
        if self.release < (7, 4):
            return template
        return at.changed(template, lambda path, value: value.strip())

    def next_id(self, kind: str) -> int:
        """Give a number. One of an insertion that fails is lost, as with oned."""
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
        for one in self.pool(kind).values():
            if one["name"] == name and (uid is None or one["uid"] == uid):
                return one
        return None

    def refuse_taken(self, kind: str, name: str, uid: int | None = None) -> None:
        other = self.named(kind, name, uid)
        if other is not None:
            word = KINDS[kind][2]
            raise RefusalError(INTERNAL, f"NAME is already taken by {word} {other['id']}.")

    def insert(self, kind: str, user: dict[str, Any] | None, name: str, /, **fields: Any) -> int:
        """Add an object that belongs to a user."""
        oid = self.next_id(kind)
        one = {
            "id": oid,
            "name": name,
            "uid": -1 if user is None else user["id"],
            "gid": -1 if user is None else user["gid"],
            "perms": [1, 1, 0, 0, 0, 0, 0, 0, 0],
            "template": [],
            **fields,
        }
        self.pool(kind)[str(oid)] = one
        return oid

    def drop(self, kind: str, oid: int) -> None:
        self.pool(kind).pop(str(oid), None)

    # -- who may do what ---------------------------------------------------------------------

    def authenticate(self, session: str) -> dict[str, Any] | None:
        return self.logins.user(self, session)

    def is_admin(self, user: dict[str, Any]) -> bool:
        return user["id"] == 0 or 0 in user["groups"]

    def may(self, user: dict[str, Any], op: str, kind: str, oid: int = -1) -> None:
        """Refuse what a user may not do; and an object that does not exist."""
        self.may_all(user, [(op, kind, oid)])

    def may_all(self, user: dict[str, Any], wanted: list[tuple[str, str, int]]) -> None:
        """Refuse a request that needs several rights: oned names all that are missing."""
        missing = [words for one in wanted if (words := self._missing(user, *one))]
        if missing:
            raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : {'; '.join(missing)}.")

    def _missing(self, user: dict[str, Any], op: str, kind: str, oid: int) -> str:
        one = None if oid < 0 else self.get(kind, oid)
        from .people import RIGHTS, allows

        # A lock holds back oneadmin, too (AclManager::oneadmin_authorize), but nobody from reading.
        op, reads, _ = op.partition("_NO_LCK")
        is_locked = not reads and one is not None and 0 < one.get("lock", 0) <= RIGHTS[op]
        if not is_locked and (
            self.is_admin(user)
            or (one is not None and self._granted(user, op, kind, one))
            or allows(self, user, op, kind, one)
        ):
            return ""
        where = f" [{oid}]" if oid >= 0 else ""
        words = f"Not authorized to perform {op} {KINDS[kind][1]}{where}"
        if op == "CREATE" and kind in ("host", "vn", "datastore"):
            words += "; Not authorized to perform ADMIN CLUSTER [0]"
        return words

    @staticmethod
    def _granted(user: dict[str, Any], op: str, kind: str, one: dict[str, Any]) -> bool:
        if kind == "user" and one["id"] == user["id"]:
            return True
        if kind == "group" and op == "USE" and one["id"] in user["groups"]:
            return True
        at_bit = {"USE": 0, "MANAGE": 1, "ADMIN": 2}[op]
        perms = one["perms"]
        return bool(
            (one["uid"] == user["id"] and perms[at_bit])
            or (one["gid"] in user["groups"] and perms[3 + at_bit])
            or perms[6 + at_bit]
        )

    # -- pieces of XML -----------------------------------------------------------------------

    def head(self, one: dict[str, Any]) -> str:
        """Give number, owner and name."""
        owner = self.pool("user").get(str(one["uid"]), {"name": ""})
        group = self.pool("group").get(str(one["gid"]), {"name": ""})
        return (
            f"<ID>{one['id']}</ID><UID>{one['uid']}</UID><GID>{one['gid']}</GID>"
            f"<UNAME>{owner['name']}</UNAME><GNAME>{group['name']}</GNAME>"
            f"<NAME>{one['name']}</NAME>"
        )

    @staticmethod
    def permissions(one: dict[str, Any]) -> str:
        bits = enumerate(_BITS)
        inner = "".join(f"<{bit}>{one['perms'][place]}</{bit}>" for place, bit in bits)
        return f"<PERMISSIONS>{inner}</PERMISSIONS>"

    @staticmethod
    def ids(tag: str, numbers: Any) -> str:
        return f"<{tag}>" + "".join(f"<ID>{n}</ID>" for n in sorted(numbers)) + f"</{tag}>"

    def members(self, kind: str, cluster: int) -> list[int]:
        """Give what belongs to a cluster."""
        return [one["id"] for one in self.pool(kind).values() if cluster in one["clusters"]]

    def machines(self, host: int | None = None) -> list[dict[str, Any]]:
        """Give the machines that are not done; of a host, those that take its CPU and memory."""
        kept = [one for one in self.pool("vm").values() if one["state"] != 6]
        if host is None:
            return kept
        # 3 is ACTIVE, 5 SUSPENDED, 8 POWEROFF: a machine that is off keeps its place on the host.
        placed = (one for one in kept if one["state"] in (3, 5, 8))
        return [one for one in placed if host in (one.get("held") or [one["history"][-1]["HID"]])]

    def load(self, host: int) -> tuple[float, int]:
        """Give what the machines of a host take, in percent of a CPU and in kB of memory."""
        there = self.machines(host)
        return sum(one["cpu"] * 100 for one in there), sum(one["memory"] * 1024 for one in there)


def now() -> float:
    """Give the time, for states that change by themselves."""
    return time.time()


def stamp() -> str:
    """Give the time as oned writes it before an error."""
    return time.strftime("%a %b %e %H:%M:%S %Y")
