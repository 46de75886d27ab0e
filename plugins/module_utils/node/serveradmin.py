"""The account with which the web interfaces, OneFlow and OneGate act for their users.

Its auth driver accepts only calls that the guard has approved. Its password is the key of the
services' tokens: they read it from their auth files, and FireEdge also reads its SHA-256 from oned.
"""

import hashlib
import secrets
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import Element

from .atomic import replace_file
from .client import Client
from .locking import locked
from .pools import read_pool
from .user_text import printable, text_of

NAME = "serveradmin"
ID = 1
DRIVER = "server_b2ct"
#: Only root can listen on this port, so nobody can take the guard's place while it is down.
GUARD_ENDPOINT = "http://127.0.0.1:263/RPC2"
#: The same socket for OneGate and OneFlow, whose calls never count as an admin's.
RELAYED_ENDPOINT = f"{GUARD_ENDPOINT}/relayed"
#: The guard's endpoint for the driver behind ``oneimage restore``; only root and oneadmin reach it.
RESTORE_ENDPOINT = "http://127.0.0.1:265/RPC2"
#: The guard's endpoint for all other clients. It only filters, and accepts no token.
FILTER_ENDPOINT = "http://127.0.0.1:262/RPC2"
_PREFIX = NAME.encode() + b":"


def _auth_files(folder: Path) -> "list[Path]":
    """Return the ``*_auth`` files in a folder that hold serveradmin's credentials."""
    return [file for file in sorted(folder.glob("*_auth")) if file.read_bytes().startswith(_PREFIX)]


def password_hash(file: Path) -> str:
    """Return the SHA-256 of the password in a service's auth file."""
    return hashlib.sha256(file.read_bytes().strip().partition(b":")[2]).hexdigest()


def guard_mismatches(oned: Client) -> "list[str]":
    """Describe each setting of oned that keeps the services from using the guard.

    The guard is b2ct's local proxy in front of oned's API. The services are the web interfaces,
    OneFlow and OneGate, which act for their users as serveradmin.
    """
    user = oned.info("one.user.info", ID)
    mismatches = []
    hashes = {password_hash(file) for file in _auth_files(Path(oned.auth_file).parent)}
    if text_of(user, "AUTH_DRIVER") != DRIVER:
        mismatches.append(f"{NAME} has the driver {printable(text_of(user, 'AUTH_DRIVER'))}")
    elif hashes != {text_of(user, "PASSWORD")}:
        mismatches.append(f"the services have another password of {NAME} than oned")
    # After the first login, FireEdge calls this address in place of its one_xmlrpc.
    if text_of(oned.info("one.zonepool.info"), "ZONE[ID='0']/TEMPLATE/ENDPOINT") != GUARD_ENDPOINT:
        mismatches.append("the ENDPOINT of zone 0 is not the guard")
    return mismatches


def put_behind_guard(oned: Client) -> None:
    """Make the services that act as serveradmin use the guard, b2ct's proxy for oned.

    Point zone 0 to the guard, and give serveradmin the auth driver that accepts only calls which
    the guard has approved. The password is replaced too, because users may have read the old one.
    """
    oned.call("one.zone.update", 0, f'ENDPOINT="{GUARD_ENDPOINT}"', 1)
    replace_password(oned, DRIVER)


def replace_password(oned: Client, driver: str = "") -> str:
    """Set a new serveradmin password in oned, then in the auth files, and return it.

    With ``driver``, also change the account's auth driver. The old password is not needed, so a
    second run repairs an interrupted one.
    """
    password = secrets.token_hex(32)
    folder = Path(oned.auth_file).parent
    hashed = hashlib.sha256(password.encode()).hexdigest()
    with locked(folder):
        if driver:
            oned.call("one.user.chauth", ID, driver, hashed)
        else:
            oned.call("one.user.passwd", ID, hashed)
        write_password(folder, password)
    return password


def write_password(folder: Path, password: str) -> None:
    """Atomically replace serveradmin's password in each auth file that has it."""
    for file in _auth_files(folder):
        old_stat = file.stat()
        replace_file(file, f"{NAME}:{password}\n", 0o600, old_stat.st_uid, old_stat.st_gid)


def accounts(oned: Client) -> "Iterator[Element]":
    """Return all user accounts, even if users have written oversized data into them."""
    pool = read_pool(oned.info, "one.userpool.info", lambda *_: None)
    return (element for element in pool if element.tag == "USER")


def other_server_accounts(oned: Client) -> "dict[str, str]":
    """Return {name: auth driver} of the other accounts that may act for any user.

    These are the enabled accounts, apart from serveradmin, whose driver starts with ``server``.
    """
    return {
        printable(text_of(user, "NAME")): printable(text_of(user, "AUTH_DRIVER"))
        for user in accounts(oned)
        # UserPool::SERVER_AUTH
        if text_of(user, "AUTH_DRIVER").startswith("server")
        and text_of(user, "ID") != str(ID)
        and text_of(user, "ENABLED") != "0"
    }
